//! Who has which address of a network that people made. An address is had by holding its [`Lease`]: dropping that gives
//! it back, whatever went wrong in between.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use ipnet::IpNet;
use parking_lot::Mutex;

use super::guard;
use super::range::{address, bounds, number};
use super::rules::is_usable;
use super::spec::AddressPool;

/// So many containers get the address again that they had last.
const REMEMBERED: usize = 4096;

/// The addresses of one pool. Clones share them.
#[derive(Debug, Clone)]
pub(super) struct Addresses {
    inner: Arc<Mutex<Table>>,
}

#[derive(Debug)]
struct Table {
    subnet: IpNet,
    /// First and last number that is given without being asked for.
    range: (u128, u128),
    /// Those that containers have, the gateway's and the reserved ones.
    taken: BTreeSet<u128>,
    /// Where the search begins: a freed address rests while others are free, since neighbours may still know it.
    next: u128,
    /// What containers had last: who knew one by its address finds it again after a restart.
    last: BTreeMap<String, u128>,
}

/// An address that somebody has for as long as this lives.
#[derive(Debug)]
pub(crate) struct Lease {
    addresses: Addresses,
    container: String,
    number: u128,
}

/// Why an address cannot be had.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    /// It is another's, or reserved.
    Taken,
    /// No host in this subnet can have it.
    Outside,
}

impl Addresses {
    pub(super) fn new(pool: &AddressPool) -> Self {
        let (mut first, mut last) = bounds(pool.range.unwrap_or(pool.subnet));
        let (begin, end) = bounds(pool.subnet);
        first = first.max(begin + 1);
        if pool.subnet.addr().is_ipv4() {
            last = last.min(end - 1);
        }
        let taken = pool.reserved.values().chain(&pool.gateway).map(|address| number(*address)).collect();
        let table =
            Table { subnet: pool.subnet, range: (first, last), taken, next: first, last: BTreeMap::new() };
        Self { inner: Arc::new(Mutex::new(table)) }
    }

    pub(super) fn subnet(&self) -> IpNet {
        guard(&self.inner).subnet
    }

    /// The address that the container had last, or else the next free one; `None` when all are taken. Those in `spared` are given
    /// only when no other is left: containers that do not run want them.
    pub(super) fn take(&self, container: &str, spared: &BTreeSet<IpAddr>) -> Option<Lease> {
        let spared: BTreeSet<u128> = spared.iter().map(|address| number(*address)).collect();
        let mut table = guard(&self.inner);
        let had = table.last.get(container).copied().filter(|number| table.is_free(*number, &spared));
        let number = match had {
            Some(number) => number,
            None => {
                let found = table.free(&spared).or_else(|| table.free(&BTreeSet::new()))?;
                table.next = found.wrapping_add(1);
                found
            }
        };
        table.taken.insert(number);
        Some(Lease { addresses: self.clone(), container: container.to_owned(), number })
    }

    /// This one address.
    pub(super) fn claim(&self, container: &str, wanted: IpAddr) -> Result<Lease, Refusal> {
        let mut table = guard(&self.inner);
        if !is_usable(table.subnet, wanted) {
            return Err(Refusal::Outside);
        }
        let number = number(wanted);
        if !table.taken.insert(number) {
            return Err(Refusal::Taken);
        }
        Ok(Lease { addresses: self.clone(), container: container.to_owned(), number })
    }
}

impl Table {
    fn free(&self, spared: &BTreeSet<u128>) -> Option<u128> {
        let (first, last) = self.range;
        let from = if (first..=last).contains(&self.next) { self.next } else { first };
        (from..=last).chain(first..from).find(|number| self.is_free(*number, spared))
    }

    fn is_free(&self, number: u128, spared: &BTreeSet<u128>) -> bool {
        !self.taken.contains(&number) && !spared.contains(&number)
    }
}

