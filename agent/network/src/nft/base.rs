//! The rules that do not depend on what there is: written whole, in one transaction, each time an agent opens the
//! network, so that an upgraded agent brings its own. All that changes is elements of the sets they ask.
//!
//! As `nft list table inet roadstead` shows them (what is said of `4` is there for `6` too):
//!
//! ```text
//! chain guard       { ct state established,related accept
//!                     iifname @bridges ip daddr 127.0.0.0/8 drop
//!                     iifname != "lo" ip daddr @bridged4 fib daddr type local fib daddr . iif type != local drop }
//! chain prerouting  { ip daddr != 127.0.0.0/8 fib daddr type local jump published
//!                     ip saddr . ip daddr @pairs4 ip daddr vmap @services4 }
//! chain output      { fib daddr type local jump published                    [1]
//!                     ip daddr vmap @services4 }
//! chain published   { th dport 53 ip daddr @bridged4 return                 names are answered by the host
//!                     th dport 53 ip daddr @overlays4 return
//!                     dnat ip to ip daddr . meta l4proto . th dport map @addressed4
//!                     dnat ip to meta l4proto . th dport map @ports4
//!                     dnat ip to ip daddr . meta l4proto . th dport map @ranges4
//!                     ip daddr . meta l4proto . th dport vmap @balanced-addressed4
//!                     meta l4proto . th dport vmap @balanced }
//! chain input       { ct state established,related accept
//!                     iifname @bridges tcp dport @control reject with tcp reset }
//! chain forward     { ct state established,related accept
//!                     iifname @bridges ct state invalid drop
//!                     iifname . oifname @within accept
//!                     iifname @internal drop
//!                     oifname @internal drop
//!                     ct status dnat accept
//!                     oifname @bridges drop }
//! chain postrouting { oifname @bridges ct status dnat ip saddr @bridged4 masquerade
//!                     oifname @bridges ip saddr 127.0.0.0/8 masquerade
//!                     iifname @masqueraded oifname != @bridges masquerade }
//! chain turns-0     { dnat ip to numgen inc mod 2 map @targets4 }
//! ```
//!
//! [1] Not for `::1` on a host that has bridges give packets of IPv6 to the packet filter (`bridge-nf-call-ip6tables`): there the
//! kernel drops the answers, which have `::1` for destination before they are taken in.

use super::{
    batch::{Batch, Hook, Sees},
    expression::{
        Address::{Destination, Source},
        Expressions, Family,
        Interface::{In, Out},
        Is::{Equal, NotEqual},
        Route, Tracked,
    },
    set::Set,
};
use crate::port::NAMES;

/// Name of a chain that always has rules.
pub(super) const NEVER_EMPTY: &str = "guard";
/// Where packets to an address of this host are led on to containers.
const PUBLISHED: &str = "published";

const PREROUTING: u32 = 0;
const INPUT: u32 = 1;
const FORWARD: u32 = 2;
const OUTPUT: u32 = 3;
const POSTROUTING: u32 = 4;

const HOOKS: [(&str, Hook); 6] = [
    // Behind connection tracking, before translation: published ports are led on only after this.
    (NEVER_EMPTY, Hook { kind: "filter", number: PREROUTING, priority: -150 }),
    ("prerouting", Hook { kind: "nat", number: PREROUTING, priority: -100 }),
    ("output", Hook { kind: "nat", number: OUTPUT, priority: -100 }),
    ("input", Hook { kind: "filter", number: INPUT, priority: 0 }),
    ("forward", Hook { kind: "filter", number: FORWARD, priority: 0 }),
    ("postrouting", Hook { kind: "nat", number: POSTROUTING, priority: 100 }),
];

/// A set for each family.
pub(crate) fn of(family: Family, v4: Set, v6: Set) -> Set {
    match family {
        Family::Ipv4 => v4,
        Family::Ipv6 => v6,
    }
}

/// Makes the table, its sets and its base chains, and replaces the rules of the base chains. `has_loopback6`: containers can answer `::1`.
pub(super) fn write(batch: &mut Batch, has_loopback6: bool) {
    batch.add_table();
    Set::write_all(batch, Sees::Inet);
    batch.add_chain(PUBLISHED, None);
    batch.flush_chain(PUBLISHED);
    for (name, hook) in HOOKS {
        batch.add_chain(name, Some(hook));
        batch.flush_chain(name);
    }
    guard(batch);
    translate(batch, has_loopback6);
    input(batch);
    forward(batch);
    masquerade(batch);
}

fn rule() -> Expressions {
    Expressions::default()
}

