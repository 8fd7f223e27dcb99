//! The rules for networks of the cluster: written when there is the first of them, so that a host without a cluster
//! pays nothing for them.
//!
//! Packets of tasks are routed: each task has an interface `rv...` on its host, and other hosts are reached through
//! `rsvx0` or `rsvx1`; `underlay` has the rules for those hosts. Every rule for `4` is there for `6` too:
//!
//! ```text
//! chain spoofed    { iifname "rv*" fib saddr . iif oif missing drop
//!                    iifname "rv*" ip daddr 127.0.0.0/8 drop
//!                    iifname "rsvx*" ip daddr 127.0.0.0/8 drop
//!                    iifname != "rsvx*" accept
//!                    iifname "rsvx*" ip saddr @encrypted4 drop
//!                    iifname "rsvx*" ip daddr @encrypted4 drop }
//! chain through    { iifname "rsvx*" ct state new ip saddr != @overlays4 ct mark set ether saddr map @nodes
//!                    iifname != "rsvx*" ct mark & 0xff000000 == 0x52000000 meta mark set ct mark }
//! chain gone       { ip daddr @asleep4 ip saddr . ip daddr @pairs4 add @wanted4 { ip daddr } drop
//!                    ip daddr @overlays4 fib daddr oif missing fib daddr type != local reject with tcp reset
//!                    iifname "rv*" ct state new ct status dnat fib daddr . iif oif exists meta mark set 0x53000000 }
//! chain tasks-in   { iifname "rsvx*" ip saddr 169.254.0.0/16 meta l4proto tcp accept
//!                    iifname "rv*" tcp dport @control reject with tcp reset
//!                    iifname "rsvx*" tcp dport @control reject with tcp reset
//!                    iifname "rv*" udp dport @data-port drop
//!                    iifname @bridges udp dport @data-port drop }
//! chain tasks      { iifname != { "rv*", "rsvx*", "rswg*" } ip saddr @overlays4 ip daddr @overlays4 drop
//!                    oifname { "rsvx*", "rswg*" } tcp flags syn tcp option maxseg size set rt mtu
//!                    iifname "rv*" udp dport @data-port drop
//!                    iifname @bridges oifname != @bridges udp dport @data-port drop
//!                    iifname "rv*" meta mark & 0xff000000 == 0x53000000 accept
//!                    iifname "rv*" ip daddr @hosts4 tcp dport @control reject with tcp reset
//!                    iifname @bridges ip daddr @hosts4 tcp dport @control reject with tcp reset
//!                    ip saddr . ip daddr @pairs4 accept
//!                    ip saddr @closed4 drop
//!                    ip daddr @closed4 drop
//!                    ct status dnat accept
//!                    iifname "rsvx*" ip saddr != @overlays4 accept
//!                    oifname "rsvx*" drop
//!                    oifname "rv*" drop }
//! chain unmarked   { oifname "rsvx*" ip daddr @encrypted4 drop
//!                    oifname "rsvx*" meta mark & 0xff000000 == 0x52000000 meta mark set 0 }
//! chain tasks-out  { meta mark & 0xff000000 == 0x53000000 masquerade
//!                    ip saddr @overlays4 ip daddr != @overlays4 oifname != "rsvx*" oifname != "rv*" masquerade
//!                    oifname "rsvx*" fib saddr type local snat to oifname map @own4
//!                    oifname "rsvx*" ip saddr @hosts4 snat to oifname map @own4
//!                    oifname "rv*" ip saddr 127.0.0.0/8 masquerade
//!                    oifname "rsvx*" ip saddr != @overlays4 snat to ip saddr : meta l4proto map @leading }
//! ```
//!
//! `through` leads answers back to the node that a client came by: what arrives from another node for a task but is of
//! no task has its connection marked with the node's number, and rules of routing lead marked packets there. Packets of
//! VXLAN name their network and nobody checks who sent them: a container that sent its own would be on every network.
//!
//! A client may use one port towards several nodes, which lead it on to one task: there both would be the same connection. So
//! each node has ports of its own for that (`leading`).
//!
//! That 127.0.0.1 leads to tasks takes `route_localnet` on both kinds of interfaces; what a task sends there is dropped.

use super::{
    base::of,
    batch::{Batch, Hook},
    expression::{
        Address::{Destination, Source},
        Expressions, Family,
        Interface::{In, Out},
        Is::{Equal, NotEqual},
        Route, Tracked,
    },
    set::Set,
    teams,
    underlay::{self, NODES, VXLAN, WIREGUARD},
};

