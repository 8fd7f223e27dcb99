//! What a seed decides before a run begins: how large the cluster is, and which faults strike when.

use crate::member::group::Arrival;
use crate::network::Place;
use crate::queue::{SECOND, Time};
use itest::rng::Rng;

/// Something that goes wrong, and for whom.
#[derive(Clone, Debug)]
pub(crate) enum Fault {
    /// The process of a controller dies, with what its disk had not done.
    Crash(usize),
    /// All controllers die at once.
    Blackout,
    /// Nothing passes in these directions.
    Cut(Vec<(Place, Place)>),
    /// Messages are late, lost, repeated and overtake each other.
    Weather { delay: Time, loss: u64, repeats: u64 },
    /// Every write takes up to this long.
    SlowDisk(usize, Time),
    /// No write succeeds.
    FullDisk(usize),
    /// A clock is set, in milliseconds.
    Clock(usize, i64),
    /// A controller is stopped and goes on as if nothing had been.
    Pause(usize),
    /// An agent dies and is started again.
    KillAgent(usize),
    /// An agent is stopped and goes on as if nothing had been.
    PauseAgent(usize),
    /// An agent's session is stuck, while its other calls arrive.
    StuckSession(usize),
    /// These hosts work on one container at a time, and so many times slower.
    SlowAgents(Vec<usize>, u64),
    /// The sessions of these hosts are stuck at once, while their containers run on.
    Silence(Vec<usize>),
    /// Hosts lose their power.
    PowerCut(Vec<usize>),
    /// Everything is switched off, and on again so many days later.
    Holiday(u64),
    /// The disk of a host is full.
    FullHost(usize),
    /// An operator removes a node, whatever runs there; later it joins again.
    Remove(usize),
    /// The same while its agent is away, which then returns as the node it was.
    RemoveAbsent(usize),
    /// A host is copied, certificate and all, and the copy is switched on.
    Twin(usize),
    /// A host gets an old copy of its disk.
    OldDisk(usize),
    /// A host says that the tasks of others have failed.
    Liar(usize),
    /// A machine is let in as a controller.
    Join(usize, Arrival),
    /// A controller is taken out.
    Leave(usize),
    /// A controller that was taken out is switched on again.
    Return(usize),
    /// The leader gives the lead away.
    HandOver,
    /// A controller is stopped; when it goes on, people reach it and the other controllers do not, for as long again.
    Stranded(usize),
    /// A host with a volume that could fail over, or with a copy of one, is lost. It becomes another fault when it strikes.
    LoseData,
}

/// One fault and its time.
#[derive(Clone, Debug)]
pub(crate) struct Strike {
    pub(crate) from: Time,
    pub(crate) until: Time,
    pub(crate) fault: Fault,
}

/// See the module.
#[derive(Clone, Debug)]
pub(crate) struct Plan {
    /// Founders of the cluster.
    pub(crate) members: usize,
    /// Machines that may become controllers.
    pub(crate) spares: usize,
    pub(crate) hosts: usize,
    pub(crate) people: usize,
    /// The task limit of each host.
    pub(crate) max_tasks: u32,
    /// How many of their wishes are about stacks, not single services.
    pub(crate) stack_percent: u64,
    /// The agents know cluster volumes. Else they are of an older release, and no data moves.
    pub(crate) moves_data: bool,
    /// From then on no fault begins and nobody wants anything.
    pub(crate) calm_from: Time,
    /// Entries after which a controller writes a snapshot.
    pub(crate) snapshot_every: u64,
    /// Entries before it that stay in the log.
    pub(crate) keep: u64,
    pub(crate) strikes: Vec<Strike>,
}

impl Fault {
    /// Its kind, for the table.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Self::Crash(_) => "controller crashes",
            Self::Blackout => "all controllers crash",
            Self::Cut(ways) if ways.len() == 1 => "one-way cuts",
            Self::Cut(_) => "partitions",
            Self::Weather { .. } => "lost, late and repeated messages",
            Self::SlowDisk(..) => "slow disks",
            Self::FullDisk(_) => "full disks",
            Self::Clock(..) => "clocks set",
            Self::Pause(_) => "controllers paused",
            Self::KillAgent(_) => "agent crashes",
            Self::PauseAgent(_) => "agents paused",
            Self::PowerCut(hosts) if hosts.len() == 1 => "hosts without power",
            Self::PowerCut(_) => "many hosts without power",
            Self::Holiday(_) => "holidays",
            Self::FullHost(_) => "full disks of hosts",
            Self::Remove(_) => "nodes removed",
            Self::RemoveAbsent(_) => "removed nodes that return",
            Self::Twin(_) => "copied identities",
            Self::OldDisk(_) => "old disks restored",
            Self::Liar(_) => "agents that lie",
            Self::Join(..) => "controllers let in",
            Self::Leave(_) => "controllers taken out",
            Self::Return(_) => "removed controllers back",
            Self::HandOver => "leaders that hand over",
            Self::Stranded(_) => "controllers stranded",
            Self::StuckSession(_) => "sessions stuck",
            Self::SlowAgents(..) => "slow agents",
            Self::Silence(_) => "many hosts silent",
            Self::LoseData => "hosts with data lost",
        }
    }
}

