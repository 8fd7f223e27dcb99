//! Ends the fault, follows the advice of `ctl status`, and then compares each service's rows with those that it acknowledged.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use itest::ctl::text;
use itest::wait;
use serde_json::Value;

use super::client::Answer;
use super::{Drill, NODES, STACKS, files};
use crate::volumes::TIMEOUT;

/// They tell of what is over, for an hour.
const INCIDENTS: [&str; 4] = ["deploy-failed", "failover", "http-errors", "crash-loop"];
/// The operator acts on advice that has stood for this long.
const PATIENCE: Duration = Duration::from_secs(3);

/// The commands that a finding names: its own, and the one that its summary ends with.
fn advice(finding: &Value) -> impl Iterator<Item = String> {
    let in_summary = text(finding, "summary").rsplit_once(": ctl ").map(|(_, command)| command.to_owned());
    finding["command"]
        .as_str()
        .and_then(|command| command.strip_prefix("ctl "))
        .map(|command| in_project_folder(command, &text(finding, "object")))
        .into_iter()
        .chain(in_summary)
}

/// A bare `ctl deploy` is meant for the folder of the service's stack. Here all stacks share one.
fn in_project_folder(command: &str, service: &str) -> String {
    match service.split_once('_') {
        Some((stack, _)) if command == "deploy" => format!("deploy --yes -p {stack} -f {stack}.yaml"),
        _ => command.to_owned(),
    }
}

impl Drill<'_, '_> {
    /// Of the volume that the cluster means by a name; a node may have its own too.
    pub(super) fn row(&self, volume: &str) -> Value {
        let is_meant = |row: &Value| {
            row["name"] == volume && (row["cluster"].is_object() || row["stacks"][0].is_string())
        };
        self.list("volume ls").into_iter().find(is_meant).unwrap_or_default()
    }

    pub(super) fn details(&self, volume: &str) -> Value {
        self.row(volume)["cluster"].take()
    }

    fn findings(&self) -> Result<Vec<Value>, String> {
        let status = self.app.laptop.try_json(&["status"])?;
        status["findings"].as_array().cloned().ok_or_else(|| status.to_string())
    }

    pub(super) fn settle(&mut self) {
        if self.is_settled {
            return;
        }
        self.heal();
        let mut advised = BTreeMap::new();
        wait::until("the advice of `ctl status` leads to health, and every service answers", TIMEOUT, || {
            self.follow_advice(&mut advised)?;
            let services = self.list("service ls");
            for stack in STACKS
                .into_iter()
                .filter(|stack| services.iter().any(|it| it["name"] == format!("{stack}_db")))
            {
                self.judge(stack)?;
            }
            Ok(())
        });
        self.expect_one_job_run();
        self.is_settled = true;
    }

    /// However their tasks ended, an idle node deletes their interfaces.
    pub(super) fn expect_no_parked_interfaces(&self) {
        for node in &self.app.cluster.nodes {
            wait::until("the interfaces of stopped tasks are deleted", TIMEOUT, || {
                let parked = node.host.sh("ip -brief link | grep rv-old- || true");
                if parked.is_empty() { Ok(()) } else { Err(format!("{}: {parked}", node.name)) }
            });
        }
    }

    /// Fails until the cluster is healthy and at rest.
    fn follow_advice(&mut self, advised: &mut BTreeMap<String, Instant>) -> Result<(), String> {
        let mut findings = self.findings()?;
        findings.retain(|it| {
            it["check"] == "volume-lost"
                || it["severity"] != "info" && !INCIDENTS.iter().any(|check| it["check"] == *check)
        });
        let commands: Vec<String> = findings
            .iter()
            .flat_map(advice)
            .filter(|command| !super::coverage::only_looks(command))
            .collect();
        advised.retain(|command, _| commands.contains(command));
        let due = commands.iter().find(|command| {
            advised.entry((*command).clone()).or_insert_with(Instant::now).elapsed() > PATIENCE
        });
        if let Some(command) = due {
            advised.remove(command);
            self.obey(command);
        }
        if !findings.is_empty() {
            return Err(Value::Array(findings).to_string());
        }
        self.app.laptop.has_ready_nodes(NODES)?;
        let stacks = Value::Array(self.list("stack ls")).to_string();
        if stacks.contains("deploying") || stacks.contains("rolling") { Err(stacks) } else { Ok(()) }
    }

    fn obey(&mut self, command: &str) {
        // These ask, and the operator agrees.
        let asks =
            ["volume failover", "node rm", "backup restore"].iter().any(|verb| command.starts_with(verb));
        self.note("# as `ctl status` advises:".to_owned());
        // After `ctl backup disable`, the cluster has no keys for its backups, and the advice asks for a secret with them.
        if command.ends_with("--secret SECRET") {
            self.ctl("secret create SECRET keys");
        }

        self.ctl(&format!("{command}{}", if asks { " --yes" } else { "" }));
        let named = self.data.keys().find(|volume| command.contains(*volume)).cloned();
        if let Some(volume) = named
            && let Some(rows) = self.data(&volume).recoverable.take()
        {
            self.expect(&volume, rows);
        }
    }

    fn judge(&mut self, stack: &'static str) -> Result<(), String> {
        let service = format!("{stack}_db");
        let all = self.list("volume ls");
        if let Some(moving) = all.iter().find(|row| row["cluster"]["moving_to"].is_string()) {
            return Err(moving.to_string());
        }
        let answer = self.ask(stack).inspect_err(|_| {
            if stack == "shop" && self.list("service ps shop_db").is_empty() {
                self.ctl("service scale --detach shop_db=1");
            }
        });
        let answer = answer
            .map_err(|error| format!("the cluster is healthy, but {service} does not answer: {error}"))?;
        let mounts = |row: &&Value| {
            row["services"].as_array().is_some_and(|all| all.contains(&service.as_str().into()))
        };
        let names = all.iter().filter(mounts).map(|row| text(row, "name"));
        let volume = names
            .min_by_key(|name| *name == files::anonymous(stack))
            .ok_or("its volume is not listed yet")?;
        let before = self.mounts.entry(stack).or_insert_with(|| volume.clone());
        assert_eq!(*before, volume, "{service} has another volume, and no plan has said so");
        self.compare(&service, &volume, &answer)
    }

    fn compare(&mut self, service: &str, volume: &str, answer: &Answer) -> Result<(), String> {
        assert!(!answer.has_rival, "two tasks write to {volume}");
        let (kept, lost): (super::Rows, super::Rows) =
            self.data(volume).rows.iter().partition(|(row, _)| answer.rows.contains(row));
        if let Some((first, last)) = lost.values().min().zip(lost.values().max()) {
            let has_failed_over =
                self.findings()?.iter().any(|it| it["check"] == "failover" && it["object"] == volume);
            assert!(
                has_failed_over && *last - *first <= files::MAX_LOSS,
                "{service} answers without {} of its {} acknowledged rows",
                lost.len(),
                lost.len() + kept.len()
            );
            self.expect(volume, kept);
        }
        self.data(volume).recoverable = None;
        self.data(volume).rows.insert(answer.row, Instant::now());
        Ok(())
    }
}
