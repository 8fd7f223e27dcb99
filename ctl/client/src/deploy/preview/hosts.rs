//! The host names of a preview. They also replace those of the file wherever its programs are told them: a front end that
//! called the real API would write to production.

use std::collections::{BTreeMap, BTreeSet};

use compose::Preview;
use proto::v1::ServiceSpec;
use ring::digest::{SHA256, digest};

const MAX_LABEL_BYTES: usize = 63;

/// For each routed host of the file, that of the preview. A wildcard has none.
#[derive(Debug, Default)]
pub(in crate::deploy) struct Hosts(BTreeMap<String, Option<String>>);

impl Hosts {
    pub(super) fn new(routed: &BTreeSet<&str>, preview: &Preview, domain: &str) -> Self {
        let stack = format!("{}-{}", preview.of, preview.label).replace('_', "-");
        let domain = domain.trim().trim_start_matches("*.").trim_matches('.').to_lowercase();
        let rename = |host: &str| {
            let first = host.split('.').next();
            let is_distinct = routed.iter().filter(|other| other.split('.').next() == first).count() == 1;
            match first.filter(|_| is_distinct) {
                _ if domain.is_empty() => format!("{}.{host}", preview.label),
                _ if routed.len() == 1 => format!("{}.{domain}", label(&stack)),
                first => format!("{}.{domain}", label(&format!("{stack}-{}", first.unwrap_or(host)))),
            }
        };
        Self(
            routed
                .iter()
                .map(|host| ((*host).to_owned(), (!host.contains('*')).then(|| rename(host))))
                .collect(),
        )
    }

    pub(super) fn notes(&self) -> impl Iterator<Item = String> {
        let renamed = self.0.iter().map(|(old, new)| match new {
            Some(new) => format!("host {old} is {new}, also in variables, commands and build arguments"),
            None => format!("the routes of {old} are left out"),
        });
        let is_unreachable = self.0.values().all(Option::is_none);
        renamed.chain(
            is_unreachable
                .then(|| "it has no URL; give a service an x-route in compose.preview.yaml".to_owned()),
        )
    }

    pub(super) fn apply(&self, spec: &mut ServiceSpec) {
        spec.routes.retain_mut(|route| {
            self.0.get(&route.host).cloned().flatten().map(|new| route.host = new).is_some()
        });
        for route in &mut spec.routes {
            let headers = route.request_headers.values_mut().chain(route.response_headers.values_mut());
            headers.chain(&mut route.redirect).for_each(|text| self.replace(text));
        }
        let container = spec.container.get_or_insert_default();
        container
            .env
            .iter_mut()
            .chain(&mut container.command)
            .chain(&mut container.entrypoint)
            .for_each(|text| self.replace(text));
        // A proxy that reads labels would send it the requests for the real hosts.
        spec.labels.values_mut().chain(container.labels.values_mut()).for_each(|text| self.replace(text));
    }

    /// Replaces whole host names, but not in mail addresses and paths. One without a dot may be any word, and stays.
    pub(super) fn replace(&self, text: &mut String) {
        let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c);
        let mut replaced = String::new();
        for piece in text.split_inclusive(is_separator) {
            let word = piece.trim_end_matches(is_separator);
            let new = self
                .0
                .get(word)
                .and_then(Option::as_deref)
                .filter(|_| is_host_after(&replaced) && word.contains('.'));
            replaced.extend([new.unwrap_or(word), &piece[word.len()..]]);
        }
        *text = replaced;
    }
}

fn is_host_after(before: &str) -> bool {
    let is_in_authority = before.rsplit_once("//").is_some_and(|(_, rest)| !rest.contains(['/', ' ', ',']));
    is_in_authority || !before.ends_with(['@', '/'])
}

/// One label of a host name. Different texts stay different when they are cut.
fn label(text: &str) -> String {
    let label = text.replace('.', "-");
    match label.len() {
        ..=MAX_LABEL_BYTES => label,
        _ => format!("{label:.54}-{:.8}", hex::encode(digest(&SHA256, text.as_bytes()))),
    }
}
