//! Findings about a recovery and its aftermath. Each names the one command that goes on.

use std::collections::BTreeSet;
use std::time::Duration;

use super::volumes;
use crate::finding::{Report, warning};
use crate::object::alert::{Finding, Severity};
use crate::object::recovery::{Mode, Refill};
use crate::object::{Service, StackService, TaskState, Volume};
use crate::recovery::{self, hosts};
use crate::state::State;
use crate::text;
use crate::time::Timestamp;
use crate::volume::cluster::{is_gone, owner, remedy, services_mounting};
use crate::volume::protection;

const DAY: Duration = Duration::from_secs(24 * 3600);

pub(crate) fn check(report: &mut Report<'_>) {
    let state = report.state;
    if report.observed.other_copy.is_none()
        && let Some(Obstacle { summary, command, .. }) = obstacle(state)
    {
        report.add(Finding {
            severity: Severity::Critical,
            summary,
            command,
            ..warning("recovery", "cluster", "")
        });
    }

    check_rehearsal(report);

    // These advise deploys, which git does not make yet.
    if !recovery::is_held(state) {
        check_paused(report);
        for service in state.services() {
            check_newer_release(report, service);
        }
    }

    for (name, refill) in &state.protection.replacements.refills {
        if let Some(volume) = state.volume(name) {
            check_refill(report, volume, refill);
        }
    }
}

/// What a recovery or a replacement waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Obstacle {
    /// In words.
    pub summary: String,
    /// The command that goes on, or shows more.
    pub command: String,
    /// Waiting alone does not end it.
    pub needs_user: bool,
}

impl Obstacle {
    fn for_user(summary: String, command: impl Into<String>) -> Self {
        Self { summary, command: command.into(), needs_user: true }
    }

    fn passing(summary: String, command: impl Into<String>) -> Self {
        Self { summary, command: command.into(), needs_user: false }
    }
}

/// `None` if nothing is being recovered or replaced.
#[must_use]
pub fn obstacle(state: &State) -> Option<Obstacle> {
    of_hosts(state).or_else(|| of_volumes(state))
}

fn of_hosts(state: &State) -> Option<Obstacle> {
    let full = recovery::full(state);
    if let Some(full) = full
        && let Some(first) = full.rivals.values().next()
    {
        // By their addresses, since new hosts may have their names.
        let hosts = Vec::from_iter(
            full.rivals
                .iter()
                .map(|(name, address)| format!("{} (the old node {name})", hosts::host_of(address))),
        );
        let summary = format!(
            "the old cluster still runs on {}, so data may be written in two places; to end that and keep its volumes, \
             run this for each old host, never for a new one, and then add it again with a new --name",
            text::list(hosts.iter().map(String::as_str))
        );
        return Some(Obstacle::for_user(summary, hosts::leave_command(first)));
    }

    let open = full.filter(|full| !full.is_complete);
    let has_no_host = state.nodes().count() == protection::awaited(state).count();
    let takes_new_hosts =
        open.map_or(protection::is_recovering(state), |full| full.options.mode != Mode::WaitForHosts);
    if has_no_host && takes_new_hosts {
        let summary =
            format!("the cluster was restored, and waits for hosts to join as {}", old_names(state));
        return Some(Obstacle::for_user(summary, "ctl cluster token"));
    }

    if protection::is_learning(state) {
        let names =
            text::list(protection::awaited(state).map(|node| node.name.as_str()).collect::<BTreeSet<_>>());
        let summary = format!(
            "the controllers were restored, and what they show may be outdated: they have not heard from {names}"
        );
        return Some(match protection::awaited(state).min_by_key(|node| &node.name) {
            Some(node) => Obstacle::passing(
                format!(
                    "{summary}, and start no task meanwhile. Start those hosts. If one is lost, do without it with `ctl node rm --force \
                     NODE`, or replace it. The same command finds a host that only has a new address"
                ),
                hosts::replace_command(node),
            ),
            None => Obstacle::passing(summary, "ctl node ls"),
        });
    }

    let node = open.and(hosts::awaited_with_data(state).min_by_key(|node| &node.name))?;
    let summary = format!(
        "the recovery waits for node {}, and so do backups, alerts, git and jobs; start its host, or replace it if it is lost",
        node.name
    );
    Some(Obstacle::for_user(summary, hosts::replace_command(node)))
}

