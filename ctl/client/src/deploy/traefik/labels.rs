//! The labels of one service that start with `traefik.`, sorted into routers, services and middlewares.

use std::collections::BTreeMap;

use proto::v1::ServiceSpec;

/// The values of one router, service or middleware, by the rest of their labels' names in lower case.
pub(super) type Fields = BTreeMap<String, String>;

/// Names are in lower case.
#[derive(Default)]
pub(super) struct Labels {
    pub(super) routers: BTreeMap<String, Fields>,
    pub(super) services: BTreeMap<String, Fields>,
    pub(super) middlewares: BTreeMap<String, Fields>,
    pub(super) has_tcp_or_udp: bool,
    pub(super) has_v1: bool,
    /// A label by which one of several Traefiks picks its services, unless that is evidently the public one.
    pub(super) constraint: Option<String>,
    /// `traefik.enable`.
    enable: Option<bool>,
}

impl Labels {
    /// Those of `labels`, and over them those of `deploy.labels`. `None` without any, or if they disable Traefik.
    pub(super) fn of(spec: &ServiceSpec) -> Option<Self> {
        let of_container = spec.container.iter().flat_map(|container| &container.labels);
        let mut found: Option<Self> = None;
        for (name, value) in of_container.chain(&spec.labels) {
            if let Some(rest) = name.to_ascii_lowercase().strip_prefix("traefik.") {
                found.get_or_insert_default().insert(rest, value.trim());
            }
        }
        found.filter(|labels| labels.enable != Some(false))
    }

    fn insert(&mut self, name: &str, value: &str) {
        let parts: Vec<&str> = name.splitn(4, '.').collect();
        let (section, own, field) = match parts[..] {
            ["http", "routers", own, field] => (&mut self.routers, own, field),
            ["http", "services", own, field] => (&mut self.services, own, field),
            ["http", "middlewares", own, field] => (&mut self.middlewares, own, field),
            ["enable"] => return self.enable = Some(is_true(value)),
            [own] if (own.starts_with("constraint") || own == "tags") && !value.contains("public") => {
                return self.constraint = Some(format!("traefik.{own}={value}"));
            }
            ["tcp" | "udp", ..] => return self.has_tcp_or_udp = true,
            _ => return self.has_v1 |= parts.contains(&"frontend") && self.routers.is_empty(),
        };
        section.entry(own.to_owned()).or_default().insert(field.to_owned(), value.to_owned());
        // A file that serves both versions is read as the newer one.
        self.has_v1 &= self.routers.is_empty();
    }

    /// Whether they ask for the service to be served, and do not only define middlewares for others.
    pub(super) fn is_exposed(&self) -> bool {
        !self.routers.is_empty() || self.enable.is_some() && self.middlewares.is_empty()
    }
}

/// As Go reads a boolean.
pub(super) fn is_true(value: &str) -> bool {
    ["1", "t", "true"].contains(&value.to_ascii_lowercase().as_str())
}

/// The entries of a list with commas.
pub(super) fn list(value: &str) -> impl Iterator<Item = &str> {
    value.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

/// A reference to a service or middleware, without the provider if that is the one of labels.
pub(super) fn local_name(reference: &str) -> String {
    let name = reference.to_ascii_lowercase();
    name.strip_suffix("@docker").or_else(|| name.strip_suffix("@swarm")).unwrap_or(&name).to_owned()
}