impl Lease {
    pub(super) fn address(&self) -> IpAddr {
        address(self.number, guard(&self.addresses.inner).subnet.addr().is_ipv6())
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        let mut table = guard(&self.addresses.inner);
        table.taken.remove(&self.number);
        if table.last.len() >= REMEMBERED {
            // Ids are random, and so is who is forgotten.
            table.last.pop_first();
        }
        table.last.insert(std::mem::take(&mut self.container), self.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pool(subnet: &str) -> AddressPool {
        let subnet: IpNet = subnet.parse().unwrap();
        let gateway = Some(super::super::range::first_host(subnet));
        AddressPool { subnet, gateway, range: None, reserved: Default::default() }
    }

    /// For a container that was never there before.
    fn take(addresses: &Addresses) -> Option<Lease> {
        static MADE: std::sync::atomic::AtomicUsize = std::sync::atomic::AtomicUsize::new(0);
        let name = MADE.fetch_add(1, std::sync::atomic::Ordering::Relaxed).to_string();
        addresses.take(&name, &BTreeSet::new())
    }

    fn text(lease: Option<&Lease>) -> String {
        lease.map(|lease| lease.address().to_string()).unwrap_or_default()
    }

    #[test]
    fn all_addresses_are_given_once_and_come_back_with_their_lease() {
        let addresses = Addresses::new(&pool("10.0.0.0/29"));
        let mut all: Vec<_> = std::iter::from_fn(|| take(&addresses)).collect();
        assert_eq!(
            all.iter().map(|lease| text(Some(lease))).collect::<Vec<_>>().join(" "),
            "10.0.0.2 10.0.0.3 10.0.0.4 10.0.0.5 10.0.0.6"
        );
        drop(all.remove(1));
        assert_eq!(text(take(&addresses).as_ref()), "10.0.0.3");
        drop(all);
        let first = take(&addresses);
        assert_eq!(text(first.as_ref()), "10.0.0.4", "what was free longest");
    }

    #[test]
    fn a_container_has_its_address_again_unless_somebody_else_got_it() {
        let addresses = Addresses::new(&pool("10.0.0.0/29"));
        let none = BTreeSet::new();
        let again = |container| text(addresses.take(container, &none).as_ref());
        assert_eq!([again("a"), again("b"), again("a"), again("b")], ["10.0.0.2", "10.0.0.3"].repeat(2)[..]);
        let _others: Vec<_> = std::iter::from_fn(|| take(&addresses)).take(4).collect();
        assert_eq!(again("a"), "10.0.0.3", "the others had the rest");
    }

    #[test]
    fn ranges_reserved_and_spared_addresses_are_respected() {
        let mut pool = pool("10.0.0.0/24");
        pool.range = "10.0.0.8/30".parse().ok();
        pool.reserved.insert("printer".into(), "10.0.0.9".parse().unwrap());
        let addresses = Addresses::new(&pool);
        let spared = BTreeSet::from(["10.0.0.8".parse().unwrap()]);
        let all: Vec<_> = std::iter::from_fn(|| addresses.take("c", &spared))
            .map(|lease| (text(Some(&lease)), lease))
            .collect();
        assert_eq!(
            all.iter().map(|(text, _)| text.as_str()).collect::<Vec<_>>(),
            ["10.0.0.10", "10.0.0.11", "10.0.0.8"]
        );
        let claim = |text: &str| {
            addresses.claim("c", text.parse().unwrap()).map(|lease| text == self::text(Some(&lease)))
        };
        assert_eq!(claim("10.0.0.200"), Ok(true), "a fixed address may be outside of the range");
        for taken in ["10.0.0.9", "10.0.0.1", "10.0.0.10"] {
            assert_eq!(claim(taken), Err(Refusal::Taken), "{taken}");
        }
        for outside in ["10.0.0.0", "10.0.0.255", "10.0.1.1", "fd00::1"] {
            assert_eq!(claim(outside), Err(Refusal::Outside), "{outside}");
        }
    }

    #[test]
    fn addresses_of_ipv6_are_as_good() {
        let addresses = Addresses::new(&pool("fd00:1::/64"));
        let one = take(&addresses);
        let two = take(&addresses);
        assert_eq!((text(one.as_ref()), text(two.as_ref())), ("fd00:1::2".into(), "fd00:1::3".into()));
        assert!(addresses.claim("c", "fd00:1::ffff:ffff:ffff:ffff".parse().unwrap()).is_ok());
    }
}
