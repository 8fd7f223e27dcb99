//! People with `ctl`: each asks for one thing at a time, of any controller, and remembers what was answered.

use controller_core::{
    Availability, ContainerSpec, FailureAction, NodeId, Resources, ServiceId, ServiceSpec, State,
    UpdatePolicy,
};

use self::cluster_volume::VolumeWish;
use self::stack::StackChange;
use crate::event::{Answer, Event};
use crate::network::Place;
use crate::queue::{MS, SECOND};
use crate::world::{Broken, World};
use itest::rng::Rng;

pub(crate) mod cluster_volume;
mod one_off;
pub(crate) mod stack;

/// Images whose containers run until they are stopped.
const GOOD: [&str; 3] = ["good:1", "good:2", "good:3"];
/// Images that cannot be had, that crash, and that end by themselves.
const BAD: [&str; 3] = ["missing", "crashes", "ends"];
const NAMES: [&str; 5] = ["web", "api", "shop", "mail", "jobs"];

/// One request.
#[derive(Clone, Debug)]
pub(crate) enum Call {
    /// The whole state.
    Look,
    /// A new service.
    Create(Box<ServiceSpec>),
    /// Another specification for one.
    Update { id: ServiceId, version: u64, spec: Box<ServiceSpec> },
    /// One less.
    Remove(ServiceId),
    /// The job of a one-off command of this service.
    Run(ServiceId),
    /// A change of a stack.
    Stack { name: &'static str, change: StackChange },
    /// A move or failover.
    Volume { name: String, wish: VolumeWish },
    /// A node is drained, or active again.
    Availability(NodeId, Availability),
}

/// Somebody.
#[derive(Debug, Default)]
pub(crate) struct Operator {
    /// The controller that answered last.
    member: usize,
    asks: u64,
    /// What is under way, and the newest entry that anybody had seen when it began.
    waits: Option<(u64, Call, u64)>,
    seen: Option<State>,
}

impl World {
    /// A person thinks of something.
    pub(crate) fn think(&mut self, person: usize) {
        if self.now > self.plan.calm_from || self.people[person].waits.is_some() {
            return;
        }
        let seen = self.people[person].seen.take();
        let call = match seen {
            Some(state) if self.rng.percent(80) => match self.rng.between(0, 99) {
                0..=2 => node_wish(&mut self.rng, &state),
                3..=30
                    if self.plan.moves_data
                        && let Some(call) = cluster_volume::wish(&mut self.rng, &state) =>
                {
                    call
                }
                _ if let Some(call) = one_off::wish(&mut self.rng, &state) => call,
                _ if self.rng.percent(self.plan.stack_percent) => {
                    stack::wish(&mut self.rng, &state, self.plan.moves_data)
                }
                _ => wish(&mut self.rng, &state),
            },
            _ => Call::Look,
        };
        self.ask(person, call);
    }

    fn ask(&mut self, person: usize, call: Call) {
        let floor = self.judge.floor;
        let members = self.members.len();
        let somebody = &mut self.people[person];
        if self.rng.percent(25) {
            // They know several addresses, not who leads.
            somebody.member = self.rng.index(members);
        }
        somebody.asks += 1;
        let ask = somebody.asks;
        let member = somebody.member;
        somebody.waits = Some((ask, call.clone(), floor));
        if self.network.connects(Place::Operator(person), Place::Member(member)) {
            let at = self.now + self.network.delay(&mut self.rng);
            self.queue.put(at, Event::Call { person, ask, member, call });
        }
        let timeout = self.rng.between(SECOND, 8 * SECOND);
        self.queue.put(self.now + timeout, Event::GiveUp { person, ask });
    }

