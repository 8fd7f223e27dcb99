//! Hosts that keep others waiting. All times are a hundredth of the usual ones.

use std::collections::VecDeque;
use std::sync::Arc;

use futures::FutureExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::super::LayerStream;
use super::*;
use crate::content::Digest;

/// What a host does when it is asked once more.
#[derive(Debug, Clone, Copy)]
enum Does {
    Refuses,
    /// Never answers.
    Hangs,
    /// Says again and again that something will come.
    Promises,
    /// A byte now and then.
    Trickles,
    /// So many bytes, then it breaks off.
    Sends(usize),
}

#[derive(Debug)]
struct Scripted {
    id: &'static str,
    script: Mutex<VecDeque<Does>>,
    offsets: Mutex<Vec<u64>>,
}

impl Peer for Scripted {
    fn id(&self) -> &str {
        self.id
    }

    fn has_image(&self) -> bool {
        true
    }

    fn layer(&self, request: LayerRequest) -> BoxFuture<'_, Result<LayerStream, PeerFault>> {
        self.offsets.lock().push(request.offset);
        let every = |piece: &'static [u8]| {
            let next = move |()| async move {
                tokio::time::sleep(Duration::from_millis(20)).await;
                Some((Ok(Bytes::from_static(piece)), ()))
            };
            Ok(futures::stream::unfold((), next).boxed())
        };
        let answer = match self.script.lock().pop_front().unwrap_or(Does::Refuses) {
            Does::Refuses => Err(PeerFault::Busy),
            Does::Hangs => return std::future::pending().boxed(),
            Does::Promises => every(b""),
            Does::Trickles => every(b"x"),
            Does::Sends(count) => {
                Ok(futures::stream::iter([Ok(Bytes::from(vec![0; count])), Err(PeerFault::Absent)]).boxed())
            }
        };
        std::future::ready(answer).boxed()
    }
}

const HASTE: Timeouts = Timeouts {
    hearing: Duration::from_millis(50),
    silence: Duration::from_millis(150),
    layer: Duration::from_millis(1200),
    pauses: (Duration::from_millis(1), Duration::from_millis(40)),
};

/// Gathers 100 bytes from hosts that do this; answers what came, and from where on each host was asked.
async fn gathered(hosts: &[(&'static str, &[Does])]) -> (Gathered, Vec<Vec<u64>>) {
    let scripted = |(id, script): &(&'static str, &[Does])| {
        let script = Mutex::new(script.iter().copied().collect());
        Arc::new(Scripted { id, script, offsets: Mutex::default() })
    };
    let hosts: Vec<_> = hosts.iter().map(scripted).collect();
    let others = hosts.iter().map(|host| Arc::clone(host) as Arc<dyn Peer>).collect();
    let peers = Peers { own: None, others };
    let digest = Digest::of(b"layer");
    let (sink, mut taken) = mpsc::channel(1000);
    let gathering = Gathering {
        timeout: HASTE,
        wanted: Wanted { what: "layer", digest: &digest, size: 100, done: 0 },
        sink: &sink,
        progress: &|_| {},
        gathered: Gathered::default(),
        waited: Duration::ZERO,
    };
    let gathered = gathering.run(&peers, Instant::now(), &[]).await.unwrap();
    let mut came = 0;
    while let Ok(piece) = taken.try_recv() {
        came += piece.len() as u64;
    }
    assert_eq!(came, gathered.done);
    (gathered, hosts.iter().map(|host| host.offsets.lock().clone()).collect())
}

#[tokio::test(start_paused = true)]
async fn who_is_busy_is_asked_again_and_who_lost_the_layer_is_not() {
    let script = [Does::Refuses, Does::Refuses, Does::Sends(40), Does::Sends(90)];
    let (gathered, offsets) = gathered(&[("a", &script)]).await;
    assert_eq!((gathered.done, offsets), (40, vec![vec![0, 0, 0]]));
}

#[tokio::test(start_paused = true)]
async fn who_hangs_promises_trickles_or_stays_busy_is_left_in_the_end() {
    for does in [Does::Hangs, Does::Promises, Does::Trickles] {
        let (gathered, offsets) = gathered(&[("a", &[does])]).await;
        assert!(gathered.done < 100 && offsets == [[0]], "{does:?}: {gathered:?}, {offsets:?}");
    }
    let (gathered, offsets) = gathered(&[("a", &[])]).await;
    assert!(gathered.done == 0 && offsets[0].len() > 2, "{offsets:?}");
}

#[tokio::test(start_paused = true)]
async fn one_host_goes_on_where_another_one_stopped() {
    let (gathered, offsets) = gathered(&[("a", &[Does::Sends(60)]), ("b", &[Does::Sends(60)])]).await;
    let mut offsets = offsets.concat();
    offsets.sort_unstable();
    assert_eq!((gathered.done, gathered.from.len(), offsets), (100, 2, vec![0, 60]));
}
