//! A rule of somebody else's, as far as it matters to us: whether it is for packets in particular, and what becomes of them.

use super::{
    super::attribute::{each, find, text},
    number,
};

pub(super) const HANDLE: u16 = 3;
const EXPRESSIONS: u16 = 4;

/// What a rule does with a packet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Does {
    /// It goes on to the next rule: it was counted or logged.
    Nothing,
    /// It is let through by this chain.
    Accept,
    /// It is dropped or rejected.
    Refuse,
    /// As [`Does::Refuse`], of some protocols only or up to a rate.
    RefuseSome,
    /// It goes back to where it came from.
    Return,
    /// It goes through another chain, and comes back or does not.
    Jump(String, bool),
    /// It goes to our own chain.
    Ours,
    /// Something that depends on the packet's addresses, interfaces, ports or connection.
    Particular,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rule {
    /// Its number in the table.
    pub(super) handle: Vec<u8>,
    pub(super) does: Does,
}

/// Whom a rule is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum For {
    All,
    /// Of some protocols, or up to a rate: how people write a refusal in general that is polite.
    Some,
    Particular,
}

impl Rule {
    /// Reads a rule of a listing.
    pub(super) fn read(rule: &[u8], is_ours: impl Fn(&str) -> bool) -> Self {
        let mut does = Does::Nothing;
        let mut whom = For::All;
        for (_, expression) in each(find(rule, EXPRESSIONS).unwrap_or_default()) {
            let name = find(expression, 1).and_then(text).unwrap_or_default();
            let data = find(expression, 2).unwrap_or_default();
            whom = whom.max(condition(name, data));
            does = verdict(name, data).unwrap_or(does);
        }
        let does = match (does, whom) {
            (Does::Jump(chain, _), _) if is_ours(&chain) => Does::Ours,
            (Does::Nothing, _) => Does::Nothing,
            (does, For::All) => does,
            (Does::Refuse, For::Some) => Does::RefuseSome,
            _ => Does::Particular,
        };
        Self { handle: find(rule, HANDLE).unwrap_or_default().to_vec(), does }
    }
}

/// What an expression asks of a packet. A comparison is of what was loaded before it.
fn condition(name: &str, data: &[u8]) -> For {
    const PROTOCOLS: [u32; 4] = [1, 15, 16, 19];
    match name {
        "immediate" | "reject" | "counter" | "log" | "target" | "cmp" | "lookup" | "range" | "bitwise" => {
            For::All
        }
        "limit" => For::Some,
        // With a source it is what the rule sets.
        "meta" if find(data, 3).is_some() => For::All,
        "meta" if number(find(data, 2)).is_some_and(|key| PROTOCOLS.contains(&key)) => For::Some,
        "payload" => {
            let place = [2, 3, 4].map(|attribute| number(find(data, attribute)).unwrap_or_default());
            // The protocol in the header of IPv4, and in that of IPv6.
            if [[1, 9, 1], [1, 6, 1]].contains(&place) { For::Some } else { For::Particular }
        }
        "match" => match find(data, 1).and_then(text) {
            Some("comment") => For::All,
            Some("limit") => For::Some,
            _ => For::Particular,
        },
        _ => For::Particular,
    }
}

fn verdict(name: &str, data: &[u8]) -> Option<Does> {
    match name {
        "reject" => Some(Does::Refuse),
        // Of iptables.
        "target" => (find(data, 1).and_then(text) == Some("REJECT")).then_some(Does::Refuse),
        "immediate" => {
            let verdict = find(data, 2).and_then(|data| find(data, 2))?;
            let chain = || find(verdict, 2).and_then(text).unwrap_or_default().to_owned();
            match number(find(verdict, 1))?.cast_signed() {
                0 => Some(Does::Refuse),
                1 => Some(Does::Accept),
                -3 => Some(Does::Jump(chain(), true)),
                -4 => Some(Does::Jump(chain(), false)),
                -5 => Some(Does::Return),
                _ => None,
            }
        }
        _ => None,
    }
}
