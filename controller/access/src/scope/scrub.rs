//! Errors, warnings and findings are written for somebody who sees the whole cluster: "port 8080 is taken by service
//! prod_web". This removes the names of other teams' objects from them.

use std::collections::BTreeSet;

use controller_api::redact::HIDDEN;
use controller_core::access::{Action, Kind, Object, may};
use controller_core::{INGRESS, State, User};

/// The names of all objects that a user may not see, unless one of the user's own has the same.
pub(super) fn foreign_names<'a>(state: &'a State, user: &'a User) -> BTreeSet<&'a str> {
    let services = state.services().flat_map(|service| {
        let object = Object::service(&service.spec);
        service
            .spec
            .routes
            .iter()
            .map(move |route| Object { kind: Kind::Route, name: &route.host, ..object })
            .chain([object])
    });
    let volumes =
        state.volumes().map(|volume| &volume.name).chain(state.locations().map(|record| &record.name));
    let all = services
        .chain(state.stack_names().into_iter().map(Object::stack))
        .chain(state.networks().map(|network| Object::network(network)))
        .chain(state.files().map(|file| Object::file(file)))
        .chain(volumes.map(|name| Object::named(state, Kind::Volume, name)));
    let (own, foreign): (Vec<_>, Vec<_>) = all.partition(|object| may(user, Action::Read, object));
    let own: BTreeSet<_> = own.iter().map(|object| object.name).chain([INGRESS, &user.name]).collect();
    foreign.iter().map(|object| object.name).filter(|name| !own.contains(name)).collect()
}

/// Replaces each word that is one of the `names`, or a task of one, unless the user's `request` has it.
pub(super) fn hide(text: &str, names: &BTreeSet<&str>, request: &[u8]) -> String {
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"_.-*".contains(c);
    let is_secret = |name: &str| {
        !name.is_empty()
            && names.contains(name)
            && !request.windows(name.len()).any(|typed| typed == name.as_bytes())
    };
    let mut shown = String::new();
    for piece in text.split_inclusive(is_separator) {
        let word = piece.trim_end_matches(is_separator).trim_end_matches('.');
        let is_hidden =
            is_secret(word) || word.split_once('.').is_some_and(|(service, _)| is_secret(service));
        shown.extend([if is_hidden { HIDDEN } else { word }, &piece[word.len()..]]);
    }
    // That there is a similar name would let a user spell it out.
    match shown.split_once(": did you mean ") {
        Some((before, suggestions)) if suggestions.contains(HIDDEN) => before.to_owned(),
        _ => shown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_names_that_the_user_did_not_type_are_hidden() {
        let names = ["prod_web", "prod_db", "a.test"].into();
        for (text, shown) in [
            (
                "prod_web.1.x, prod_web2 and „prod_web“ route a.test.",
                "<hidden>, prod_web2 and „<hidden>“ route <hidden>.",
            ),
            ("may not read prod_db", "may not read prod_db"),
            ("no service \"prod_w\": did you mean \"prod_web\"?", "no service \"prod_w\""),
        ] {
            assert_eq!(hide(text, &names, b"\n\x07prod_db"), shown);
        }
    }
}
