//! What the interface for people does on a controller: commands are proposed as they are asked for.

use std::collections::BTreeMap;

use controller_consensus::RaftInput;
use controller_core::{Command, ImageSource};

use super::{Purpose, Reader, cluster_volume};
use crate::event::{Answer, Event};
use crate::network::Place;
use crate::people::Call;
use crate::world::{Broken, World};

impl World {
    /// A request arrives.
    pub(crate) fn call(&mut self, member: usize, person: usize, ask: u64, call: Call) -> Result<(), Broken> {
        let at = self.clock(member);
        let Some(process) = self.members[member].process.as_mut().filter(|one| one.standing.leading) else {
            self.reply(member, person, ask, Answer::NotLeader);
            return Ok(());
        };
        let source = ImageSource::default();
        let trace = None;
        let command = match call {
            Call::Look => {
                process.next_proposal += 1;
                let id = process.next_proposal;
                process.reads.insert(id, Reader::Operator { person, ask });
                return self.feed(member, RaftInput::Read { id });
            }
            Call::Create(spec) => {
                Command::CreateService { id: process.ids.service(), spec: *spec, source, trace, at }
            }
            Call::Update { id, version, spec } => {
                Command::UpdateService { id, version, spec: *spec, source, trace, at }
            }
            Call::Remove(id) => Command::RemoveService { id, at },
            Call::Run(origin) => return self.run_one_off(member, person, ask, &origin),
            Call::Stack { name, change } => return self.change_stack(member, person, ask, name, change),
            Call::Volume { name, wish } => {
                let planned = cluster_volume::plan(&process.state, name, wish, at);
                return self.propose_planned(member, person, ask, planned.map(|command| (command, None)));
            }
            Call::Availability(id, availability) => {
                Command::UpdateNode { id, availability: Some(availability), labels: BTreeMap::new(), at }
            }
        };
        self.propose(member, &command, Purpose::Call { person, ask })
    }

    /// An answer sets out, unless the way is cut.
    pub(crate) fn reply(&mut self, member: usize, person: usize, ask: u64, answer: Answer) {
        if self.network.connects(Place::Member(member), Place::Operator(person)) {
            let at = self.now + self.network.delay(&mut self.rng);
            self.queue.put(at, Event::Answer { person, ask, answer });
        }
    }
}
