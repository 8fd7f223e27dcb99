//! Which router holds the floating addresses. Pure: times are durations since any fixed moment.
//!
//! Each router tells all others its [`Report`] twice a second. When no holder has been heard for [`SILENCE`], the standby
//! with the lowest ID takes over, with a term higher than all that it has heard of. Of two holders the higher term stays.
//! A healthy holder is never displaced, so the addresses do not move back.
//!
//! When a partition heals, TCP delivers the reports that were sent before and during it, in any order and for many
//! seconds. So reports carry a sequence number, and a router that is back trusts only the answers to its own calls.
//!
//! This is not consensus, because one router of two must be able to go on. A router that reaches neither a controller
//! nor a majority tells from a [`Survey`] of its network whether it is cut off, or the others are down.

use std::{collections::BTreeMap, time::Duration};

/// How often reports are sent, and [`Election::step`] is called.
pub const INTERVAL: Duration = Duration::from_millis(500);
/// After this long without a report a router counts as gone.
pub const SILENCE: Duration = Duration::from_secs(3);
/// After this long without a report a survey begins, so that it is complete by [`SILENCE`].
const SUSPICION: Duration = Duration::from_millis(1200);
/// How long a router that is back waits for the answers of all: a call that hangs has to time out first.
const RECONNECT: Duration = Duration::from_secs(6);
/// How long an address outlives its last renewal.
const LIFETIME: Duration = Duration::from_secs(4);
/// The same while the agent restarts. The others wait that long, unless its host stops answering.
const RESTART_LIFETIME: Duration = Duration::from_secs(15);
/// The same while no other router could take over.
const SOLE_LIFETIME: Duration = Duration::from_secs(30);

/// What a router does about the addresses.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Role {
    /// It cannot hold them.
    #[default]
    Unavailable,
    /// It could take over.
    Standby,
    /// It holds them.
    Holder,
    /// It holds them while its agent restarts.
    Restarting,
}

/// What a router tells the others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Report {
    /// What it does.
    pub role: Role,
    /// Of its last takeover; 0 if that was before its agent started.
    pub term: u64,
    /// It is to hold the addresses only while no other router can.
    pub last_resort: bool,
    /// Higher in a later report of the same router. The sender sets it.
    pub sequence: u64,
}

/// What a router without a quorum finds on its network.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Survey {
    /// Whether the gateway answers, if there is one to ask.
    pub gateway_answers: Option<bool>,
    /// The host of a silent router is up, but connections to it time out.
    pub is_filtered: bool,
}

/// The state of this host.
#[derive(Debug, Clone, Copy)]
pub struct Observed {
    /// It has an interface for the addresses, with a link.
    pub has_link: bool,
    /// Its router accepts connections.
    pub serves: bool,
    /// See [`Report::last_resort`].
    pub last_resort: bool,
    /// The latest one.
    pub survey: Survey,
}

/// What to do with the addresses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// Not to have them.
    Release,
    /// To add or renew them with this lifetime.
    Hold(Duration),
    /// The same, and to make the network send their traffic here.
    Acquire(Duration),
}

#[derive(Debug)]
struct Peer {
    /// Its last report, and when that was made.
    heard: Option<(Report, Duration)>,
    /// When its host last answered in any way.
    reached: Duration,
    /// When it last answered a call with its report.
    answered: Option<Duration>,
}

impl Peer {
    /// Its report, while that counts.
    fn report(&self, now: Duration) -> Option<Report> {
        let (report, at) = self.heard?;
        let is_awaited =
            report.role == Role::Restarting && now < at + RESTART_LIFETIME && now < self.reached + SILENCE;
        (now < at + SILENCE || is_awaited).then_some(report)
    }
}

