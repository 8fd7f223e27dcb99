//! The cluster, its time, and the one loop that gives every event to whom it concerns.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use controller_consensus::{LogError, RaftInput};
use controller_core::{Command, INGRESS, Ids, Input, NetworkSpec, Release, Role, Subnet, Timestamp};
use itest::rng::Rng;

use crate::event::Event;
use crate::host::{DiskImage, Host};
use crate::judge::Judge;
use crate::member::group::LOOK;
use crate::member::turn::TICK;
use crate::member::{Coming, Member, Purpose};
use crate::network::Network;
use crate::people::Operator;
use crate::plan::Plan;
use crate::queue::{MS, Queue, SECOND, Time};
use crate::wire::Line;

/// Lines of the story that are kept.
const STORY: usize = 400;

/// A rule that did not hold.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{rule}: {what}")]
pub(crate) struct Broken {
    /// The rule, as a sentence.
    pub(crate) rule: &'static str,
    /// What broke it.
    pub(crate) what: String,
}

impl Broken {
    pub(crate) fn new(rule: &'static str, what: impl fmt::Display) -> Self {
        Self { rule, what: what.to_string() }
    }
}

impl From<LogError> for Broken {
    fn from(error: LogError) -> Self {
        Self::new("a log can be read", error)
    }
}

/// See the module.
pub(crate) struct World {
    pub(crate) plan: Plan,
    pub(crate) now: Time,
    pub(crate) rng: Rng,
    pub(crate) queue: Queue,
    pub(crate) network: Network,
    pub(crate) lines: BTreeMap<u64, Line>,
    pub(crate) next_line: u64,
    /// When each node that has heard of the switch to encryption has made it.
    pub(crate) switches_at: BTreeMap<controller_core::NodeId, u64>,
    pub(crate) members: Vec<Member>,
    /// The last one is the spare machine that others are copied to.
    pub(crate) hosts: Vec<Host>,
    pub(crate) copies: BTreeMap<usize, DiskImage>,
    pub(crate) people: Vec<Operator>,
    /// What the calendar is ahead of the simulated time, since nothing happened meanwhile.
    pub(crate) days: u64,
    pub(crate) judge: Judge,
    /// A rule that a container broke during the current event.
    pub(crate) broken: Option<Broken>,
    /// What happened last, in words; none unless it is wanted.
    pub(crate) story: Option<VecDeque<String>>,
}

impl World {
    /// The cluster of a seed, all machines switched off.
    pub(crate) fn new(seed: u64, with_story: bool) -> Self {
        let mut rng = Rng::new(seed);
        let plan = Plan::new(&mut rng);
        let mut ids = Ids::new(rng.number());
        let hosts = (0..=plan.hosts).map(|_| Host::new(ids.node())).collect();
        let spares = std::iter::repeat_n(0, plan.spares);
        let members = (1..).take(plan.members).chain(spares).map(Member::new).collect();
        let people = (0..plan.people).map(|_| Operator::default()).collect();
        Self {
            plan,
            now: 0,
            rng,
            queue: Queue::default(),
            network: Network::new(),
            lines: BTreeMap::new(),
            next_line: 1,
            switches_at: BTreeMap::new(),
            members,
            hosts,
            copies: BTreeMap::new(),
            people,
            days: 0,
            judge: Judge::new(),
            broken: None,
            story: with_story.then(VecDeque::new),
        }
    }

    /// Adds a line to the story, if there is one.
    pub(crate) fn tell(&mut self, line: impl FnOnce() -> String) {
        if let Some(story) = &mut self.story {
            if story.len() == STORY {
                story.pop_front();
            }
            story.push_back(format!("{:>4}.{:03} s  {}", self.now / SECOND, self.now / MS % 1000, line()));
        }
    }

    /// Lets everything happen that is due before `end`.
    pub(crate) fn run(&mut self, end: Time) -> Result<(), Broken> {
        while let Some((at, event)) = self.queue.next(end) {
            self.now = at;
            if let Some(event) = self.awake(event) {
                self.happen(event)?;
            }
            self.broken.take().map_or(Ok(()), Err)?;
        }
        self.now = end;
        Ok(())
    }

