//! What the kernel has of all that changes, and how to make it what it should be: the difference, nothing else.

use std::collections::BTreeMap;

use super::{
    batch::Batch,
    entry::{Key, Value, encode},
    set::Set,
    turns::{self, Turns},
};

/// Elements, and the chains that take turns by their numbers.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub(crate) struct State {
    pub(crate) entries: BTreeMap<Key, Value>,
    pub(super) turns: BTreeMap<u16, Turns>,
}

/// What makes one state of another.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Change {
    pub(super) removed: Vec<Key>,
    pub(super) added: Vec<(Key, Value)>,
    /// Chains to write, and to remove.
    pub(super) turns: BTreeMap<u16, Option<Turns>>,
}

impl State {
    /// Every key of these sets.
    pub(super) fn keys(&self, sets: &[Set]) -> Vec<Key> {
        let mut keys = Vec::new();
        for set in sets {
            let from = self.entries.range(Key::new(*set, Vec::new())..);
            keys.extend(from.map(|(key, _)| key).take_while(|key| key.set == *set).cloned());
        }
        keys
    }

    /// These keys with the chains and targets they lead to.
    fn reach(&self, keys: Vec<Key>) -> (Vec<Key>, Vec<u16>) {
        let chain = |key: &Key| match self.entries.get(key) {
            Some(Value::Chain(name)) => turns::number(name),
            _ => None,
        };
        let chains: Vec<_> = keys.iter().filter_map(chain).collect();
        let members = chains.iter().filter_map(|chain| Some(self.turns.get(chain)?.members(*chain)));
        let members: Vec<_> = members.flatten().collect();
        (keys.into_iter().chain(members).collect(), chains)
    }

    /// What makes `wanted` of the keys `old` and all that they lead to; the rest stays.
    pub(super) fn change(&self, old: Vec<Key>, wanted: State) -> Change {
        let mut change = Change::default();
        let (keys, chains) = self.reach(old);
        let is_gone = |key: &Key| self.entries.contains_key(key) && !wanted.entries.contains_key(key);
        change.removed = keys.into_iter().filter(is_gone).collect();
        let gone = chains.into_iter().filter(|chain| !wanted.turns.contains_key(chain));
        change.turns = gone.map(|chain| (chain, None)).collect();
        for (key, value) in wanted.entries {
            match self.entries.get(&key) {
                Some(known) if *known == value => continue,
                Some(_) => change.removed.push(key.clone()),
                None => {}
            }
            change.added.push((key, value));
        }
        let is_new = |(chain, turns): &(u16, Turns)| self.turns.get(chain) != Some(turns);
        change
            .turns
            .extend(wanted.turns.into_iter().filter(is_new).map(|(chain, turns)| (chain, Some(turns))));
        change
    }

    /// What makes all of it from nothing.
    pub(super) fn whole(&self) -> Change {
        Self::default().change(Vec::new(), self.clone())
    }

    /// The kernel has made the change.
    pub(super) fn apply(&mut self, change: Change) {
        for key in &change.removed {
            self.entries.remove(key);
        }
        self.entries.extend(change.added);
        for (chain, turns) in change.turns {
            match turns {
                Some(turns) => self.turns.insert(chain, turns),
                None => self.turns.remove(&chain),
            };
        }
    }
}

impl Change {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// Adds the messages that make the change: whatever leads to a chain goes before the chain does, and comes after.
    pub(super) fn write(&self, batch: &mut Batch) {
        for same in self.removed.chunk_by(|one, other| one.set == other.set) {
            let elements: Vec<_> = same.iter().map(Key::encode).collect();
            batch.delete_elements(same.first().map_or("", |key| key.set.name()), &elements);
        }
        for (chain, turns) in &self.turns {
            match turns {
                Some(turns) => turns.write(batch, *chain),
                None => {
                    batch.flush_chain(&turns::name(*chain));
                    batch.delete_chain(&turns::name(*chain));
                }
            }
        }
        for same in self.added.chunk_by(|(one, _), (other, _)| one.set == other.set) {
            let elements: Vec<_> = same.iter().map(|(key, value)| encode(key, value)).collect();
            batch.add_elements(same.first().map_or("", |(key, _)| key.set.name()), &elements);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn state(entries: &[(u8, u8)]) -> State {
        let entry = |(key, value): &(u8, u8)| (Key::new(Set::Ports4, vec![*key]), Value::Data(vec![*value]));
        State { entries: entries.iter().map(entry).collect(), ..State::default() }
    }

    #[test]
    fn only_what_differs_changes() {
        let mut before = state(&[(1, 1), (2, 2), (3, 3)]);
        let after = state(&[(2, 2), (3, 4), (5, 5)]);
        let change = before.change(before.keys(&[Set::Ports4]), after.clone());
        assert_eq!((change.removed.len(), change.added.len()), (2, 2));
        before.apply(change);
        assert_eq!(before, after);
        assert!(before.change(before.keys(&[Set::Ports4]), after).is_empty());
    }
}
