//! From a Dockerfile to LLB and an image configuration, pure.
//!
//! What an instruction means depends on the base image: its variables, its user, its ONBUILD triggers. The planner fetches
//! nothing. It reports which images and contexts it needs, and is called again when those are known.

mod config;
mod copy;
#[cfg(test)]
mod damaged;
mod run;
pub(crate) mod source;
mod stage;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::{BTreeMap, BTreeSet};

use agent_engine::image::Platform;
use buildkit::pb;
use dockerignore::Patterns;
use serde_json::json;

pub(crate) use self::config::Config;
use self::stage::Stage;
use crate::graph::{Edge, Inputs, Llb, clean};
use crate::language::ParseError;
use crate::language::checks::{self, Warning};
use crate::language::lines::Dockerfile;
use crate::language::stages::{Stages, group};
use crate::location::SourceFile;
use crate::options::Options;

/// Stages that are based on or copy from each other in a chain.
const MAX_NESTING: usize = 100;

/// The build context, or what a name after FROM or `--from` resolves to if it is not a stage.
#[derive(Debug, Clone)]
pub(crate) enum Origin {
    /// A client's directory, of which only the paths in use are transferred.
    Local(pb::SourceOp),
    Graph(pb::Definition, Config),
}

/// The name of an image or a named context, and the platform it is wanted for.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Wanted {
    pub(crate) name: String,
    pub(crate) platform: Platform,
}

#[derive(Debug)]
pub(crate) struct Input<'a> {
    pub(crate) source: &'a SourceFile,
    pub(crate) file: &'a Dockerfile,
    pub(crate) options: &'a Options,
    pub(crate) platform: &'a Platform,
    pub(crate) context: &'a Origin,
    pub(crate) ignored: &'a Patterns,
    pub(crate) origins: BTreeMap<Wanted, Origin>,
}

#[derive(Debug)]
pub(crate) enum Planned {
    /// These must be resolved first. Each has the line that first uses it.
    Needs(BTreeMap<Wanted, usize>),
    Ready(Box<Plan>),
}

#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) definition: pb::Definition,
    pub(crate) config: Config,
    /// The instructions that the target needs, each after those it depends on, with the file system that it leaves.
    pub(crate) steps: Vec<(String, Edge)>,
    pub(crate) warnings: BTreeSet<Warning>,
    /// The arguments that the target declares, with their values.
    pub(crate) arguments: BTreeMap<String, String>,
    /// Secrets and SSH agents by id, and whether they are required.
    pub(crate) secrets: BTreeMap<String, bool>,
    pub(crate) ssh: BTreeMap<String, bool>,
}

/// The paths that are read of each of the client's directories.
type Paths = BTreeMap<String, BTreeSet<String>>;

/// Plans the target stage and those that it depends on.
pub(crate) fn plan(input: &Input<'_>) -> Result<Planned, ParseError> {
    let stages = group(input.file, &|name| input.given(name))?;
    let target = stages.target(input.options.get("target").unwrap_or_default())?;
    // A directory's source operation lists the paths in use, and these are known only after a first pass.
    let mut first = Planner::new(input, &stages, Paths::new());
    let outcome = first.stage(target, 1);
    if !first.missing.is_empty() {
        // An error may be due to an image that is not known yet.
        return Ok(Planned::Needs(first.missing));
    }
    outcome?;
    let mut planner = Planner::new(input, &stages, first.paths);
    let Stage { edge, mut config, .. } = planner.stage(target, 1)?;
    for (name, value) in input.options.prefixed("label:") {
        config.put("Labels", name, json!(value));
    }
    // A last stage `FROM --platform=$BUILDPLATFORM` still makes an image for the platform that was asked for.
    if input.options.get("platform").is_some() && !input.platform.admits(&config.platform()) {
        config.set_platform(input.platform);
    }
    let mut plan = Plan { definition: planner.llb.finish(edge), config, ..planner.plan };
    plan.warnings.extend(checks::check(&input.source.text, input.file));
    for (name, value) in stages.arguments.iter().cloned() {
        plan.arguments.entry(name).or_insert(value.unwrap_or_default());
    }
    Ok(Planned::Ready(Box::new(plan)))
}

