//! `POST /commit`: an image of a container and what it changed.

use std::collections::BTreeMap;

use agent_engine::{CommitOptions, Engine};
use axum::Json;
use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use crate::body;
use crate::error::ApiError;
use crate::model::StringOrList;
use crate::query::{Params, is_true, new_image_name, text};

/// Overrides of the container's configuration for the new image.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Config {
    user: String,
    exposed_ports: BTreeMap<String, IgnoredAny>,
    env: Vec<String>,
    cmd: StringOrList,
    entrypoint: StringOrList,
    volumes: BTreeMap<String, IgnoredAny>,
    working_dir: String,
    labels: BTreeMap<String, String>,
}

impl Config {
    /// The overrides as Dockerfile instructions.
    fn instructions(self) -> Vec<String> {
        let pair = |name: &str, value: &str| {
            let value = value.replace('\\', r"\\").replace('"', "\\\"");
            format!("{name}=\"{value}\"")
        };
        let mut lines = Vec::new();
        let mut say = |instruction: &str, rest: String| {
            if !rest.is_empty() {
                lines.push(format!("{instruction} {rest}"));
            }
        };
        let list =
            |words: Vec<String>| if words.is_empty() { String::new() } else { json!(words).to_string() };
        say("USER", self.user);
        say("WORKDIR", self.working_dir);
        say("EXPOSE", self.exposed_ports.into_keys().collect::<Vec<_>>().join(" "));
        say("VOLUME", list(self.volumes.into_keys().collect()));
        for (name, value) in self.env.iter().filter_map(|text| text.split_once('=')) {
            say("ENV", pair(name, value));
        }
        for (key, value) in &self.labels {
            say("LABEL", pair(key, value));
        }
        say("ENTRYPOINT", list(self.entrypoint.into_list()));
        say("CMD", list(self.cmd.into_list()));
        lines
    }
}

/// `POST /commit`.
pub(crate) async fn commit(
    State(engine): State<Engine>,
    params: Params,
    bytes: Bytes,
) -> Result<(StatusCode, Json<Value>), ApiError> {
    let container = text(&params, "container").unwrap_or_default().trim_start_matches('/');
    let image = new_image_name(&params)?;
    let mut changes = body::read::<Config>(&bytes)?.instructions();
    // Python's client sends several changes as the lines of one parameter.
    let given = params.iter().filter(|(key, _)| key == "changes").flat_map(|(_, value)| value.lines());
    changes.extend(given.filter(|line| !line.trim().is_empty()).map(str::to_owned));
    let words = |name: &str| text(&params, name).unwrap_or_default().to_owned();
    let options = CommitOptions {
        image,
        author: words("author"),
        comment: words("comment"),
        changes,
        pause: text(&params, "pause").is_none_or(is_true),
    };
    let id = engine.commit(container, options).await?;
    Ok((StatusCode::CREATED, Json(json!({ "Id": id.to_string() }))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_is_said_in_instructions() {
        let config: Config = body::read(
            br#"{"Env":["A=say \"hi\"","B"],"Cmd":["a","b c"],"ExposedPorts":{"80/tcp":{}},"Labels":{"k":"v"},"User":"",
                 "Hostname":"ignored","Entrypoint":null}"#,
        )
        .unwrap();
        assert_eq!(
            config.instructions(),
            ["EXPOSE 80/tcp", r#"ENV A="say \"hi\"""#, r#"LABEL k="v""#, r#"CMD ["a","b c"]"#]
        );
    }
}
