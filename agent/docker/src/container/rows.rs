//! A cache of the rows of `GET /containers/json`, as JSON text. Dashboards poll the list every second, so a row is
//! serialised again only when its container or image has changed.

use std::collections::HashMap;
use std::sync::Arc;

use agent_engine::image::Image;
use agent_engine::{Container, Engine};
use parking_lot::Mutex;
use serde_json::Value;

use super::summary;

/// Rows by container id. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct RowCache(Arc<Mutex<HashMap<String, Row>>>);

#[derive(Debug)]
struct Row {
    container: Arc<Container>,
    image: Option<Arc<Image>>,
    /// The row without `Status`, which changes as time passes.
    text: Arc<str>,
}

impl Row {
    fn is_current(&self, container: &Arc<Container>, image: Option<&Arc<Image>>) -> bool {
        let is_same_image = match (&self.image, image) {
            (Some(one), Some(other)) => Arc::ptr_eq(one, other),
            (one, other) => one.is_none() && other.is_none(),
        };
        is_same_image && Arc::ptr_eq(&self.container, container)
    }
}

impl RowCache {
    /// Appends a container's row to `list`. `own` are the fields that are not cached.
    pub(super) fn write(
        &self,
        list: &mut String,
        engine: &Engine,
        container: &Arc<Container>,
        image: Option<&Arc<Image>>,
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
        if let Some(row) = rows().get(&container.id).filter(|row| row.is_current(container, image)) {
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

    /// Drops the rows of removed containers, to which only the cache still refers.
    pub(super) fn evict_removed(&self) {
        let mut rows = self.0.lock();
        rows.retain(|_, row| Arc::strong_count(&row.container) > 1);
    }
}
