//! Rows of the list of containers as text. Clients ask for it every second; a row is made again only when something of
//! its container or image has changed.

use std::collections::HashMap;
use std::sync::Arc;

use agent_engine::image::Image;
use agent_engine::{Container, Engine};
use parking_lot::Mutex;
use serde_json::Value;

use super::summary;

/// The rows that were shown last. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Rows(Arc<Mutex<HashMap<String, Row>>>);

#[derive(Debug)]
struct Row {
    container: Arc<Container>,
    image: Option<Arc<Image>>,
    /// A JSON object without what changes by itself.
    text: Arc<str>,
}

impl Row {
    fn shows(&self, container: &Arc<Container>, image: Option<&Arc<Image>>) -> bool {
        let is_same_image = match (&self.image, image) {
            (Some(one), Some(other)) => Arc::ptr_eq(one, other),
            (one, other) => one.is_none() && other.is_none(),
        };
        is_same_image && Arc::ptr_eq(&self.container, container)
    }
}

impl Rows {
    /// Appends a container to a list, with members of its `own` that no row keeps.
    pub(super) fn write(
        &self,
        list: &mut String,
        engine: &Engine,
        (container, image): (&Arc<Container>, Option<&Arc<Image>>),
        own: &[(&str, Value)],
    ) {
        let row = self.text(engine, container, image);
        list.push('{');
        for (name, value) in own {
            list.push_str(&format!("\"{name}\":{value},"));
        }
        list.push_str(row.strip_prefix('{').unwrap_or(&row));
    }

    fn text(&self, engine: &Engine, container: &Arc<Container>, image: Option<&Arc<Image>>) -> Arc<str> {
        let rows = || self.0.lock();
        if let Some(row) = rows().get(&container.id).filter(|row| row.shows(container, image)) {
            return Arc::clone(&row.text);
        }
        let mut shown = summary::summary(engine, container, image.map(Arc::as_ref), 0);
        if let Value::Object(members) = &mut shown {
            members.remove("Status");
        }
        let text: Arc<str> = shown.to_string().into();
        let container = Arc::clone(container);
        let image = image.cloned();
        rows().insert(container.id.clone(), Row { container, image, text: Arc::clone(&text) });
        text
    }

    /// Drops the rows of containers that are gone: nobody else has them any more.
    pub(super) fn tidy(&self) {
        let mut rows = self.0.lock();
        rows.retain(|_, row| Arc::strong_count(&row.container) > 1);
    }
}