    /// What is meant for a process that is stopped waits until it goes on.
    fn awake(&mut self, event: Event) -> Option<Event> {
        let until = match &event {
            Event::Tick { member, .. }
            | Event::Look { member, .. }
            | Event::Written { member, .. }
            | Event::Saved { member, .. }
            | Event::Letter { to: member, .. }
            | Event::Delivered { member, .. }
            | Event::Changed { member, .. }
            | Event::Reports { member, .. }
            | Event::Push { member, .. }
            | Event::Step { member, .. }
            | Event::Located { member, .. }
            | Event::VolumeReports { member, .. }
            | Event::AskLeases { member, .. }
            | Event::Call { member, .. } => self.members[*member].asleep_until,
            Event::Up { line, .. } | Event::Hangup { line, by_member: false } => {
                self.lines.get(line).map_or(0, |ends| self.members[ends.member].asleep_until)
            }
            Event::Down { line, .. }
            | Event::Dismissed { line }
            | Event::Hangup { line, by_member: true } => {
                self.lines.get(line).map_or(0, |ends| self.hosts[ends.host].asleep_until)
            }
            Event::Dial { host, .. }
            | Event::Beat { host, .. }
            | Event::Report { host, .. }
            | Event::Worked { host, .. } => self.hosts[*host].asleep_until,
            Event::Leases(renewal) => self.hosts[renewal.host].asleep_until,
            _ => 0,
        };
        if until > self.now {
            self.queue.put(until, event);
            return None;
        }
        Some(event)
    }

    fn happen(&mut self, event: Event) -> Result<(), Broken> {
        match event {
            Event::Tick { member, life } if self.lives(member, life) => {
                self.queue.put(self.now + TICK, Event::Tick { member, life });
                self.feed(member, RaftInput::Tick)?;
                self.control(member, Input::Tick)
            }
            Event::Look { member, life } if self.lives(member, life) => {
                self.queue.put(self.now + LOOK, Event::Look { member, life });
                self.step_time(member);
                self.look_at_alerts(member)?;
                self.look_at_underlay(member)?;
                self.look_at_group(member)
            }
            Event::Written { member, life } if self.lives(member, life) => self.written(member),
            Event::Saved { member, life, snapshot } if self.lives(member, life) => {
                self.saved(member, &snapshot)
            }
            Event::Letter { from, to, life, message, snapshot } => {
                self.letter(from, to, life, message, snapshot)
            }
            Event::Delivered { member, life, to, arrived } if self.lives(member, life) => {
                self.feed(member, RaftInput::SnapshotSent { to, arrived })
            }
            Event::Changed { member, life } if self.lives(member, life) => {
                self.came(member, Coming::Changed);
                self.control(member, Input::Changed)
            }
            Event::Reports { member, life } if self.lives(member, life) => {
                self.came(member, Coming::Reports);
                self.flush_reports(member)
            }
            Event::Push { member, life } if self.lives(member, life) => {
                self.came(member, Coming::Push);
                self.push(member);
                Ok(())
            }
            Event::Step { member, life } if self.lives(member, life) => {
                self.came(member, Coming::Step);
                self.step_stacks(member)
            }
            Event::Located { member, life, person, ask, then } if self.lives(member, life) => {
                self.propose(member, &then, Purpose::Call { person, ask })
            }
            Event::StartMember { member } => self.start_member(member),
            Event::Dismissed { line } => self.dismissed(line),
            Event::Up { line, message } => self.up(line, message),
            Event::Hangup { line, by_member } => self.hung_up(line, by_member),
            Event::Call { person, ask, member, call } => self.call(member, person, ask, call),
            Event::Answer { person, ask, answer } => self.answer(person, ask, answer),
            Event::Volumes { host } => self.tick_volumes(host),
            Event::VolumeReports { member, node, reports } => self.take_volume_reports(member, node, reports),
            Event::AskLeases { member, renewal } => self.renew_leases(member, renewal),
            Event::Fault(number) => self.strike(number),
            Event::Heal(number) => self.heal(number),
            other => {
                self.happen_to_host(other);
                Ok(())
            }
        }
    }