fn of_volumes(state: &State) -> Option<Obstacle> {
    let waiting: Vec<_> = volumes::waiting(state).filter_map(|(name, _)| state.volume(name)).collect();
    let is_open = recovery::full(state).is_some_and(|full| !full.is_complete);
    if waiting.is_empty() && !protection::is_recovering(state) && !is_open {
        return None;
    }

    let recovery = state.protection.recovery.as_ref();
    let error = recovery.map_or(&state.protection.replacements.error, |recovery| &recovery.error);
    if !error.is_empty() && (!waiting.is_empty() || protection::is_recovering(state)) {
        let summary = format!("the cluster is not restored yet, and keeps trying: {error}");
        return Some(Obstacle::for_user(summary, "ctl backup ls"));
    }

    // Those that can come back go first.
    let mut missing_hosts = waiting.iter().map(|volume| Some((volume, remedy::missing_host(state, volume)?)));
    if !protection::awaits_images(state)
        && let Some(Some((volume, command))) = missing_hosts.next()
        && missing_hosts.all(|host| host.is_some())
    {
        let summary = format!("volume {} waits for a host to replace node {}", volume.name, volume.node_name);
        return Some(Obstacle::for_user(summary, command));
    }

    let summary = if protection::awaits_images(state) {
        "the cluster is being restored: its images come first".to_owned()
    } else {
        format!("the cluster is being restored; volumes that are left: {}", waiting.len())
    };
    Some(Obstacle::passing(summary, "ctl volume ls --cluster"))
}

/// The names of the nodes of the backup.
fn old_names(state: &State) -> String {
    let mut names: BTreeSet<&str> = protection::awaited(state).map(|node| node.name.as_str()).collect();
    names.extend(state.protection.replacements.nodes.values().map(|former| former.name.as_str()));
    if let Some(recovery) = &state.protection.recovery {
        names.extend(recovery.former_nodes.keys().map(String::as_str));
    }
    names.remove("");
    text::list(names)
}

fn check_rehearsal(report: &mut Report<'_>) {
    let (severity, why) = match recovery::full(report.state).map(|full| full.options.mode) {
        Some(Mode::Rehearsal) => (Severity::Info, "this cluster is a rehearsal"),
        Some(Mode::OldClusterRuns) => {
            (Severity::Warning, "the old cluster was still running, so this one is a rehearsal")
        }
        _ => return,
    };

    report.add(Finding {
        severity,
        summary: format!(
            "{why}: it makes no backups, sends no alerts, runs no jobs, follows no git and orders no certificates; to make it \
             the real one, switch the other off and take over"
        ),
        command: "ctl cluster take-over".to_owned(),
        ..warning("recovery", "cluster", "rehearsal")
    });
}

fn check_paused(report: &mut Report<'_>) {
    let state = report.state;
    for (stack, _) in state.follows().filter(|(stack, _)| recovery::is_stack_paused(state, stack)) {
        report.add(Finding {
            summary: format!(
                "stack {stack} deploys no commit, because the cluster was restored to an earlier state; revert what did the \
                 damage, and then go on"
            ),
            command: format!("ctl stack sync {stack} --force"),
            ..warning("git-source", "stack", stack)
        });
    }
    for service in state.services().filter(|service| recovery::is_service_paused(state, service)) {
        let name = &service.spec.name;
        report.add(Finding {
            summary: format!(
                "service {name} does not follow its tag, because the cluster was restored to an earlier state; push a good \
                 image, and then go on"
            ),
            command: format!("ctl service update --force {name}"),
            ..warning("follow", "service", name)
        });
    }
}

fn check_newer_release(report: &mut Report<'_>, service: &Service) {
    if !recovery::runs_newer_release(report.state, service) {
        return;
    }

    let name = &service.spec.name;
    let command = match service.stack() {
        Some(stack) if report.state.follow(stack).is_some() => format!("ctl stack sync {stack} --force"),
        Some(_) => "ctl deploy".to_owned(),
        None => format!("ctl service update --force {name}"),
    };
    report.add(Finding {
        summary: format!(
            "service {name} was changed after the backup: its tasks run on, but new ones would be of the older release; \
             deploy the release that you want"
        ),
        command,
        ..warning("recovery", "service", name)
    });
}

