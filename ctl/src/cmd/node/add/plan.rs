//! Decides from what a host reports whether it can be a node, and what that takes. No input or output.

use std::ops::RangeInclusive;

use proto::v1::Node;

use crate::cmd::node::host::Facts;
use crate::cmd::node::host::packages::{self, Package};

const OLDEST_KERNEL: (u32, u32) = (5, 10);
const MIN_FREE_KIB: u64 = 1 << 20;
/// File systems that cannot hold the layers of images, as `stat` calls them.
const UNFIT: [&str; 7] = ["overlayfs", "nfs", "cifs", "smb2", "fuseblk", "msdos", "ramfs"];
/// From this many seconds on `node ls` warns of a clock.
const SKEW_NOTICED: i64 = 60;
/// From this many seconds on a node does not accept the cluster's certificates.
const SKEW_FATAL: i64 = 86_400;
/// The controller shortens longer names.
const MAX_NAME_LEN: usize = 57;

/// What is known without asking the host.
#[derive(Debug)]
pub(super) struct Known<'k> {
    pub(super) cluster_id: &'k str,
    pub(super) nodes: &'k [Node],
    pub(super) controllers: &'k [String],
    pub(super) name: Option<&'k str>,
    /// The node of that name is lost, and the host takes its place.
    pub(super) replaces: bool,
    /// The cluster is a copy of one that goes on.
    pub(super) is_rehearsal: bool,
    pub(super) packages: Option<&'k [Package]>,
    /// This machine's time while the host was asked, in seconds.
    pub(super) asked: RangeInclusive<i64>,
}

/// What is to be done.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// Why the host cannot be added, each with what to do.
    pub(super) problems: Vec<String>,
    pub(super) warnings: Vec<String>,
    /// The steps, in words.
    pub(super) steps: Vec<String>,
    /// What is copied to the host.
    pub(super) packages: Vec<Package>,
    /// The node that the host is already.
    pub(super) node: Option<Node>,
    pub(super) name: String,
    /// Where it joins; empty if it has joined, and knows where its controllers are.
    pub(super) controller: String,
}

/// Checks a name for a node.
pub(super) fn name(text: &str) -> Result<String, String> {
    let is_plain = text.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.'));
    match is_plain && text.len() <= MAX_NAME_LEN && text.starts_with(|c: char| c.is_ascii_alphanumeric()) {
        true => Ok(text.to_owned()),
        false => Err(format!(
            "a node name has at most {MAX_NAME_LEN} characters of a-z, 0-9, \"-\" and \".\", and begins with a letter or digit"
        )),
    }
}

/// Everything that is wrong with the host, or the steps that make it a node.
pub(super) fn plan(facts: &Facts, known: &Known<'_>) -> Plan {
    let mut plan = Plan { problems: system(facts), ..Plan::default() };
    plan.clock(facts, known);
    plan.software(facts, known);
    plan.membership(facts, known);
    plan
}

fn system(facts: &Facts) -> Vec<String> {
    let user = facts.text("user");
    let kernel = facts.text("kernel");
    let data = facts.text("data");
    let mut numbers = kernel.split(|c: char| !c.is_ascii_digit()).map(|number| number.parse().unwrap_or(0));
    let release = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    let filesystem = facts.text("filesystem");
    let free = facts.text("free").parse().unwrap_or(u64::MAX);
    let missing = facts.all("missing").join(", ");
    let checks = [
        (facts.has("root"), format!("user {user} cannot use sudo without a password; allow that, or log in as root")),
        (facts.has("systemd"), "systemd is not running; the agent is installed as a systemd service".to_owned()),
        (missing.is_empty(), format!("it has no {missing}; install that first")),
        (release >= OLDEST_KERNEL, format!("its kernel is {kernel}; the agent needs Linux 5.10 or later")),
        (
            facts.has("cgroups"),
            "the cgroup controllers memory and pids are not both available; enable them on the kernel's command line"
                .to_owned(),
        ),
        (facts.has("overlayfs"), "its kernel has no overlayfs; install a kernel that has it".to_owned()),
        (!UNFIT.contains(&filesystem), format!("{data} is on {filesystem}; mount ext4, xfs or btrfs there")),
        (
            // A node with a full disk is still a node.
            free >= MIN_FREE_KIB || facts.has("identity"),
            format!("{data} has {} MiB free; make room for at least 1 GiB", free / 1024),
        ),
        (
            !facts.has("port") || facts.has("active"),
            "another program listens on port 7444, which the agent needs; stop it".to_owned(),
        ),
    ];
    checks.into_iter().filter(|(holds, _)| !holds).map(|(_, problem)| problem).collect()
}