/// Interfaces of tasks begin with this.
const TASK: &str = "rv*";

/// Which bits of a mark say what it is.
const MARK_MASK: u32 = 0xff00_0000;
/// The rest is the number of a node.
const NODE_MARK: u32 = 0x5200_0000;
/// A task that reached itself.
const ITSELF: u32 = 0x5300_0000;

const CHAINS: [(&str, Hook); 9] = [
    ("spoofed", Hook { kind: "filter", number: 0, priority: -300 }),
    ("through", Hook { kind: "filter", number: 0, priority: -150 }),
    ("nodes", Hook { kind: "nat", number: 0, priority: -101 }),
    ("gone", Hook { kind: "filter", number: 0, priority: -50 }),
    ("tasks-in", Hook { kind: "filter", number: 1, priority: 0 }),
    ("nodes-in", Hook { kind: "nat", number: 1, priority: 100 }),
    ("tasks", Hook { kind: "filter", number: 2, priority: 0 }),
    ("unmarked", Hook { kind: "filter", number: 4, priority: -150 }),
    ("tasks-out", Hook { kind: "nat", number: 4, priority: 100 }),
];

fn rule() -> Expressions {
    Expressions::default()
}

/// Makes the chains, and replaces their rules.
pub(super) fn write(batch: &mut Batch) {
    for (name, hook) in CHAINS {
        batch.add_chain(name, Some(hook));
        batch.flush_chain(name);
    }
    for name in [underlay::CHAIN, teams::CHAIN] {
        batch.add_chain(name, None);
        batch.flush_chain(name);
    }
    let mut add = |chain, rule: Expressions| batch.add_rule(chain, &rule, None);
    let marked = |rule: Expressions| rule.connection_marked(NODE_MARK, MARK_MASK);
    add("spoofed", rule().interface(In, Equal, TASK).leads_back(Source, false).drop());
    add("tasks-in", rule().interface(In, Equal, VXLAN).address_within(Source, NODES).protocol(6).accept());
    for interface in [TASK, VXLAN] {
        add(
            "spoofed",
            rule().interface(In, Equal, interface).loopback(Family::Ipv4, Destination, Equal).drop(),
        );
        add("tasks-in", rule().interface(In, Equal, interface).protocol(6).port_in(Set::Control).reset());
    }
    add("tasks-in", rule().interface(In, Equal, TASK).protocol(17).port_in(Set::DataPort).drop());
    add("tasks-in", rule().interface_in(In, Equal, Set::Bridges).protocol(17).port_in(Set::DataPort).drop());
    underlay::write(&mut add);
    // The rest of this chain concerns only packets that come out of VXLAN.
    add("spoofed", rule().interface(In, NotEqual, VXLAN).accept());
    for family in Family::BOTH {
        let encrypted = of(family, Set::Encrypted4, Set::Encrypted6);
        let plain = |way| rule().interface(way, Equal, VXLAN);
        add("spoofed", plain(In).address_in(Source, Equal, family, encrypted).drop());
        add("spoofed", plain(In).address_in(Destination, Equal, family, encrypted).drop());
        add("unmarked", plain(Out).address_in(Destination, Equal, family, encrypted).drop());
        let ours = of(family, Set::Overlays4, Set::Overlays6);
        let client = rule().interface(In, Equal, VXLAN).tracked(Tracked::New);
        let client = client.address_in(Source, NotEqual, family, ours);
        add("through", client.sender().look_up(Set::Nodes).mark_connection());
        let asleep = rule().address_in(Destination, Equal, family, of(family, Set::Asleep4, Set::Asleep6));
        let neighbour = asleep.addresses_in(Equal, family, of(family, Set::Pairs4, Set::Pairs6));
        add(
            "gone",
            neighbour.destination_address(family).add_to(of(family, Set::Wanted4, Set::Wanted6)).drop(),
        );
        let gone = rule().address_in(Destination, Equal, family, ours);
        add("gone", gone.leads_nowhere().destination(NotEqual, Route::Local).reset());
    }
    add("through", marked(rule().interface(In, NotEqual, VXLAN)).mark_as_connection());
    // The packet that carries this one must not follow its rule.
    add("unmarked", rule().interface(Out, Equal, VXLAN).marked(NODE_MARK, MARK_MASK).mark(0));

    teams::write(&mut add, &rule().interface(In, Equal, TASK));
    forward(&mut add);
    masquerade(&mut add);
}

