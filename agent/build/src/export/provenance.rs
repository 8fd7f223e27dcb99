//! SLSA provenance: what an image was built from, how and when. Only `mode=max` has build arguments and the Dockerfile.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use agent_engine::image::Platform;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use buildkit::pb::Definition;
use jiff::Timestamp;
use serde_json::{Map, Value, json};

use crate::options::Options;
use crate::plan::source::redacted;
use crate::solve::Build;

/// Tools read the parameters by this name for their format.
const BUILD_TYPE: &str = "https://mobyproject.org/buildkit@v1";

/// The facts about a build that its provenance states.
pub(crate) struct Provenance<'a> {
    id: &'a str,
    /// The options that the frontend was given.
    request: &'a Options,
    /// Digests of base images, repositories and downloads, by URI.
    materials: BTreeMap<String, String>,
    started: Timestamp,
    finished: Timestamp,
}

impl<'a> Provenance<'a> {
    /// The provenance of a build that finishes now.
    pub(crate) fn of(build: &'a Build, started: Timestamp) -> Self {
        let materials = build.materials.lock().clone();
        Self {
            id: &build.request.r#ref,
            request: &build.options,
            materials,
            started,
            finished: Timestamp::now(),
        }
    }

    /// The in-toto statement, without its subject. `options` are those of `--provenance`.
    pub(crate) fn statement(&self, options: &Options, graph: &Definition) -> Value {
        let is_max = options.get("mode") == Some("max");
        let materials: Value = self
            .materials
            .iter()
            .map(|(uri, digest)| {
                let (algorithm, hex) = digest.split_once(':').unwrap_or_default();
                json!({"uri": uri, "digest": {algorithm: hex}})
            })
            .collect();
        let is_shown = |key: &str| match key.split(':').next() {
            Some("build-arg" | "label") => is_max,
            other => matches!(other, Some("target" | "context" | "source" | "no-cache")),
        };
        let pairs = |all: Vec<(&str, &str)>| -> Map<_, _> {
            all.into_iter().map(|(key, value)| (key.to_owned(), json!(redacted(value)))).collect()
        };
        let request = json!({"frontend": "dockerfile.v0", "args": pairs(self.request.prefixed("").filter(|(key, _)| is_shown(key)).collect())});
        let mut own = json!({"vcs": pairs(self.request.prefixed("vcs:").collect())});
        if let Some(source) = graph.source.as_ref().filter(|_| is_max) {
            let infos = source.infos.iter().map(|it| json!({"filename": it.filename, "language": it.language, "data": BASE64_STANDARD.encode(&it.data)}));
            own["source"] = json!({"infos": infos.collect::<Value>()});
        }
        let builder = json!({"id": options.get("builder-id").unwrap_or_default()});
        let file = self.request.get("filename").unwrap_or("Dockerfile");
        let platform = Platform::host().to_string();
        let id = self.id;
        let started = self.started.to_string();
        let finished = self.finished.to_string();
        let (version, predicate) = match options.get("version") {
            Some("v1") => (
                "v1",
                json!({
                    "buildDefinition": {
                        "buildType": BUILD_TYPE,
                        "externalParameters": {"configSource": {"path": file}, "request": request},
                        "internalParameters": {"builderPlatform": platform},
                        "resolvedDependencies": materials,
                    },
                    "runDetails": {
                        "builder": builder,
                        "metadata": {"invocationId": id, "startedOn": started, "finishedOn": finished, "buildkit_metadata": own},
                    },
                }),
            ),
            _ => (
                "v0.2",
                json!({
                    "builder": builder,
                    "buildType": BUILD_TYPE,
                    "materials": materials,
                    "invocation": {"configSource": {"entryPoint": file}, "parameters": request, "environment": {"platform": platform}},
                    "metadata": {
                        "buildInvocationID": id,
                        "buildStartedOn": started,
                        "buildFinishedOn": finished,
                        "completeness": {"parameters": false, "environment": true, "materials": false},
                        "reproducible": options.is_on("reproducible"),
                        format!("{BUILD_TYPE}#metadata"): own,
                    },
                }),
            ),
        };
        let kind = format!("https://slsa.dev/provenance/{version}");
        json!({"_type": "https://in-toto.io/Statement/v0.1", "predicateType": kind, "subject": [], "predicate": predicate})
    }
}
