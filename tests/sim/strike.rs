//! Faults as they begin and end.

use controller_core::volume::cluster::failover;
use controller_core::volume::cluster::group::Groups;

use crate::disk::QUICK;
use crate::event::Event;
use crate::host::DiskImage;
use crate::network::CALM;
use crate::plan::{Fault, Strike};
use crate::queue::{MS, SECOND, Time};
use crate::world::{Broken, World};

impl World {
    /// A fault of the plan begins.
    pub(crate) fn strike(&mut self, number: usize) -> Result<(), Broken> {
        self.aim(number);
        let strike = self.plan.strikes[number].clone();
        let until = strike.until;
        let fault = strike.fault;
        self.tell(|| format!("--- {}: {fault:?}", fault.kind()));
        self.queue.put(until, Event::Heal(number));
        match fault {
            Fault::Crash(member) => self.crash_member(member, until - self.now)?,
            Fault::Blackout => {
                for member in 0..self.members.len() {
                    let pause = self.rng.between(SECOND / 2, 3 * SECOND);
                    self.crash_member(member, pause)?;
                }
            }
            Fault::Cut(ways) => ways.into_iter().for_each(|(from, to)| self.network.cut(from, to)),
            Fault::Weather { delay, loss, repeats } => {
                (self.network.delay, self.network.loss, self.network.repeats) = (delay, loss, repeats);
            }
            Fault::SlowDisk(member, slowness) => self.members[member].disk.slowness = slowness,
            Fault::FullDisk(member) => self.members[member].disk.full = true,
            Fault::Clock(member, by) => self.members[member].clock = by,
            // What arrived while it slept waits for the end that was known then, so that does not come sooner.
            Fault::Pause(member) => {
                let asleep = &mut self.members[member].asleep_until;
                *asleep = until.max(*asleep);
            }
            Fault::KillAgent(host) => self.kill_agent(host, true),
            Fault::PauseAgent(host) => {
                let asleep = &mut self.hosts[host].asleep_until;
                *asleep = until.max(*asleep);
            }
            Fault::StuckSession(host) => {
                let stuck = &mut self.hosts[host].stuck_until;
                *stuck = until.max(*stuck);
            }
            Fault::SlowAgents(hosts, factor) => {
                hosts.into_iter().for_each(|host| self.hosts[host].slowness = Some(factor));
            }
            Fault::Silence(hosts) => {
                for host in hosts {
                    self.hosts[host].stuck_until = until.max(self.hosts[host].stuck_until);
                }
            }
            Fault::PowerCut(hosts) => hosts.into_iter().for_each(|host| self.power_off(host)),
            Fault::Holiday(days) => {
                for member in 0..self.members.len() {
                    let pause = until - self.now + self.rng.between(0, 3 * SECOND);
                    self.crash_member(member, pause)?;
                }
                (0..self.plan.hosts).for_each(|host| self.power_off(host));
                self.days += days;
            }
            Fault::FullHost(host) => self.fill(host, true),
            Fault::Remove(host) => self.remove_node(host)?,
            Fault::RemoveAbsent(host) => self.remove_absent_node(host)?,
            Fault::Twin(host) => {
                let twin = self.plan.hosts;
                if !self.hosts[twin].powered {
                    self.hosts[twin].node = self.hosts[host].node;
                    let image = self.hosts[host].disk_image();
                    self.hosts[twin].restore(image);
                    self.power_on(twin);
                }
            }
            Fault::OldDisk(host) => {
                let old = self.hosts[host].disk_image();
                self.copies.insert(host, old);
            }
            Fault::Liar(host) => self.lie(host),
            Fault::LoseData => {}
            Fault::Join(machine, arrival) => self.let_in(machine, arrival)?,
            Fault::Leave(member) => self.take_out(member)?,
            Fault::Return(member) => self.bring_back(member),
            Fault::HandOver => self.hand_over()?,
            Fault::Stranded(member) => {
                self.plan.to_others(member).into_iter().for_each(|(from, to)| self.network.cut(from, to));
                let asleep = &mut self.members[member].asleep_until;
                *asleep = (*asleep).max(self.now.midpoint(until));
            }
        }
        Ok(())
    }

