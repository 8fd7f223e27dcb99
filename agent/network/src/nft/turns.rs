//! Taking turns: a chain that leads each new connection to the next of several targets.
//!
//! The targets are elements of maps that all such chains share, numbered from `chain << 16`. A chain only knows how
//! many it has, so that one target more or less is a rule and an element or two, however many there are.
//!
//! The kernel looks at every chain of the table when a rule of one changes: that takes 75 us among 1,000 chains and 2 ms among 10,000.
//! Chains that all services with as many targets share would be spared that; but they would share their turn, too, and
//! clients that ask one service after another would always meet the same target.

use std::{collections::BTreeSet, io, net::IpAddr};

use super::{
    batch::Batch,
    entry::{Key, Value, octets, target},
    expression::{Expressions, Family},
    set::Set,
    state::State,
};

/// What the targets of a chain are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// An address and a port.
    Ports,
    /// An address; the port stays what it is.
    Addresses,
}

/// A chain of this kind.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Turns {
    kind: Kind,
    /// How many targets it has of IPv4 and of IPv6.
    counts: [u32; 2],
}

const NAME: &str = "turns-";
const FAMILIES: [Family; 2] = [Family::Ipv4, Family::Ipv6];

/// Where the targets are.
fn members(kind: Kind, family: Family) -> Set {
    match (kind, family) {
        (Kind::Ports, Family::Ipv4) => Set::Targets4,
        (Kind::Ports, Family::Ipv6) => Set::Targets6,
        (Kind::Addresses, Family::Ipv4) => Set::Members4,
        (Kind::Addresses, Family::Ipv6) => Set::Members6,
    }
}

fn member(kind: Kind, family: Family, chain: u16, place: u32) -> Key {
    // As the kernel counts: in the order of its own bytes.
    let number = (u32::from(chain) << 16) | (place & 0xffff);
    Key::new(members(kind, family), number.to_ne_bytes().to_vec())
}

/// Name of a chain.
pub(super) fn name(chain: u16) -> String {
    format!("{NAME}{chain}")
}

/// The chain of this name.
pub(super) fn number(name: &str) -> Option<u16> {
    name.strip_prefix(NAME)?.parse().ok()
}

impl Turns {
    /// Makes the chain, or replaces its rules.
    pub(super) fn write(&self, batch: &mut Batch, chain: u16) {
        let name = name(chain);
        batch.add_chain(&name, None);
        batch.flush_chain(&name);
        for (family, count) in FAMILIES.into_iter().zip(self.counts) {
            if count > 0 {
                let first = u32::from(chain) << 16;
                let rule = Expressions::default().next_of(count, first).look_up(members(self.kind, family));
                let rule = rule.translate(family, self.kind == Kind::Ports);
                batch.add_rule(&name, &rule, Some(&self.comment()));
            }
        }
    }

    /// What the next agent knows it by.
    fn comment(&self) -> String {
        let [v4, v6] = self.counts;
        match self.kind {
            Kind::Ports => format!("ports {v4} {v6}"),
            Kind::Addresses => format!("addresses {v4} {v6}"),
        }
    }

    /// Reads the comment of a chain's rule.
    pub(super) fn parse(comment: &str) -> Option<Self> {
        let mut words = comment.split(' ');
        let kind = match words.next()? {
            "ports" => Kind::Ports,
            "addresses" => Kind::Addresses,
            _ => return None,
        };
        let counts = [words.next()?.parse().ok()?, words.next()?.parse().ok()?];
        Some(Self { kind, counts })
    }

    /// The elements that are its targets.
    pub(super) fn members(self, chain: u16) -> impl Iterator<Item = Key> {
        FAMILIES.into_iter().zip(self.counts).flat_map(move |(family, count)| {
            (0..count).map(move |place| member(self.kind, family, chain, place))
        })
    }
}

