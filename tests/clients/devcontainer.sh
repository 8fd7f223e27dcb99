#!/bin/sh
# The dev container CLI of VS Code: an image is built, a user who is not root writes to the workspace, and becomes root by a setuid program.
. "$(dirname "$0")/common.sh"
mkdir .devcontainer
chown 1000:1000 .
printf 'FROM %s\nRUN useradd -m dev && install -m 4755 /usr/bin/id /usr/bin/root-id\n' "$IMAGE" > .devcontainer/Dockerfile
cat > .devcontainer/devcontainer.json <<'END'
{ "build": { "dockerfile": "Dockerfile" }, "remoteUser": "dev", "updateRemoteUserUID": false, "init": true, "capAdd": ["SYS_PTRACE"],
  "mounts": ["source=history,target=/history,type=volume"], "postCreateCommand": "id -un > created" }
END
quietly devcontainer up --workspace-folder .
same "$(cat created) $(stat -c %u created)" "dev 1000" "the file of postCreateCommand"
same "$(devcontainer exec --workspace-folder . root-id -u)" 0 "a setuid program"
quietly docker rm --force "$(docker ps --quiet --filter "label=devcontainer.local_folder=$work")"
echo "ok devcontainer"