/// One router's view.
#[derive(Debug, Default)]
pub struct Election {
    id: String,
    own: Report,
    peers: BTreeMap<String, Peer>,
    highest_term: u64,
    /// The network may send the traffic elsewhere: another router has held the addresses, or was not heard for a while.
    was_contested: bool,
    controller_reached: Duration,
    /// Since when this router runs without a pause and has a link. Earlier silence means nothing.
    awake_since: Duration,
    /// Since when it has also not been cut off.
    listening_since: Duration,
    /// Until when it waits for routers that have not answered since then.
    listens_until: Duration,
    last_step: Duration,
    /// When the kernel drops the addresses.
    expires: Duration,
}

impl Election {
    /// For the router `id`, which `holds` the addresses if its last agent has left them.
    #[must_use]
    pub fn new(id: String, holds: bool, now: Duration) -> Self {
        Self {
            id,
            own: Report { role: if holds { Role::Holder } else { Role::Unavailable }, ..Report::default() },
            was_contested: holds,
            awake_since: now,
            listening_since: now,
            listens_until: now + SILENCE,
            last_step: now,
            expires: now + LIFETIME,
            ..Self::default()
        }
    }

    /// Sets the other routers.
    pub fn set_peers(&mut self, ids: &[String], now: Duration) {
        self.peers.retain(|id, _| ids.contains(id));
        for id in ids {
            self.peers.entry(id.clone()).or_insert(Peer { heard: None, reached: now, answered: None });
        }
    }

    /// What to tell the others.
    #[must_use]
    pub fn report(&self) -> Report {
        self.own
    }

    /// Takes a report that was made `at` that time. Returns whether it is news.
    pub fn heard(&mut self, id: &str, report: Report, at: Duration) -> bool {
        let Some(peer) = self.peers.get_mut(id) else { return false };
        let was_silent = peer.heard.is_none_or(|(_, last_at)| at >= last_at + SILENCE);
        let is_stale =
            peer.heard.is_some_and(|(last, last_at)| at < last_at || report.sequence < last.sequence);
        // After a silence any number counts: its agent may have restarted with a clock that was set back.
        if is_stale && !was_silent {
            return false;
        }
        peer.reached = peer.reached.max(at);
        let last = peer.heard.replace((report, at)).map(|(last, _)| last);
        self.highest_term = self.highest_term.max(report.term);
        self.was_contested |= was_silent;
        // This holder may be the one that was away.
        if was_silent && last.is_some() && self.own.role == Role::Holder {
            self.listen_again(at);
        }
        last != Some(report)
    }

    /// The report that was just [heard](Self::heard) is the router's own answer to a call, so it is current.
    pub fn answered(&mut self, id: &str, now: Duration) {
        if let Some(peer) = self.peers.get_mut(id) {
            peer.answered = Some(now);
        }
    }

    /// Takes nothing over until the other routers have said what happened meanwhile.
    fn listen_again(&mut self, now: Duration) {
        self.listening_since = now;
        self.listens_until = now + RECONNECT;
    }

    /// The host of a router has accepted or refused a connection.
    pub fn reached(&mut self, id: &str, now: Duration) {
        if let Some(peer) = self.peers.get_mut(id) {
            peer.reached = now;
        }
    }

    /// A controller has answered over the network.
    pub fn reached_controller(&mut self, now: Duration) {
        self.controller_reached = now;
    }

    /// Whether a router's reports are overdue.
    #[must_use]
    pub fn is_silent(&self, id: &str, now: Duration) -> bool {
        self.peers.get(id).and_then(|peer| peer.heard).is_none_or(|(_, at)| now >= at + SUSPICION)
    }

    /// Whether a [`Survey`] may soon be needed.
    #[must_use]
    pub fn needs_survey(&self, now: Duration) -> bool {
        self.quorum(now, SUSPICION).is_le()
    }

    /// How the routers that were reached `within` that time compare with half of all. A controller makes any number enough.
    fn quorum(&self, now: Duration, within: Duration) -> std::cmp::Ordering {
        let is_recent = |at: Duration| now < at.max(self.awake_since) + within;
        let has_controller = is_recent(self.controller_reached);
        let reached =
            1 + self.peers.values().filter(|peer| has_controller || is_recent(peer.reached)).count();
        (2 * reached).cmp(&(1 + self.peers.len()))
    }

