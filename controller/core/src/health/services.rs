//! Findings about services, jobs and their deploys.

use std::time::Duration;

use crate::finding::{Report, critical_if, warning};
use crate::object::alert::{Finding, Severity};
use crate::object::{Desired, Service, StackRevision, StackState, Task, TaskState, UpdateState};
use crate::reconcile::{View, restart};
use crate::spec::container;
use crate::state::State;
use crate::time::Timestamp;

/// So many crashes of one replica, in a row or within [`CRASH_WINDOW`], are a crash loop.
const CRASH_LOOP: u32 = 3;
const CRASH_WINDOW: Duration = Duration::from_secs(3600);

/// For so long after its last step, a replica that an update or deploy is starting is not missing.
const START_TIME: Duration = Duration::from_secs(120);

/// How late the run of a job may be.
const MAX_RUN_DELAY: Duration = Duration::from_secs(60);

/// The replicas that a service should have. Those that have done their work and are not restarted do not count.
#[derive(Debug)]
pub struct Replicas<'a> {
    slots: Vec<Slot<'a>>,
}

/// The tasks of one replica.
#[derive(Debug)]
struct Slot<'a> {
    /// The newest first.
    tasks: Vec<&'a Task>,
    running: Option<&'a Task>,
}

impl<'a> Replicas<'a> {
    /// Those of one service.
    #[must_use]
    pub fn of(state: &'a State, service: &Service) -> Self {
        let slot = |number: u32| {
            let mut tasks: Vec<&Task> = state.tasks_in_slot(&service.id, number).map(AsRef::as_ref).collect();
            tasks.sort_by_key(|task| std::cmp::Reverse(task.made_in));
            let is_done =
                |task: &&Task| task.state == TaskState::Complete && restart::due(service, task).is_none();
            let running = tasks.iter().copied().find(|task| task.takes_connections() && !state.is_lost(task));
            (!tasks.first().is_some_and(is_done)).then_some(Slot { tasks, running })
        };
        Self { slots: View::of(state, &service.id).slot_numbers().filter_map(slot).collect() }
    }

    /// How many there should be.
    #[must_use]
    pub fn wanted(&self) -> usize {
        self.slots.len()
    }

    /// How many run.
    #[must_use]
    pub fn running(&self) -> usize {
        self.slots.iter().filter(|slot| slot.running.is_some()).count()
    }
}

impl<'a> Slot<'a> {
    /// Tasks of the current revision that started and ended by themselves, the newest first.
    fn crashes(&self, service: &Service) -> impl Iterator<Item = &'a Task> {
        let current =
            self.tasks.iter().copied().filter(|task| task.spec_version == service.spec_version_of(task.slot));
        // A worker that exits with 0 after a while, to be restarted, has not crashed.
        current.filter(|task| {
            task.state == TaskState::Failed
                || task.state == TaskState::Complete && run_time(task) < crate::spec::restart::STABLE
        })
    }

    /// The last crash of a loop. The loop is over once a task has run twice as long as that one.
    fn crash_loop(&self, service: &Service, now: Timestamp) -> Option<&'a Task> {
        let last = self.crashes(service).next()?;
        let recent = self.crashes(service).filter(|task| last.since.since(task.since) < CRASH_WINDOW);
        let is_repeated = restart::failures(last) >= CRASH_LOOP || recent.count() >= CRASH_LOOP as usize;
        let proof = run_time(last).saturating_mul(2).max(crate::spec::restart::STABLE);
        let has_held = |task: &&Task| {
            let until = if task.state.is_finished() { task.since } else { now };
            task.made_in > last.made_in && task.running_since.is_some_and(|since| until.since(since) >= proof)
        };
        (is_repeated && !self.tasks.iter().any(has_held)).then_some(last)
    }

    /// Why it has no running task.
    fn obstacle(&self, state: &State) -> String {
        match self.tasks.as_slice() {
            [] => "its task has not been created yet".to_owned(),
            [task, ..] if task.state.ended_by_itself() => task.exit_reason(),
            [task, ..] if state.is_lost(task) => "its node is down".to_owned(),
            [task, ..] if task.is_unplaced() && !task.message.is_empty() => task.message.clone(),
            // A task of a revision that was rolled back says nothing about this one.
            [task, before, ..]
                if before.state.ended_by_itself() && before.spec_version == task.spec_version =>
            {
                before.exit_reason()
            }
            [task, ..] if task.desired > Desired::Running => "its task is being replaced".to_owned(),
            [task, ..] if !task.message.is_empty() => task.message.clone(),
            [task, ..] => format!("its task is {}", task.state),
        }
    }

    /// Whether its newest task is on its way, and nothing has gone wrong with it.
    fn is_starting(&self, state: &State, service: &Service, now: Timestamp) -> bool {
        let Some(newest) = self.tasks.first() else { return true };
        let is_stuck = state.is_lost(newest) || newest.is_unplaced() && !newest.message.is_empty();

        newest.is_wanted()
            && !is_stuck
            && self.crashes(service).all(|crash| crash.since < service.revised_at)
            && now.since(newest.since) < START_TIME
    }

    /// The task that was on a node when that went down, if no other has got a node since.
    fn stranded(&self, state: &State) -> Option<&'a Task> {
        let placed = self.tasks.iter().copied().find(|task| task.node.is_some());
        placed.filter(|task| state.is_lost(task))
    }
}