    fn happen_to_host(&mut self, event: Event) {
        let runs = |host: usize, life: u32| self.hosts[host].life == life && self.hosts[host].agent.is_some();
        match event {
            Event::Down { line, message } => self.down(line, *message),
            Event::Dial { host, life } if runs(host, life) => self.dial(host),
            Event::Beat { host, life, line } if runs(host, life) => self.beat(host, life, line),
            Event::Report { host, life } if runs(host, life) => self.report(host),
            Event::Worked { host, life, task, work } if runs(host, life) => self.worked(host, &task, work),
            Event::Exit { host, boot, task } => self.exit(host, boot, &task),
            Event::Leases(granted) => self.take_leases(granted),
            Event::StartAgent { host } => self.start_agent(host),
            Event::Think { person } => self.think(person),
            Event::GiveUp { person, ask } => self.give_up(person, ask),
            // Meant for a process that has died.
            _ => {}
        }
    }

    fn lives(&self, member: usize, life: u32) -> bool {
        self.members[member].life == life && self.members[member].process.is_some()
    }

    /// Who leads, if that is clear.
    pub(crate) fn leader(&self) -> Option<usize> {
        let leading = |member: &usize| {
            let process = self.members[*member].process.as_ref();
            process.is_some_and(|process| process.standing.leading)
        };
        let term = |member: &usize| self.members[*member].process.as_ref().map(|one| one.standing.term);
        (0..self.members.len()).filter(leading).max_by_key(term)
    }

    /// Switches everything on and founds the cluster.
    pub(crate) fn found(&mut self) -> Result<(), Broken> {
        for member in 0..self.members.len() {
            self.start_member(member)?;
        }
        while self.leader().is_none() {
            self.run(self.now + TICK)?;
        }
        let leader = self.leader().unwrap_or(0);
        let at = Timestamp(0);
        let mut ids = Ids::new(self.rng.number());
        let range = "10.64.0.0/16".parse::<Subnet>().map_err(|error| Broken::new("a range is one", error))?;
        let spec = NetworkSpec { name: INGRESS.into(), pools: vec![range.into()], ..NetworkSpec::default() };
        let hash = "token".to_owned();
        let expires = Timestamp(u64::MAX);
        let controllers = "controllers".to_owned();
        let root = String::new();
        let mut commands = vec![
            Command::Bootstrap { cluster_id: ids.cluster(), root_der: vec![1], at },
            Command::CreateNetwork { id: ids.network(), spec, at },
            Command::CreateToken { hash: hash.clone(), role: Role::Agent, expires, at },
            Command::CreateToken { hash: controllers, role: Role::Controller, expires, at },
        ];
        for number in (1..).take(self.plan.members) {
            let name = format!("c{number}");
            let address = format!("c{number}");
            let root = root.clone();
            let release = Release::own();
            commands.push(Command::DescribeController { number, name, address, root, release, at });
        }
        for host in 0..self.plan.hosts {
            let id = self.hosts[host].node;
            let name = format!("n{}", host + 1);
            commands.push(Command::AdmitNode { id, name, token_hash: hash.clone(), at });
            self.power_on(host);
            if self.plan.moves_data {
                self.queue.put(self.now, Event::Volumes { host });
            }
        }
        commands.extend(crate::member::alert::settings(at));
        commands.push(crate::member::stack::team(at));
        for command in commands {
            self.propose(leader, &command, Purpose::Decision)?;
        }
        for person in 0..self.plan.people {
            self.queue.put(4 * SECOND, Event::Think { person });
        }
        for number in 0..self.plan.strikes.len() {
            self.queue.put(self.plan.strikes[number].from, Event::Fault(number));
        }
        Ok(())
    }
}