    /// An answer arrives.
    pub(crate) fn answer(&mut self, person: usize, ask: u64, answer: Answer) -> Result<(), Broken> {
        let members = self.members.len();
        let somebody = &mut self.people[person];
        let Some((_, call, floor)) = somebody.waits.take_if(|(waits, ..)| *waits == ask) else {
            return Ok(());
        };
        match answer {
            Answer::Done { index, refused } => {
                self.judge.answered(index, floor)?;
                self.tell(|| {
                    let what = if refused { "is refused" } else { "gets" };
                    format!("person {} {what} {} by entry {index}", person + 1, call.words())
                });
            }
            Answer::State { index, state } => {
                self.judge.read(index, floor, &state)?;
                somebody.seen = Some(*state);
            }
            Answer::NotLeader => {
                somebody.member = (somebody.member + 1) % members;
                let pause = self.rng.between(10 * MS, 300 * MS);
                if self.now < self.plan.calm_from {
                    // Nothing has happened, so the same may be asked again.
                    self.queue.put(self.now + pause, Event::Think { person });
                }
                return Ok(());
            }
            Answer::Declined(why) => {
                self.tell(|| format!("person {} is refused {}: {why}", person + 1, call.words()));
            }
            Answer::Unconfirmed => {}
        }
        let pause = self.rng.between(50 * MS, 1500 * MS);
        self.queue.put(self.now + pause, Event::Think { person });
        Ok(())
    }

    /// The person does not wait any longer, and will never know.
    pub(crate) fn give_up(&mut self, person: usize, ask: u64) {
        let members = self.members.len();
        let somebody = &mut self.people[person];
        if somebody.waits.take_if(|(waits, ..)| *waits == ask).is_some() {
            somebody.member = (somebody.member + 1) % members;
            self.queue.put(self.now + MS, Event::Think { person });
        }
    }
}

impl Call {
    fn words(&self) -> String {
        match self {
            Self::Look => "a look".to_owned(),
            Self::Create(spec) => format!("{} x{} of {}", spec.name, spec.replicas, spec.container.image),
            Self::Update { spec, .. } => {
                format!("{} changed to x{} of {}", spec.name, spec.replicas, spec.container.image)
            }
            Self::Remove(_) => "a removal".to_owned(),
            Self::Run(origin) => format!("a one-off command of service {origin}"),
            Self::Stack { name, change: StackChange::Deploy(content) } => {
                let services: Vec<_> =
                    content.services.iter().map(|service| stack::describe(&service.spec)).collect();
                format!("stack {name} with {}", services.join(", "))
            }
            Self::Stack { name, change } => format!("{change:?} of stack {name}"),
            Self::Volume { name, wish } => format!("{wish:?} of volume {name}"),
            Self::Availability(node, availability) => format!("{availability:?} for node {node}"),
        }
    }
}

/// Whether the containers of an image run until they are stopped.
pub(crate) fn is_good(image: &str) -> bool {
    image.starts_with("good")
}

/// An operator drains one node at a time, and activates it again.
fn node_wish(rng: &mut Rng, state: &State) -> Call {
    if let Some(drained) = state.nodes().find(|node| node.availability == Availability::Drain) {
        return Call::Availability(drained.id, Availability::Active);
    }
    let node = state.nodes().nth(rng.index(state.nodes().count()));
    node.map_or(Call::Look, |node| Call::Availability(node.id, Availability::Drain))
}

fn image(rng: &mut Rng) -> String {
    (*if rng.percent(75) { rng.pick(&GOOD) } else { rng.pick(&BAD) }).to_owned()
}

/// Something that somebody may want who sees this state.
fn wish(rng: &mut Rng, state: &State) -> Call {
    let name = *rng.pick(&NAMES);
    let replicas = u32::try_from(rng.between(0, 6)).unwrap_or(1);
    let Some(service) = state.service_by_name(name) else {
        let memory_bytes = *rng.pick(&[0, 1 << 30, 3 << 30]);
        let reservations = Resources { memory_bytes, ..Resources::default() };
        // The images of one service are built for amd64 only.
        let architectures = (name == NAMES[0]).then(|| "amd64".to_owned()).into_iter().collect();
        let container =
            ContainerSpec { image: image(rng), architectures, reservations, ..ContainerSpec::default() };
        let failure_action = if rng.percent(50) { FailureAction::Rollback } else { FailureAction::Pause };
        let parallelism = u32::try_from(rng.between(0, 3)).unwrap_or(1);
        let update = UpdatePolicy { parallelism, failure_action, ..UpdatePolicy::default() };
        let name = name.to_owned();
        let spec = ServiceSpec { name, replicas, container, update, ..ServiceSpec::default() };
        return Call::Create(Box::new(spec));
    };
    let mut spec = service.spec.clone();
    match rng.between(0, 9) {
        0 => return Call::Remove(service.id),
        1..=4 => spec.replicas = replicas,
        _ => spec.container.image = image(rng),
    }
    Call::Update { id: service.id, version: service.version, spec: Box::new(spec) }
}