fn run_time(finished: &Task) -> Duration {
    finished.running_since.map_or(Duration::ZERO, |since| finished.since.since(since))
}

pub(super) fn check(report: &mut Report<'_>) {
    let state = report.state;
    check_stacks(report);
    for service in state.services().filter(|service| !container::is_one_off(&service.spec.container)) {
        check_isolation(report, service);
        let replicas = Replicas::of(state, service);
        if service.spec.mode.is_job() {
            check_job(report, service, &replicas);
            check_schedule(report, service);
            continue;
        }
        check_update(report, service);
        check_steering(report, service);
        check_compose_promises(report, service);
        check_unchecked(report, service, &replicas);
        check_exited(report, service);
        match replicas.slots.iter().find_map(|slot| slot.crash_loop(service, report.now)) {
            Some(last) => add_crash_loop(report, service, &replicas, last),
            None => {
                check_memory(report, service, &replicas);
                check_replicas(report, service, &replicas);
            }
        }
    }
}

/// A team's task that nothing keeps from the tasks of others.
fn check_isolation(report: &mut Report<'_>, service: &Service) {
    let state = report.state;
    if !state.is_team_service(service) {
        return;
    }
    let name = &service.spec.name;
    let ingress = state.index.ingress();
    let running = state.tasks_of_service(&service.id).filter(|task| task.state == TaskState::Running);
    let open = running.filter(|task| task.spec.options.joins_networks()).find_map(|task| {
        let node = state.node(&task.node?)?;
        if task.addresses.is_empty() {
            let command = format!("ctl service update --network-add NETWORK {name}");
            return Some((format!("it is on the default bridge of node {}", node.name), command));
        }
        let is_open = node.description.agent_generation < crate::generation::TEAMS
            && task.addresses.iter().any(|held| Some(held.network) == ingress);
        is_open
            .then(|| (format!("the agent of node {} needs an upgrade", node.name), "ctl node ls".to_owned()))
    });
    if let Some((why, command)) = open {
        let summary = format!("service {name} of a restricted user can reach the tasks of others: {why}");
        report.add(Finding { summary, command, ..warning("isolation", "service", name) });
    }
}

