//! Ends connections that crossed a bridge's border unfiltered while the rules were gone. The restored rules accept
//! whatever connection tracking knows, so these would stay open for as long as they are used.

use std::{collections::BTreeSet, io};

use super::{
    Filter,
    attribute::{Attributes, find},
    base::of,
    entry::{Key, octets},
    expression::Family,
    set::Set,
    track::{self, TUPLE_ORIGINAL, TUPLE_REPLY},
};

impl Filter {
    /// Deletes their conntrack entries, so that the rules judge their next packet. Connections between a container and
    /// its own host are deleted too, and pass again.
    pub(super) fn forget_unfiltered(&mut self) {
        for family in Family::BOTH {
            if let Err(error) = self.forget_unfiltered_of(family) {
                tracing::warn!(%error, "cannot end connections that were opened while the nftables rules were gone");
            }
        }
    }

    fn forget_unfiltered_of(&mut self, family: Family) -> io::Result<()> {
        let set = of(family, Set::Bridged4, Set::Bridged6);
        let bounds: BTreeSet<Key> = self.state.keys(&[set]).into_iter().collect();
        if bounds.is_empty() {
            return Ok(());
        }
        let subnet = |address: &[u8]| {
            bounds.range(..=Key::new(set, address.to_vec())).next_back().filter(|bound| bound.is_start)
        };
        let routed: BTreeSet<Vec<u8>> = self.routed.iter().map(|subnet| octets(subnet.network())).collect();
        self.forget_listed(family, &Attributes::default(), |flow| {
            let (source, destination) = addresses(find(flow, TUPLE_ORIGINAL)?, family)?;
            let is_translated = addresses(find(flow, TUPLE_REPLY)?, family)? != (destination, source);
            let crosses = match (subnet(source), subnet(destination)) {
                (from, to @ Some(_)) => from != to,
                (Some(from), None) => !routed.contains(&from.first),
                (None, None) => false,
            };
            if crosses && !is_translated { track::only(flow) } else { None }
        })
    }
}

/// The source and destination address of a tuple.
fn addresses(tuple: &[u8], family: Family) -> Option<(&[u8], &[u8])> {
    let source = if family == Family::Ipv4 { 1 } else { 3 };
    let both = find(tuple, 1)?;
    Some((find(both, source)?, find(both, source + 1)?))
}
