//! Generic resources: what only the people of a cluster know how to count, such as GPUs, licences or fast disks. A node
//! says how much it has of a kind, a service how much each task takes, and no unit belongs to two tasks.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Units of one kind.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Units {
    /// So many that are alike.
    Count(u32),
    /// Each by its name, since its task has to know which it has: `GPU-1`, `/dev/sdb`.
    Named(Vec<String>),
}

/// What a node has, or a task was given, by kind: `gpu`.
pub type GenericResources = BTreeMap<String, Units>;

impl Units {
    /// How many these are.
    #[must_use]
    pub fn count(&self) -> u32 {
        match self {
            Self::Count(count) => *count,
            Self::Named(names) => u32::try_from(names.len()).unwrap_or(u32::MAX),
        }
    }

    fn first(&self, wanted: u32) -> Self {
        match self {
            Self::Count(count) => Self::Count(wanted.min(*count)),
            Self::Named(names) => Self::Named(names.iter().take(size(wanted)).cloned().collect()),
        }
    }

    /// Takes away what somebody holds, who may have got it before the node named its units.
    fn remove(&mut self, held: &Self) {
        match (self, held) {
            (Self::Named(names), Self::Named(held)) => names.retain(|name| !held.contains(name)),
            (Self::Named(names), Self::Count(held)) => {
                names.truncate(names.len().saturating_sub(size(*held)));
            }
            (Self::Count(count), held) => *count = count.saturating_sub(held.count()),
        }
    }
}

fn size(count: u32) -> usize {
    usize::try_from(count).unwrap_or(usize::MAX)
}

/// The kind in a reservation's key, which is `gpu`, or `gpu=GPU-1` for the unit with that name.
pub(crate) fn kind_of(key: &str) -> &str {
    key.split_once('=').map_or(key, |(kind, _)| kind)
}

/// How much there is for a reservation's key.
#[must_use]
pub fn count(of: &GenericResources, key: &str) -> u32 {
    match (of.get(kind_of(key)), key.split_once('=')) {
        (Some(units), None) => units.count(),
        (Some(Units::Named(names)), Some((_, unit))) => names.iter().any(|name| name == unit).into(),
        _ => 0,
    }
}

/// How much is wanted for a key. The named units of a kind count towards the kind.
pub(crate) fn total(wanted: &BTreeMap<String, u32>, key: &str) -> u32 {
    let matching = wanted.iter().filter(|(other, _)| *other == key || kind_of(other) == key);
    matching.fold(0, |sum, (_, count)| sum.saturating_add(*count))
}

/// Takes away what somebody holds.
pub(crate) fn remove(from: &mut GenericResources, held: &GenericResources) {
    for (kind, held) in held {
        if let Some(units) = from.get_mut(kind) {
            units.remove(held);
        }
    }
}

/// The units that whoever wants so many of each kind is given; `None` when there are too few.
#[must_use]
pub(crate) fn choose(free: &GenericResources, wanted: &BTreeMap<String, u32>) -> Option<GenericResources> {
    let some = |key: &String| {
        let kind = kind_of(key);
        let mut units = free.get(kind).filter(|_| count(free, key) >= total(wanted, key))?.clone();
        if let Units::Named(names) = &mut units {
            names.sort_by_cached_key(|name| !wanted.contains_key(&format!("{kind}={name}")));
        }
        Some((kind.to_owned(), units.first(total(wanted, kind))))
    };
    wanted.keys().map(some).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(names: &[&str]) -> Units {
        Units::Named(names.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn everybody_gets_units_of_their_own() {
        let mut free =
            BTreeMap::from([("gpu".into(), named(&["a", "b", "c"])), ("ssd".into(), Units::Count(3))]);
        let wanted = BTreeMap::from([("gpu".into(), 2), ("ssd".into(), 1)]);
        let given = choose(&free, &wanted).unwrap();
        assert_eq!(given["gpu"], named(&["a", "b"]));
        remove(&mut free, &given);
        assert_eq!((count(&free, "gpu"), count(&free, "ssd"), count(&free, "tape")), (1, 2, 0));
        assert_eq!(choose(&free, &wanted), None);
    }

    #[test]
    fn a_unit_can_be_reserved_by_its_name() {
        let free = BTreeMap::from([("gpu".into(), named(&["a", "b", "c"])), ("ssd".into(), Units::Count(3))]);
        let given = |wanted: &[(&str, u32)]| {
            let wanted = wanted.iter().map(|(key, count)| ((*key).to_owned(), *count)).collect();
            choose(&free, &wanted).map(|given| given.into_values().collect::<Vec<_>>())
        };
        assert_eq!(given(&[("gpu=b", 1)]), Some(vec![named(&["b"])]));
        assert_eq!(given(&[("gpu=c", 1), ("gpu", 1)]), Some(vec![named(&["c", "a"])]));
        assert_eq!(given(&[("gpu=a", 1), ("gpu", 3)]), None);
        assert_eq!(given(&[("gpu=d", 1)]), None);
        assert_eq!(given(&[("ssd=a", 1)]), None);
    }

    #[test]
    fn what_was_given_before_the_units_had_names_counts() {
        let mut units = named(&["a", "b"]);
        units.remove(&Units::Count(1));
        assert_eq!(units, named(&["a"]));
        let mut units = Units::Count(2);
        units.remove(&named(&["x", "y", "z"]));
        assert_eq!(units, Units::Count(0));
    }
}
