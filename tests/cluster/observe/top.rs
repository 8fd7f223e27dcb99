//! `ctl top` in tmux, from a machine without an agent.

use std::path::Path;
use std::process::Command;

use itest::controllers::Controllers;
use itest::host::{Host, Lan};
use itest::registry::{ADDRESS, Registry};
use itest::wait::{self, SOON};
use itest::{image, processes, programs};

/// A terminal with a shell, in which `$CTL` has the cluster's context.
struct Tmux<'t> {
    host: &'t Host,
    root: &'t Path,
}

impl Tmux<'_> {
    fn command(&self, arguments: &[&str]) -> Command {
        let mut command = self.host.command("tmux");
        command.args(["-u", "-f", "/dev/null", "-S"]).arg(self.root.join("tmux")).args(arguments);
        command.env("ROADSTEAD_CONFIG", self.root.join("config.json")).env("CTL", programs::ours("ctl"));
        command.env_remove("RUST_LOG").current_dir(self.root);
        command
    }

    fn run(&self, arguments: &[&str]) -> String {
        programs::succeed(&mut self.command(arguments))
    }

    /// Types the keys, and waits until the screen has the text.
    #[track_caller]
    fn expect(&self, keys: &str, text: &str) {
        self.run(&["send-keys", keys]);
        wait::until(&format!("{text:?} is on the screen"), SOON, || {
            let screen = self.run(&["capture-pane", "-p"]);
            if screen.contains(text) { Ok(()) } else { Err(screen) }
        });
    }

    /// Starts `ctl top`. After it, the shell prints its exit code if the terminal's modes are as before.
    fn start_top(&self) {
        let line = "old=$(stty -g); sh -c 'echo $$ >pid; exec $CTL top'; code=$?; [ $old = $(stty -g) ] && echo restored $code\r";
        self.expect(line, "REPLICAS");
    }

    fn expect_exit(&self, keys: &str, code: u8) {
        self.expect(keys, &format!("restored {code}"));
        assert_eq!(self.run(&["display", "-p", "#{alternate_on} #{cursor_flag}"]), "0 1\n");
    }
}

impl Drop for Tmux<'_> {
    fn drop(&mut self) {
        let _ = self.command(&["kill-server"]).output();
    }
}

#[test]
fn top_shows_and_steers_a_cluster_that_loses_its_controllers() {
    programs::need("tmux", "tmux");
    let lan = Lan::new();
    let dir = crate::scratch();
    let hosts = ["c0", "c1", "c2"].map(|name| lan.host(name));
    let mut group = Controllers::start(&hosts, dir.path());
    let registry = Registry::start(&hosts[2], dir.path());
    let script = r"printf '\033]2;retitled\007\033[31mred\033[0m line\n'; exec sleep 3600";
    registry.push("web", "1", &image::busybox(&["sh", "-c", script]));
    let _node = group.node(2);
    group.wait_for_nodes(1);
    group.ctl(&[
        "service",
        "create",
        "--name",
        "web",
        "--stop-grace-period",
        "1s",
        &format!("{ADDRESS}/web:1"),
    ]);
    assert!(group.ctl(&["top", "web.1"]).contains("sleep 3600"));
    assert_eq!(crate::failure(&group.try_ctl(&["top"])).0, 2);

    let laptop = lan.host("laptop");
    let tmux = Tmux { host: &laptop, root: dir.path() };
    tmux.run(&["new-session", "-d", "-x", "120", "-y", "30", "sh", "-i"]);
    tmux.start_top();
    tmux.expect("l", "red line");
    assert!(!tmux.run(&["display", "-p", "#{pane_title}"]).contains("retitled"));
    tmux.expect("Escape", "REPLICAS");
    tmux.expect("e", "node n2  has one of its tasks");
    tmux.expect("1x", "/ #");
    tmux.expect("echo $((6 * 7)) inside\r", "42 inside");
    tmux.expect("exit\r", "5m, peak");
    tmux.run(&["resize-window", "-x", "18", "-y", "4"]);
    tmux.expect("", "q quits");
    tmux.run(&["resize-window", "-x", "120", "-y", "30"]);
    tmux.expect_exit("q", 0);

    tmux.start_top();
    // The controller that it is connected to, which also leads, goes without closing any connection.
    lan.plug(&hosts[0], false);
    tmux.expect("", "controllers 2/3");
    tmux.expect("s2\r", "web scaled to 2");
    tmux.expect("\r", "web.2");
    group.kill(1, "KILL");
    tmux.expect("", "STALE  the cluster has no leader");
    group.restart(1);
    tmux.expect("", "controllers 2/3");
    let pid = std::fs::read_to_string(dir.path().join("pid")).expect("the shell wrote it");
    processes::kill(pid.trim().parse().expect("it is a number"), "TERM");
    tmux.expect_exit("", 143);
}
