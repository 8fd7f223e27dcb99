//! Keeps the tasks of teams within their groups on the ingress network. Rules for `4` are there for `6` too:
//!
//! ```text
//! chain through { iifname "rv*" ip daddr @shared4 ip saddr != @unrestricted4 jump teams }
//! chain teams   { ct direction reply return
//!                 fib daddr type local return
//!                 meta mark set ip daddr map @groups4 meta mark . ip saddr @grouped4 meta mark set 0 return
//!                 ct state new reject with tcp reset
//!                 drop }
//! ```
//!
//! This comes before translation, so it sees virtual addresses and does not see published ports. It judges every packet
//! of a client, so a connection that is no longer allowed stops. Without teams the sets are empty.

use std::net::IpAddr;

use super::Filter;
use super::base::of;
use super::entry::{Key, Value, octets};
use super::expression::Address::{Destination, Source};
use super::expression::Is::{Equal, NotEqual};
use super::expression::{Expressions, Family, Route, Tracked};
use super::set::Set;
use super::state::State;
use crate::error::NetworkError;
use crate::teams::Teams;

pub(super) const CHAIN: &str = "teams";
const SETS: [Set; 8] = [
    Set::Shared4,
    Set::Shared6,
    Set::Unrestricted4,
    Set::Unrestricted6,
    Set::Groups4,
    Set::Groups6,
    Set::Grouped4,
    Set::Grouped6,
];

/// `from_task` matches the packets that tasks send.
pub(super) fn write(add: &mut impl FnMut(&'static str, Expressions), from_task: &Expressions) {
    let rule = Expressions::default;
    add(CHAIN, rule().in_reply().go_back());
    add(CHAIN, rule().destination(Equal, Route::Local).go_back());
    for family in Family::BOTH {
        let shared =
            from_task.clone().address_in(Destination, Equal, family, of(family, Set::Shared4, Set::Shared6));
        let unrestricted = of(family, Set::Unrestricted4, Set::Unrestricted6);
        add("through", shared.address_in(Source, NotEqual, family, unrestricted).jump(CHAIN));
        let marked =
            rule().destination_address(family).look_up(of(family, Set::Groups4, Set::Groups6)).set_mark();
        add(
            CHAIN,
            marked.mark_and_source_in(family, of(family, Set::Grouped4, Set::Grouped6)).mark(0).go_back(),
        );
    }
    add(CHAIN, rule().tracked(Tracked::New).reset());
    add(CHAIN, rule().drop());
}

impl Filter {
    pub(crate) fn set_teams(&mut self, teams: &Teams) -> Result<(), NetworkError> {
        let set = |address: IpAddr, v4, v6| of(Family::of(address), v4, v6);
        let shared = teams
            .subnets
            .iter()
            .flat_map(|subnet| Key::subnet(set(subnet.addr(), Set::Shared4, Set::Shared6), *subnet));
        let unrestricted = teams
            .unrestricted
            .iter()
            .map(|&address| Key::new(set(address, Set::Unrestricted4, Set::Unrestricted6), octets(address)));
        let mut wanted = State::default();
        wanted.entries.extend(shared.chain(unrestricted).map(|key| (key, Value::Nothing)));
        for service in teams.services.values() {
            let group = service.group.to_ne_bytes();
            for &address in &service.addresses {
                let key = Key::new(set(address, Set::Groups4, Set::Groups6), octets(address));
                wanted.entries.insert(key, Value::Data(group.to_vec()));
                if teams.local_tasks.contains_key(&address) {
                    let pair = [&group[..], &octets(address)].concat();
                    wanted
                        .entries
                        .insert(Key::new(set(address, Set::Grouped4, Set::Grouped6), pair), Value::Nothing);
                }
            }
        }
        let replaced = self.replace(self.state.keys(&SETS), wanted);
        replaced.map_err(|error| self.failed("isolate the tasks of teams", error))
    }
}
