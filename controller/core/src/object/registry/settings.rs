//! What administrators set for the registry.

use std::collections::BTreeMap;

use container_spec::image::{self, is_repository};
use container_spec::route::{Route, Tls};
use serde::{Deserialize, Serialize};

use super::{ALL, covers};

const MAX_COPIES: u32 = 5;
const MAX_CACHED: usize = 32;
const MAX_RETENTION_RULES: usize = 1000;

/// The registry's settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Settings {
    /// `HOST[:PORT]`, as in image references. Empty: the registry is disabled.
    pub host: String,
    /// Where its certificate comes from.
    pub tls: Tls,
    /// Nodes that keep each manifest.
    pub copies: u32,
    /// Registries whose public images are cached.
    pub cached: Vec<String>,
    /// By repository, namespace or [`ALL`]: how many of the newest tags stay; 0 for all.
    pub keep_tags: BTreeMap<String, u32>,
    /// How long a manifest stays after it has lost its last tag.
    pub keep_untagged_seconds: u64,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            host: String::new(),
            tls: Tls::default(),
            copies: 2,
            cached: Vec::new(),
            keep_tags: BTreeMap::new(),
            keep_untagged_seconds: 7 * 24 * 3600,
        }
    }
}

impl Settings {
    /// The host without its port, while the registry is enabled.
    #[must_use]
    pub fn host_name(&self) -> Option<&str> {
        self.host.split(':').next().filter(|name| !name.is_empty())
    }

    /// What routers serve for it.
    #[must_use]
    pub fn route(&self) -> Option<Route> {
        Some(Route {
            host: self.host_name()?.to_owned(),
            port: Some(80),
            tls: self.tls.clone(),
            ..Route::default()
        })
    }

    /// Each cached registry, after the namespace that it has here. A repository's name cannot have a colon.
    pub fn caches(&self) -> impl Iterator<Item = (String, &String)> {
        self.cached.iter().map(|registry| (registry.replace(':', "_"), registry))
    }

    /// The repository that this one is a cache of.
    #[must_use]
    pub fn upstream(&self, repository: &str) -> Option<String> {
        let (first, rest) = repository.split_once('/')?;
        let (_, registry) = self.caches().find(|(namespace, _)| namespace == first)?;
        image::repository(&format!("{registry}/{rest}"))
    }

    /// How many tags of a repository stay; `None` for all.
    #[must_use]
    pub fn kept_tags(&self, repository: &str) -> Option<usize> {
        let rules = self.keep_tags.iter().filter(|(scope, _)| covers(scope, repository));
        let (_, count) = rules.max_by_key(|(scope, _)| scope.len())?;
        (*count > 0).then_some(*count as usize)
    }

    pub(crate) fn validate(&self) -> Result<(), String> {
        let is_registry =
            |host: &str| image::parse(&format!("{host}/x")).is_ok_and(|parts| parts.domain == host);
        if let Some(route) = self.route() {
            let is_reserved =
                [image::DEFAULT_DOMAIN, crate::spec::image::CLUSTER].contains(&route.host.as_str());
            let is_address = route.host.parse::<core::net::IpAddr>().is_ok();
            if !is_registry(&self.host) || is_reserved || is_address || route.validate().is_err() {
                return Err(format!(
                    "{:.100?} is not a DNS name of yours, such as registry.example.com",
                    self.host
                ));
            }
        }
        if !(1..=MAX_COPIES).contains(&self.copies) {
            return Err(format!("the number of copies must be 1 to {MAX_COPIES}"));
        }
        if self.cached.len() > MAX_CACHED || self.keep_tags.len() > MAX_RETENTION_RULES {
            return Err(format!(
                "the limits are {MAX_CACHED} cached registries and {MAX_RETENTION_RULES} retention rules"
            ));
        }
        for (namespace, registry) in self.caches() {
            if !is_registry(registry) || !is_repository(&namespace) || *registry == self.host {
                return Err(format!(
                    "cannot cache {registry:.100?}: expected another registry's host, such as docker.io"
                ));
            }
        }
        self.keep_tags.keys().try_for_each(|scope| Self::validate_scope(scope))
    }

    pub(crate) fn validate_scope(scope: &str) -> Result<(), String> {
        match scope == ALL || is_repository(scope) {
            true => Ok(()),
            false => Err(format!(
                "{scope:.100?} is not a repository such as shop/web, a namespace such as shop, or *"
            )),
        }
    }
}
