//! Compose's `develop.watch` for services of a cluster, and their mounted folders. When the operating system reports a change below a watched
//! path, the path is scanned, and the change counts once two scans in a row are equal.
//!
//! A task runs once, and its replacement starts from the image. So each task is brought from the files that it has to
//! the current ones, a new task from those at the start of the watch. For the same reason no task can restart with
//! copied files: `restart` replaces the tasks, and `sync+restart` rebuilds the image.

mod notifier;
mod rule;
mod scan;
mod task;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use proto::v1::{GetServiceRequest, ListTasksRequest, Task, TaskState, UpdateServiceRequest};
use tokio::sync::Notify;

use self::notifier::Notifier;
use self::rule::{Action, Rule};
use self::scan::Files;
use crate::client::Client;
use crate::connect::Control;
use crate::error::{CommandError, Kind};
use crate::event::Event;
use crate::project::Project;

/// How long files must stay unchanged before a change counts.
const DEBOUNCE: Duration = Duration::from_millis(300);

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
    notifier: Notifier,
    /// The last scan failed, or differed from the one before it.
    is_changing: bool,
    /// The last scan.
    seen: Arc<Files>,
    /// The last scan that the next one confirmed.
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

/// Applies the project's watch rules to its deployed stack until the future is dropped. `redeploy` is called to build
/// and deploy the project again. An action that fails is a warning.
pub async fn run(
    client: &Client,
    project: &Project,
    mut redeploy: impl AsyncFnMut() -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let wake = Arc::new(Notify::new());
    let stack = project.translate()?;
    let deployed =
        crate::deploy::deployed_services(&mut client.target.stacks().await?, project.name()).await?;
    let mut all = Vec::new();
    for (key, name) in &stack.names {
        let Some(service) = project.model.services.get(key) else { continue };
        let mut watches = Vec::new();
        for rule in rule::of(name, service, |warning| client.warn(warning))? {
            watches.push(Watch::begin(client, rule, &wake).await?);
        }
        let mounts = || {
            deployed
                .iter()
                .filter(|spec| spec.name == *name)
                .flat_map(|spec| &spec.options)
                .flat_map(|options| &options.mounts)
        };
        for mount in stack.project_mounts.iter().filter(|mount| mount.service == *name) {
            let is_copy =
                mounts().any(|has| has.target == mount.target && has.kind() == proto::v1::MountKind::Volume);
            let has_rule = watches.iter().any(|watch| {
                watch.rule.path.starts_with(&mount.source)
                    && !matches!(watch.rule.action, Action::Merge { .. } | Action::Rebuild)
            });
            let Some(rule) = Rule::of_mount(mount).filter(|_| is_copy && !has_rule) else { continue };
            match Watch::begin(client, rule, &wake).await {
                Ok(watch) => watches.push(watch),
                Err(error) => client.warn(&error.message),
            }
        }
        all.extend((!watches.is_empty()).then(|| Service { name, watches, warned: String::new() }));
    }
    if all.is_empty() {
        return Err(CommandError::new(Kind::Invalid, "no service has anything to watch")
            .hint("add develop.watch to a service in the Compose file"));
    }
    let mut control = client.target.control().await?;
    let names: Vec<_> = all.iter().map(|service| service.name).collect();
    client.report(Event::Watching(&names));
    loop {
        // Once files have been synced, new tasks need them too, so the cluster is asked in every round.
        let is_busy = |watch: &Watch| watch.needs_scan() || watch.has_files_to_sync();
        if !all.iter().flat_map(|service| &service.watches).any(is_busy) {
            wake.notified().await;
        }
        tokio::time::sleep(DEBOUNCE).await;
        for service in &mut all {
            let outcome = Box::pin(service.round(client, &mut control, &mut redeploy)).await;
            let warning = outcome.err().map(|error| format!("{}: {error}", service.name)).unwrap_or_default();
            if !warning.is_empty() && warning != service.warned {
                client.warn(&warning);
            }
            service.warned = warning;
        }
    }
}

