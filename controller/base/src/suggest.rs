//! What somebody may have meant who named an object that is not there. Whoever looks up a name that a person wrote
//! gets the words for it here.

use controller_core::{FileKind, Refusal, State};

/// The most names that are offered.
const MAX_SUGGESTIONS: usize = 3;

/// The end of a sentence that says that there is no such object: `: did you mean "web"?`, or nothing.
pub fn hint(state: &State, kind: &str, name: &str) -> String {
    let near = nearest(name, names(state, kind));
    match near.split_last() {
        None => String::new(),
        Some((last, [])) => format!(": did you mean {last:?}?"),
        Some((last, others)) => {
            let others: Vec<_> = others.iter().map(|name| format!("{name:?}")).collect();
            format!(": did you mean {} or {last:?}?", others.join(", "))
        }
    }
}

/// The same for what the State refused.
pub fn refused(state: &State, refusal: Refusal) -> Refusal {
    let Refusal::NotFound { object } = refusal else { return refusal };
    let hint = object.split_once(' ').map(|(kind, name)| hint(state, kind, name));
    Refusal::NotFound { object: format!("{object}{}", hint.unwrap_or_default()) }
}

/// As [`refused`], for a stack: what it uses and does not create is external, and has to be created first.
pub fn refused_in_stack(state: &State, refusal: Refusal) -> Refusal {
    let Refusal::NotFound { object } = &refusal else { return refusal };
    let Some((kind, name)) = object.split_once(' ') else { return refusal };
    let command = match kind {
        _ if !hint(state, kind, name).is_empty() => return refused(state, refusal),
        "network" => "ctl network create --driver overlay",
        "secret" => "ctl secret create",
        "config" => "ctl config create",
        _ => return refusal,
    };
    Refusal::NotFound { object: format!("{object}; create it first, with `{command}`") }
}

fn names<'a>(state: &'a State, kind: &str) -> Vec<&'a str> {
    let files = |kind| state.files().filter(move |file| file.kind == kind).map(|file| file.name.as_str());
    match kind {
        "service" => state.services().map(|service| service.spec.name.as_str()).collect(),
        "node" => state.nodes().map(|node| node.name.as_str()).collect(),
        "network" => state.networks().map(|network| network.spec.name.as_str()).collect(),
        "secret" => files(FileKind::Secret).collect(),
        "config" => files(FileKind::Config).collect(),
        "stack" => state.stacks().map(|stack| stack.name.as_str()).collect(),
        "user" => state.users().map(|user| user.name.as_str()).collect(),
        "controller" => state.controllers().map(|controller| controller.name.as_str()).collect(),
        _ => Vec::new(),
    }
}

/// Those with the fewest letters to change, if these are few; else those that the name is a part of.
fn nearest<'a>(name: &str, known: Vec<&'a str>) -> Vec<&'a str> {
    let length = name.chars().count();
    let most = (length / 3).max(1);
    let mut near: Vec<(usize, &str)> = known
        .into_iter()
        .filter_map(|other| {
            let changes = strsim::osa_distance(name, other);
            let is_part = length > 2 && other.contains(name);
            match changes <= most && changes < length {
                true => Some((changes, other)),
                false => is_part.then_some((most + 1, other)),
            }
        })
        .collect();
    near.sort_unstable();
    let fewest = near.first().map_or(0, |(changes, _)| *changes);
    near.into_iter()
        .take_while(|(changes, _)| *changes == fewest)
        .map(|(_, name)| name)
        .take(MAX_SUGGESTIONS)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slip_of_the_finger_is_recognised_and_another_word_is_not() {
        let known = || vec!["web", "db", "web-frontend", "n1", "n2"];
        for (written, meant) in [
            ("wbe", vec!["web"]),
            ("wep", vec!["web"]),
            ("n3", vec!["n1", "n2"]),
            ("frontend", vec!["web-frontend"]),
            ("web-fronted", vec!["web-frontend"]),
            ("mail", vec![]),
            ("x", vec![]),
            ("", vec![]),
        ] {
            assert_eq!(nearest(written, known()), meant, "{written}");
        }
    }
}
