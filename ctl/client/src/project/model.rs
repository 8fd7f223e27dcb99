//! The keys of a Compose project that the client acts on itself: builds, watch rules and routes. The `compose` crate has
//! checked them and brought them into the long syntax, with absolute paths. Field names are Compose's keys.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;

use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Model {
    pub(crate) name: String,
    pub(crate) services: BTreeMap<String, Service>,
    pub(crate) secrets: BTreeMap<String, Secret>,
    pub(crate) configs: BTreeMap<String, Config>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Config {
    pub(crate) name: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Service {
    pub(crate) image: Option<String>,
    pub(crate) pull_policy: String,
    pub(crate) build: Option<Build>,
    pub(crate) depends_on: BTreeMap<String, IgnoredAny>,
    pub(crate) develop: Develop,
    pub(crate) expose: Vec<String>,
    pub(crate) ports: Vec<Port>,
    #[serde(rename = "x-route")]
    pub(crate) routes: Option<Routes>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Port {
    pub(crate) target: i64,
    pub(crate) protocol: String,
}

/// An extension key, which the `compose` crate does not check.
#[derive(Deserialize)]
#[serde(untagged)]
pub(crate) enum Routes {
    One(String),
    Many(Vec<String>),
    Invalid(IgnoredAny),
}

impl Routes {
    /// `None` if it is invalid.
    pub(crate) fn texts(&self) -> Option<&[String]> {
        match self {
            Self::One(text) => Some(std::slice::from_ref(text)),
            Self::Many(texts) => Some(texts),
            Self::Invalid(_) => None,
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Secret {
    pub(crate) name: String,
    pub(crate) file: Option<PathBuf>,
    /// The value of the variable that `environment` names; it may be set in `.env` only.
    #[serde(skip)]
    pub(crate) value: Option<String>,
}

/// A key that is added to the `compose` crate is refused until it is added here, so none is silently ignored.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct Build {
    pub(crate) additional_contexts: BTreeMap<String, String>,
    pub(crate) args: BTreeMap<String, String>,
    pub(crate) cache_from: Vec<String>,
    pub(crate) cache_to: Vec<String>,
    pub(crate) context: Option<String>,
    pub(crate) dockerfile: Option<String>,
    pub(crate) dockerfile_inline: Option<String>,
    pub(crate) entitlements: Vec<String>,
    pub(crate) extra_hosts: Vec<String>,
    pub(crate) isolation: Option<String>,
    pub(crate) labels: BTreeMap<String, String>,
    pub(crate) network: Option<String>,
    pub(crate) no_cache: bool,
    pub(crate) no_cache_filter: Vec<String>,
    pub(crate) platforms: Vec<String>,
    pub(crate) privileged: bool,
    pub(crate) provenance: Option<String>,
    pub(crate) pull: bool,
    pub(crate) sbom: Option<String>,
    pub(crate) secrets: Vec<BuildSecret>,
    pub(crate) shm_size: Option<String>,
    pub(crate) ssh: Vec<String>,
    pub(crate) tags: Vec<String>,
    pub(crate) target: Option<String>,
    pub(crate) ulimits: BTreeMap<String, Ulimit>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct BuildSecret {
    pub(crate) source: String,
    pub(crate) target: Option<String>,
    pub(crate) uid: Option<String>,
    pub(crate) gid: Option<String>,
    pub(crate) mode: Option<String>,
}

#[derive(Deserialize)]
#[serde(untagged)]
pub(crate) enum Ulimit {
    Both(i64),
    Separate {
        #[serde(default)]
        soft: i64,
        #[serde(default)]
        hard: i64,
    },
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Develop {
    pub(crate) watch: Vec<WatchRule>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct WatchRule {
    pub(crate) action: Option<WatchAction>,
    pub(crate) exec: Hook,
    pub(crate) ignore: Vec<String>,
    pub(crate) include: Vec<String>,
    pub(crate) initial_sync: bool,
    pub(crate) path: Option<PathBuf>,
    pub(crate) target: Option<String>,
}

#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum WatchAction {
    Rebuild,
    Restart,
    Sync,
    #[serde(rename = "sync+exec")]
    SyncExec,
    #[serde(rename = "sync+restart")]
    SyncRestart,
}

#[derive(Default, Deserialize)]
#[serde(default)]
pub(crate) struct Hook {
    pub(crate) command: Vec<String>,
    pub(crate) environment: BTreeMap<String, String>,
    pub(crate) privileged: bool,
    pub(crate) user: String,
    pub(crate) working_dir: String,
}

impl Model {
    pub(super) fn of(project: &compose::Project) -> serde_json::Result<Self> {
        let mut canonical = project.to_json_with_jobs();
        remove_nulls(&mut canonical);
        let mut model: Self = serde_json::from_value(canonical)?;
        for (key, secret) in &mut model.secrets {
            secret.value = project.secret_from_variable(key).map(str::to_owned);
        }
        Ok(model)
    }
}

/// Leaves out the values, which may be secrets.
impl fmt::Debug for Model {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Model").field("services", &self.services.keys()).finish_non_exhaustive()
    }
}

/// In Compose, a key without a value is the same as no key.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Array(items) => {
            items.retain(|item| !item.is_null());
            items.iter_mut().for_each(remove_nulls);
        }
        Value::Object(entries) => {
            entries.retain(|_, entry| !entry.is_null());
            entries.values_mut().for_each(remove_nulls);
        }
        _ => {}
    }
}
