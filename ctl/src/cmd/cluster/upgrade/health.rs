//! Whether an upgrade may go on: the last host is back, and `ctl status` is no worse than at the start.

use std::collections::BTreeMap;
use std::time::Duration;

use ctl_client::Target;
use proto::v1::cluster_status_client::ClusterStatusClient;
use proto::v1::{
    Controller, Finding, GetClusterRequest, GetStatusRequest, ListControllersRequest, ListNodesRequest, Node,
    Severity, node::Status,
};
use tokio::time::{Instant, sleep, timeout};

use super::survey::{Host, Member};
use crate::client::{Control, Controllers};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
const READ_TIMEOUT: Duration = Duration::from_secs(60);
/// An average of 15 minutes, which says nothing about a host that has just restarted.
const IGNORED_CHECK: &str = "node-cpu";

/// The cluster at one moment.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) nodes: Vec<Node>,
    pub(super) controllers: Vec<Controller>,
    pub(super) findings: Vec<Finding>,
}

fn describe(finding: &Finding) -> String {
    safe_text::printable(&format!("{} [{}]", finding.summary, finding.check))
}

impl Snapshot {
    /// Refuses a critical status, except for that of skipped hosts. Warns of the findings that will not stop the upgrade.
    pub(super) fn check_start(&self, skipped: &[String], force: bool) -> Result<(), CommandError> {
        let is_skipped =
            |finding: &Finding| finding.object_type == "node" && skipped.contains(&finding.object);
        let at_least = |severity: Severity| -> Vec<String> {
            let counts = |finding: &&Finding| finding.severity() >= severity && !is_skipped(finding);
            self.findings.iter().filter(counts).map(describe).collect()
        };
        let critical = at_least(Severity::Critical);
        if !critical.is_empty() && !force {
            let error =
                CommandError::new(Kind::Conflict, "the cluster's status is critical; nothing was changed");
            return Err(CommandError { hints: critical, ..error }
                .hint("fix that first (see `ctl status`), or add --force"));
        }
        output::warnings(&at_least(Severity::Warning));
        Ok(())
    }

    /// Refuses to restart a controller that the quorum depends on. With one or two voters that cannot be avoided.
    pub(super) fn check_quorum(&self, host: &Host) -> Result<(), CommandError> {
        let voters = self.controllers.iter().filter(|one| ["leader", "voter"].contains(&one.status.as_str()));
        let all = voters.clone().count();
        let left =
            voters.filter(|one| one.reachable == Some(true) && !host.runs(Member::Controller(one))).count();
        if all < 3 || left > all / 2 {
            return Ok(());
        }
        let text = format!(
            "without {}, only {left} of {all} controllers would be up, which is no quorum",
            host.name
        );
        Err(CommandError::new(Kind::Conflict, text)
            .hint("start or remove those that are down:  ctl controller ls"))
    }

    /// The daemons of a host that have not reported back with this version.
    fn missing(&self, host: &Host, version: &str) -> Vec<String> {
        let nodes = self.nodes.iter().filter(|node| {
            host.runs(Member::Node(node)) && (node.status() != Status::Ready || node.agent_version != version)
        });
        let controllers = self.controllers.iter().filter(|one| {
            host.runs(Member::Controller(one)) && (one.reachable != Some(true) || one.version != version)
        });
        let names = nodes
            .map(|node| format!("node {}", node.name))
            .chain(controllers.map(|one| format!("controller {}", one.name)));
        names.map(|name| format!("{name} is not back with version {version}")).collect()
    }

    /// The warnings and critical findings that are new, or more severe than they were.
    fn regressions(&self, before: &Self) -> Vec<String> {
        fn subject(finding: &Finding) -> [&str; 3] {
            [&finding.check, &finding.object_type, &finding.object]
        }
        let mut known = BTreeMap::new();
        for finding in &before.findings {
            let worst = known.entry(subject(finding)).or_insert(Severity::Info);
            *worst = finding.severity().max(*worst);
        }
        let is_worse = |finding: &&Finding| {
            finding.check != IGNORED_CHECK
                && finding.severity() > known.get(&subject(finding)).copied().unwrap_or(Severity::Info)
        };
        self.findings.iter().filter(is_worse).map(describe).collect()
    }
}

struct Clients {
    control: Control,
    controllers: Controllers,
    status: ClusterStatusClient,
}

impl Clients {
    async fn connect(global: &Global) -> Result<Self, CommandError> {
        let target = Target::from(global);
        Ok(Self {
            control: target.control().await?,
            controllers: target.controllers().await?,
            status: target.status().await?,
        })
    }

    async fn read(&mut self) -> Result<Snapshot, CommandError> {
        let mut controllers =
            self.controllers.list_controllers(ListControllersRequest {}).await?.into_inner().controllers;
        // Before 1.0.0, a controller under systemd did not find its hostname.
        for controller in controllers.iter_mut().filter(|controller| controller.name.is_empty()) {
            controller.name = controller.number.to_string();
        }
        Ok(Snapshot {
            nodes: self.control.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes,
            controllers,
            findings: self.status.get_status(GetStatusRequest {}).await?.into_inner().findings,
        })
    }
}