fn check_steering(report: &mut Report<'_>, service: &Service) {
    let name = &service.spec.name;
    if let Some(problem) = report.observed.autoscale_problems.get(&service.id) {
        report.add(Finding {
            summary: format!("service {name} {problem}"),
            command: format!("ctl service explain {name}"),
            ..warning("autoscale", "service", name)
        });
    }
    if service.awaits_promotion() {
        report.add(Finding {
            severity: Severity::Info,
            summary: format!("the canary of service {name} waits to be promoted or rolled back"),
            command: format!("ctl service promote {name}"),
            since: Some(service.update.started_at),
            ..warning("canary", "service", name)
        });
    }
}

fn add_crash_loop(report: &mut Report<'_>, service: &Service, replicas: &Replicas<'_>, last: &Task) {
    let name = &service.spec.name;
    let is_failing =
        |slot: &Slot<'_>| slot.running.is_none() || slot.crash_loop(service, report.now).is_some();
    let kind = match last.ran_out_of_memory() {
        true => out_of_memory(service),
        false => Finding {
            command: format!("ctl service logs --tail 20 {name}"),
            ..warning("crash-loop", "service", name)
        },
    };
    let crashes = last.restarts().saturating_add(1);

    let stack = report.state.stack_of(&service.spec.container).filter(|stack| stack.rollout.is_none());
    let is_after_deploy = service.spec_version > 1 && report.now.since(service.revised_at) < CRASH_WINDOW;
    let way_back = match stack.filter(|stack| is_after_deploy && stack.rollback_target(None).is_some()) {
        Some(stack) => {
            format!("; if its last deploy is the cause, `ctl stack rollback {}` undoes that", stack.name)
        }
        None => String::new(),
    };
    report.add(Finding {
        severity: critical_if(replicas.slots.iter().all(is_failing)),
        summary: format!("service {name} keeps crashing ({crashes} times): {}{way_back}", last.exit_reason()),
        ..kind
    });
}

fn out_of_memory(service: &Service) -> Finding {
    let name = &service.spec.name;
    let command = match service.spec.container.limits.memory_bytes.div_ceil(1 << 20) {
        0 => format!("ctl stats {name}"),
        // The next deploy would undo an update of the service.
        mebibytes if service.stack().is_some() => format!(
            "ctl deploy  # after raising the memory limit of {name} to {}m in its Compose file",
            2 * mebibytes
        ),
        mebibytes => format!("ctl service update --limit-memory {}m {name}", 2 * mebibytes),
    };
    Finding { command, ..warning("out-of-memory", "service", name) }
}

fn check_memory(report: &mut Report<'_>, service: &Service, replicas: &Replicas<'_>) {
    let crashes = replicas.slots.iter().flat_map(|slot| slot.crashes(service));
    if let Some(task) = crashes.filter(|task| task.ran_out_of_memory()).max_by_key(|task| task.since) {
        let summary = format!("task {} ran out of memory and was killed", task.name());
        report.add_incident(Finding { summary, ..out_of_memory(service) }, task.since);
    }
}

fn check_replicas<'a>(report: &mut Report<'a>, service: &'a Service, replicas: &Replicas<'_>) {
    let state = report.state;
    let name = &service.spec.name;
    let missing: Vec<&Slot<'_>> = replicas.slots.iter().filter(|slot| slot.running.is_none()).collect();
    let Some(first) = missing.first() else { return };
    let running = replicas.running();
    let replaced_at_once = service.policy().parallelism.max(1) as usize;
    if service.is_replacing_tasks() && running > 0 && missing.len() <= replaced_at_once {
        return;
    }
    let is_deployed_now = state.stack_of(&service.spec.container).is_some_and(|stack| {
        stack.rollout.as_ref().is_some_and(|rollout| rollout.applied.contains_key(name))
            && stack.revisions.last().is_some_and(|last| last.state == StackState::Deploying)
    });
    let is_changing = service.update.state == UpdateState::Updating || is_deployed_now;
    if is_changing && missing.iter().all(|slot| slot.is_starting(state, service, report.now)) {
        report.add(Finding {
            severity: Severity::Info,
            summary: format!(
                "service {name} is being deployed: {running} of {} replicas run",
                replicas.wanted()
            ),
            command: format!("ctl service ps {name}"),
            ..warning("replicas", "service", name)
        });
        return;
    }
    for node in missing.iter().filter_map(|slot| slot.stranded(state)?.node) {
        report.stranded.entry(node).or_default().insert(name);
    }
    let wanted = replicas.wanted();
    // A sidecar rests with the service whose namespaces it joins, when that sleeps or is scaled to 0.
    let mut owners = service.spec.options.joined_services().filter_map(|owner| state.service_by_name(owner));
    let rests = owners.any(|owner| owner.spec.replicas == 0);
    report.add(Finding {
        severity: if rests { Severity::Info } else { critical_if(running == 0) },
        summary: format!("service {name} runs {running} of {wanted} replicas: {}", first.obstacle(state)),
        command: format!("ctl service explain {name}"),
        is_symptom: missing.iter().all(|slot| slot.stranded(state).is_some()),
        ..warning("replicas", "service", name)
    });
}