impl Plan {
    fn clock(&mut self, facts: &Facts, known: &Known<'_>) {
        let Ok(time) = facts.text("time").parse::<i64>() else { return };
        let ahead = time.saturating_sub(*known.asked.end());
        let skew = ahead.max(known.asked.start().saturating_sub(time));
        let amount = if skew < 7200 { format!("{} min", skew / 60) } else { format!("{} h", skew / 3600) };
        let way = if ahead > 0 { "ahead of" } else { "behind" };
        let text = format!("its clock is {amount} {way} this machine's; synchronize both with NTP");
        match skew {
            SKEW_FATAL.. => self.problems.push(text),
            SKEW_NOTICED.. => self.warnings.push(text),
            _ => {}
        }
    }

    fn software(&mut self, facts: &Facts, known: &Known<'_>) {
        if facts.has("installed") || facts.text("architecture").is_empty() {
            return;
        }
        match known.packages.map(|all| packages::choose(all, facts.text("architecture"), facts.text("dpkg"))) {
            Some(Ok(chosen)) => {
                let files = chosen.iter().filter_map(|package| package.path.file_name()?.to_str());
                self.steps.push(format!("install {}", files.collect::<Vec<_>>().join(" and ")));
                self.packages = chosen;
            }
            Some(Err(problem)) => self.problems.push(problem),
            None if facts.has("candidate") => {
                self.steps.push(format!("install roadstead-agent {} with apt", facts.text("candidate")));
            }
            None if facts.text("dpkg").is_empty() => {
                self.problems.push("it has no apt; use --packages with the output of `make dist`".to_owned());
            }
            None => self.problems.push(format!(
                "its apt sources have no roadstead-agent for {}; use --packages with the output of `make dist`",
                facts.text("architecture")
            )),
        }
    }