impl State {
    /// Adds to `wanted` what leads `key` to these targets in turn, keeping what is there in its place.
    ///
    /// # Errors
    /// There are more than 65,536 chains, or targets of one.
    pub(super) fn take_turns(
        &self,
        wanted: &mut State,
        key: Key,
        kind: Kind,
        targets: &BTreeSet<(IpAddr, u16)>,
    ) -> io::Result<()> {
        let known = match self.entries.get(&key) {
            Some(Value::Chain(chain)) => number(chain),
            _ => None,
        };
        let chain = known.or_else(|| self.free_chain(wanted)).ok_or_else(|| full("services and ports"))?;
        let mut counts = [0; 2];
        for (family, count) in FAMILIES.into_iter().zip(&mut counts) {
            let encode = |&(address, port): &(IpAddr, u16)| match kind {
                Kind::Ports => target(address, port),
                Kind::Addresses => octets(address),
            };
            let now: BTreeSet<_> =
                targets.iter().filter(|(address, _)| Family::of(*address) == family).map(encode).collect();
            *count = u32::try_from(now.len())
                .ok()
                .filter(|count| *count <= 0x1_0000)
                .ok_or_else(|| full("targets"))?;
            let before =
                (0..*count).map(|place| match self.entries.get(&member(kind, family, chain, place)) {
                    Some(Value::Data(bytes)) if known.is_some() => Some(bytes.clone()),
                    _ => None,
                });
            for (place, target) in (0..).zip(arrange(before, now)) {
                wanted.entries.insert(member(kind, family, chain, place), Value::Data(target));
            }
        }
        wanted.turns.insert(chain, Turns { kind, counts });
        wanted.entries.insert(key, Value::Chain(name(chain)));
        Ok(())
    }

    fn free_chain(&self, wanted: &State) -> Option<u16> {
        let last = self.turns.keys().next_back().max(wanted.turns.keys().next_back());
        let is_free = |chain: &u16| !self.turns.contains_key(chain) && !wanted.turns.contains_key(chain);
        last.map_or(Some(0), |last| last.checked_add(1)).or_else(|| (0..=u16::MAX).find(is_free))
    }
}

fn full(what: &str) -> io::Error {
    io::Error::other(format!("more than 65,536 {what}"))
}

/// Whoever stays keeps its place; the others fill what is left.
fn arrange(before: impl Iterator<Item = Option<Vec<u8>>>, mut now: BTreeSet<Vec<u8>>) -> Vec<Vec<u8>> {
    let mut places: Vec<_> = before.map(|target| target.filter(|target| now.remove(target))).collect();
    let mut new = now.into_iter();
    for place in places.iter_mut().filter(|place| place.is_none()) {
        *place = new.next();
    }
    places.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn targets(last: &[u8]) -> BTreeSet<(IpAddr, u16)> {
        last.iter().map(|last| (IpAddr::from([10, 0, 0, *last]), 80)).collect()
    }

    fn key() -> Key {
        Key::new(Set::Balanced, vec![6, 0, 0, 0, 0, 80, 0, 0])
    }

    #[test]
    fn one_target_less_moves_one_other() {
        let mut state = State::default();
        State::default().take_turns(&mut state, key(), Kind::Ports, &targets(&[1, 2, 3, 4, 5])).unwrap();
        let mut fewer = State::default();
        state.take_turns(&mut fewer, key(), Kind::Ports, &targets(&[1, 3, 4, 5])).unwrap();
        let change = state.change(vec![key()], fewer);
        assert_eq!((change.removed.len(), change.added.len(), change.turns.len()), (2, 1, 1));
    }

    #[test]
    fn each_key_has_a_chain_of_its_own() {
        let mut state = State::default();
        for last in 1..=3 {
            let key = Key::new(Set::Services4, vec![10, 0, 0, last]);
            State::default().take_turns(&mut state, key, Kind::Addresses, &targets(&[7, 8])).unwrap();
        }
        assert_eq!(state.turns.keys().copied().collect::<Vec<_>>(), [0, 1, 2]);
        assert_eq!(state.entries.len(), 9);
    }

    #[test]
    fn a_comment_says_what_a_chain_has() {
        let turns = Turns { kind: Kind::Ports, counts: [2, 1] };
        assert_eq!(Turns::parse(&turns.comment()), Some(turns));
        assert_eq!(Turns::parse("by hand"), None);
        assert_eq!(turns.members(3).count(), 3);
    }
}
