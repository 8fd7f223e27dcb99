//! A lost node is one message to each receiver and one when it is back, although the leader dies in between.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::TcpListener;
use std::process::Stdio;
use std::sync::Arc;

use itest::controllers::Controllers;
use itest::ctl::words;
use itest::host::{Host, Lan};
use itest::programs;
use itest::programs::Daemon;
use itest::wait::{self, SOON};
use parking_lot::Mutex;
use serde_json::Value;

use super::fixture::{fields, prometheus_program};
use crate::{failure, scratch};

/// A web server that keeps each request as text.
struct Inbox(Arc<Mutex<Vec<String>>>);

impl Inbox {
    fn serve(listener: TcpListener) -> Self {
        let requests: Arc<Mutex<Vec<String>>> = Arc::default();
        let inbox = Self(Arc::clone(&requests));
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let mut reader = BufReader::new(&stream);
                let mut text = String::new();
                while reader.read_line(&mut text).is_ok_and(|bytes| bytes > 2) {}
                let length =
                    text.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
                let _ = reader.take(length.unwrap_or(0)).read_to_string(&mut text);
                requests.lock().push(text);
                let _ = stream.write_all(b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n");
            }
        });
        inbox
    }

    fn count(&self, path: &str, text: &str) -> usize {
        self.0.lock().iter().filter(|request| request.contains(path) && request.contains(text)).count()
    }

    #[track_caller]
    fn wait_for_one_each(&self, text: &str) {
        wait::until(text, SOON, || {
            match ["/webhook-", "/slack-", "/discord-", "/ntfy-"].map(|path| self.count(path, text)) {
                [1, 1, 1, 1] => Ok(()),
                counts => Err(format!("{counts:?}")),
            }
        });
    }
}

#[track_caller]
fn wait_for_alertmanager(host: &Host, expected: &[&str]) {
    wait::until("Alertmanager agrees", SOON, || {
        let url = "127.0.0.1:9093/api/v2/alerts?filter=alertname%3Dnode-down";
        let output = programs::output(host.command("curl").args(["-sS", "--noproxy", "*", url]));
        let alerts: Vec<Value> =
            serde_json::from_slice(&output.stdout).map_err(|_| programs::said(&output))?;
        let seen: Vec<String> =
            alerts.iter().map(|alert| fields(&alert["labels"], "severity object")).collect();
        if seen == expected { Ok(()) } else { Err(format!("{seen:?}")) }
    });
}

fn start_alertmanager(host: &Host, root: &std::path::Path) -> Daemon {
    std::fs::write(root.join("am.yml"), "route: {receiver: none}\nreceivers: [{name: none}]\n").unwrap();
    // Debian's build wants its templates in /usr/share, so it gets a mount namespace of its own.
    let script = r#"mount --bind "${0%/bin/*}/share" /usr/share && exec "$0" "$@""#;
    let mut command = host.command("unshare");
    command.args(["--mount", "sh", "-c", script]).arg(prometheus_program("prometheus-alertmanager"));
    command.current_dir(root).args(words("--config.file=am.yml --storage.path=am --cluster.listen-address="));
    Daemon(command.stdout(Stdio::null()).spawn().unwrap())
}

#[test]
fn an_alert_is_sent_once_when_it_begins_and_once_when_it_ends() {
    let lan = Lan::new();
    let dir = scratch();
    let hosts = lan.hosts(3);
    let outside = lan.host("outside");
    let inbox = Inbox::serve(outside.listen("0.0.0.0:8000"));
    let mut group = Controllers::start(&hosts, dir.path());
    let mut agent = group.node(1);
    group.wait_for_nodes(1);
    group.run("service create --name web roadstead/hello");
    let url = format!("http://{}", outside.address());
    for kind in ["webhook", "slack", "discord", "ntfy"] {
        group.run(&format!(
            "alert receiver add {kind} --type {kind} --url {url}:8000/{kind}-sesame --header x-key=1"
        ));
    }
    group.run(&format!("alert receiver add beat --type heartbeat --interval 1s --url {url}:8000/beat"));
    group.run(&format!("alert receiver add am --type alertmanager --url {url}:9093"));
    let (_, said) = failure(&group.try_ctl(&words("alert test")));
    assert!(said.contains("am: failed") && said.contains("slack: delivered"), "{said}");
    inbox.wait_for_one_each("nothing is wrong");
    inbox.wait_for_one_each("x-key: 1");
    assert!(!group.run("alert ls --output json").contains("sesame"));
    assert!(
        !programs::output(outside.command("grep").args(["-r", "sesame"]).arg(group.data(0))).status.success()
    );

    let silence = group.run("alert silence --check node-down --for 1h");
    agent.stop();
    group.wait_for_nodes(0);
    group.run("alert delay 2s");
    let is_listed = |text: &str| {
        let listed = programs::said(&group.try_ctl(&words("alert ls")));
        if listed.contains(text) { Ok(()) } else { Err(listed) }
    };
    wait::until("the alert fires", SOON, || is_listed("node n1 is down"));
    assert_eq!(inbox.count("POST", "is down"), 0);
    group.run(&format!("alert unsilence {silence}"));
    inbox.wait_for_one_each("CRITICAL: node n1 is down");
    wait::until("the receiver that is down is an alert too", SOON, || {
        is_listed("receiver am cannot be reached")
    });
    assert_eq!(inbox.count("POST", "service web"), 0);

    let leader = group.leader();
    group.kill(leader, "KILL");
    let _alertmanager = start_alertmanager(&outside, dir.path());
    wait_for_alertmanager(&outside, &["critical n1"]);
    group.restart(leader);
    agent.start_agent();
    inbox.wait_for_one_each("RESOLVED: node n1 is down");
    inbox.wait_for_one_each("CRITICAL: node n1 is down");
    wait_for_alertmanager(&outside, &[]);

    // Without a quorum, the heartbeat's silence is the only message.
    group.kill(1, "KILL");
    group.kill(2, "KILL");
    let is_leaderless = || {
        let status = group.try_json(&["status"])?;
        if status["findings"][0]["check"] == "no-leader" { Ok(()) } else { Err(status.to_string()) }
    };
    wait::until("the status says that there is no leader", SOON, is_leaderless);
    let beats = inbox.count("GET /beat", "");
    // This waits seconds for a leader.
    assert_eq!(group.try_ctl(&["status"]).status.code(), Some(12));
    assert!(beats > 2 && inbox.count("GET /beat", "") == beats);
}