    /// A fault that is not in the plan begins now, because it is worst at this moment.
    pub(crate) fn strike_now(&mut self, fault: Fault, duration: Time) {
        if self.now < self.plan.calm_from {
            let until = (self.now + duration).min(self.plan.calm_from);
            self.queue.put(self.now, Event::Fault(self.plan.strikes.len()));
            self.plan.strikes.push(Strike { from: self.now, until, fault });
        }
    }

    /// Turns [`Fault::LoseData`] into the loss of one host: mostly the holder of a volume that could fail over.
    fn aim(&mut self, number: usize) {
        if !matches!(self.plan.strikes[number].fault, Fault::LoseData) {
            return;
        }
        let state = self.judge.state();
        let groups = Groups::of(state);
        let takeovers = groups.iter().filter_map(|group| {
            Some([group.node, group.node, failover::best(state, group, None, state.time()).ok()?.to.id])
        });
        let host_of = |node| self.hosts.iter().position(|host| host.node == node);
        let hosts: Vec<usize> = takeovers.flatten().filter_map(host_of).collect();
        let host = if hosts.is_empty() { self.rng.index(self.plan.hosts) } else { *self.rng.pick(&hosts) };
        self.plan.strikes[number].fault = self.plan.loss_of(host, &mut self.rng);
    }

    /// It ends.
    pub(crate) fn heal(&mut self, number: usize) -> Result<(), Broken> {
        match self.plan.strikes[number].fault.clone() {
            Fault::Cut(ways) => ways.into_iter().for_each(|(from, to)| self.network.mend(from, to)),
            Fault::Stranded(member) => {
                self.plan.to_others(member).into_iter().for_each(|(from, to)| self.network.mend(from, to));
            }
            Fault::Weather { .. } => {
                (self.network.delay, self.network.loss, self.network.repeats) = CALM;
            }
            Fault::SlowDisk(member, _) => self.members[member].disk.slowness = QUICK,
            Fault::FullDisk(member) => self.members[member].disk.full = false,
            Fault::Clock(member, _) => self.members[member].clock = 0,
            Fault::PowerCut(hosts) => hosts.into_iter().for_each(|host| self.power_on(host)),
            Fault::SlowAgents(hosts, _) => {
                hosts.into_iter().for_each(|host| self.hosts[host].slowness = None);
            }
            Fault::Holiday(_) => (0..self.plan.hosts).for_each(|host| self.power_on(host)),
            Fault::FullHost(host) => self.fill(host, false),
            // The removal may still be on its way into the log.
            Fault::Remove(host)
                if self.leader().is_some() && !self.judge.is_removed(&self.hosts[host].node) =>
            {
                self.queue.put(self.now + SECOND, Event::Heal(number));
            }
            Fault::Remove(host) => self.join_again(host)?,
            Fault::Twin(_) => {
                let twin = self.plan.hosts;
                self.power_off(twin);
                self.hosts[twin].restore(DiskImage::default());
            }
            Fault::OldDisk(host) => {
                if let Some(old) = self.copies.remove(&host) {
                    self.power_off(host);
                    self.hosts[host].restore(old);
                    // What ran when the copy was made does not run now.
                    self.hosts[host].powered = true;
                    self.power_off(host);
                    self.power_on(host);
                }
            }
            Fault::Crash(_)
            | Fault::Blackout
            | Fault::Pause(_)
            | Fault::KillAgent(_)
            | Fault::PauseAgent(_)
            | Fault::StuckSession(_)
            | Fault::RemoveAbsent(_)
            | Fault::Liar(_)
            | Fault::Silence(_)
            | Fault::LoseData
            | Fault::Join(..)
            | Fault::Leave(_)
            | Fault::Return(_)
            | Fault::HandOver => {}
        }
        Ok(())
    }

    /// A host gets its power back.
    pub(crate) fn power_on(&mut self, host: usize) {
        self.hosts[host].powered = true;
        let pause = self.rng.between(100 * MS, 3 * SECOND);
        self.queue.put(self.now + pause, Event::StartAgent { host });
    }
}
