//! The cluster below a followed stack: its leader's loops, and hosts whose tasks each create a volume.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use agent_task::volume::{self as rules, OnDisk, Step};
use container_spec::task::TaskOptions;
use controller_core::command::{VolumeChange, VolumeNews, VolumeReport};
use controller_core::object::git::{Commit, Target};
use controller_core::object::preview::Change;
use controller_core::rollout::step::{Deployer, step};
use controller_core::{
    Command, Control, Desired, Ids, Input, Login, NodeId, Refusal, STACK_LABEL, ServiceId, ServiceSpec,
    StackContent, StackRevision, StackService, StackStep, State, TaskState, TaskStatus, Timestamp, assign,
    preview, try_apply,
};
use itest::rng::Rng;
use proto::v1::volume_assignment::Role;

use super::{MAX_PREVIEWS, STACK, require};
use crate::world::Broken;

#[derive(Debug, Default)]
struct Host {
    off_until: u64,
    volumes: BTreeMap<String, OnDisk>,
}

pub(super) struct Cluster {
    pub(super) ids: Ids,
    pub(super) second: u64,
    pub(super) state: State,
    control: Control,
    hosts: BTreeMap<NodeId, Host>,
}

impl Deployer for Cluster {
    type Error = Refusal;

    fn service_id(&mut self) -> ServiceId {
        self.ids.service()
    }

    fn login(&self, _: &ServiceId, _: &StackService) -> Result<Option<Login>, Refusal> {
        Ok(None)
    }
}

impl Cluster {
    pub(super) fn new(seed: u64) -> Self {
        let mut ids = Ids::new(seed);
        let mut state = crate::day::found(&mut ids);
        let hosts =
            (0..3).map(|_| (crate::day::join(&mut state, &mut ids, Timestamp(0)), Host::default())).collect();
        Self { ids, second: 1, state, control: Control::new(), hosts }
    }

    pub(super) fn now(&self) -> Timestamp {
        Timestamp(self.second * 1000)
    }

    pub(super) fn apply(&mut self, command: &Command) -> bool {
        try_apply(&mut self.state, command).is_ok()
    }

    pub(super) fn disconnect(&mut self, rng: &mut Rng) {
        if let Some(host) = self.hosts.values_mut().nth(rng.index(3)) {
            host.off_until = self.second + rng.between(1, 90);
        }
    }

    /// The new one has read a snapshot.
    pub(super) fn change_leader(&mut self) {
        self.control = Control::new();
        self.state = serde_json::to_vec(&self.state)
            .and_then(|saved| serde_json::from_slice(&saved))
            .expect("a snapshot can be read");
    }

    /// The State and all disks, as text.
    pub(super) fn everything(&self) -> String {
        format!("{} {:?}", serde_json::json!(self.state), self.hosts)
    }

    /// Begins a revision. A preview expires so soon that only its open pull request keeps it.
    pub(super) fn deploy(&mut self, target: Target, commit: &Commit) -> bool {
        let name = target.stack(STACK);
        let at = self.now();
        let mounts = Vec::from_iter(container_spec::mount::long::parse(
            &format!("src={name}_db,dst=/data"),
            "/".as_ref(),
        ));
        let options = TaskOptions { mounts, ..TaskOptions::default() }.into();
        let mut spec =
            ServiceSpec { name: format!("{name}_db"), replicas: 1, options, ..ServiceSpec::default() };
        spec.container.image = format!("db:{}", commit.id);
        spec.labels.insert(STACK_LABEL.into(), name.clone());
        spec.container.labels.clone_from(&spec.labels);
        let pending = [spec.name.clone()].into();
        let content = Arc::new(StackContent {
            services: vec![StackService { spec, ..StackService::default() }],
            ..StackContent::default()
        });
        let revision = Box::new(StackRevision {
            content,
            commit: Some(commit.clone()),
            started_at: at,
            ..StackRevision::default()
        });
        let stack = self.state.stack(&name).cloned().unwrap_or_default();
        let before = stack.current().map(|current| Arc::clone(&current.content)).unwrap_or_default();
        let mark = Change::Set {
            stack: name.clone(),
            of: STACK.into(),
            expires: at.plus(Duration::from_secs(5)),
            max_previews: MAX_PREVIEWS,
        };
        let commands = Vec::from_iter(target.pull_request().map(|_| Command::ChangePreview(mark)));
        self.apply(&Command::ChangeStack {
            name,
            version: stack.version,
            step: StackStep::Begin { revision, before, pending },
            commands,
            at,
        })
    }

