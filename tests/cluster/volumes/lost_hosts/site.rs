//! A manager and a worker with a database and its backups, and spare servers. Each server has an address of its own.

use std::collections::BTreeSet;
use std::ops::Deref;
use std::path::{Path, PathBuf};
use std::process::Command;

use itest::ctl::{Ctl, text, words};
use itest::host::{Host, Lan};
use itest::solo::Solo;
use itest::{programs, stand_ins, wait};
use serde_json::Value;

use crate::volumes::TIMEOUT;

/// A host with an agent. It dereferences to `ctl` with the context that a manager has.
pub(super) struct Server<'h> {
    pub(super) agent: Solo<'h>,
    client: Ctl<'h>,
}

impl<'h> Deref for Server<'h> {
    type Target = Ctl<'h>;

    fn deref(&self) -> &Ctl<'h> {
        &self.client
    }
}

impl Server<'_> {
    pub(super) fn add_row(&self, row: &str) {
        self.ctl(&[
            "exec",
            "shop_db.1",
            "sh",
            "-c",
            &format!("echo {row} | tee -a /cache/rows >>/data/rows"),
        ]);
    }

    #[track_caller]
    pub(super) fn expect_rows(&self, expected: &str) {
        wait::until("the database has its rows", TIMEOUT, || {
            let rows = programs::outcome(&mut self.command(&words("exec shop_db.1 cat /data/rows")))?;
            if rows.split_whitespace().eq(expected.split(' ')) { Ok(()) } else { Err(rows) }
        });
    }

    pub(super) fn findings(&self, check: &str) -> Result<Vec<Value>, String> {
        let status = self.try_json(&["status"])?;
        let all = status["findings"].as_array().into_iter().flatten();
        Ok(all.filter(|finding| finding["check"] == check).cloned().collect())
    }

    #[track_caller]
    pub(super) fn wait_for_finding(&self, check: &str) -> Value {
        wait::until(&format!("the status reports {check}"), TIMEOUT, || {
            self.findings(check)?.pop().ok_or_else(String::new)
        })
    }

    /// The ID of the latest backup of the state.
    pub(super) fn latest_state(&self) -> String {
        let name = text(&self.json(&words("backup ls --state-only"))[0], "name");
        name.rsplit('@').next().expect("it has an ID").to_owned()
    }

    pub(super) fn containers(&self) -> String {
        self.agent.run("container ls --quiet")
    }

    pub(super) fn join(&self, manager: &Server<'_>, flags: &str) {
        let token = manager.run("cluster token");
        self.agent.run(&format!("cluster join {flags}--token {} {}", token.trim(), manager.host.address()));
    }
}

pub(super) struct Site<'h> {
    pub(super) lan: &'h Lan,
    hosts: std::slice::Iter<'h, Host>,
    pub(super) root: PathBuf,
    pub(super) image: String,
}