impl Plan {
    /// The plan of a seed.
    pub(crate) fn new(rng: &mut Rng) -> Self {
        let members = *rng.pick(&[1, 3, 3, 3, 3, 5]);
        let hosts = 2 + rng.index(6);
        let begin = 8 * SECOND;
        let moves_data = rng.percent(50);
        let calm_from = begin + (rng.between(15, 50) + if moves_data { 25 } else { 0 }) * SECOND;
        let count = rng.between(2, 14);
        let mut plan = Self {
            members,
            spares: rng.index(3),
            hosts,
            people: 2 + rng.index(3),
            stack_percent: if moves_data { 90 } else { *rng.pick(&[25, 50, 90]) },
            moves_data,
            max_tasks: 2_000,
            calm_from,
            snapshot_every: rng.between(10, 120),
            keep: rng.between(0, 30),
            strikes: Vec::new(),
        };
        for _ in 0..count {
            let from = rng.between(begin, calm_from - SECOND);
            let until = (from + rng.between(SECOND / 10, 12 * SECOND)).min(calm_from);
            let fault = plan.fault(rng);
            plan.strikes.push(Strike { from, until, fault });
        }
        if moves_data {
            plan.lose_hosts(rng);
        }
        // From a stream of its own, so that the other faults of a seed do not depend on it.
        plan.overload(&mut Rng::new(rng.clone().number()));
        plan
    }

    /// Hosts are small or slow, or many fall silent, sometimes for longer than they are awaited.
    fn overload(&mut self, rng: &mut Rng) {
        if rng.percent(15) {
            self.max_tasks = *rng.pick(&[2, 4, 8]);
        }
        let hosts: Vec<usize> = (rng.index(self.hosts / 2 + 1)..self.hosts).collect();
        let from = rng.between(10 * SECOND, self.calm_from - SECOND);
        let (fault, seconds) = match rng.between(0, 19) {
            0..=3 => (Fault::SlowAgents(hosts, rng.between(2, 10)), 20),
            4..=6 => (Fault::Silence(hosts), 15),
            7 => (Fault::Silence(hosts), 90),
            _ => return,
        };
        self.strikes.push(Strike { from, until: from + seconds * SECOND, fault });
    }

    /// Hosts are away for longer than a lease.
    fn lose_hosts(&mut self, rng: &mut Rng) {
        // Nothing is promised of a volume whose holder is cloned, or gets an old disk.
        self.strikes.retain(|strike| !matches!(strike.fault, Fault::Twin(_) | Fault::OldDisk(_)));
        for _ in 0..rng.between(2, 6) {
            let from = rng.between(20 * SECOND, self.calm_from - 10 * SECOND);
            let until = (from + rng.between(5 * SECOND, 30 * SECOND)).min(self.calm_from);
            self.strikes.push(Strike { from, until, fault: Fault::LoseData });
        }
    }

    /// One of the ways to lose a host.
    pub(crate) fn loss_of(&self, host: usize, rng: &mut Rng) -> Fault {
        match rng.between(0, 5) {
            0 => Fault::PowerCut(vec![host]),
            1 => Fault::PauseAgent(host),
            2 => Fault::Cut((0..self.hosts).map(|other| (Place::Host(host), Place::Host(other))).collect()),
            3 => Fault::StuckSession(host),
            _ => Fault::Cut(self.around(Place::Host(host))),
        }
    }

    fn fault(&self, rng: &mut Rng) -> Fault {
        let machines = self.members + self.spares;
        let member = rng.index(machines);
        let host = rng.index(self.hosts);
        match rng.between(0, 35) {
            0..=3 => Fault::Crash(member),
            4 => Fault::Blackout,
            5..=6 => Fault::Cut(self.around(Place::Member(member))),
            7 => Fault::Cut(self.around(Place::Host(host))),
            8 => {
                let other = (member + 1 + rng.index(machines)) % machines;
                Fault::Cut(vec![(Place::Member(member), Place::Member(other))])
            }
            9..=10 => {
                let longest = *rng.pick(&[SECOND / 2, SECOND / 2, 4 * SECOND]);
                let delay = rng.between(SECOND / 100, longest);
                Fault::Weather { delay, loss: rng.between(0, 30), repeats: rng.between(0, 30) }
            }
            11 => Fault::SlowDisk(member, rng.between(SECOND / 50, 2 * SECOND)),
            12 => Fault::FullDisk(member),
            13 => {
                let by = i64::try_from(rng.between(0, 7_200_000)).unwrap_or(0) - 3_600_000;
                Fault::Clock(member, by)
            }
            14 => Fault::Pause(member),
            15 => Fault::KillAgent(host),
            16 => Fault::PauseAgent(host),
            17 => {
                let every = 1 + rng.index(2);
                Fault::PowerCut((0..self.hosts).skip(host).step_by(every).collect())
            }
            18 => Fault::Twin(host),
            19 => Fault::Liar(host),
            20 => Fault::OldDisk(host),
            21..=22 => {
                let arrival = if rng.percent(75) { Arrival::Comes } else { Arrival::StaysAway };
                Fault::Join(machines - 1 - rng.index(machines.min(2)), arrival)
            }
            23..=24 => Fault::Leave(member),
            25 => Fault::Return(member),
            26 => Fault::HandOver,
            27..=28 => Fault::Holiday(rng.between(1, 60)),
            29..=30 => Fault::FullHost(host),
            31 => Fault::Remove(host),
            32 => Fault::RemoveAbsent(host),
            33 => Fault::PowerCut((0..self.hosts).collect()),
            _ => Fault::Stranded(member),
        }
    }

    /// Every way between a controller and the others.
    pub(crate) fn to_others(&self, member: usize) -> Vec<(Place, Place)> {
        let others = (0..self.members + self.spares).filter(|other| *other != member).map(Place::Member);
        others.flat_map(|other| [(Place::Member(member), other), (other, Place::Member(member))]).collect()
    }

    /// Every way from and to one machine.
    fn around(&self, place: Place) -> Vec<(Place, Place)> {
        let members = (0..self.members + self.spares).map(Place::Member);
        let others =
            members.chain((0..self.hosts).map(Place::Host)).chain((0..self.people).map(Place::Operator));
        others.filter(|other| *other != place).flat_map(|other| [(place, other), (other, place)]).collect()
    }
}