impl Input<'_> {
    /// The value of a `--build-arg`, or of a predefined argument.
    pub(crate) fn given(&self, name: &str) -> Option<String> {
        let platform = if name.starts_with("TARGET") { self.platform.clone() } else { Platform::host() };
        self.options.argument(name).or_else(|| match name {
            "TARGETPLATFORM" | "BUILDPLATFORM" => Some(platform.to_string()),
            "TARGETOS" | "BUILDOS" => Some(platform.os),
            "TARGETARCH" | "BUILDARCH" => Some(platform.architecture),
            "TARGETVARIANT" | "BUILDVARIANT" => Some(platform.variant),
            "TARGETSTAGE" => Some(self.options.get("target").unwrap_or("default").to_owned()),
            _ => None,
        })
    }
}

/// One pass over the stages that the target needs.
struct Planner<'a> {
    input: &'a Input<'a>,
    stages: &'a Stages,
    llb: Llb,
    paths: Paths,
    /// The source operation of each directory.
    locals: BTreeMap<String, Edge>,
    missing: BTreeMap<Wanted, usize>,
    /// Stages that wait for the one being planned.
    open: Vec<usize>,
    done: BTreeMap<usize, Stage>,
    plan: Plan,
}

impl<'a> Planner<'a> {
    fn new(input: &'a Input<'a>, stages: &'a Stages, paths: Paths) -> Self {
        Self {
            input,
            stages,
            llb: Llb::of(input.source),
            paths,
            locals: BTreeMap::new(),
            missing: BTreeMap::new(),
            open: Vec::new(),
            done: BTreeMap::new(),
            plan: Plan::default(),
        }
    }

    /// Plans a stage, once. `line` is where it is referred to, for errors.
    fn stage(&mut self, number: usize, line: usize) -> Result<Stage, ParseError> {
        if let Some(done) = self.done.get(&number) {
            return Ok(done.clone());
        }
        if self.open.contains(&number) {
            let name = self.stages.stages[number].name.clone().unwrap_or_else(|| number.to_string());
            return Err(ParseError::new(line, format!("circular dependency detected on stage: {name}")));
        }
        if self.open.len() >= MAX_NESTING {
            return Err(ParseError::new(
                line,
                format!("more than {MAX_NESTING} stages depend on each other in a chain"),
            ));
        }
        self.open.push(number);
        let stage = self.instructions(number)?;
        self.open.pop();
        self.done.insert(number, stage.clone());
        Ok(stage)
    }

    /// The file system from which `path` is read: a stage, an image, a named context or the build context.
    fn files_of(&mut self, stage: &Stage, from: Option<&str>, path: &str) -> Result<Edge, ParseError> {
        Ok(match from.filter(|from| !from.is_empty()) {
            None => self.enter(self.input.context, path).0,
            Some("scratch") => None,
            Some(name) => match self.stages.find(name) {
                Some(number) => self.stage(number, stage.line)?.edge,
                None => self.origin(name, self.input.platform, path, stage.line).0,
            },
        })
    }

    /// An image or named context; an empty one while it is not known.
    fn origin(&mut self, name: &str, platform: &Platform, path: &str, line: usize) -> (Edge, Config) {
        let wanted = Wanted { name: name.to_owned(), platform: platform.clone() };
        if let Some(origin) = self.input.origins.get(&wanted) {
            return self.enter(origin, path);
        }
        self.missing.entry(wanted).or_insert(line);
        (None, Config::default())
    }

    /// Adds an origin to the graph. For a client directory, notes that `path` must be transferred.
    fn enter(&mut self, origin: &Origin, path: &str) -> (Edge, Config) {
        let source = match origin {
            Origin::Graph(definition, config) => return (self.llb.import(definition), config.clone()),
            Origin::Local(source) => source,
        };
        let paths = self.paths.entry(source.identifier.clone()).or_default();
        paths.insert(clean(path));
        let edge = self.locals.entry(source.identifier.clone()).or_insert_with(|| {
            let mut source = source.clone();
            // The paths travel in headers, and old clients decode none.
            if !paths.contains("")
                && paths.len() <= 200
                && paths.iter().all(|path| path.is_ascii() && !path.contains("**"))
            {
                source.attrs.insert("local.followpaths".to_owned(), json!(paths).to_string());
            }
            let name = match source.identifier.trim_start_matches("local://") {
                "context" => "[internal] load build context".to_owned(),
                other => format!("[context {other}] load from client"),
            };
            self.llb.add(pb::op::Op::Source(source), Inputs::default(), None, &name)
        });
        (edge.clone(), Config::default())
    }

    fn warn(&mut self, line: usize, rule: &'static str, detail: String) {
        self.plan.warnings.insert(Warning { line, rule, detail });
    }
}