fn forward(add: &mut impl FnMut(&'static str, Expressions)) {
    for family in Family::BOTH {
        // A host on this one's segment could route a packet here, in the name of a task.
        let ours = of(family, Set::Overlays4, Set::Overlays6);
        let outside = [TASK, VXLAN, WIREGUARD]
            .into_iter()
            .fold(rule(), |rule, name| rule.interface(In, NotEqual, name));
        add(
            "tasks",
            outside
                .address_in(Source, Equal, family, ours)
                .address_in(Destination, Equal, family, ours)
                .drop(),
        );
    }
    for interface in [VXLAN, WIREGUARD] {
        add("tasks", rule().interface(Out, Equal, interface).clamp_mss());
    }
    add("tasks", rule().tracked(Tracked::Known).accept());
    add("tasks", rule().interface(In, Equal, TASK).protocol(17).port_in(Set::DataPort).drop());
    let from_bridge = rule().interface_in(In, Equal, Set::Bridges).interface_in(Out, NotEqual, Set::Bridges);
    add("tasks", from_bridge.protocol(17).port_in(Set::DataPort).drop());
    // Linux 5.10 refuses this route lookup in a forward chain.
    let translated = rule().interface(In, Equal, TASK).tracked(Tracked::New).was_translated();
    add("gone", translated.leads_back(Destination, true).mark(ITSELF));
    add("tasks", rule().interface(In, Equal, TASK).marked(ITSELF, MARK_MASK).accept());
    for family in Family::BOTH {
        let closed = of(family, Set::Closed4, Set::Closed6);
        let pairs = of(family, Set::Pairs4, Set::Pairs6);
        let nodes = of(family, Set::Hosts4, Set::Hosts6);
        for from in [rule().interface(In, Equal, TASK), rule().interface_in(In, Equal, Set::Bridges)] {
            let other = from.address_in(Destination, Equal, family, nodes).protocol(6);
            add("tasks", other.port_in(Set::Control).reset());
        }
        add("tasks", rule().addresses_in(Equal, family, pairs).accept());
        add("tasks", rule().address_in(Source, Equal, family, closed).drop());
        add("tasks", rule().address_in(Destination, Equal, family, closed).drop());
    }
    add("tasks", rule().was_translated().accept());
    for family in Family::BOTH {
        let ours = of(family, Set::Overlays4, Set::Overlays6);
        // A client that came to a published port of another node, which has led it on to here.
        add("tasks", rule().interface(In, Equal, VXLAN).address_in(Source, NotEqual, family, ours).accept());
    }
    add("tasks", rule().interface(Out, Equal, VXLAN).drop());
    add("tasks", rule().interface(Out, Equal, TASK).drop());
}

fn masquerade(add: &mut impl FnMut(&'static str, Expressions)) {
    add("tasks-out", rule().marked(ITSELF, MARK_MASK).masquerade());
    for family in Family::BOTH {
        let ours = of(family, Set::Overlays4, Set::Overlays6);
        let out = rule().interface(Out, NotEqual, VXLAN).interface(Out, NotEqual, TASK);
        let out = out.address_in(Source, Equal, family, ours).address_in(Destination, NotEqual, family, ours);
        add("tasks-out", out.masquerade());
        // Led on to its own host, a node would answer itself instead of who it asked.
        let node = rule().interface(Out, Equal, VXLAN);
        let node = node.address_in(Source, Equal, family, of(family, Set::Hosts4, Set::Hosts6));
        for rule in [node, rule().interface(Out, Equal, VXLAN).source_is_local()] {
            // Masquerading would end these connections when their path moves to the other interface.
            add("tasks-out", rule.translate_source(family, of(family, Set::Own4, Set::Own6)));
        }
    }
    add("tasks-out", rule().interface(Out, Equal, VXLAN).source_is_local().masquerade());
    add("tasks-out", rule().interface(Out, Equal, TASK).loopback(Family::Ipv4, Source, Equal).masquerade());
    for family in Family::BOTH {
        let client = rule().interface(Out, Equal, VXLAN);
        let client = client.address_in(Source, NotEqual, family, of(family, Set::Overlays4, Set::Overlays6));
        add("tasks-out", client.turn_port(family, Set::Leading));
    }
}
