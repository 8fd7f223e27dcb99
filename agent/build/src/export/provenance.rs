//! SLSA provenance: what an image was built from, how and when. Only `mode=max` has build arguments and the Dockerfile.

use agent_engine::image::Platform;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use buildkit::pb::Definition;
use serde_json::{Map, Value, json};

use crate::options::Options;
use crate::plan::source::redacted;
use crate::solve::Build;

/// Tools read the parameters by this name for their format.
const BUILD_TYPE: &str = "https://mobyproject.org/buildkit@v1";

pub(crate) fn statement(
    build: &Build,
    options: &Options,
    graph: &Definition,
    started: jiff::Timestamp,
) -> Value {
    let is_max = options.get("mode") == Some("max");
    let material = |(uri, digest): (&String, &String)| {
        let (algorithm, hex) = digest.split_once(':').unwrap_or_default();
        json!({"uri": uri, "digest": {algorithm: hex}})
    };
    let materials: Value = build.materials.lock().iter().map(material).collect();
    let is_shown = |key: &str| match key.split(':').next() {
        Some("build-arg" | "label") => is_max,
        other => matches!(other, Some("target" | "context" | "source" | "no-cache")),
    };
    let pairs = |all: Vec<(&str, &str)>| -> Map<_, _> {
        all.into_iter().map(|(key, value)| (key.to_owned(), json!(redacted(value)))).collect()
    };
    let request = json!({"frontend": "dockerfile.v0", "args": pairs(build.options.prefixed("").filter(|(key, _)| is_shown(key)).collect())});
    let mut own = json!({"vcs": pairs(build.options.prefixed("vcs:").collect())});
    if let Some(source) = graph.source.as_ref().filter(|_| is_max) {
        let infos = source.infos.iter().map(|it| json!({"filename": it.filename, "language": it.language, "data": BASE64_STANDARD.encode(&it.data)}));
        own["source"] = json!({"infos": infos.collect::<Value>()});
    }
    let builder = json!({"id": options.get("builder-id").unwrap_or_default()});
    let file = build.options.get("filename").unwrap_or("Dockerfile");
    let platform = Platform::host().to_string();
    let id = &build.request.r#ref;
    let started = started.to_string();
    let finished = jiff::Timestamp::now().to_string();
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