impl<'h> Site<'h> {
    pub(super) fn new_server(&mut self, name: &str) -> Server<'h> {
        let next = self.hosts.as_slice().first().expect("there are enough hosts");
        self.server_in(&self.root.join(next.address()), name)
    }

    /// A new server whose disk is this folder.
    pub(super) fn server_in(&mut self, disk: &Path, name: &str) -> Server<'h> {
        let host = self.hosts.next().expect("there are enough hosts");
        let agent = Solo::start_with(host, disk, &["--name", name]);
        Server { client: Ctl::new(host, agent.root()), agent }
    }

    /// The manager `one` and the worker `two`. The database is on one of them, and has the row `monday` in its backup.
    pub(super) fn start_cluster(&mut self, holder: &str) -> [Server<'h>; 2] {
        let [one, two] = ["one", "two"].map(|name| self.new_server(name));
        one.agent.run("cluster init");
        two.join(&one, "");
        one.run(&format!("node update --label-add disk=ssd {holder}"));

        let archive = self.write("busybox.tar.gz", stand_ins::busybox());
        one.run(&format!("image import --node one {archive} busybox"));
        self.image = one.run("image distribute --node one busybox").trim().to_owned();
        self.deploy(&one, 1);
        one.add_row("monday");

        self.write("keys", "RESTIC_PASSWORD=open-sesame");
        one.run(&format!("backup enable {}", self.destination()));
        one.run("backup create");
        [one, two]
    }

    pub(super) fn write(&self, name: &str, content: impl AsRef<[u8]>) -> String {
        std::fs::write(self.root.join(name), content).expect("/tmp is writable");
        self.root.join(name).display().to_string()
    }

    pub(super) fn deploy(&self, manager: &Server<'_>, release: u8) {
        let file = format!(
            "services:
  db:
    {{image: {}, command: sleep 9999, init: true, restart: always, environment: [RELEASE={release}], volumes: ['data:/data', 'cache:/cache'],
     deploy: {{placement: {{constraints: [node.labels.disk==ssd]}}}}}}
volumes: {{data: , cache: {{x-backup: false}}}}",
            self.image
        );
        manager.run(&format!("deploy --yes -p shop -f {}", self.write("compose.yaml", file)));
    }

    /// The stack `pay`, whose volume is on `one` and has a backup, and gets a copy on `two` so often.
    pub(super) fn deploy_volume_with_copy(&self, manager: &Server<'_>, every: &str) {
        manager.run("node pause two");
        self.deploy_pay(manager, every);
        manager.run("node activate two");
        manager.run("backup create");
    }

    pub(super) fn deploy_pay(&self, manager: &Server<'_>, every: &str) {
        let stack = format!(
            "services: {{db: {{image: {}, command: sleep 9999, init: true, volumes: ['data:/data']}}}}
volumes: {{data: {{driver: cluster, driver_opts: {{size: 256m, copies: 1, every: {every}}}}}}}",
            self.image
        );
        manager.run(&format!("deploy --yes -p pay -f {}", self.write("pay.yaml", stack)));
    }

    pub(super) fn destination(&self) -> String {
        format!("{0}/store --secret-file {0}/keys", self.root.display())
    }

    /// The exit code of `ctl cluster init --restore`, and what it has printed.
    pub(super) fn restore(&self, server: &Server<'_>, flags: &str) -> (i32, String) {
        let output =
            server.agent.try_ctl(&words(&format!("cluster init {flags}--restore {}", self.destination())));
        (output.status.code().expect("it exits"), programs::said(&output))
    }

    /// Nobody hears how the manager ends, so `successor` has to wait until the worker has noticed.
    pub(super) fn lose(&self, manager: Server<'_>, successor: &Server<'_>) {
        self.lan.plug(manager.host, false);
        drop(manager);
        successor.agent.wait_for_success(&format!("cluster init --dry-run --restore {}", self.destination()));
    }

    /// All files of the backups.
    pub(super) fn stored(&self) -> BTreeSet<String> {
        let found = programs::succeed(
            Command::new("find").arg(self.root.join("store")).args(words("-type f ! -path */locks/*")),
        );
        found.lines().map(str::to_owned).collect()
    }
}

pub(super) fn with_site(test: impl FnOnce(&mut Site<'_>)) {
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = lan.hosts(4);
    test(&mut Site { lan: &lan, hosts: hosts.iter(), root: dir.path().to_owned(), image: String::new() });
}

/// In milliseconds, of the volume `pay_data`.
pub(super) fn age_of_copy(manager: &Server<'_>) -> Result<u64, String> {
    let rows = manager.try_json(&words("volume ls --cluster"))?;
    let row = rows.as_array().into_iter().flatten().find(|row| row["name"] == "pay_data");
    row.and_then(|row| row["cluster"]["copies"][0]["age_ms"].as_u64()).ok_or_else(|| rows.to_string())
}

pub(super) fn wait_until_saved(manager: &Server<'_>) {
    wait::until("the state is saved", TIMEOUT, || {
        let outdated = manager.try_json(&["backup", "status"])?["outdated"].take();
        if outdated == Value::Array(Vec::new()) { Ok(()) } else { Err(outdated.to_string()) }
    });
}
