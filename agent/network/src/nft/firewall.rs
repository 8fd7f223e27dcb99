//! Beside the host's own firewall. A packet has to pass every table, so what ufw, firewalld, Docker or a person refuses in
//! general our table cannot allow. Such a chain ends in a refusal, by its policy or its last rules; right before that end stands
//! one rule that leads to a chain of ours in the same table:
//!
//! ```text
//! chain roadstead-in  { iifname "rn-*" udp dport 53 accept ... }         names; nothing else of the host
//! chain roadstead-fwd { iifname "rn-*" accept  oifname "rn-*" accept ... }
//! ```
//!
//! All that the host's rules say in particular is before it and stands. What may reach containers is still decided by our own
//! table. A firewall that refuses nothing in general is not touched.
//!
//! On a node they also accept WireGuard, which answers only known keys, and what nodes send each other through the overlay.
//! A current firewalld lets nobody change its table, and is asked instead.
//!
//! Deliberately absent: the rules of `iptables-legacy`, which are not nf_tables' and are invisible from here.

use std::{collections::BTreeMap, io};

use super::{
    Socket, TABLE,
    attribute::{find, text},
    batch::{Sees, decode_comment, list_chains, list_rules},
    expression::{
        Expressions,
        Interface::{In, Out},
        Is::Equal,
    },
    underlay::{NodePorts, VXLAN, WIREGUARD},
};

mod firewalld;
mod place;
mod rule;

use self::{
    place::Place,
    rule::{Does, HANDLE, Rule},
};

/// Attributes of a chain (`NFTA_CHAIN_*`).
const NAME: u16 = 3;
const HOOK: u16 = 4;
const POLICY: u16 = 5;
const USES: u16 = 6;
const KIND: u16 = 7;

const INPUT: u32 = 1;
const FORWARD: u32 = 2;
const HOOKS: [u32; 2] = [INPUT, FORWARD];

/// Tables that see what containers send.
const FAMILIES: [Sees; 3] = [Sees::Inet, Sees::Ipv4, Sees::Ipv6];
const DNS: u16 = 53;
/// Messages by which neighbours find each other's hardware address: a question and its answer.
const NEIGHBOURS: [u8; 2] = [135, 136];

/// What is to pass.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ours<'a> {
    /// The name of our own table, which our chains begin with.
    pub(super) table: &'a str,
    /// Interfaces of containers: names, or with `*` at the end their beginnings.
    pub(super) containers: &'a [&'a str],
    pub(super) ports: &'a NodePorts,
}

impl Ours<'_> {
    fn chain(&self, hook: u32) -> String {
        format!("{}-{}", self.table, if hook == INPUT { "in" } else { "fwd" })
    }

    fn is_chain(&self, name: &str) -> bool {
        HOOKS.iter().any(|hook| self.chain(*hook) == name)
    }

    fn interfaces(&self) -> Vec<&str> {
        [self.containers, &[VXLAN, WIREGUARD]].concat()
    }

    /// What our chain for this hook accepts.
    fn rules(&self, hook: u32, sees: Sees) -> Vec<Expressions> {
        let rule = Expressions::default;
        if hook == FORWARD {
            let both = |name: &&str| [In, Out].map(|which| rule().interface(which, Equal, name).accept());
            return self.interfaces().iter().flat_map(both).collect();
        }
        let asked = self.containers.iter().flat_map(|name| {
            let from = rule().interface(In, Equal, name);
            let names = [17, 6].map(|protocol| from.clone().protocol(protocol).port_is(DNS).accept());
            let neighbours = NEIGHBOURS.map(|kind| from.clone().icmpv6(kind).accept());
            names.into_iter().chain(neighbours.into_iter().filter(move |_| sees != Sees::Ipv4))
        });
        asked.chain(self.rules_for_nodes()).collect()
    }

    fn rules_for_nodes(&self) -> Vec<Expressions> {
        let from = |interface: &str, protocol: u8| {
            Expressions::default().interface(In, Equal, interface).protocol(protocol)
        };
        let tunnel = self.ports.tunnel.iter().map(|port| Expressions::default().protocol(17).port_is(*port));
        let data = self
            .ports
            .data
            .iter()
            .flat_map(|port| [from(WIREGUARD, 17).port_is(*port), from(WIREGUARD, 1), from(VXLAN, 1)]);
        let calls = self.ports.control.iter().map(|port| from(VXLAN, 6).port_is(*port));
        tunnel.chain(data).chain(calls).map(Expressions::accept).collect()
    }
}