    fn is_cut_off(&self, now: Duration, survey: Survey) -> bool {
        let quorum = self.quorum(now, SILENCE);
        quorum.is_le() && (survey.is_filtered || !survey.gateway_answers.unwrap_or(quorum.is_eq()))
    }

    /// The reports that count, of the routers in one of these roles.
    fn others(&self, roles: &[Role], now: Duration) -> Vec<(&str, Report)> {
        let reports = self.peers.iter().filter_map(|(id, peer)| Some((id.as_str(), peer.report(now)?)));
        reports.filter(|(_, report)| roles.contains(&report.role)).collect()
    }

    /// Decides. Call it every [`INTERVAL`], and after news.
    pub fn step(&mut self, now: Duration, observed: Observed) -> Decision {
        if now >= self.last_step + SILENCE || !observed.has_link {
            self.awake_since = now;
            self.listen_again(now);
        }
        self.last_step = now;
        self.own.last_resort = observed.last_resort;
        let is_cut_off = self.is_cut_off(now, observed.survey);
        if is_cut_off {
            self.listen_again(now);
        }
        if is_cut_off || !observed.has_link || !observed.serves {
            self.own.role = Role::Unavailable;
            return Decision::Release;
        }
        let holders = self.others(&[Role::Holder, Role::Restarting], now);
        let is_outranked =
            holders.iter().any(|(id, other)| (other.term, self.id.as_str()) > (self.own.term, *id));
        let holds = self.own.role == Role::Holder && now < self.expires && !is_outranked;
        let acquires = self.has_heard_all(now)
            && if holds {
                holders.is_empty() && (self.was_contested || self.highest_term > self.own.term)
            } else {
                self.is_next(&holders, now)
            };
        self.was_contested |= holders.iter().any(|(_, other)| !other.last_resort);
        if !holds && !acquires {
            self.own.role = Role::Standby;
            return Decision::Release;
        }
        self.own.role = Role::Holder;
        let lifetime = if self.others(&[Role::Standby], now).is_empty() { SOLE_LIFETIME } else { LIFETIME };
        self.expires = now + lifetime;
        if !acquires {
            return Decision::Hold(lifetime);
        }
        self.was_contested = false;
        self.highest_term = self.highest_term.saturating_add(1);
        self.own.term = self.highest_term;
        Decision::Acquire(lifetime)
    }

    /// Whether every router has answered, or has had the time to.
    fn has_heard_all(&self, now: Duration) -> bool {
        let has_answered = |peer: &Peer| peer.answered.is_some_and(|at| at >= self.listening_since);
        now >= self.listens_until || self.peers.values().all(has_answered)
    }

    /// Whether this standby is to take over. A holder of last resort keeps the addresses until it hears of that.
    fn is_next(&self, holders: &[(&str, Report)], now: Duration) -> bool {
        let gives_way =
            |other: &Report| other.role == Role::Holder && other.last_resort && !self.own.last_resort;
        let rank = (self.own.last_resort, self.id.as_str());
        holders.iter().all(|(_, other)| gives_way(other))
            && self.others(&[Role::Standby], now).iter().all(|(id, other)| rank < (other.last_resort, *id))
    }

    /// The last decision of an agent that exits. If its router `goes_on`, a holder keeps the addresses for the next agent.
    pub fn leave(&mut self, now: Duration, goes_on: bool) -> Decision {
        let is_sole = self.others(&[Role::Standby], now).is_empty();
        if self.own.role == Role::Holder && goes_on && (is_sole || !self.own.last_resort) {
            self.own.role = Role::Restarting;
            return Decision::Hold(if is_sole { SOLE_LIFETIME } else { RESTART_LIFETIME });
        }
        self.own.role = Role::Unavailable;
        Decision::Release
    }
}

#[cfg(test)]
mod tests;
