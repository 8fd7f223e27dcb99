//! The Dockerfile frontend: reads the file, fetches what the planner asks for, and has the plan solved.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_engine::image::{Platform, Reference};
use buildkit::control::VertexWarning;
use buildkit::gateway::{self, RefMap, result};
use dockerignore::Patterns;
use futures::future::{FutureExt as _, try_join_all};
use serde_json::json;

use super::context::{Contexts, Project};
use super::{Bridge, CONFIG, Inputs, PLATFORMS, call, image};
use crate::error::{Error, Location, Result, SourceFile};
use crate::language::checks::{Policy, Warning};
use crate::language::lines::{directive, parse};
use crate::options::Options;
use crate::plan::{self, Input, Plan, Planned};

const MAX_WARNINGS: usize = 100;

/// Whether a frontend image is Docker's own, in any version and from any mirror.
pub(super) fn is_ours(image: &str) -> bool {
    image.parse::<Reference>().is_ok_and(|name| {
        format!("/{}", name.path()).trim_end_matches("-upstream").ends_with("/docker/dockerfile")
    })
}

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

/// One plan for each platform.
pub(crate) async fn plans(contexts: Contexts<'_>, project: &Project) -> Result<Vec<(Platform, Plan)>> {
    let source = &project.dockerfile;
    let options = contexts.options;
    let file = &parse(&source.text).map_err(|fault| fault.in_file(source))?;
    let ignored =
        &Patterns::new(&project.ignored).map_err(|reason| Error::invalid(reason).context(".dockerignore"))?;
    let fetch = move |(wanted, line): (plan::Wanted, usize)| async move {
        match contexts.origin(&wanted.0, &wanted.1).boxed().await {
            Ok(origin) => Ok((wanted, origin)),
            Err(error) => Err(error.at(Some(Location { file: Arc::clone(source), line, column: 1 }))),
        }
    };
    let one = move |platform: Platform| async move {
        let mut input = Input {
            source,
            file,
            options,
            platform: &platform,
            context: &project.context,
            ignored,
            origins: BTreeMap::new(),
        };
        loop {
            match plan::plan(&input).map_err(|fault| fault.in_file(source))? {
                Planned::Ready(plan) => return Ok((platform, *plan)),
                Planned::Needs(all) => input.origins.extend(try_join_all(all.into_iter().map(fetch)).await?),
            }
        }
    };
    try_join_all(options.platforms()?.into_iter().map(one)).await
}

/// The warnings that are not skipped, and whether they fail the build.
pub(super) fn warnings<'p>(
    options: &Options,
    file: &SourceFile,
    plans: &'p [(Platform, Plan)],
) -> Result<(Vec<&'p Warning>, bool)> {
    let text = options.get("build-arg:BUILDKIT_DOCKERFILE_CHECK").or(directive(&file.text, "check"));
    let policy = Policy::parse(text.unwrap_or_default()).map_err(Error::invalid)?;
    let all: BTreeSet<_> =
        plans.iter().flat_map(|(_, plan)| &plan.warnings).filter(|one| policy.applies(one.rule)).collect();
    Ok((all.into_iter().take(MAX_WARNINGS).collect(), policy.is_strict))
}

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
    let refusal = Error::invalid(format!(
        "{}: {}; with check=error=true a warning fails the build",
        first.rule, first.detail
    ));
    vertex.end(if is_strict {
        Err(refusal.at(Some(Location { file: Arc::clone(file), line: first.line, column: 1 })))
    } else {
        Ok(())
    })
}
