//! One stage: FROM, the triggers of its base, and one instruction after the other.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use agent_engine::image::Platform;
use serde_json::json;

use super::{Config, Planner, source};
use crate::graph::Edge;
use crate::language::command::{self, Command, Line};
use crate::language::lines::{Instruction, Keyword, parse};
use crate::language::stages::Base;
use crate::language::{ParseError, checks};

const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// A stage after some of its instructions.
#[derive(Debug, Clone, Default)]
pub(super) struct Stage {
    pub(super) edge: Edge,
    pub(super) config: Config,
    /// Declared arguments; they hide variables of the same name.
    pub(super) arguments: BTreeMap<String, Option<String>>,
    /// The stage has a CMD of its own, which ENTRYPOINT leaves in place.
    has_command: bool,
    ignores_cache: bool,
    /// Of the current instruction: `[build 2/5] RUN make`.
    pub(super) title: String,
    pub(super) line: usize,
}

impl Stage {
    pub(super) fn value(&self, name: &str) -> Option<String> {
        self.arguments.get(name).cloned().flatten().or_else(|| self.config.variable(name))
    }
}

impl Planner<'_> {
    /// Plans the base and all instructions of a stage. A named context with the name of the stage replaces it.
    pub(super) fn instructions(&mut self, number: usize) -> Result<Stage, ParseError> {
        let written = &self.stages.stages[number];
        let options = self.input.options;
        let from = &written.instructions[0];
        let platform: Platform = match &written.platform {
            Some(text) => text
                .parse()
                .map_err(|error| ParseError::new(from.line, format!("{error}")).near("--platform"))?,
            None => self.input.platform.clone(),
        };
        if let Some(name) =
            written.name.as_ref().filter(|name| source::named(options, name, &platform).is_some())
        {
            return self.base(&Base::Image(name.clone()), &platform, from.line);
        }
        let mut stage = self.base(&written.base, &platform, from.line)?;
        let is_listed = options.list("no-cache").any(|name| written.name == Some(name.to_lowercase()));
        stage.ignores_cache = is_listed || options.0.get("no-cache").is_some_and(String::is_empty);

        let mut prefix = if options.list("platform").count() > 1 {
            format!("{} ", self.input.platform)
        } else {
            String::new()
        };
        let unnamed = (self.stages.stages.len() > 1).then(|| format!("stage-{number}"));
        prefix.extend(written.name.clone().or(unnamed).map(|name| name + " "));
        let is_shown = |one: &Instruction| {
            matches!(one.keyword, Keyword::Run | Keyword::Copy | Keyword::Add | Keyword::Workdir)
        };
        let mut all = triggers(&mut stage.config, from.line)?;
        let inherited = all.len();
        all.extend_from_slice(&written.instructions[1..]);
        let mut place = usize::from(matches!(written.base, Base::Image(_)));
        let count = place + all.iter().filter(|one| is_shown(one)).count();
        if let Base::Image(name) = &written.base {
            self.llb.name(&stage.edge, format!("[{prefix}1/{count}] FROM {name}"));
        }
        let mut steps = vec![(from.original.clone(), stage.edge.clone())];
        for (index, one) in all.iter().enumerate() {
            place += usize::from(is_shown(one));
            stage.title = format!("[{prefix}{place}/{count}] {}", one.original);
            stage.line = one.line;
            self.apply(&mut stage, one, if index < inherited { '\\' } else { self.input.file.escape })?;
            steps.push((one.original.clone(), stage.edge.clone()));
        }
        self.plan.steps.extend(steps);
        Ok(stage)
    }

    /// The state of a stage right after its FROM.
    fn base(&mut self, base: &Base, platform: &Platform, line: usize) -> Result<Stage, ParseError> {
        let (edge, mut config) = match base {
            Base::Stage(number) => return Ok(Stage { has_command: false, ..self.stage(*number, line)? }),
            Base::Scratch => (None, Config::default()),
            Base::Image(name) => self.origin(name, platform, "", line),
        };
        if config.0.is_empty() {
            config.set("WorkingDir", json!("/"));
        }
        if !config.platform().is_known() {
            config.set_platform(platform);
        }
        if config.variable("PATH").is_none() {
            config.set_variable("PATH", DEFAULT_PATH);
        }
        Ok(Stage { edge, config, ..Stage::default() })
    }

    fn apply(
        &mut self,
        stage: &mut Stage,
        instruction: &Instruction,
        escape: char,
    ) -> Result<(), ParseError> {
        match self.expand(stage, instruction, escape)? {
            Command::Run(run) => self.run(stage, &run)?,
            Command::Copy(copy) => self.copy(stage, &copy, &instruction.original)?,
            Command::Workdir(path) => self.workdir(stage, &path),
            Command::Arg(arguments) => self.declare(stage, arguments),
            other => {
                let line =
                    configure(stage, other).map(|text| format!("{} {text}", instruction.keyword.name()));
                stage.config.record(line.as_ref().unwrap_or(&instruction.original), false);
            }
        }
        Ok(())
    }

    /// Parses an instruction and expands its variables. A few lines can double a value many times, so the total is limited.
    fn expand(
        &mut self,
        stage: &Stage,
        instruction: &Instruction,
        escape: char,
    ) -> Result<Command, ParseError> {
        let unset = RefCell::new(BTreeSet::new());
        let size = Cell::new(self.llb.size);
        let values = |name: &str| {
            let value = (size.get() <= buildkit::MAX_MESSAGE).then(|| stage.value(name))?;
            size.set(size.get() + value.as_ref().map_or(0, String::len));
            if value.is_none() && !stage.arguments.contains_key(name) {
                unset.borrow_mut().insert(name.to_owned());
            }
            value
        };
        let command = command::read(instruction, escape, &values);
        self.llb.size = size.get();
        if self.llb.size > buildkit::MAX_MESSAGE {
            return Err(ParseError::new(
                stage.line,
                "after variable expansion, the build is larger than 16 MiB",
            ));
        }
        for name in checks::variables(&instruction.original).filter(|name| unset.borrow().contains(*name)) {
            self.warn(
                stage.line,
                "UndefinedVar",
                format!("${name} is not set by any ARG or ENV of this stage"),
            );
        }
        command
    }

    /// Makes the result of the current instruction the stage's file system.
    pub(super) fn advance(&mut self, stage: &mut Stage, edge: Edge, created_by: &str) {
        self.llb.locate(&edge, stage.line);
        if stage.ignores_cache {
            self.llb.ignore_cache(&edge);
        }
        stage.edge = edge;
        stage.config.record(created_by, true);
    }

    /// ARG. A value comes from `--build-arg`, the default, a global ARG or a predefined argument, in this order.
    fn declare(&mut self, stage: &mut Stage, arguments: Vec<(String, Option<String>)>) {
        let mut line = "ARG".to_owned();
        for (name, default) in arguments {
            let global = || self.stages.arguments.iter().rfind(|(known, _)| *known == name)?.1.clone();
            let given = self.input.options.argument(&name).or(default).or_else(global);
            let value =
                given.or_else(|| self.input.given(&name)).or_else(|| stage.arguments.remove(&name)?);
            // A context that has a time has replaced this value by now.
            let value = value.filter(|value| name != crate::epoch::NAME || value != crate::epoch::OF_CONTEXT);
            line += &value.as_ref().map_or_else(|| format!(" {name}"), |value| format!(" {name}={value}"));
            self.plan.arguments.insert(name.clone(), value.clone().unwrap_or_default());
            stage.arguments.insert(name, value);
        }
        stage.config.record(&line, false);
    }
}

