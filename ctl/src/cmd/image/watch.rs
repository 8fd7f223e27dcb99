//! Compose's `develop.watch` for services of a cluster. Watched paths are polled, and a change counts once it has held
//! still for one round.
//!
//! A task runs once, and its replacement starts from the image. So each task is brought from the files that it has to
//! the current ones, a new task from those at the start of the watch. For the same reason no task can restart with
//! copied files: `restart` replaces the tasks, and `sync+restart` rebuilds the image.

mod rule;
mod scan;
mod task;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::v1::{GetServiceRequest, ListTasksRequest, Task, TaskState, UpdateServiceRequest};
use serde_json::Value;

use self::rule::{Action, Rule};
use self::scan::Files;
use crate::client::Control;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// Between two looks at the files.
const ROUND: Duration = Duration::from_millis(300);

struct Service<'a> {
    name: &'a str,
    watches: Vec<Watch>,
    /// The last warning, which is not repeated.
    warned: String,
}

/// One rule and what it has seen.
struct Watch {
    rule: Arc<Rule>,
    /// What a new task is taken to have.
    initial: Arc<Files>,
    /// The last look.
    seen: Arc<Files>,
    /// The last look that the next one confirmed.
    settled: Arc<Files>,
    /// By task id.
    tasks: BTreeMap<String, Synced>,
}

struct Synced {
    /// What the task has.
    has: Arc<Files>,
    /// What it was last offered; a failure is tried again with the next change.
    offered: Arc<Files>,
}

/// Watches until the program is interrupted. `services` are cluster services by name, each with its canonical Compose
/// service; `rebuild` gets the name of one to build and deploy again. An action that fails is a warning.
///
/// # Errors
/// When a rule is invalid, there is none, or a path cannot be watched.
pub(crate) async fn watch(
    global: &Global,
    services: &[(String, Value)],
    mut rebuild: impl AsyncFnMut(&str) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let mut all = Vec::new();
    for (name, service) in services {
        let mut watches = Vec::new();
        for rule in rule::of(name, service)? {
            watches.push(Watch::begin(rule).await?);
        }
        all.extend((!watches.is_empty()).then(|| Service { name, watches, warned: String::new() }));
    }
    if all.is_empty() {
        return Err(CommandError::new(Kind::Invalid, "no service has anything to watch")
            .hint("add develop.watch to a service in the Compose file"));
    }
    let mut control = crate::cmd::control(global).await?;
    let names: Vec<_> = all.iter().map(|service| service.name).collect();
    output::note(&format!("watching {}; press Ctrl-C to stop", names.join(", ")));
    loop {
        tokio::time::sleep(ROUND).await;
        for service in &mut all {
            let outcome = Box::pin(service.round(global, &mut control, &mut rebuild)).await;
            let warning = outcome.err().map(|error| format!("{}: {error}", service.name)).unwrap_or_default();
            if !warning.is_empty() && warning != service.warned {
                output::warnings(std::slice::from_ref(&warning));
            }
            service.warned = warning;
        }
    }
}

impl Service<'_> {
    async fn round(
        &mut self,
        global: &Global,
        control: &mut Control,
        rebuild: &mut impl AsyncFnMut(&str) -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        let mut rebuilds = false;
        let mut restarts = false;
        for watch in &mut self.watches {
            let has_changed = watch.look().await?;
            rebuilds |= has_changed && matches!(watch.rule.action, Action::Rebuild);
            restarts |= has_changed && matches!(watch.rule.action, Action::Restart);
        }
        if rebuilds {
            output::note(&format!("{}: rebuilding", self.name));
            rebuild(self.name).await?;
        }
        if restarts {
            output::note(&format!("{}: replacing its tasks", self.name));
            replace_tasks(control, self.name).await?;
        }
        if !self.watches.iter().any(Watch::has_files_to_sync) {
            return Ok(());
        }
        let request = ListTasksRequest { service: self.name.to_owned(), ..ListTasksRequest::default() };
        let mut tasks = control.list_tasks(request).await?.into_inner().tasks;
        // One that is starting may need the files to become healthy.
        tasks.retain(|task| {
            task.desired_state() == TaskState::Running
                && matches!(task.state(), TaskState::Starting | TaskState::Running)
        });
        for watch in &mut self.watches {
            watch.sync(global, &tasks).await;
        }
        Ok(())
    }
}

impl Watch {
    async fn begin(rule: Rule) -> Result<Self, CommandError> {
        let rule = Arc::new(rule);
        let seen = Arc::new(scan::files(&rule).await?);
        let initial = if rule.initial_sync { Arc::default() } else { Arc::clone(&seen) };
        Ok(Self { rule, initial, settled: Arc::clone(&seen), seen, tasks: BTreeMap::new() })
    }

    /// Whether a change has just settled.
    async fn look(&mut self) -> Result<bool, CommandError> {
        let now = scan::files(&self.rule).await?;
        if now != *self.seen {
            self.seen = Arc::new(now);
            return Ok(false);
        }
        let has_changed = self.settled != self.seen;
        if has_changed {
            self.settled = Arc::clone(&self.seen);
        }
        Ok(has_changed)
    }

    fn has_files_to_sync(&self) -> bool {
        matches!(self.rule.action, Action::Sync { .. }) && !Arc::ptr_eq(&self.initial, &self.settled)
    }

    async fn sync(&mut self, global: &Global, tasks: &[Task]) {
        let Action::Sync { target, exec } = &self.rule.action else { return };
        self.tasks.retain(|id, _| tasks.iter().any(|task| task.id == *id));
        for task in tasks {
            let new = || Synced { has: Arc::clone(&self.initial), offered: Arc::clone(&self.initial) };
            let synced = self.tasks.entry(task.id.clone()).or_insert_with(new);
            if Arc::ptr_eq(&synced.offered, &self.settled) {
                continue;
            }
            let changes = scan::changes(&synced.has, &self.settled);
            let name = format!("{}.{} on {}", task.service_name, task.slot, task.node_name);
            match task::update(global, task, &self.rule.path, target, &changes, exec.as_ref()).await {
                Ok(()) => {
                    let copied = changes.copy.len();
                    let deleted = changes.delete.len();
                    output::note(&format!(
                        "{name}: {copied} copied, {deleted} deleted in {}",
                        target.display()
                    ));
                    synced.has = Arc::clone(&self.settled);
                }
                // Its container may not run yet.
                Err(_) if task.state() == TaskState::Starting => continue,
                Err(error) => output::warnings(&[format!("{name}: {error}")]),
            }
            synced.offered = Arc::clone(&self.settled);
        }
    }
}

/// As `ctl service update --force`.
async fn replace_tasks(control: &mut Control, name: &str) -> Result<(), CommandError> {
    let found = control.get_service(GetServiceRequest { service: name.to_owned() }).await?;
    let service = found.into_inner().service.unwrap_or_default();
    let mut spec = service.spec.unwrap_or_default();
    spec.force = spec.force.wrapping_add(1);
    let version = service.version;
    let service = service.id;
    let spec = Some(spec);
    control
        .update_service(UpdateServiceRequest { service, version, spec, ..UpdateServiceRequest::default() })
        .await?;
    Ok(())
}
