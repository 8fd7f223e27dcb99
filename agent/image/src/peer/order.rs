//! Who asks whom for a layer. Pure: every host computes the same places without asking anybody (rendezvous hashing),
//! and different layers have different hosts on top, which spreads the work.

use std::cmp::Reverse;
use std::sync::Arc;

use crate::content::Digest;

use super::{Peer, Peers};

/// The place of a request that waits for nothing.
pub(super) const WAITS_NOT: u64 = 0;
/// The place of a host that the others do not know: below all that they do, since nobody will ask it.
const UNKNOWN: u64 = 1;

/// The place of `host` for a layer, higher than [`UNKNOWN`].
fn place(digest: &Digest, host: &str) -> u64 {
    let hash = Digest::of(format!("{digest} {host}").as_bytes());
    let number = hash.hex().get(..16).and_then(|digits| u64::from_str_radix(digits, 16).ok());
    number.unwrap_or_default().max(UNKNOWN + 1)
}

impl Peers {
    /// The place of this host for a layer.
    pub(crate) fn place(&self, digest: &Digest) -> u64 {
        self.own.as_ref().map_or(UNKNOWN, |own| place(digest, own))
    }

    /// Whom to ask for a layer, in this order, and with which place: first who has the image, each host beginning with
    /// another one; then those above this host. Who asks `again`, because some are busy, also asks those below, who may
    /// have it by now: so copies come from more and more hosts.
    pub(super) fn to_ask(&self, digest: &Digest, again: bool) -> Vec<(Arc<dyn Peer>, u64)> {
        let own = self.place(digest);
        let name = self.own.as_deref().unwrap_or_default();
        let spread = |peer: &Arc<dyn Peer>| Reverse(place(digest, &format!("{name} {}", peer.id())));
        let (mut have, mut others): (Vec<_>, Vec<_>) =
            self.others.iter().cloned().partition(|peer| peer.has_image());
        have.sort_by_cached_key(spread);
        others.sort_by_cached_key(|peer| Reverse(place(digest, peer.id())));
        let below = others.split_off(others.partition_point(|peer| place(digest, peer.id()) > own));
        let below = below.into_iter().filter(|_| again);
        let whole = |peer| (peer, WAITS_NOT);
        have.into_iter()
            .map(whole)
            .chain(others.into_iter().map(|peer| (peer, own)))
            .chain(below.map(whole))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use futures::future::BoxFuture;
    use proptest::prelude::*;

    use super::super::{LayerRequest, LayerStream, PeerFault};
    use super::*;

    #[derive(Debug)]
    struct Named(String, bool);

    impl Peer for Named {
        fn id(&self) -> &str {
            &self.0
        }

        fn has_image(&self) -> bool {
            self.1
        }

        fn layer(&self, _: LayerRequest) -> BoxFuture<'_, Result<LayerStream, PeerFault>> {
            Box::pin(std::future::ready(Err(PeerFault::Absent)))
        }
    }

    /// Host `own` of those in `known`, which may be without itself.
    fn peers(own: usize, known: &[usize], having: &[usize]) -> Peers {
        let others = known.iter().filter(|host| **host != own);
        let others =
            others.map(|host| Arc::new(Named(host.to_string(), having.contains(host))) as Arc<dyn Peer>);
        Peers { own: known.contains(&own).then(|| own.to_string()), others: others.collect() }
    }

    fn ids(asked: &[(Arc<dyn Peer>, u64)]) -> Vec<&str> {
        asked.iter().map(|(peer, _)| peer.id()).collect()
    }

    #[test]
    fn all_hosts_agree_on_one_that_asks_the_registry_and_it_differs_by_layer() {
        let hosts: Vec<usize> = (0..8).collect();
        let mut first = std::collections::BTreeSet::new();
        for layer in 0..20u8 {
            let digest = Digest::of(&[layer]);
            let asked: Vec<_> =
                hosts.iter().map(|own| peers(*own, &hosts, &[]).to_ask(&digest, false)).collect();
            let mut counts: Vec<_> = asked.iter().map(Vec::len).collect();
            first.insert(counts.iter().position(|count| *count == 0).unwrap());
            let longest = asked.iter().max_by_key(|asked| asked.len()).unwrap();
            assert!(asked.iter().all(|asked| ids(longest).starts_with(&ids(asked))), "one order for all");
            counts.sort_unstable();
            assert_eq!(counts, hosts);
        }
        assert!(first.len() > 4, "{first:?}");
    }

    #[test]
    fn who_has_the_image_is_asked_first_and_nobody_waits_for_who_is_below() {
        let hosts = [0, 1, 2, 3, 4, 5];
        let digest = Digest::of(b"layer");
        let mut begin = std::collections::BTreeSet::new();
        for own in 0..4 {
            let peers = peers(own, &hosts, &[4, 5]);
            let once = peers.to_ask(&digest, false);
            let again = peers.to_ask(&digest, true);
            assert!(once[..2].iter().all(|(peer, place)| peer.has_image() && *place == WAITS_NOT));
            assert!(once[2..].iter().all(|(_, place)| *place == peers.place(&digest)));
            assert_eq!((again.len(), ids(&again[..once.len()])), (5, ids(&once)));
            assert!(again[once.len()..].iter().all(|(_, place)| *place == WAITS_NOT));
            begin.insert(once[0].0.id().to_owned());
        }
        assert_eq!(begin.len(), 2, "they do not all begin with the same one");
    }

    #[test]
    fn a_host_the_others_do_not_know_asks_all_of_them_and_is_waited_for_by_none() {
        let digest = Digest::of(b"layer");
        let peers = peers(9, &[0, 1, 2], &[]);
        assert_eq!((peers.place(&digest), peers.to_ask(&digest, false).len()), (UNKNOWN, 3));
    }

    /// Layers that a host works on at the same time.
    const SLOTS: usize = 2;

    proptest! {
        /// The proof of the module, tried: whatever others each host was told of, some layer can always go on.
        #[test]
        fn hosts_never_wait_for_each_other_in_a_circle(
            known in prop::collection::vec(prop::collection::btree_set(0usize..6, 0..6), 6), layers in 1u8..9
        ) {
            let peers: Vec<_> = known.iter().enumerate()
                .map(|(own, known)| peers(own, &known.iter().copied().collect::<Vec<_>>(), &[])).collect();
            let mut missing: Vec<Vec<Digest>> = peers.iter().map(|peers| {
                let mut queue: Vec<_> = (0..layers).map(|layer| Digest::of(&[layer])).collect();
                queue.sort_by_key(|digest| Reverse(peers.place(digest)));
                queue
            }).collect();
            while missing.iter().any(|queue| !queue.is_empty()) {
                let waits = |host: usize, digest: &Digest| {
                    let own = peers[host].place(digest);
                    peers[host].to_ask(digest, false).iter().any(|(peer, _)| {
                        let other: usize = peer.id().parse().unwrap();
                        missing[other].contains(digest) && peers[other].place(digest) > own
                    })
                };
                let gone_on: Vec<(usize, Digest)> = (0..peers.len())
                    .flat_map(|host| missing[host].iter().take(SLOTS).map(move |digest| (host, digest.clone())))
                    .filter(|(host, digest)| !waits(*host, digest)).collect();
                prop_assert!(!gone_on.is_empty(), "all wait: {missing:?}");
                for (host, digest) in gone_on {
                    missing[host].retain(|other| *other != digest);
                }
            }
        }
    }
}
