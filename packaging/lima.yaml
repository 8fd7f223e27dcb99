# A Lima machine with Roadstead's engine. See docs/how-to/laptop.md.
minimumLimaVersion: 2.0.0
base: template://_images/debian-13

param:
  # The folder with Roadstead's Debian packages, below your home directory: --set '.param.packages = "..."'
  packages: ""

containerd: {system: false, user: false}

mounts:
  - location: "~"
    writable: true

provision:
  - mode: system
    script: |
      #!/bin/sh
      set -eu
      if ! command -v agent >/dev/null; then
          architecture=$(dpkg --print-architecture)
          cd "{{.Param.packages}}"
          apt-get update
          DEBIAN_FRONTEND=noninteractive apt-get install -y ./roadstead-agent_*_"$architecture".deb ./roadstead-ctl_*_"$architecture".deb
      fi
      # Not the group docker: the session that forwards the socket is older than any new membership.
      mkdir -p /etc/systemd/system/roadstead-agent.service.d
      printf '[Service]\nExecStartPost=chown %s /run/docker.sock\n' "{{.User}}" >/etc/systemd/system/roadstead-agent.service.d/lima.conf
      systemctl daemon-reload
      systemctl enable --now roadstead-agent

probes:
  - description: the agent answers
    script: |
      #!/bin/sh
      timeout 300 sh -c 'until sudo ctl info >/dev/null 2>&1; do sleep 2; done'
    hint: see /var/log/cloud-init-output.log in the machine

portForwards:
  - guestSocket: /run/docker.sock
    hostSocket: "{{.Dir}}/sock/docker.sock"

message: |
  Add this line to the top of ~/.ssh/config:  Include {{.Dir}}/ssh.config
  For ctl:     ctl context create {{.Name}} ssh://lima-{{.Name}}
  For docker:  docker context create {{.Name}} --docker host=unix://{{.Dir}}/sock/docker.sock