/// A chain that the kernel sends packets to.
#[derive(Debug)]
struct Base {
    name: String,
    hook: u32,
    /// What it does not decide is dropped.
    drops: bool,
}

/// What is known of a table of somebody else's.
#[derive(Debug, Default)]
struct Table {
    bases: Vec<Base>,
    /// Our chains in it, with the rules that are in them or lead there.
    ours: BTreeMap<String, u32>,
}

/// Lets what containers send and are sent pass every firewall that would refuse it in general. Changes nothing that is as it
/// should be.
pub(super) fn pass(socket: &mut Socket, ours: &Ours<'_>) -> io::Result<()> {
    let mut outcome = Ok(());
    for sees in FAMILIES {
        for (name, table) in tables(socket, sees, ours)? {
            let passed = match pass_table(socket, sees, &name, &table, ours) {
                // It is being changed at this moment, and that will be told.
                Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
                Err(_) if name == firewalld::TABLE => firewalld::trust(socket, &ours.interfaces()),
                passed => passed.map_err(|error| {
                    io::Error::other(format!(
                        "cannot change the nftables table {name}: {error}; accept the interfaces {} there",
                        ours.interfaces().join(", ")
                    ))
                }),
            };
            outcome = outcome.and(passed);
        }
    }
    outcome
}

fn pass_table(socket: &mut Socket, sees: Sees, name: &str, table: &Table, ours: &Ours<'_>) -> io::Result<()> {
    let mut places = Vec::new();
    for base in &table.bases {
        let mut rules = |chain: &str| rules(socket, sees, name, chain, ours);
        if let Some(place) = place::find(&base.name, base.drops, &mut rules)? {
            places.push((base.hook, place));
        }
    }
    if is_settled(table, &places, ours, sees) {
        Ok(())
    } else {
        settle(socket, sees, name, table, &places, ours)
    }
}

/// Takes all of it away.
pub(super) fn leave(socket: &mut Socket, ours: &Ours<'_>) -> io::Result<()> {
    for sees in FAMILIES {
        for (name, table) in tables(socket, sees, ours)? {
            if !table.ours.is_empty() {
                settle(socket, sees, &name, &table, &[], ours)?;
            }
        }
    }
    Ok(())
}

/// Versions before this one had rules of their own in Docker's chain for others.
pub(super) fn remove_predecessor(socket: &mut Socket, comment: &str) -> io::Result<()> {
    const DOCKER: (&str, &str) = ("filter", "DOCKER-USER");
    for sees in [Sees::Ipv4, Sees::Ipv6] {
        let mut theirs = Vec::new();
        let list = |sequence| list_rules(sees, DOCKER.0, Some(DOCKER.1), sequence);
        let listed = socket.request(list, |rule| {
            if find(rule, super::RULE_USER_DATA).and_then(decode_comment) == Some(comment) {
                theirs.extend(find(rule, HANDLE).map(<[u8]>::to_vec));
            }
        });
        match listed {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            result => result?,
        }
        let mut batch = socket.batch(sees, DOCKER.0);
        theirs.iter().for_each(|handle| batch.delete_rule(DOCKER.1, handle));
        socket.commit(batch)?;
    }
    Ok(())
}

