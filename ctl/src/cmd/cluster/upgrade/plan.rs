//! Pure: which hosts get which packages, and in which order.

use std::collections::BTreeSet;

use proto::v1::{Controller, node::Status};

use super::survey::{Host, Member};
use crate::cmd::node::host::packages::Package;

/// The upgrade of one host.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) host: Host,
    pub(super) packages: Vec<Package>,
    pub(super) from: String,
    pub(super) to: String,
}

/// A step for each host that does not run the release yet, or all that stands in the way.
pub(super) fn plan(
    hosts: Vec<Host>,
    release: &[Package],
    controllers: &[Controller],
) -> Result<Vec<Step>, Vec<String>> {
    let versions: BTreeSet<&str> = release.iter().map(|package| without_revision(&package.version)).collect();
    let version = match Vec::from_iter(versions)[..] {
        [only] => only,
        ref several => {
            return Err(vec![format!(
                "there are packages of several versions ({}); keep one",
                several.join(", ")
            )]);
        }
    };
    let mut problems = Vec::new();
    for controller in controllers {
        let is_skipped = !hosts.iter().any(|host| host.runs(Member::Controller(controller)));
        if is_skipped
            && controller.reachable != Some(false)
            && numbers(&controller.version) < numbers(version)
        {
            problems.push(format!(
                "{}: controllers come first, so this one can be skipped only if it is down or upgraded",
                controller.name
            ));
        }
    }
    let mut steps = Vec::new();
    for host in hosts {
        let name = host.name.clone();
        match step(host, release, version) {
            Ok(step) => steps.extend(step),
            Err(why) => problems.push(format!("{name}: {why}")),
        }
    }
    steps.sort_by_cached_key(|step| (turn(&step.host), step.host.name.clone()));
    if problems.is_empty() { Ok(steps) } else { Err(problems) }
}

fn step(host: Host, release: &[Package], version: &str) -> Result<Option<Step>, String> {
    let facts = &host.facts;
    if !facts.has("systemd") || !facts.has("package") {
        return Err(format!(
            "it has no systemd, or was installed from neither packages nor the archive; upgrade it by hand, and add --skip {}",
            host.name
        ));
    }
    let format = facts.text("format");
    let architecture = facts.text("architecture");
    let mut packages = Vec::new();
    let mut from = version;
    for (name, installed) in facts.all("package").iter().filter_map(|line| line.split_once(' ')) {
        let installed = without_revision(installed);
        if numbers(installed) > numbers(version) {
            return Err(format!("it has {name} {installed}, which is newer than {version}"));
        }
        if installed != version {
            from = installed;
        }
        let fits = |one: &&Package| {
            one.name == name && one.format.name() == format && one.architecture == architecture
        };
        let found = release.iter().rfind(fits).cloned();
        packages
            .push(found.ok_or_else(|| format!("the release has no {name} ({format}) for {architecture}"))?);
    }
    let is_needed = from != version || facts.has("unfinished");
    let from = from.to_owned();
    Ok(is_needed.then(|| Step { host, packages, from, to: version.to_owned() }))
}

/// The order of the hosts. Those that are down come first, so that a broken release takes down no further one.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Turn {
    DownController,
    Follower,
    /// After the others, so that there is only one election.
    Leader,
    DownWorker,
    Worker,
}

fn turn(host: &Host) -> Turn {
    let is_down = host.node.as_ref().is_some_and(|node| node.status() != Status::Ready)
        || host.controllers.iter().any(|controller| controller.reachable == Some(false));
    match &host.controllers[..] {
        [] if is_down => Turn::DownWorker,
        [] => Turn::Worker,
        _ if is_down => Turn::DownController,
        all if all.iter().any(|controller| controller.status == "leader") => Turn::Leader,
        _ => Turn::Follower,
    }
}