    /// One second passes.
    pub(super) fn tick(&mut self) -> Result<(), Broken> {
        self.second += 1;
        let at = self.now();
        let mut hosts = std::mem::take(&mut self.hosts);
        let second = self.second;
        for (node, host) in hosts.iter_mut().filter(|(_, host)| host.off_until <= second) {
            self.run_tasks(*node, host);
            self.keep_volumes(*node, host)?;
            self.clean_up(*node, host);
        }
        self.hosts = hosts;
        let state = self.state.clone();
        let input = if self.control.is_leading() { Input::Tick } else { Input::BecameLeader };
        let mut commands = self.control.step(&state, input, at, &mut self.ids);
        commands.extend(preview::removals(&state, at));
        commands.extend(state.stacks().filter_map(|stack| step(self, &state, stack, at)));
        for command in &commands {
            self.apply(command);
        }
        let violation = controller_core::check::check(&self.state).pop();
        require(violation.is_none(), "the State is valid", violation)
    }

    fn run_tasks(&mut self, node: NodeId, host: &mut Host) {
        self.control.take(&self.state, Input::Heartbeat { node }, self.now());
        let mut statuses = Vec::new();
        for task in assign::assignments(&self.state, &node)
            .tasks
            .into_values()
            .filter(|task| !task.state.is_finished())
        {
            let state = match task.desired {
                Desired::Ready => TaskState::Ready,
                Desired::Running => TaskState::Running,
                _ => TaskState::Shutdown,
            };
            if state != TaskState::Shutdown {
                host.volumes.entry(task.spec.service_name.clone()).or_insert(OnDisk::Own);
            }
            statuses.push(TaskStatus::plain(task.task, state));
        }
        self.control.take(&self.state, Input::Report { node, statuses }, self.now());
    }

    fn keep_volumes(&mut self, node: NodeId, host: &mut Host) -> Result<(), Broken> {
        let mut reports = Vec::new();
        for assigned in controller_volumes::convert::volume_assignments(&self.state, &node).volumes {
            let name = &assigned.name;
            let mut report = |news| {
                reports.push(VolumeReport {
                    name: name.clone(),
                    id: assigned.id,
                    epoch: assigned.epoch,
                    news,
                    error: String::new(),
                });
            };
            match rules::step(host.volumes.get(name).copied().unwrap_or(OnDisk::Nothing), &assigned) {
                Step::Done if assigned.role() == Role::Holder => {
                    report(VolumeNews::Held { revision: assigned.revision });
                }
                Step::Done => report(VolumeNews::Cleaned),
                Step::Missing => report(VolumeNews::Missing),
                Step::Adopt => drop(host.volumes.insert(
                    name.clone(),
                    OnDisk::Cluster { id: assigned.id, epoch: assigned.epoch, is_live: true },
                )),
                Step::SetAside if name.contains("-pr-") => {
                    host.volumes.remove(name);
                    host.volumes.insert(format!("{name}.aside"), OnDisk::Own);
                }
                step => {
                    require(
                        step == Step::Delete && name.contains("-pr-"),
                        "only a preview's data is deleted, and none goes to the trash",
                        (name, step),
                    )?;
                    host.volumes.remove(name);
                }
            }
        }
        self.apply(&Command::ChangeVolume {
            change: Box::new(VolumeChange::Report { node, reports }),
            at: self.now(),
        });
        Ok(())
    }

    fn clean_up(&mut self, node: NodeId, host: &mut Host) {
        let state = self.state.clone();
        for (stack, _) in state.previews() {
            let nodes = Vec::from_iter(
                preview::nodes_to_clean(&state, stack).map(|due| due.id).filter(|due| *due == node),
            );
            host.volumes
                .retain(|name, disk| nodes.is_empty() || *disk != OnDisk::Own || !name.starts_with(stack));
            self.apply(&Command::ChangePreview(Change::CleanUp {
                stack: stack.clone(),
                nodes,
                at: self.now(),
            }));
        }
    }
}