/// Replicas that serve although their health check cannot run.
fn check_unchecked(report: &mut Report<'_>, service: &Service, replicas: &Replicas<'_>) {
    let name = &service.spec.name;
    let mut running = replicas.slots.iter().filter_map(|slot| slot.running);
    let Some(task) = running.find(|task| !task.missing_check_program.is_empty()) else { return };

    report.add(Finding {
        summary: format!(
            "service {name} runs unchecked: its health check needs {}, which is not in its image",
            task.missing_check_program
        ),
        command: "ctl deploy  # after changing its healthcheck, or adding the program to its image"
            .to_owned(),
        since: task.running_since,
        ..warning("health-check", "service", name)
    });
}

/// A program that ran for a while and ended well may have been meant to be restarted.
fn check_exited(report: &mut Report<'_>, service: &Service) {
    let name = &service.spec.name;
    let newest = report.state.tasks_of_service(&service.id).max_by_key(|task| task.made_in);
    let Some(task) = newest.filter(|task| task.is_done && run_time(task) >= crate::spec::restart::STABLE)
    else {
        return;
    };

    let finding = Finding {
        summary: format!(
            "service {name} has exited with code 0 and stays stopped, as under Compose; `restart: always` keeps it running"
        ),
        command: format!("ctl service update --force {name}"),
        ..warning("exited", "service", name)
    };
    report.add_incident(finding, task.since);
}

/// A job has failed until a later run succeeds.
fn check_job(report: &mut Report<'_>, service: &Service, replicas: &Replicas<'_>) {
    let name = &service.spec.name;
    let slots = || replicas.slots.iter();
    let mut outcomes = slots().filter_map(|slot| slot.tasks.iter().find(|task| task.state.ended_by_itself()));
    let mut newest = slots().filter_map(|slot| slot.tasks.first());
    if let Some(task) = outcomes.find(|task| task.state != TaskState::Complete) {
        report.add(Finding {
            summary: format!("job {name} failed: {}", task.exit_reason()),
            command: format!("ctl service logs --tail 20 {name}"),
            since: Some(task.since),
            ..warning("job-failed", "service", name)
        });
    } else if let Some(task) = newest.find(|task| task.is_unplaced() && !task.message.is_empty()) {
        report.add(Finding {
            summary: format!("job {name} cannot start: {}", task.message),
            command: format!("ctl service explain {name}"),
            since: Some(task.created_at),
            ..warning("job-failed", "service", name)
        });
    }
}

fn check_schedule(report: &mut Report<'_>, service: &Service) {
    let name = &service.spec.name;
    let is_held = crate::recovery::is_held(report.state);
    let missed = service.next_run.filter(|due| !is_held && report.now.since(*due) > MAX_RUN_DELAY);
    let summary = match missed {
        Some(_) => format!("job {name} is overdue: its last run has not ended"),
        None if service.run_timed_out => format!("the last run of job {name} was stopped at its time limit"),
        None => return,
    };
    report.add(Finding {
        summary,
        command: format!("ctl service ps {name}"),
        since: missed,
        ..warning("job-overdue", "service", name)
    });
}