/// A container must not reach what listens on the host's loopback, nor anybody else the host's address on a bridge.
fn guard(batch: &mut Batch) {
    let mut add = |rule: Expressions| batch.add_rule(NEVER_EMPTY, &rule, None);
    add(rule().tracked(Tracked::Known).accept());
    add(rule().interface_in(In, Equal, Set::Bridges).loopback(Family::Ipv4, Destination, Equal).drop());
    for family in Family::BOTH {
        let bridged = of(family, Set::Bridged4, Set::Bridged6);
        let elsewhere = rule().interface(In, NotEqual, "lo").address_in(Destination, Equal, family, bridged);
        add(elsewhere.destination(Equal, Route::Local).destination_here(NotEqual, Route::Local).drop());
    }
}

fn translate(batch: &mut Batch, has_loopback6: bool) {
    for family in Family::BOTH {
        // What came in by a wire for a loopback address gets nowhere.
        let from_outside = rule().loopback(family, Destination, NotEqual);
        let own = match family {
            Family::Ipv6 if !has_loopback6 => from_outside.clone(),
            family => rule().family(family),
        };
        for (chain, rule) in [("prerouting", from_outside), ("output", own)] {
            batch.add_rule(chain, &rule.destination(Equal, Route::Local).jump(PUBLISHED), None);
        }
    }
    for family in Family::BOTH {
        let services = of(family, Set::Services4, Set::Services6);
        let pairs = of(family, Set::Pairs4, Set::Pairs6);
        let from_same = rule().addresses_in(Equal, family, pairs);
        batch.add_rule("prerouting", &from_same.destination_address(family).dispatch(services), None);
        batch.add_rule("output", &rule().destination_address(family).dispatch(services), None);
    }
    let mut add = |rule: Expressions| batch.add_rule(PUBLISHED, &rule, None);
    for family in Family::BOTH {
        for ours in [of(family, Set::Bridged4, Set::Bridged6), of(family, Set::Overlays4, Set::Overlays6)] {
            add(rule().port_is(NAMES).address_in(Destination, Equal, family, ours).go_back());
        }
    }
    for family in Family::BOTH {
        let addressed = of(family, Set::Addressed4, Set::Addressed6);
        let ports = of(family, Set::Ports4, Set::Ports6);
        let ranges = of(family, Set::Ranges4, Set::Ranges6);
        let balanced = of(family, Set::BalancedAddressed4, Set::BalancedAddressed6);
        add(rule().port(Some(family)).look_up(addressed).translate(family, true));
        add(rule().family(family).port(None).look_up(ports).translate(family, true));
        add(rule().port(Some(family)).look_up(ranges).translate(family, false));
        add(rule().port(Some(family)).dispatch(balanced));
    }
    add(rule().port(None).dispatch(Set::Balanced));
}

fn input(batch: &mut Batch) {
    batch.add_rule("input", &rule().tracked(Tracked::Known).accept(), None);
    let control = rule().interface_in(In, Equal, Set::Bridges).protocol(6).port_in(Set::Control);
    batch.add_rule("input", &control.reset(), None);
}

fn forward(batch: &mut Batch) {
    let mut add = |rule: Expressions| batch.add_rule("forward", &rule, None);
    add(rule().tracked(Tracked::Known).accept());
    // It would go out untranslated.
    add(rule().interface_in(In, Equal, Set::Bridges).tracked(Tracked::Invalid).drop());
    add(rule().interfaces_in(Set::Within).accept());
    add(rule().interface_in(In, Equal, Set::Internal).drop());
    add(rule().interface_in(Out, Equal, Set::Internal).drop());
    add(rule().was_translated().accept());
    add(rule().interface_in(Out, Equal, Set::Bridges).drop());
}

fn masquerade(batch: &mut Batch) {
    let mut add = |rule: Expressions| batch.add_rule("postrouting", &rule, None);
    for family in Family::BOTH {
        // A container that reaches a published port of its own or of a neighbour: without this the answer would not
        // pass through the host. By address, for the bridge itself may lead it on, and then no interface is known.
        let bridged = of(family, Set::Bridged4, Set::Bridged6);
        let neighbour = rule().interface_in(Out, Equal, Set::Bridges).was_translated();
        add(neighbour.address_in(Source, Equal, family, bridged).masquerade());
        add(rule().interface_in(Out, Equal, Set::Bridges).loopback(family, Source, Equal).masquerade());
    }
    let out = rule().interface_in(In, Equal, Set::Masqueraded).interface_in(Out, NotEqual, Set::Bridges);
    add(out.masquerade());
}
