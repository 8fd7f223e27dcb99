//! `SOURCE_DATE_EPOCH` as a Dockerfile may give it: as the default of a global `ARG`, or as the time of the context.

use agent_engine::files::FileKind;

use super::context::{Contexts, Project};
use crate::epoch::{NAME, OF_CONTEXT, parse};
use crate::error::Result;
use crate::graph::{Graph, Kind, Output, reachable};
use crate::language::lines::Dockerfile;
use crate::language::stages::globals;
use crate::options::Options;
use crate::plan::Origin;
use crate::select::walk;
use crate::snapshot::Snapshot;

/// Sets the build's epoch, and returns the options in which the argument is that number.
pub(super) async fn resolve(contexts: Contexts<'_>, project: &Project, file: &Dockerfile) -> Result<Options> {
    let mut options = contexts.options.clone();
    let default = || {
        // Mistakes are for the planner to report.
        let declared = globals(file, &|name| options.argument(name)).ok()?;
        declared.into_iter().rfind(|(name, _)| name == NAME)?.1
    };
    let text = options.argument(NAME).or_else(default).unwrap_or_default();
    let seconds = if text == OF_CONTEXT { of_context(contexts, project).await? } else { parse(&text)? };
    if let Some(seconds) = seconds {
        contexts.build.set_epoch(seconds);
        options.0.insert(format!("build-arg:{NAME}"), seconds.to_string());
    }
    Ok(options)
}

/// The time of the commit, of the download, or else of the archive's newest file. A client's directory has none.
async fn of_context(contexts: Contexts<'_>, project: &Project) -> Result<Option<i64>> {
    let Origin::Graph(definition, _) = &project.context else { return Ok(None) };
    let state = Graph::load(definition)?.result;
    let source = reachable([&state]).into_iter().find(|node| matches!(node.kind, Kind::Source(_))).cloned();
    let source = source.map(|node| Output { node, index: 0 });
    if let Snapshot::Files(files) = contexts.build.solve(&source).await?
        && files.modified.is_some()
    {
        return Ok(files.modified);
    }
    let tree = contexts.build.open(definition).await?;
    let all = tokio::task::spawn_blocking(move || walk(&tree, b"")).await??;
    let files = all.iter().filter(|(_, found)| found.info.kind == FileKind::File);
    Ok(files.map(|(_, found)| found.info.mtime.0.max(0)).max())
}
