//! When each object was last touched, and which ones have gone lately.

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

/// Objects that are gone and still remembered. Who has not looked for longer than that compares everything.
const REMEMBERED: usize = 10_000;

/// When each object was last touched, in both directions.
#[derive(Clone, Debug)]
pub(crate) struct Touches<K: Ord> {
    at: RedBlackTreeMapSync<K, u64>,
    order: RedBlackTreeSetSync<(u64, K)>,
    gone: RedBlackTreeSetSync<(u64, K)>,
    /// Version up to which what has gone is not remembered any more.
    forgotten: u64,
}

impl<K: Ord> Default for Touches<K> {
    fn default() -> Self {
        Self {
            at: RedBlackTreeMapSync::new_sync(),
            order: RedBlackTreeSetSync::new_sync(),
            gone: RedBlackTreeSetSync::new_sync(),
            forgotten: 0,
        }
    }
}

impl<K: Ord + Copy> Touches<K> {
    /// The touches of a State that was read from a dump of this version, which does not say what had gone.
    pub(crate) fn read(version: u64) -> Self {
        Self { forgotten: version, ..Self::default() }
    }

    pub(crate) fn touch(&mut self, key: K, version: u64) {
        match self.at.get(&key) {
            Some(&at) if at == version => return,
            Some(&at) => {
                self.order.remove_mut(&(at, key));
            }
            None => {}
        }
        self.at.insert_mut(key, version);
        self.order.insert_mut((version, key));
    }

    /// Notes that an object has gone.
    pub(crate) fn remove(&mut self, key: &K, version: u64) {
        let Some(&at) = self.at.get(key) else { return };
        self.order.remove_mut(&(at, *key));
        self.at.remove_mut(key);
        self.gone.insert_mut((version, *key));
        if self.gone.size() > REMEMBERED
            && let Some(oldest) = self.gone.first().copied()
        {
            self.forgotten = oldest.0;
            self.gone.remove_mut(&oldest);
        }
    }

    pub(crate) fn at(&self, key: &K) -> Option<u64> {
        self.at.get(key).copied()
    }

    pub(crate) fn size(&self) -> usize {
        self.at.size()
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = &K> {
        self.at.keys()
    }

    /// Newest first; walks only what it yields.
    pub(crate) fn since(&self, version: u64) -> impl Iterator<Item = K> + use<'_, K> {
        since(&self.order, version)
    }

    /// As [`Self::since`], then what has gone; `None` when that is not remembered.
    pub(crate) fn all_since(&self, version: u64) -> Option<impl Iterator<Item = K> + use<'_, K>> {
        (version >= self.forgotten).then(|| self.since(version).chain(since(&self.gone, version)))
    }
}

fn since<K: Ord + Copy>(
    order: &RedBlackTreeSetSync<(u64, K)>,
    version: u64,
) -> impl Iterator<Item = K> + use<'_, K> {
    order.iter().rev().take_while(move |(at, _)| *at > version).map(|(_, key)| *key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_has_gone_is_remembered_for_a_while() {
        let mut touches = Touches::default();
        let last = u64::try_from(REMEMBERED).unwrap() + 1;
        for key in 1..=last {
            touches.touch(key, key);
            touches.remove(&key, key);
        }
        assert!(touches.all_since(0).is_none(), "the first is forgotten");
        assert_eq!(touches.all_since(last - 2).unwrap().collect::<Vec<_>>(), [last, last - 1]);
        assert_eq!(touches.all_since(1).unwrap().count(), REMEMBERED);
    }
}