/// The tables of others that decide about packets for this host or for others, or that have something of ours.
fn tables(socket: &mut Socket, sees: Sees, ours: &Ours<'_>) -> io::Result<BTreeMap<String, Table>> {
    let mut tables: BTreeMap<String, Table> = BTreeMap::new();
    let listed = socket.request(
        |sequence| list_chains(sees, sequence),
        |chain| {
            let word = |attribute| find(chain, attribute).and_then(text);
            let (Some(table), Some(name)) = (word(1), word(NAME)) else { return };
            // Another agent of this host has a table of the same kind.
            if table.starts_with(TABLE) {
                return;
            }
            if ours.is_chain(name) {
                let uses = number(find(chain, USES)).unwrap_or_default();
                tables.entry(table.to_owned()).or_default().ours.insert(name.to_owned(), uses);
            }
            let hook = find(chain, HOOK).and_then(|hook| number(find(hook, 1)));
            if let Some(hook) = hook.filter(|hook| HOOKS.contains(hook) && word(KIND) == Some("filter")) {
                let drops = number(find(chain, POLICY)) == Some(0);
                let base = Base { name: name.to_owned(), hook, drops };
                tables.entry(table.to_owned()).or_default().bases.push(base);
            }
        },
    );
    listed.map(|()| tables)
}

fn rules(
    socket: &mut Socket,
    sees: Sees,
    table: &str,
    chain: &str,
    ours: &Ours<'_>,
) -> io::Result<Vec<Rule>> {
    let mut rules = Vec::new();
    let list = |sequence| list_rules(sees, table, Some(chain), sequence);
    match socket.request(list, |rule| rules.push(Rule::read(rule, |chain| ours.is_chain(chain)))) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        result => result.map(|()| rules),
    }
}

fn number(bytes: Option<&[u8]>) -> Option<u32> {
    bytes.and_then(|bytes| bytes.try_into().ok()).map(u32::from_be_bytes)
}

/// Whether our rules are where they are to be, and nowhere else.
fn is_settled(table: &Table, places: &[(u32, Place)], ours: &Ours<'_>, sees: Sees) -> bool {
    let as_wanted = |hook: &u32| {
        let wanted = places.iter().filter(|(of, _)| of == hook).count();
        let uses = (wanted > 0).then(|| wanted + ours.rules(*hook, sees).len());
        let found = table.ours.get(&ours.chain(*hook)).and_then(|uses| usize::try_from(*uses).ok());
        found == uses
    };
    places.iter().all(|(_, place)| place.is_ours) && HOOKS.iter().all(as_wanted)
}

/// Makes our chains in a table anew, in one transaction, with a rule that leads there at each of these places.
fn settle(
    socket: &mut Socket,
    sees: Sees,
    name: &str,
    table: &Table,
    places: &[(u32, Place)],
    ours: &Ours<'_>,
) -> io::Result<()> {
    let mut before = Vec::new();
    if !table.ours.is_empty() {
        let list = |sequence| list_rules(sees, name, None, sequence);
        socket.request(list, |bytes| {
            let rule = Rule::read(bytes, |chain| ours.is_chain(chain));
            let chain = find(bytes, super::RULE_CHAIN).and_then(text);
            if let (Does::Ours, Some(chain)) = (&rule.does, chain) {
                before.push((chain.to_owned(), rule.handle));
            }
        })?;
    }
    let mut batch = socket.batch(sees, name);
    for (chain, handle) in &before {
        batch.delete_rule(chain, handle);
    }
    for hook in HOOKS {
        let chain = ours.chain(hook);
        let mut wanted = places.iter().filter(|(of, _)| *of == hook).map(|(_, place)| place).peekable();
        if wanted.peek().is_none() {
            if table.ours.contains_key(&chain) {
                batch.flush_chain(&chain);
                batch.delete_chain(&chain);
            }
            continue;
        }
        batch.add_chain(&chain, None);
        batch.flush_chain(&chain);
        ours.rules(hook, sees).iter().for_each(|rule| batch.add_rule(&chain, rule, None));
        for place in wanted {
            batch.place_rule(&place.chain, &Expressions::default().jump(&chain), place.before.as_deref());
        }
    }
    tracing::debug!(
        table = name,
        "allowed container traffic through the host's firewall, which rejects by default"
    );
    socket.commit(batch)
}