/// Takes the ONBUILD triggers out of a base image.
fn triggers(config: &mut Config, line: usize) -> Result<Vec<Instruction>, ParseError> {
    let mut all = Vec::new();
    for text in config.list("OnBuild") {
        let file = parse(&text)
            .map_err(|error| ParseError::new(line, format!("ONBUILD {text}: {}", error.reason)))?;
        let inherit =
            |one: Instruction| Instruction { line, original: format!("ONBUILD {}", one.original), ..one };
        all.extend(file.instructions.into_iter().map(inherit));
    }
    config.unset("OnBuild");
    Ok(all)
}

/// Applies an instruction that changes no files. Returns its arguments for the history, unless they stay as written.
fn configure(stage: &mut Stage, command: Command) -> Option<String> {
    let config = &mut stage.config;
    let joined = |pairs: &[(String, String)]| {
        pairs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
    };
    let words = |config: &Config, line| match line {
        Line::Words(words) => json!(words),
        Line::Shell(text) if text.is_empty() => json!([]),
        Line::Shell(text) => json!(config.in_shell(text)),
    };
    let (name, value) = match command {
        Command::Env(pairs) => {
            for (name, value) in &pairs {
                stage.arguments.remove(name);
                config.set_variable(name, value);
            }
            return Some(joined(&pairs));
        }
        Command::Label(pairs) => {
            pairs.iter().for_each(|(name, value)| config.put("Labels", name, json!(value)));
            return Some(joined(&pairs));
        }
        Command::Expose(ref items) | Command::Volume(ref items) => {
            let map = if matches!(command, Command::Expose(_)) { "ExposedPorts" } else { "Volumes" };
            items.iter().for_each(|item| config.put(map, item, json!({})));
            return Some(format!("[{:.1000}]", items.join(" ")));
        }
        Command::Maintainer(author) => {
            config.0.insert("author".to_owned(), json!(author));
            return None;
        }
        Command::Cmd(line) => {
            stage.has_command = true;
            config.set("ArgsEscaped", json!(true));
            ("Cmd", words(config, line))
        }
        Command::Entrypoint(line) => {
            if !stage.has_command {
                config.unset("Cmd");
            }
            ("Entrypoint", words(config, line))
        }
        Command::Shell(words) => ("Shell", json!(words)),
        Command::User(user) => ("User", json!(user)),
        Command::Stopsignal(signal) => ("StopSignal", json!(signal)),
        Command::Healthcheck(health) => ("Healthcheck", health),
        Command::Onbuild(trigger) => ("OnBuild", json!([config.list("OnBuild"), vec![trigger]].concat())),
        Command::Arg(_) | Command::Copy(_) | Command::Run(_) | Command::Workdir(_) => return None,
    };
    let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    config.set(name, value);
    (!matches!(name, "Healthcheck" | "OnBuild")).then_some(text)
}
