//! Drives the pure planner: for builds, for `--check` and `--call`, and for the classic builder.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_engine::image::Platform;
use dockerignore::Patterns;
use futures::future::{FutureExt as _, try_join_all};

use super::context::{Contexts, Project};
use crate::error::{Error, Invalid, Result};
use crate::language::checks::{Policy, Warning};
use crate::language::lines::{directive, parse};
use crate::location::{Location, SourceFile};
use crate::options::Options;
use crate::plan::{self, Input, Plan, Planned};

const MAX_WARNINGS: usize = 100;

/// Plans the Dockerfile for each platform, fetching base images and named contexts as the planner asks for them.
pub(crate) async fn plans(contexts: Contexts<'_>, project: &Project) -> Result<Vec<(Platform, Plan)>> {
    let source = &project.dockerfile;
    let file = &parse(&source.text).map_err(|error| Error::in_dockerfile(error, source))?;
    let options = &super::epoch::resolve(contexts, project, file).boxed().await?;
    let ignored = &Patterns::new(&project.ignored)
        .map_err(|reason| Error::from(Invalid::Pattern(reason.to_string())).context(".dockerignore"))?;
    let fetch = move |wanted: plan::Wanted, line: usize| async move {
        match contexts.origin(&wanted.name, &wanted.platform).boxed().await {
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
            match plan::plan(&input).map_err(|error| Error::in_dockerfile(error, source))? {
                Planned::Ready(plan) => return Ok((platform, *plan)),
                Planned::Needs(all) => input
                    .origins
                    .extend(try_join_all(all.into_iter().map(|(wanted, line)| fetch(wanted, line))).await?),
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
    let policy = Policy::parse(text.unwrap_or_default()).map_err(Invalid::CheckDirective)?;
    let all: BTreeSet<_> =
        plans.iter().flat_map(|(_, plan)| &plan.warnings).filter(|one| policy.applies(one.rule)).collect();
    Ok((all.into_iter().take(MAX_WARNINGS).collect(), policy.is_strict))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::planned;

    /// The reported rules of a Dockerfile that breaks two, and whether they fail the build.
    fn reported(directive: &str, options: &Options) -> Result<(Vec<&'static str>, bool)> {
        let text = format!("{directive}\nFROM os as app\nCMD app");
        let plans = [(); 2].map(|()| (Platform::host(), *planned(&text, "").unwrap()));
        let (all, is_strict) = warnings(options, &SourceFile { name: "Dockerfile".into(), text }, &plans)?;
        Ok((all.iter().map(|warning| warning.rule).collect(), is_strict))
    }

    #[test]
    fn the_check_directive_skips_rules_and_makes_warnings_errors() {
        let with = |directive| reported(directive, &Options::default());
        assert_eq!(with("").unwrap(), (vec!["FromAsCasing", "JSONArgsRecommended"], false));
        assert_eq!(
            with("# check=skip=FromAsCasing;error=true").unwrap(),
            (vec!["JSONArgsRecommended"], true)
        );
        assert_eq!(with("# check=skip=all").unwrap(), (vec![], false));
        assert!(matches!(with("# check=strict"), Err(Error::Invalid(Invalid::CheckDirective(_)))));
    }

    #[test]
    fn the_build_argument_replaces_the_check_directive() {
        let options = Options::from_list("build-arg:BUILDKIT_DOCKERFILE_CHECK=skip=all");
        assert_eq!(reported("# check=error=true", &options).unwrap(), (vec![], false));
    }
}
