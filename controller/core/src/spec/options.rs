//! The options of a service's containers, and the two forms in which the log holds them.
//!
//! Until generation 6 the log held them as the hexadecimal text of a protobuf message. That text is kept beside what it
//! means and written back unchanged: older controllers compare it to decide whether tasks are replaced, and every
//! controller has to reach the same decision.

mod encoded;

use std::{ops::Deref, sync::Arc};

use container_spec::{isolation::NetworkMode, task::TaskOptions};
use serde::{Deserialize, Serialize};

/// How the containers of a service are made, beyond [`crate::ContainerSpec`]. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Stored", into = "Stored")]
pub struct Options {
    typed: Arc<TaskOptions>,
    encoded: Option<Arc<str>>,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum Stored {
    Encoded(Arc<str>),
    Typed(Arc<TaskOptions>),
}

impl Options {
    /// The images that are mounted into the container.
    pub fn mounted_images(&self) -> impl Iterator<Item = &String> {
        let images = self.mounts.iter().filter(|mount| mount.kind == container_spec::mount::Kind::Image);
        images.map(|mount| &mount.source)
    }

    /// Options in the form of generation 5 and earlier. Damaged text has no mounts here; agents get the text, and refuse it.
    #[must_use]
    pub fn from_encoded(text: Arc<str>) -> Self {
        Self { typed: Arc::new(encoded::decode(&text).unwrap_or_default()), encoded: Some(text) }
    }

    /// The text, if they are in the form of generation 5 and earlier. No options at all are the empty text.
    #[must_use]
    pub fn encoded(&self) -> Option<&str> {
        self.encoded.as_deref()
    }

    /// Whether tasks are on networks of the cluster. Before generation 6 all were, whatever their options said.
    #[must_use]
    pub fn joins_networks(&self) -> bool {
        self.encoded.is_some() || self.isolation.namespaces.network == NetworkMode::Bridge
    }
}

impl Default for Options {
    fn default() -> Self {
        Self::from_encoded("".into())
    }
}

impl Deref for Options {
    type Target = TaskOptions;

    fn deref(&self) -> &TaskOptions {
        &self.typed
    }
}

impl From<TaskOptions> for Options {
    fn from(typed: TaskOptions) -> Self {
        let encoded = (typed == TaskOptions::default()).then(|| "".into());
        Self { typed: Arc::new(typed), encoded }
    }
}

impl From<Stored> for Options {
    fn from(stored: Stored) -> Self {
        match stored {
            Stored::Encoded(text) => Self::from_encoded(text),
            Stored::Typed(typed) => Self { typed, encoded: None },
        }
    }
}

impl From<Options> for Stored {
    fn from(options: Options) -> Self {
        options.encoded.map_or(Self::Typed(options.typed), Self::Encoded)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_form_is_written_back_as_it_was_read() {
        // source=db,target=/data
        let old = r#""120b120264621a052f64617461""#;
        let read: Options = serde_json::from_str(old).unwrap();
        assert_eq!([&read.mounts[0].source, &read.mounts[0].target], ["db", "/data"]);
        assert_eq!(serde_json::to_string(&read).unwrap(), old);

        let typed = Options::from(TaskOptions::clone(&read));
        let json = serde_json::to_string(&typed).unwrap();
        assert!(json.contains(r#""source":"db""#), "{json}");
        assert_eq!(serde_json::from_str::<Options>(&json).unwrap(), typed);
    }

    #[test]
    fn no_options_are_readable_by_every_generation() {
        assert_eq!(serde_json::to_string(&Options::from(TaskOptions::default())).unwrap(), r#""""#);
    }
}