/// What a service would have under Compose, and runs without.
fn check_compose_promises(report: &mut Report<'_>, service: &Service) {
    let name = &service.spec.name;
    if let Some(address) = service.missing_addresses().next() {
        report.add(Finding {
            summary: format!("service {name} does not have its fixed address {address}, which was not free"),
            command: format!("ctl service update --force {name}"),
            ..warning("fixed-address", "service", name)
        });
    }
    if service.spec.affinity.group == *name
        && crate::volume::colocation::volumes(report.state, &service.spec).is_none()
    {
        report.add(Finding { summary: format!("service {name} and those that need its node run apart, because their data is on several nodes"), command: "ctl volume ls --all-nodes".to_owned(), ..warning("colocation", "service", name) });
    }
}

fn check_update(report: &mut Report<'_>, service: &Service) {
    let name = &service.spec.name;
    let update = &service.update;
    let stack = report.state.stack_of(&service.spec.container);
    if stack.is_some_and(|stack| stack.rollout.is_some()) {
        // If its update fails, so does the deploy.
        return;
    }
    let redeploy = stack.and_then(|stack| stack.redeploy.as_ref());
    let deployed_at =
        redeploy.map(|redeploy| redeploy.at).max(stack.and_then(|stack| Some(stack.current()?.started_at)));
    let is_accepted = deployed_at.is_some_and(|at| at > update.started_at);
    let is_of_stack = |finding: &Finding| {
        finding.object_type == "stack" && stack.is_some_and(|stack| stack.name == finding.object)
    };
    let failed = service.history.last().filter(|revision| revision.failed);
    match (update.state, failed) {
        (UpdateState::Paused, _) => report.add(Finding {
            summary: format!("the update of service {name} failed and is paused: {}", update.message),
            command: format!("ctl service rollback {name}"),
            since: update.completed_at,
            ..warning("deploy-failed", "service", name)
        }),
        // A rollback that a user asks for makes a new revision; an automatic one returns to the old number.
        (UpdateState::RollingBack | UpdateState::RolledBack, Some(failed))
            if failed.spec_version > service.spec_version
                && !is_accepted
                && !report.findings.iter().any(is_of_stack) =>
        {
            let finding = Finding {
                summary: format!(
                    "the update of service {name} failed and was rolled back: {}",
                    update.message
                ),
                command: format!("ctl service logs --revision {} {name}", failed.spec_version),
                ..warning("deploy-failed", "service", name)
            };
            report.add_incident(finding, update.started_at);
        }
        _ => {}
    }
}

fn check_stacks(report: &mut Report<'_>) {
    for stack in report.state.stacks() {
        let Some(last) = stack.revisions.last() else { continue };
        if stack.is_redeployed() {
            continue;
        }

        let name = &stack.name;
        let way_back = crate::volume::snapshot::way_back(stack);
        let way_back =
            way_back.map(|command| format!("; if that has damaged its data: {command}")).unwrap_or_default();
        let finding = |outcome: &str| Finding {
            summary: format!("the deploy of stack {name} {outcome}: {}{way_back}", last.message),
            command: format!("ctl stack logs --revision {} --tail 20 {name}", last.number),
            since: Some(last.started_at),
            ..warning("deploy-failed", "stack", name)
        };
        match last.state {
            StackState::Failed => report.add(finding("failed")),
            _ if last.message.starts_with(StackRevision::CANCELLED_BY) => {}
            StackState::RollingBack | StackState::RolledBack => {
                report.add_incident(finding("was rolled back"), last.started_at);
            }
            StackState::Deploying | StackState::Deployed | StackState::Removing => {}
        }
    }
}