    fn membership(&mut self, facts: &Facts, known: &Known<'_>) {
        let identity = facts.identity();
        if let Some(other) = identity.as_ref().filter(|identity| identity.cluster_id != known.cluster_id) {
            self.problems.push(format!(
                "it is a node of another cluster ({}); run `ctl node rm --uninstall` there first",
                other.cluster_id
            ));
        }

        let has_same_cluster_id = identity.as_ref().is_some_and(|own| own.cluster_id == known.cluster_id);
        self.node = identity.and_then(|own| known.nodes.iter().find(|node| node.id == own.node_id).cloned());

        // A restored cluster has the ID of its original. A host that was only removed from this one is connected to none.
        let is_of_other_copy = match &self.node {
            Some(node) => facts.has("connected") && !super::is_ready(node),
            None => has_same_cluster_id && (known.is_rehearsal || facts.has("connected")),
        };
        if is_of_other_copy {
            self.problems.push(
                "it is a node of another copy of this cluster, such as the real one beside a rehearsal; use another host, or \
                 run `ctl cluster leave` on it first"
                    .to_owned(),
            );
        }

        let reached = known.controllers.iter().find(|address| *address == facts.text("reaches"));
        if let Some(node) = &self.node {
            self.name.clone_from(&node.name);
            if known.name.is_some_and(|name| name != node.name) {
                self.problems
                    .push(format!("it is already the node {}, and nodes cannot be renamed", node.name));
            }

            // A running agent finds no controller if both have new addresses.
            if !super::is_ready(node)
                && facts.has("active")
                && let Some(address) = reached
            {
                self.controller.clone_from(address);
                self.steps.push(format!(
                    "restart the agent of node {}, with the controller at {address}",
                    node.name
                ));
            } else if !super::is_ready(node) || !facts.has("active") {
                self.steps.push(format!("start the agent of node {}", node.name));
            }
            return;
        }
        let hostname = facts.text("hostname").to_ascii_lowercase().replace('_', "-");
        match name(known.name.unwrap_or(&hostname)) {
            Ok(name) if !known.replaces && known.nodes.iter().any(|node| node.name == name) => self.problems.push(format!(
                "the cluster already has a node named {name}; choose another --name, or if that node's host is lost, add --replace {name}"
            )),
            Ok(name) => self.name = name,
            Err(rule) => self.problems.push(format!("its hostname is no node name ({rule}); use --name")),
        }
        match reached {
            Some(address) => self.controller.clone_from(address),
            // Without bash nothing was tried.
            None if facts.all("missing").iter().any(|program| program == "bash") => {}
            None => self.problems.push(format!(
                "it cannot connect to a controller at {}; check routes and firewalls, or name another address with --controller",
                known.controllers.join(", ")
            )),
        }
        self.steps.push(format!("join the cluster at {} as node {}", self.controller, self.name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIT: &str = "@time 1000|@root|@hostname N1|@kernel 6.1.0-18-amd64|@architecture amd64|@systemd|@cgroups|\
                       @overlayfs|@filesystem xfs|@free 9000000|@candidate 0.1.0|@reaches c:7443";

    fn planned(lines: &str) -> Plan {
        planned_among(&[], lines)
    }

    fn planned_among(nodes: &[Node], lines: &str) -> Plan {
        let mut facts = Facts::default();
        lines.split('|').for_each(|line| _ = facts.add(line));
        let controllers = ["c:7443".to_owned()];
        let name = None;
        let packages = None;
        let asked = 990..=1010;
        plan(
            &facts,
            &Known {
                cluster_id: "c1",
                nodes,
                controllers: &controllers,
                name,
                packages,
                asked,
                replaces: false,
                is_rehearsal: false,
            },
        )
    }

    #[test]
    fn each_lack_is_one_problem() {
        assert_eq!(planned(FIT).problems, [""; 0]);
        assert_eq!(planned(FIT).steps[1], "join the cluster at c:7443 as node n1");
        for (fact, instead, said) in [
            ("@root", "", "sudo"),
            ("@systemd", "", "systemd"),
            ("@cgroups", "", "cgroup"),
            ("@overlayfs", "", "overlayfs"),
            ("@root", "@root|@missing tar", "no tar"),
            ("@root", "@root|@port", "7444"),
            ("@root", r#"@root|@identity {"node_id":"n","cluster_id":"c2"}"#, "another cluster (c2)"),
            ("@root", r#"@root|@connected|@identity {"node_id":"n","cluster_id":"c1"}"#, "another copy"),
            ("6.1.0", "5.4.0", "5.10 or later"),
            ("xfs", "nfs", "is on nfs"),
            ("9000000", "2048", "2 MiB free"),
            ("@time 1000", "@time 181010", "50 h ahead"),
            ("@time 1000", "@time -9223372036854775808", "behind"),
            ("@candidate", "@other", "--packages"),
            ("@reaches c", "@reaches d", "cannot connect"),
            ("N1", "(none)", "--name"),
        ] {
            let problems = planned(&FIT.replace(fact, instead)).problems;
            assert!(problems.len() == 1 && problems[0].contains(said), "{said}: {problems:?}");
        }
    }

    #[test]
    fn a_node_that_is_not_ready_is_told_of_the_controller_unless_another_one_has_it() {
        let nodes = [Node { id: "n".into(), name: "n1".into(), ..Node::default() }];
        let planned = |more: &str| {
            planned_among(
                &nodes,
                &format!(r#"{FIT}|@installed deb|@identity {{"node_id":"n","cluster_id":"c1"}}{more}"#),
            )
        };

        assert_eq!(planned("").controller, "", "an agent that was off keeps the address that it joined by");
        assert_eq!(planned("|@active").controller, "c:7443");
        assert!(planned("|@active|@connected").problems[0].contains("another copy"));
    }

    #[test]
    fn a_host_that_was_removed_from_the_cluster_can_be_added_again() {
        let removed = FIT.replace("@root", r#"@root|@identity {"node_id":"n","cluster_id":"c1"}"#);
        assert_eq!(planned(&removed).problems, [""; 0]);
    }

    #[test]
    fn a_clock_that_is_a_little_off_is_a_warning() {
        let plan = planned(&FIT.replace("@time 1000", "@time 690"));
        assert!(plan.problems.is_empty() && plan.warnings[0].contains("5 min behind"), "{plan:?}");
    }
}
