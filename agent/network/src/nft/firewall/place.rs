//! Where a firewall begins to refuse in general. Pure: rules are given by who asks.

use std::io;

use super::rule::{Does, Rule};

/// A place for a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Place {
    pub(super) chain: String,
    /// The number of the rule behind it; none at the end of the chain.
    pub(super) before: Option<Vec<u8>>,
    /// Our rule is there already.
    pub(super) is_ours: bool,
}

/// The end of a chain: rules that are for every packet.
#[derive(Debug)]
struct End {
    place: Place,
    /// What becomes of all packets that come there; `None`: they leave the chain undecided.
    refuses: Option<bool>,
    /// Some are refused before that.
    refuses_some: bool,
    /// It is all of the chain.
    is_all: bool,
}

/// The place before a base chain refuses in general, if it does.
pub(super) fn find(
    chain: &str,
    drops: bool,
    rules: &mut impl FnMut(&str) -> io::Result<Vec<Rule>>,
) -> io::Result<Option<Place>> {
    let end = end(chain, rules)?;
    Ok((end.refuses.unwrap_or(drops) || end.refuses_some).then_some(end.place))
}

/// Looks at a chain from its last rule on. The kernel has no chains that lead in a circle, and none deeper than 16.
fn end(chain: &str, rules: &mut impl FnMut(&str) -> io::Result<Vec<Rule>>) -> io::Result<End> {
    let place = Place { chain: chain.to_owned(), before: None, is_ours: false };
    let mut end = End { place, refuses: None, refuses_some: false, is_all: true };
    for rule in rules(chain)?.into_iter().rev() {
        match rule.does {
            Does::Particular => {
                end.is_all = false;
                break;
            }
            Does::Ours => {
                end.place.is_ours = true;
                continue;
            }
            Does::Nothing => {}
            Does::RefuseSome => end.refuses_some = true,
            Does::Accept => (end.refuses, end.refuses_some) = (Some(false), false),
            Does::Refuse => end.refuses = Some(true),
            Does::Return => (end.refuses, end.refuses_some) = (None, false),
            Does::Jump(other, comes_back) => {
                let inner = self::end(&other, rules)?;
                if !inner.is_all && (!comes_back || inner.refuses.is_some()) {
                    // Nothing gets beyond this rule: its chain is where it ends.
                    return Ok(inner);
                }
                if !inner.is_all {
                    end.is_all = false;
                    break;
                }
                end.refuses_some |= inner.refuses_some;
                if !comes_back || inner.refuses.is_some() {
                    end.refuses = inner.refuses;
                }
            }
        }
        (end.place.before, end.place.is_ours) = (Some(rule.handle), false);
    }
    Ok(end)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Chains by name; each rule is numbered by its place.
    fn place(chains: &[(&str, Vec<Does>)], drops: bool) -> Option<(String, usize, bool)> {
        let mut rules = |name: &str| {
            let (_, rules) = chains.iter().find(|(chain, _)| *chain == name).expect("a chain that is there");
            let rule = |(number, does): (u8, &Does)| Rule { handle: vec![number], does: does.clone() };
            Ok((0..).zip(rules).map(rule).collect())
        };
        let length =
            |name: &str| chains.iter().find(|(chain, _)| *chain == name).map(|(_, rules)| rules.len());
        let place = find(chains[0].0, drops, &mut rules).unwrap()?;
        let at = place.before.map_or(length(&place.chain), |handle| Some(usize::from(handle[0])));
        Some((place.chain, at.unwrap(), place.is_ours))
    }

    fn jump(chain: &str) -> Does {
        Does::Jump(chain.to_owned(), true)
    }

    fn goto(chain: &str) -> Does {
        Does::Jump(chain.to_owned(), false)
    }

    fn at(chain: &str, place: usize) -> Option<(String, usize, bool)> {
        Some((chain.to_owned(), place, false))
    }

    #[test]
    fn who_refuses_nothing_in_general_is_left_alone() {
        assert_eq!(place(&[("f", vec![])], false), None);
        assert_eq!(place(&[("f", vec![Does::Particular, Does::Nothing])], false), None);
        assert_eq!(place(&[("f", vec![Does::Particular, Does::Accept])], true), None);
    }

    #[test]
    fn what_is_said_in_particular_comes_first() {
        assert_eq!(place(&[("f", vec![])], true), at("f", 0));
        assert_eq!(place(&[("f", vec![Does::Particular])], true), at("f", 1));
        assert_eq!(place(&[("f", vec![Does::Particular, Does::Nothing, Does::Refuse])], false), at("f", 1));
        let polite = vec![Does::Particular, Does::RefuseSome, Does::Nothing];
        assert_eq!(place(&[("f", polite)], true), at("f", 1));
    }

    #[test]
    fn our_rule_is_known_where_it_is_right() {
        let ours = |rules: Vec<Does>| place(&[("f", rules)], true).unwrap();
        assert_eq!(ours(vec![Does::Particular, Does::Ours, Does::Refuse]), ("f".into(), 2, true));
        assert_eq!(ours(vec![Does::Particular, Does::Ours]), ("f".into(), 2, true));
        assert!(!ours(vec![Does::Particular, Does::Ours, Does::Particular]).2, "a new rule came behind it");
        assert!(!ours(vec![Does::Particular, Does::Refuse, Does::Ours]).2);
    }

    #[test]
    fn chains_of_ufw_are_looked_through() {
        let base = ["before", "after", "logging", "reject"].map(jump).to_vec();
        let chains = |reject| {
            let before = vec![Does::Particular, Does::Particular];
            vec![
                ("f", base.clone()),
                ("before", before),
                ("after", vec![]),
                ("logging", vec![Does::Nothing]),
                ("reject", reject),
            ]
        };
        assert_eq!(place(&chains(vec![]), true), at("f", 1));
        assert_eq!(place(&chains(vec![Does::Refuse]), true), at("f", 1));
    }

    #[test]
    fn what_belongs_to_no_zone_of_firewalld_ends_in_the_default_one() {
        let chains = [
            ("f", vec![Does::Particular, jump("zones"), Does::Refuse]),
            ("zones", vec![Does::Particular, goto("public")]),
            ("public", vec![jump("deny"), jump("allow"), jump("post"), Does::Refuse]),
            ("deny", vec![]),
            ("allow", vec![Does::Particular]),
            ("post", vec![]),
        ];
        assert_eq!(place(&chains, false), at("public", 2));
    }
}
