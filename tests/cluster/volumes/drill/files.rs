//! The Compose files of the drill: one small database, with its volume declared in many ways.

use std::time::Duration;

use super::Drill;

/// As the files have it.
pub(super) const MAX_LOSS: Duration = Duration::from_secs(40);

const SERVICE: &str = r#"x-db: &db
  image: busybox
  init: true
  restart: always
  post_start: [command: touch /tmp/started]
  pre_stop: [command: sync]
  command:
    - sh
    - -ec
    - |
      hostname >/data/writer
      mkdir -p /www/cgi-bin
      cat >/www/cgi-bin/add <<'CGI'
      #!/bin/sh -e
      printf 'Content-Type: text/plain\r\n\r\n'
      [ "$$(cat /data/writer)" = "$$(hostname)" ] || echo rival
      echo "row $$QUERY_STRING" | dd of=/data/rows oflag=append conv=notrunc,fsync 2>/dev/null
      cat /data/rows
      echo synced
      CGI
      chmod +x /www/cgi-bin/add
      exec httpd -f -h /www
secrets: {keys: {file: keys}}"#;

const DRIVERS: [&str; 6] = [
    "",
    "",
    "driver: cluster,",
    "driver: cluster, driver_opts: {size: 256m},",
    "driver: cluster, driver_opts: {size: 512m, copies: 1, every: 3s},",
    "driver: cluster, driver_opts: {size: 256m, copies: 1, every: 3s, on-loss: restore, max-loss: 40s, lease: 10s},",
];

pub(super) fn anonymous(stack: &str) -> String {
    format!("{stack}_db.1.data")
}

impl Drill<'_, '_> {
    pub(super) fn store(&self) -> String {
        self.app.root().join("store").display().to_string()
    }

    fn declaration(&mut self, volume: &str) -> String {
        let backup = match self.rng.index(5) {
            0 | 1 => format!(
                "x-backup: {{to: {}, secret: keys, keep: {}}}",
                self.store(),
                self.rng.pick(&["7d", "6m"])
            ),
            _ => String::new(),
        };
        format!("volumes: {{data: {{name: {volume}, {} {backup}}}}}", self.rng.pick(&DRIVERS))
    }

    /// Deploys a stack on this volume, with any options.
    pub(super) fn deploy(&mut self, stack: &'static str, volume: &str) {
        let (mount, declaration) = match volume == anonymous(stack) {
            true => ("/data", String::new()),
            false => ("data:/data", self.declaration(volume)),
        };
        let sleep =
            if stack == "blog" { "x-autoscale: 'min=0,max=1,scale-down-delay=10s,warm-up=1s'" } else { "" };
        let service = format!(
            "db: {{<<: *db, container_name: {stack}-db, environment: [V={}], volumes: ['{mount}'], x-route: '{stack}.test=80,tls=off', {sleep}}}",
            self.rng.index(3)
        );
        // It has to follow the database through every move, failover and restore.
        let sidecar = "sidecar: {image: busybox, init: true, command: sleep 9999, network_mode: 'service:db', depends_on: [db]}";
        let service =
            if sleep.is_empty() && self.rng.percent(50) { format!("{service}, {sidecar}") } else { service };
        self.write(&format!("{stack}.yaml"), &format!("{SERVICE}\nservices: {{{service}}}\n{declaration}"));
        let said = self.ctl(&format!("deploy --yes -p {stack} -f {stack}.yaml"));
        self.follow_plan(stack, said);
    }

    /// A service may have another volume only after a plan that names the one which it leaves.
    pub(super) fn follow_plan(&mut self, stack: &'static str, said: Option<String>) {
        if said.is_some_and(|said| said.contains(&format!("leaves volume {},", self.volume_of(stack)))) {
            self.mounts.remove(stack);
        }
    }

    /// A preview of a stack's very file wipes its clone, and is removed or left to expire during later steps.
    pub(super) fn deploy_preview(&mut self) {
        let stack = self.any_stack();
        let label = format!("pr-{}", self.rng.index(1000));
        if self
            .ctl(&format!(
                "deploy --yes -p {stack} -f {stack}.yaml --preview {label} --data-from {stack} --ttl 40s"
            ))
            .is_some()
        {
            self.ctl(&format!("exec {stack}-{label}_db.1 rm /data/rows"));
        }
        if self.rng.percent(50) {
            self.ctl(&format!("stack rm {stack}-{label}"));
        }
        self.is_settled = false;
    }

    /// A second stack names a volume of the first: with the same server, or to read it.
    pub(super) fn deploy_second_stack(&mut self) {
        let volume = self.any_volume();
        let service = match self.rng.percent(50) {
            true => "{<<: *db, volumes: ['data:/data']}",
            false => "{image: busybox, init: true, command: sleep 9999, volumes: ['data:/data:ro']}",
        };
        let declaration = self.declaration(&volume).replace("7d", "1");
        self.write("preview.yaml", &format!("{SERVICE}\nservices: {{other: {service}}}\n{declaration}"));
        if self.mounts.values().any(|mounted| *mounted == volume)
            && self.ctl("deploy --yes -p preview -f preview.yaml").is_some()
        {
            self.settle();
        }
        self.ctl("stack rm --volumes --force preview");
        self.is_settled = false;
    }
}
