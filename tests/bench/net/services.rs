//! What the number of services does to the way to one of them, and what a change of one costs.

use std::net::IpAddr;
use std::path::Path;
use std::time::Instant;

use agent_engine::network::Publisher;
use itest::host::Host;
use itest::programs;

use super::echo::answer;
use super::node::{Node, address};
use super::{PORT, Side, compare};
use crate::measure::{Row, print, time, turns};

const COUNTS: [usize; 3] = [1, 1_000, 10_000];
/// Changes of one service, and calls of `nft`.
const CHANGES: usize = 100;

/// So many services; the first has these targets, the others one that nobody asks for.
fn services(count: usize, targets: &[IpAddr]) -> Vec<(IpAddr, Vec<IpAddr>)> {
    let virtual_address = |number: usize| {
        let [.., high, low] = number.to_be_bytes();
        IpAddr::from([10, 9, 100 + high, low])
    };
    let one =
        |number| (virtual_address(number), if number == 0 { targets.to_vec() } else { vec![address(1, 9)] });
    (0..count).map(one).collect()
}

/// Prints both.
pub(super) fn print_all(dir: &Path) {
    let host = Host::new("services");
    let mut node = Node::new(&host, dir, 1);
    node.learn(&[(1, "127.0.0.1")], &[], None);
    let asking = node.task(1);
    let asked = node.task(2);
    answer(&asked, PORT);
    let plain = ["a", "b"].map(|digit| {
        let id = digit.repeat(64);
        node.run(async |network| network.attach(&id).await.expect("a place"))
    });
    answer(&plain[1].netns, PORT);
    for count in COUNTS {
        let all = services(count, &[address(1, 2)]);
        let to = all[0].0;
        node.run(async |network| {
            network.filter(move |filter| filter.set_services(&all)).await.expect("rules");
        });
        let bridge = Side::new(&plain[0].netns, plain[1].address, PORT);
        compare(&format!("one of {count} services"), Side::new(&asking, to, PORT), "the bridge", bridge);
        change(&host, &node);
    }
}

/// Gives the first service a target more, or takes one away, beside a call of `nft` that changes one element of a map.
fn change(host: &Host, node: &Node<'_>) {
    let nft = |line: &str| programs::succeed(host.command("nft").args(line.split(' ')));
    nft("add table inet plain");
    nft("add map inet plain m { type ipv4_addr : ipv4_addr ; }");
    let told =
        || node.run(async |network| network.filter(|filter| Ok(filter.told())).await.expect("a number"));
    let before = told();
    let mut turn = 0;
    let change = || {
        turn += 1;
        let targets = [address(1, 2), address(1, 3)];
        let change = services(1, &targets[..1 + turn % 2]);
        node.run(async move |network| {
            let work = move |filter: &mut Publisher| {
                let begun = Instant::now();
                filter.change_services(&change).map(|()| begun.elapsed())
            };
            network.filter(work).await.expect("a change")
        })
    };
    let mut is_there = false;
    let call = || {
        is_there = !is_there;
        let verb = if is_there { "add" } else { "delete" };
        time(|| drop(nft(&format!("{verb} element inet plain m {{ 10.0.0.1 : 10.0.0.2 }}"))))
    };
    let (ours, theirs) = turns(CHANGES, change, call);
    print(&Row { what: "a target of it more or less".to_owned(), ours, peer: "one call of nft", theirs });
    println!("such a change is {} bytes to the kernel", (told() - before) / CHANGES as u64);
    nft("delete table inet plain");
}