/// `1.0.0` of a package's `1.0.0-1`.
fn without_revision(version: &str) -> &str {
    version
        .rsplit_once('-')
        .filter(|(_, revision)| revision.parse::<u32>().is_ok())
        .map_or(version, |(rest, _)| rest)
}

/// The numbers that a version begins with.
fn numbers(version: &str) -> Vec<u32> {
    version.split(['.', '-', '~', '+']).map_while(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::super::fixtures::{cluster, host};
    use super::*;

    const RELEASE: &str = "roadstead-agent_1.10.0-1_amd64.deb roadstead-agent_1.10.0-1_arm64.deb roadstead-ctl_1.10.0-1_amd64.deb \
                           roadstead-controller-1.10.0-1.x86_64.rpm roadstead_1.10.0_linux_amd64.tar.gz";
    const OLD: &str = "format deb|package roadstead-agent 1.9.0-1";
    const NEW: &str = "format deb|package roadstead-agent 1.10.0-1";

    fn planned(hosts: Vec<Host>, files: &str, controllers: &[Controller]) -> Vec<String> {
        let release: Vec<_> = files.split(' ').filter_map(|name| Package::named(name.into(), 1)).collect();
        let lines = |step: Step| {
            step.packages.into_iter().map(move |one| format!("{} {}", step.host.name, one.path.display()))
        };
        plan(hosts, &release, controllers)
            .map_or_else(|problems| problems, |steps| steps.into_iter().flat_map(lines).collect())
    }

    #[test]
    fn followers_come_first_and_each_host_gets_the_packages_that_it_has() {
        let cluster = cluster();
        let hosts = vec![
            host(&cluster, "a", &format!("architecture arm64|{OLD}")),
            host(&cluster, "b", &format!("controller 1|{OLD}|package roadstead-ctl 1.10.0-1")),
            host(&cluster, "c", "controller 2|format archive|package roadstead 0.2.0"),
            host(&cluster, "", "controller 3|format rpm|package roadstead-controller 1.9.0-1"),
        ];
        let expected = [
            "c roadstead_1.10.0_linux_amd64.tar.gz",
            "c3 roadstead-controller-1.10.0-1.x86_64.rpm",
            "b roadstead-agent_1.10.0-1_amd64.deb",
            "b roadstead-ctl_1.10.0-1_amd64.deb",
            "a roadstead-agent_1.10.0-1_arm64.deb",
        ];
        assert_eq!(planned(hosts, RELEASE, &cluster.controllers), expected);
    }

    #[test]
    fn a_second_run_begins_with_the_host_that_the_first_left_down() {
        let mut cluster = cluster();
        cluster.nodes[2].status = Status::Down.into();
        let hosts = vec![
            host(&cluster, "a", NEW),
            host(&cluster, "b", OLD),
            host(&cluster, "c", &format!("{NEW}|unfinished")),
        ];
        let order: String = planned(hosts, RELEASE, &[]).iter().map(|line| &line[..1]).collect();
        assert_eq!(order, "cb");
    }

    #[test]
    fn what_cannot_work_is_refused() {
        let mut cluster = cluster();
        for (reports, why) in [
            ("format deb|package roadstead-agent 2.0.0-1", "newer than 1.10.0"),
            ("format deb|package roadstead-controller 1.0.0-1", "no roadstead-controller (deb) for amd64"),
            ("", "by hand"),
        ] {
            assert!(planned(vec![host(&cluster, "a", reports)], RELEASE, &[])[0].contains(why), "{why}");
        }
        assert!(
            planned(Vec::new(), &format!("{RELEASE} roadstead-ctl_2-1_amd64.deb"), &[])[0]
                .contains("(1.10.0, 2)")
        );

        cluster.controllers[0].version = "1.10.0".into();
        cluster.controllers[1].reachable = Some(false);
        let skipped = planned(Vec::new(), RELEASE, &cluster.controllers);
        assert!(
            matches!(&skipped[..], [only] if only.starts_with("c3: controllers come first")),
            "{skipped:?}"
        );
    }
}