/// Watches the cluster through the restarts of its controllers.
pub(super) struct Monitor<'a> {
    global: &'a Global,
    /// None after a failure.
    clients: Option<Clients>,
    pub(super) cluster_id: String,
    pub(super) before: Snapshot,
}

impl<'a> Monitor<'a> {
    pub(super) async fn start(global: &'a Global) -> Result<Self, CommandError> {
        let mut clients = Clients::connect(global).await?;
        let cluster_id = clients.control.get_cluster(GetClusterRequest {}).await?.into_inner().id;
        let before = clients.read().await?;
        Ok(Self { global, clients: Some(clients), cluster_id, before })
    }

    pub(super) async fn read(&mut self) -> Result<Snapshot, CommandError> {
        let mut clients = match self.clients.take() {
            Some(clients) => clients,
            None => Clients::connect(self.global).await?,
        };
        let silent = |_| CommandError::new(Kind::Unavailable, "the controllers do not answer");
        let snapshot = timeout(READ_TIMEOUT, clients.read()).await.map_err(silent)??;
        self.clients = Some(clients);
        Ok(snapshot)
    }

    /// Waits until the host is back, and nothing has been worse than before for the time `stable`.
    pub(super) async fn wait_for(
        &mut self,
        host: &Host,
        version: &str,
        stable: Duration,
        limit: Duration,
    ) -> Result<(), CommandError> {
        let deadline = Instant::now() + limit;
        let mut healthy_since = None;
        let mut shown = None;
        loop {
            let problems = match self.read().await {
                Ok(now) => [now.missing(host, version), now.regressions(&self.before)].concat(),
                Err(error) => vec![error.message],
            };
            match problems.first() {
                None if healthy_since.get_or_insert_with(Instant::now).elapsed() >= stable => return Ok(()),
                None => {}
                Some(_) if Instant::now() >= deadline => {
                    let text =
                        format!("the cluster is less healthy than before the upgrade of {}", host.name);
                    return Err(CommandError {
                        hints: problems,
                        ..CommandError::new(Kind::NotConverged, text)
                    });
                }
                Some(first) => {
                    healthy_since = None;
                    if shown.replace(first.clone()).as_ref() != Some(first) {
                        output::note(&format!("  waiting: {first}"));
                    }
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use Severity::{Critical, Info, Warning};

    use super::super::fixtures::{cluster, host};
    use super::*;

    fn with(findings: &[(&str, &str, Severity)]) -> Snapshot {
        let mut cluster = cluster();
        for &(check, object, severity) in findings {
            cluster.findings.push(Finding {
                check: check.into(),
                object_type: "node".into(),
                object: object.into(),
                summary: object.into(),
                severity: severity.into(),
                ..Finding::default()
            });
        }
        cluster
    }

    #[test]
    fn only_new_and_more_severe_findings_are_regressions() {
        let before = with(&[("disk", "a", Critical), ("disk", "a", Warning), ("disk", "b", Warning)]);
        let same = with(&[("disk", "a", Critical), ("no-backup", "", Info), ("node-cpu", "a", Warning)]);
        assert!(same.regressions(&before).is_empty());
        let worse = with(&[("disk", "b", Critical), ("disk", "c", Warning)]);
        assert_eq!(worse.regressions(&before), ["b [disk]", "c [disk]"]);
    }

    #[test]
    fn a_critical_cluster_needs_force_unless_its_lost_node_is_skipped() {
        let cluster = with(&[("node-down", "a", Critical)]);
        assert!(cluster.check_start(&[], false).is_err());
        assert!(cluster.check_start(&[], true).is_ok() && cluster.check_start(&["a".into()], false).is_ok());
    }

    #[test]
    fn no_controller_is_restarted_that_the_quorum_depends_on() {
        let mut cluster = cluster();
        let hosts = ["controller 2", "controller 3", ""].map(|reports| host(&cluster, "a", reports));
        let allowed = |cluster: &Snapshot| hosts.each_ref().map(|host| cluster.check_quorum(host).is_ok());
        assert_eq!(allowed(&cluster), [true; 3]);
        cluster.controllers[2].reachable = Some(false);
        assert_eq!(allowed(&cluster), [false, true, true]);
        cluster.controllers.pop();
        assert_eq!(allowed(&cluster), [true; 3]);
    }

    #[test]
    fn a_manager_is_back_when_both_daemons_report_the_version() {
        let mut cluster = cluster();
        let manager = host(&cluster, "a", "controller 2");
        cluster.nodes[0].agent_version = "2".into();
        assert_eq!(cluster.missing(&manager, "2"), ["controller c2 is not back with version 2"]);
        cluster.controllers[1].version = "2".into();
        assert!(cluster.missing(&manager, "2").is_empty());
    }
}
