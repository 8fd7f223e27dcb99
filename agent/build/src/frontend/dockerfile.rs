//! The Dockerfile frontend: reads the file, fetches what the planner asks for, and has the plan solved.

use std::sync::Arc;

use agent_engine::image::{Platform, Reference};
use buildkit::control::VertexWarning;
use buildkit::gateway::{self, RefMap, result};
use futures::future::{FutureExt as _, try_join_all};
use serde_json::json;

use super::context::Contexts;
use super::planning::{plans, warnings};
use super::{Bridge, CONFIG, Inputs, PLATFORMS, call, image};
use crate::error::{Error, Invalid, Result};
use crate::language::checks::Warning;
use crate::language::lines::directive;
use crate::location::{Location, SourceFile};
use crate::options::Options;
use crate::plan::Plan;

/// Whether a frontend image is Docker's own, in any version and from any mirror.
pub(super) fn is_ours(image: &str) -> bool {
    image.parse::<Reference>().is_ok_and(|name| {
        format!("/{}", name.path()).trim_end_matches("-upstream").ends_with("/docker/dockerfile")
    })
}

/// Builds a Dockerfile, or hands it to the frontend image that its `# syntax=` names.
pub(super) async fn run(bridge: &Bridge, options: &Options, inputs: Inputs) -> Result<gateway::Result> {
    let contexts = Contexts { build: &bridge.build, options, inputs: &inputs };
    let project = contexts.project().boxed().await?;
    // With `cmdline` a frontend image is asking, and means us.
    if let Some(line) =
        options.get("build-arg:BUILDKIT_SYNTAX").or(directive(&project.dockerfile.text, "syntax"))
        && let Some(name) = line.split_whitespace().next()
        && !(options.0.contains_key("cmdline") || is_ours(name) || name == "dockerfile.v0")
    {
        let mut options = options.clone();
        options.0.extend(
            [("cmdline", line), ("source", name)].map(|(key, value)| (key.to_owned(), value.to_owned())),
        );
        return image::run(bridge, name, &options, inputs).boxed().await;
    }
    if let Some(request) = options.get("requestid") {
        return call::answer(request, contexts, &project).boxed().await;
    }
    let plans = plans(contexts, &project).await?;
    report(contexts, &project.dockerfile, &plans)?;
    let is_map = plans.len() > 1
        || options.is_on("multi-platform")
        || options.is_on("build-arg:BUILDKIT_MULTI_PLATFORM");
    let mut solved = gateway::Result::default();
    let mut refs = RefMap::default();
    let mut states = Vec::new();
    let listed: Vec<_> =
        plans.iter().map(|(platform, _)| json!({"ID": platform.to_string(), "Platform": platform})).collect();
    solved.metadata.insert(PLATFORMS.to_owned(), json!({"Platforms": listed}).to_string().into());
    for (platform, plan) in plans {
        let key = if is_map { format!("{CONFIG}/{platform}") } else { CONFIG.to_owned() };
        solved.metadata.insert(key, serde_json::to_vec(&plan.config.0)?);
        let mut one = bridge.register(plan.definition)?;
        // Builds that get this one as an input take its steps from the cache, also with --no-cache.
        one.def
            .iter_mut()
            .flat_map(|graph| graph.metadata.values_mut())
            .for_each(|metadata| metadata.ignore_cache = false);
        states.push(bridge.state(&one.id)?);
        refs.refs.insert(platform.to_string(), one);
    }
    try_join_all(states.iter().map(|state| bridge.build.solve(state))).await?;
    solved.result = if is_map {
        Some(result::Result::Refs(refs))
    } else {
        refs.refs.into_values().next().map(result::Result::Ref)
    };
    Ok(solved)
}

/// Sends the warnings to the client, and fails under `# check=error=true`.
fn report(contexts: Contexts<'_>, file: &Arc<SourceFile>, plans: &[(Platform, Plan)]) -> Result<()> {
    let (all, is_strict) = warnings(contexts.options, file, plans)?;
    let progress = &contexts.build.progress;
    let Some(first) = all.first() else { return Ok(()) };
    let vertex = progress.task(&format!("[internal] check {}", file.name));
    for Warning { line, rule, detail } in &all {
        let short = format!("{rule}: {detail} (line {line})").into();
        let ranges = vec![SourceFile::range(*line)];
        progress.warn(VertexWarning {
            vertex: vertex.id(),
            level: 1,
            short,
            info: Some(file.info()),
            ranges,
            ..Default::default()
        });
    }
    let refusal = Error::from(Invalid::CheckFailed { rule: first.rule, detail: first.detail.clone() });
    vertex.end(if is_strict {
        Err(refusal.at(Some(Location { file: Arc::clone(file), line: first.line, column: 1 })))
    } else {
        Ok(())
    })
}

#[cfg(test)]
mod tests {
    use super::is_ours;

    #[test]
    fn dockers_frontend_is_recognized_in_every_version_and_mirror() {
        for name in [
            "docker/dockerfile:1",
            "docker.io/docker/dockerfile-upstream:master-labs",
            "example.com/hub/docker/dockerfile:1.7",
        ] {
            assert!(is_ours(name), "{name}");
        }
        for name in ["dockerfile", "mydocker/dockerfile:1", "docker/dockerfile-plus", "not a name"] {
            assert!(!is_ours(name), "{name}");
        }
    }
}