impl Service<'_> {
    async fn round(
        &mut self,
        client: &Client,
        control: &mut Control,
        redeploy: &mut impl AsyncFnMut() -> Result<(), CommandError>,
    ) -> Result<(), CommandError> {
        let mut rebuilds = false;
        let mut restarts = false;
        for watch in &mut self.watches {
            let has_changed = watch.settle(client).await?;
            rebuilds |= has_changed && matches!(watch.rule.action, Action::Rebuild);
            restarts |= has_changed && matches!(watch.rule.action, Action::Restart);
        }
        if rebuilds {
            client.report(Event::Rebuilding(self.name));
            redeploy().await?;
        }
        if restarts {
            client.report(Event::ReplacingTasks(self.name));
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
            watch.sync(client, &tasks).await;
        }
        Ok(())
    }
}

impl Watch {
    async fn begin(client: &Client, rule: Rule, wake: &Arc<Notify>) -> Result<Self, CommandError> {
        let rule = Arc::new(rule);
        let mut notifier = Notifier::new(wake);
        let seen = Arc::new(notifier.scan(&rule, |warning| client.warn(warning)).await?);
        let initial = if rule.initial_sync { Arc::default() } else { Arc::clone(&seen) };
        let settled = Arc::clone(&seen);
        Ok(Self { rule, initial, notifier, is_changing: false, seen, settled, tasks: BTreeMap::new() })
    }

    fn needs_scan(&self) -> bool {
        self.is_changing || self.notifier.may_have_changed()
    }

    /// Scans the files if they may have changed. True if a change has just settled.
    async fn settle(&mut self, client: &Client) -> Result<bool, CommandError> {
        if !self.needs_scan() {
            return Ok(false);
        }
        self.is_changing = true;
        let now = self.notifier.scan(&self.rule, |warning| client.warn(warning)).await?;
        if now != *self.seen {
            self.seen = Arc::new(now);
            return Ok(false);
        }
        self.is_changing = false;
        let has_changed = self.settled != self.seen;
        if has_changed {
            self.settled = Arc::clone(&self.seen);
        }
        Ok(has_changed)
    }

    fn has_files_to_sync(&self) -> bool {
        matches!(self.rule.action, Action::Sync { .. } | Action::Merge { .. })
            && !Arc::ptr_eq(&self.initial, &self.settled)
    }

    async fn sync(&mut self, client: &Client, tasks: &[Task]) {
        let (Action::Sync { target, .. } | Action::Merge { target }) = &self.rule.action else { return };
        self.tasks.retain(|id, _| tasks.iter().any(|task| task.id == *id));
        for task in tasks {
            let new = || Synced { has: Arc::clone(&self.initial), offered: Arc::clone(&self.initial) };
            let synced = self.tasks.entry(task.id.clone()).or_insert_with(new);
            if Arc::ptr_eq(&synced.offered, &self.settled) {
                continue;
            }
            let changes = scan::changes(&synced.has, &self.settled);
            let name = format!("{}.{} on {}", task.service_name, task.slot, task.node_name);
            let outcome = match &self.rule.action {
                Action::Sync { exec, .. } => {
                    task::update(client, task, &self.rule.path, target, &changes, exec.as_ref()).await
                }
                _ => task::merge(client, task, &self.rule.path, target, &changes).await,
            };
            match outcome {
                Ok(()) => {
                    let copied = changes.copy.len();
                    let deleted = changes.delete.len();
                    client.report(Event::Synced { task: &name, target, copied, deleted });
                    synced.has = Arc::clone(&self.settled);
                }
                // Its container may not run yet.
                Err(_) if task.state() == TaskState::Starting => continue,
                Err(error) => client.warn(&format!("{name}: {error}")),
            }
            synced.offered = Arc::clone(&self.settled);
        }
    }
}

/// Replaces a service's tasks without changing it, as `ctl service update --force` does.
async fn replace_tasks(control: &mut Control, name: &str) -> Result<(), CommandError> {
    let found = control.get_service(GetServiceRequest { service: name.to_owned() }).await?;
    let service = found.into_inner().service.unwrap_or_default();
    let mut spec = service.spec.clone().unwrap_or_default();
    spec.force = spec.force.wrapping_add(1);
    let request = UpdateServiceRequest { spec: Some(spec), ..UpdateServiceRequest::default() };
    crate::service::update(control, &service, request).await?;
    Ok(())
}
