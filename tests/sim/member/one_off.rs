//! What a controller does for `ctl service run`: derives the job from its origin, on the node that has the origin's data.

use std::collections::BTreeMap;

use controller_core::one_off::{self, Overrides};
use controller_core::volume::survey::{self, Answers};
use controller_core::{Command, ImageSource, ServiceId, ServiceSpec, State, volume};

use crate::host::volumes::ANONYMOUS_TARGET;
use crate::world::{Broken, World};

impl World {
    /// A person asks the leader for a one-off command of `origin`.
    pub(crate) fn run_one_off(
        &mut self,
        member: usize,
        person: usize,
        ask: u64,
        origin: &ServiceId,
    ) -> Result<(), Broken> {
        let at = self.clock(member);
        let answers = self.find_data(member);
        let Some(process) = &mut self.members[member].process else { return Ok(()) };
        let id = process.ids.service();
        let planned = job(&process.state, &answers, origin, &id).and_then(|spec| {
            let locate = locate(&process.state, &answers, &spec)?;
            Ok((Command::CreateService { id, spec, source: ImageSource::default(), trace: None, at }, locate))
        });
        self.propose_planned(member, person, ask, planned)
    }
}

fn job(state: &State, answers: &Answers, origin: &ServiceId, id: &ServiceId) -> Result<ServiceSpec, String> {
    let origin = state.service(origin).ok_or("there is no such service")?;
    let overrides = Overrides::default();
    let place = one_off::place(state, origin, &overrides.container)?;
    let mut slot_volumes = BTreeMap::new();
    if let Some(node) = place.node {
        for name in one_off::slot_volumes(state, origin, place.slot) {
            if !answers.get(&node).is_some_and(|found| found.contains_key(&name)) {
                return Err(format!("cannot look up volume {name}"));
            }
            slot_volumes.insert(ANONYMOUS_TARGET.to_owned(), name);
        }
    }
    let mut job = one_off::spec(origin, id, &overrides, place);
    one_off::add_stack_settings(state, &mut job, slot_volumes);
    Ok(job)
}

/// The command that records volumes of the job that the cluster does not know yet.
fn locate(state: &State, answers: &Answers, job: &ServiceSpec) -> Result<Option<Command>, String> {
    let Some(stack) = state.stack_of(&job.container) else { return Ok(None) };
    if survey::questions(&[job]).iter().all(|name| volume::locate(state, &stack.name, name).is_some()) {
        return Ok(None);
    }
    let specs: Vec<_> = state.services_of_stack(&stack.name).map(|other| &other.spec).chain([job]).collect();
    let volumes = survey::survey(state, &stack.name, &specs, answers)?.records;
    Ok((!volumes.is_empty()).then_some(Command::LocateVolumes { volumes }))
}
