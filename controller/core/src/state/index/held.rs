//! The addresses that somebody has, as runs without a gap: the next free one is found by looking at one run, however
//! many addresses are taken.

use core::net::IpAddr;

use rpds::RedBlackTreeMapSync;

use crate::{ids::NetworkId, object::NetworkAddress, spec::subnet};

/// The last address of each run, by its network and first address. No two runs touch.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Held {
    runs: RedBlackTreeMapSync<(NetworkId, IpAddr), IpAddr>,
}

impl Held {
    /// The run that holds an address.
    fn run(&self, network: NetworkId, address: IpAddr) -> Option<(IpAddr, IpAddr)> {
        let ((_, first), last) = self.runs.range((network, FIRST)..=(network, address)).next_back()?;
        (address <= *last && first.is_ipv4() == address.is_ipv4()).then_some((*first, *last))
    }

    /// How many runs there are.
    #[cfg(test)]
    pub(crate) fn runs(&self) -> usize {
        self.runs.size()
    }

    pub(crate) fn contains(&self, held: &NetworkAddress) -> bool {
        self.run(held.network, held.address).is_some()
    }

    pub(crate) fn hold(&mut self, held: &NetworkAddress) {
        let NetworkAddress { network, address } = *held;
        if self.contains(held) {
            return;
        }
        let before = subnet::previous(address);
        let after = subnet::next(address);
        let first = self.run(network, before).map_or(address, |(first, _)| first);
        let last = self.runs.get(&(network, after)).copied().filter(|_| after != address);
        if last.is_some() {
            self.runs.remove_mut(&(network, after));
        }
        self.runs.insert_mut((network, first), last.unwrap_or(address));
    }

    pub(crate) fn release(&mut self, held: &NetworkAddress) {
        let NetworkAddress { network, address } = *held;
        let Some((first, last)) = self.run(network, address) else { return };
        self.runs.remove_mut(&(network, first));
        if first < address {
            self.runs.insert_mut((network, first), subnet::previous(address));
        }
        if address < last {
            self.runs.insert_mut((network, subnet::next(address)), last);
        }
    }

    /// The first address from `first` to `last` that nobody has.
    pub(crate) fn first_free(&self, network: NetworkId, first: IpAddr, last: IpAddr) -> Option<IpAddr> {
        let free = self.run(network, first).map_or(first, |(_, end)| subnet::next(end));
        // At the end of its family an address has no next one.
        (free <= last && self.run(network, free).is_none()).then_some(free)
    }

    /// How many addresses from `first` to `last` nobody has; not counted beyond `most`.
    pub(crate) fn count_free(&self, network: NetworkId, first: IpAddr, last: IpAddr, most: usize) -> usize {
        let mut count = 0;
        let mut from = first;
        while let Some(free) = self.first_free(network, from, last) {
            let next = self.runs.range((network, free)..=(network, last)).next();
            let end = next.map_or(last, |((_, held), _)| subnet::previous(*held));
            count += subnet::distance(free, end).saturating_add(1);
            if count >= most || end >= last {
                break;
            }
            from = subnet::next(end);
        }
        count.min(most)
    }
}

/// Sorts before every address.
const FIRST: IpAddr = IpAddr::V4(core::net::Ipv4Addr::UNSPECIFIED);

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::ids::Ids;

    proptest! {
        /// Against a plain set.
        #[test]
        fn runs_say_what_a_set_would(steps in prop::collection::vec((any::<bool>(), 0..24_u8, any::<bool>()), 0..60)) {
            let network = Ids::new(1).network();
            let address = |last: u8, old: bool| -> IpAddr {
                if old { [255, 255, 255, 232 + last].into() } else { [0xfd00, 0, 0, 0, 0, 0, 0, last.into()].into() }
            };
            let mut held = Held::default();
            let mut set = BTreeSet::new();
            for (hold, last, old) in steps {
                let one = NetworkAddress { network, address: address(last, old) };
                if hold {
                    held.hold(&one);
                    set.insert(one.address);
                } else {
                    held.release(&one);
                    set.remove(&one.address);
                }
                for old in [false, true] {
                    let free: Vec<IpAddr> = (3..24).map(|last| address(last, old)).filter(|a| !set.contains(a)).collect();
                    let from = address(3, old);
                    let to = address(23, old);
                    prop_assert_eq!(held.first_free(network, from, to), free.first().copied());
                    prop_assert_eq!(held.count_free(network, from, to, 10), free.len().min(10));
                }
                let mut again = Held::default();
                set.iter().rev().for_each(|address| again.hold(&NetworkAddress { network, address: *address }));
                prop_assert_eq!(&again, &held, "the order does not matter");
            }
        }
    }
}