/// Says for a day what a volume lacks, and which jobs had worked on that.
fn check_refill(report: &mut Report<'_>, volume: &Volume, refill: &Refill) {
    let name = &volume.name;
    let Some(data_of) = refill.data_of else { return };

    // The refill has replaced only the epoch that was lost.
    let has_other_data_since = volume.trash_before_epoch > refill.epoch + 1;
    if has_other_data_since || report.now.since(refill.at) >= DAY {
        return;
    }

    let state = report.state;
    let age = refill.at.since(data_of).as_secs().div_ceil(60);
    let mut summary = format!("volume {name} lost its host, and went on with data that was {age} min old");
    let newer = newer_volumes(state, owner::stack_of(volume), data_of);
    if !newer.is_empty() {
        summary = format!("{summary}; the newer data in {} may refer to what it lacks", text::list(newer));
    }

    report.add(Finding {
        severity: Severity::Info,
        summary,
        command: format!("ctl volume inspect --cluster {name}"),
        since: Some(refill.at),
        ..warning("failover", "volume", name)
    });

    check_trash(report, volume, data_of, refill.at);

    for job in state.services_of_stack(owner::stack_of(volume)) {
        let is_known = report.findings.iter().any(|it| it.check == "recovery" && it.object == job.spec.name);
        if !is_known && has_run_between(state, job, data_of, refill.at) && may_write_to(state, job, volume) {
            let job = &job.spec.name;
            report.add_incident(
                Finding {
                    summary: format!(
                        "job {job} ran after the backup from which volume {name} came back; if it migrates data, run it again"
                    ),
                    command: format!("ctl service update --force {job}"),
                    ..warning("recovery", "service", job)
                },
                refill.at,
            );
        }
    }
}

/// Data that a user replaced after the backup may be in the trash of another node, and is deleted there within a day.
fn check_trash(report: &mut Report<'_>, volume: &Volume, data_of: Timestamp, refilled_at: Timestamp) {
    let name = &volume.name;
    let trashed_at = |key: &str| {
        let (time, _number) = key.rsplit_once(".trash-")?.1.split_once('-')?;
        time.parse().ok().map(Timestamp)
    };

    let later = protection::in_trash(report.state, name).filter(|(_, key, entry)| {
        // An epoch that begins with a restore has its time. Data that came after the backup may be older than that.
        entry.is_live
            && entry.epoch <= data_of.0
            && entry.id == volume.id
            && trashed_at(key).is_some_and(|at| data_of < at && at < refilled_at)
    });
    let Some((node, key, _)) = later.max_by_key(|(_, key, _)| trashed_at(key)) else { return };

    let finding = Finding {
        summary: format!(
            "volume {name} came back with older data than the trash of node {} has for a day; take that, unless you had a reason \
             to replace it",
            node.name
        ),
        command: format!("ctl volume undelete {key}"),
        ..warning("two-histories", "volume", name)
    };
    report.add_incident(finding, refilled_at);
}

/// The volumes of a stack that were on surviving hosts, and so did not go back to the data of `data_of`.
fn newer_volumes<'a>(state: &'a State, stack: &str, data_of: Timestamp) -> Vec<&'a str> {
    if stack.is_empty() {
        return Vec::new();
    }

    let refills = &state.protection.replacements.refills;
    let has_survived = |volume: &Volume| {
        !is_gone(state, volume) && refills.get(&volume.name).is_none_or(|refill| refill.at < data_of)
    };
    state
        .volumes()
        .filter(|volume| owner::stack_of(volume) == stack && has_survived(volume))
        .map(|volume| volume.name.as_str())
        .collect()
}

/// Whether a job mounts a volume, or depends on a service that does. One that depends on nothing may write anywhere.
fn may_write_to(state: &State, job: &Service, volume: &Volume) -> bool {
    let stack = state.stack(owner::stack_of(volume));
    let declared: Vec<&StackService> =
        stack.and_then(|it| it.current()).into_iter().flat_map(|it| &it.content.services).collect();
    let dependencies_of = |name: &str| {
        let service = declared.iter().find(|service| service.spec.name == name);
        service.into_iter().flat_map(|service| &service.depends_on).map(|other| other.service.as_str())
    };

    let mut open: Vec<&str> = dependencies_of(&job.spec.name).collect();
    if open.is_empty() {
        return true;
    }

    let mut reached = BTreeSet::from([job.spec.name.as_str()]);
    while let Some(name) = open.pop() {
        if reached.insert(name) {
            open.extend(dependencies_of(name));
        }
    }
    services_mounting(state, &volume.name).any(|service| reached.contains(service.spec.name.as_str()))
}

fn has_run_between(state: &State, service: &Service, from: Timestamp, until: Timestamp) -> bool {
    let mut tasks =
        state.tasks_of_service(&service.id).filter(|task| task.spec_version == service.spec_version);
    service.spec.schedule.is_none()
        && tasks.any(|task| task.state == TaskState::Complete && (from..until).contains(&task.since))
}
