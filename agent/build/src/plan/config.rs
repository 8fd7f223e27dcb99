//! An image configuration as instructions change it. Members that we do not know are passed on.

use agent_engine::image::Platform;
use serde_json::{Map, Value, json};

#[derive(Debug, Clone, Default)]
pub(crate) struct Config(pub(crate) Map<String, Value>);

/// The member of an object; anything else becomes an object first.
fn member<'a>(object: &'a mut Value, name: &str) -> &'a mut Value {
    if !object.is_object() {
        *object = json!({});
    }
    &mut object[name]
}

impl Config {
    fn get(&self, name: &str) -> &Value {
        self.0.get("config").map_or(&Value::Null, |config| &config[name])
    }

    fn slot(&mut self, name: &str) -> &mut Value {
        member(self.0.entry("config").or_insert(Value::Null), name)
    }

    /// A string field of the container configuration, such as `User`; empty if it is unset.
    pub(crate) fn text(&self, name: &str) -> String {
        self.get(name).as_str().unwrap_or_default().to_owned()
    }

    fn items(&self, name: &str) -> impl Iterator<Item = &str> {
        self.get(name).as_array().into_iter().flatten().filter_map(Value::as_str)
    }

    /// A list field of the container configuration, such as `Env`.
    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        self.items(name).map(str::to_owned).collect()
    }

    pub(crate) fn has_label(&self, name: &str) -> bool {
        !self.get("Labels")[name].is_null()
    }

    /// What a container of the image runs.
    pub(crate) fn command(&self) -> Vec<String> {
        [self.list("Entrypoint"), self.list("Cmd")].concat()
    }

    pub(super) fn set(&mut self, name: &str, value: Value) {
        *self.slot(name) = value;
    }

    pub(super) fn unset(&mut self, name: &str) {
        if let Some(Value::Object(config)) = self.0.get_mut("config") {
            config.remove(name);
        }
    }

    /// Adds to one of the maps, such as `Labels`.
    pub(super) fn put(&mut self, map: &str, name: &str, value: Value) {
        *member(self.slot(map), name) = value;
    }

    pub(super) fn variable(&self, name: &str) -> Option<String> {
        self.items("Env").find_map(|entry| entry.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
    }

    pub(super) fn set_variable(&mut self, name: &str, value: &str) {
        let entry = json!(format!("{name}={value}"));
        let Value::Array(all) = self.slot("Env") else { return self.set("Env", json!([entry])) };
        match all
            .iter_mut()
            .find(|known| known.as_str().and_then(|known| known.split('=').next()) == Some(name))
        {
            Some(known) => *known = entry,
            None => all.push(entry),
        }
    }

    /// A path as seen from the working directory.
    pub(super) fn absolute(&self, path: &str) -> String {
        let base = if path.starts_with('/') { String::new() } else { self.text("WorkingDir") };
        format!("/{}", crate::graph::clean(&format!("{base}/{path}")))
    }

    /// The command that runs a line of shell.
    pub(super) fn in_shell(&self, line: String) -> Vec<String> {
        let mut words = self.list("Shell");
        if words.is_empty() {
            words = vec!["/bin/sh".to_owned(), "-c".to_owned()];
        }
        words.push(line);
        words
    }

    pub(crate) fn platform(&self) -> Platform {
        let text = |name| self.0.get(name).and_then(Value::as_str).unwrap_or_default().to_owned();
        Platform { os: text("os"), architecture: text("architecture"), variant: text("variant") }
    }

    pub(crate) fn set_platform(&mut self, platform: &Platform) {
        self.0.remove("variant");
        if let Value::Object(fields) = json!(platform) {
            self.0.extend(fields);
        }
    }

    /// Adds a line to the history. The exporter dates it.
    pub(super) fn record(&mut self, created_by: &str, has_layer: bool) {
        let mut line = json!({"created_by": created_by, "comment": "buildkit.dockerfile.v0"});
        if !has_layer {
            line["empty_layer"] = json!(true);
        }
        match self.0.entry("history").or_insert(Value::Null) {
            Value::Array(lines) => lines.push(line),
            other => *other = json!([line]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(document: Value) -> Config {
        Config(serde_json::from_value(document).unwrap())
    }

    #[test]
    fn a_variable_is_replaced_in_place_and_found_by_its_whole_name() {
        let mut config = config(json!({"config": {"Env": ["PATH_INFO=a", "PATH=b", "LAST=c=d"]}}));
        config.set_variable("PATH", "new");
        assert_eq!(config.list("Env"), ["PATH_INFO=a", "PATH=new", "LAST=c=d"]);
        assert_eq!(["LAST", "PAT"].map(|name| config.variable(name)), [Some("c=d".into()), None]);
    }

    #[test]
    fn malformed_fields_of_a_base_image_are_replaced_and_unknown_ones_kept() {
        let mut config =
            config(json!({"config": {"Env": 1, "Labels": [], "Custom": true}, "history": "none"}));
        config.set_variable("A", "1");
        config.put("Labels", "b", json!("2"));
        config.record("RUN make", true);
        assert_eq!(config.0["config"], json!({"Env": ["A=1"], "Labels": {"b": "2"}, "Custom": true}));
        assert_eq!(config.0["history"][0]["created_by"], "RUN make");
    }
}
