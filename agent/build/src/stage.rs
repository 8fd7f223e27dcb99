//! One stage: an image in the making, and one instruction after the other that changes it.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_engine::EngineError;
use agent_engine::content::Digest;
use agent_engine::image::{Draft, DraftLayer, Image, Platform, PullOptions, PullProgress, Reference};
use serde_json::{Map, Value, json};

use crate::build::{BuildError, Shop, Source, failed, given};
use crate::history;
use crate::language::Fault;
use crate::language::command::{self, Command, Line};
use crate::language::lines::{Instruction, instruction};
use crate::language::stages::{Base, meant};
use crate::progress::{Outcome, Progress};

/// Arguments that every build has without declaring them; they change nothing that is kept.
pub(crate) const PROXIES: [&str; 10] = [
    "HTTP_PROXY",
    "http_proxy",
    "HTTPS_PROXY",
    "https_proxy",
    "FTP_PROXY",
    "ftp_proxy",
    "NO_PROXY",
    "no_proxy",
    "ALL_PROXY",
    "all_proxy",
];

/// Where programs are looked for in an image that says nothing.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// What a stage came to.
#[derive(Debug, Clone, Default)]
pub(crate) struct Finished {
    /// The image's whole configuration, but for its layers.
    pub(crate) config: Map<String, Value>,
    pub(crate) layers: Vec<DraftLayer>,
    arguments: BTreeMap<String, String>,
    /// Steps that had been done before.
    pub(crate) cached: usize,
}

#[derive(Debug)]
pub(crate) struct Worker {
    pub(crate) shop: Arc<Shop>,
    number: usize,
    done: BTreeMap<usize, Arc<Finished>>,
    pub(crate) draft: Draft,
    /// Declared, and with a value.
    pub(crate) arguments: BTreeMap<String, String>,
    /// It says itself what its containers run.
    has_command: bool,
    cached: usize,
    pub(crate) step: usize,
}

/// Whether a step was done, or found in the cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Work {
    Done,
    Cached,
}

impl Worker {
    pub(crate) fn new(shop: Arc<Shop>, number: usize, done: BTreeMap<usize, Arc<Finished>>) -> Self {
        let step = shop.first_steps.get(&number).copied().unwrap_or(1);
        let (draft, arguments) = (Draft::default(), BTreeMap::new());
        Self { shop, number, done, draft, arguments, has_command: false, cached: 0, step }
    }

    pub(crate) async fn work(mut self) -> Result<Finished, BuildError> {
        let shop = Arc::clone(&self.shop);
        let stage = &shop.stages.stages[self.number];
        let count = stage.instructions.len();
        let platform =
            if shop.request.platforms.len() > 1 { format!("{} ", shop.platform) } else { String::new() };
        let name = match &stage.name {
            Some(name) => format!("{name} "),
            None if shop.stages.stages.len() > 1 => format!("stage-{} ", self.number),
            None => String::new(),
        };
        for (place, instruction) in stage.instructions.iter().enumerate() {
            let title = format!("[{platform}{name}{}/{count}] {}", place + 1, instruction.original);
            let (step, text) = (self.step, instruction.original.clone());
            shop.reporter
                .tell(Progress::Started { step, steps: shop.steps, instruction: text, name: title })
                .await;
            let done = match place {
                0 => self.begin(&stage.base, instruction).await,
                _ => self.carry_out(instruction).await,
            };
            let work = match done {
                Ok(work) => work,
                Err(error) => {
                    failed(&shop.reporter, step, &error).await;
                    return Err(error);
                }
            };
            let id: String =
                Digest::of(self.draft.document().to_string().as_bytes()).hex().chars().take(12).collect();
            let outcome = match work {
                Work::Done => Outcome::Done(id),
                Work::Cached => {
                    self.cached += 1;
                    Outcome::Cached(id)
                }
            };
            shop.reporter.tell(Progress::Ended { step, outcome }).await;
            self.step += 1;
        }
        let Draft { config, layers } = self.draft;
        Ok(Finished { config, layers, arguments: self.arguments, cached: self.cached })
    }

    /// FROM, and what the image wants to be done by those who build on it.
    async fn begin(&mut self, base: &Base, from: &Instruction) -> Result<Work, BuildError> {
        let stage = &self.shop.stages.stages[self.number];
        let platform: Platform = match stage.platform.as_deref() {
            Some(text) => text.parse().map_err(|error| Fault::new(from.line, format!("{error}")))?,
            None => self.shop.platform.clone(),
        };
        match base {
            Base::Stage(number) => {
                if let Some(finished) = self.done.get(number).cloned() {
                    self.draft = Draft { config: finished.config.clone(), layers: finished.layers.clone() };
                    self.arguments = finished.arguments.clone();
                }
            }
            Base::Scratch => {
                self.draft.set_platform(&platform);
                self.config().insert("Env".to_owned(), json!([format!("PATH={PATH}")]));
                self.config().insert("WorkingDir".to_owned(), json!("/"));
            }
            Base::Image(name) => {
                let name = match self.shop.request.contexts.get(name) {
                    Some(Source::Image(image)) => image.clone(),
                    Some(Source::Files(tree)) => {
                        let why =
                            format!("{name} is a context of files ({tree}), and no image to begin with");
                        return Err(Fault::new(from.line, why).into());
                    }
                    None => name.clone(),
                };
                let image = self.image(&name, &platform).await.map_err(|error| self.at(from, error))?;
                self.draft = self.shop.building.base(&image).await?;
            }
        }
        let triggers = self.config().remove("OnBuild").unwrap_or_default();
        for trigger in triggers.as_array().into_iter().flatten().filter_map(Value::as_str) {
            let mut trigger = instruction(trigger, from.line, '\\')?;
            trigger.original = format!("{} (ONBUILD of the image)", trigger.original);
            self.shop.reporter.tell(Progress::Note { step: self.step, text: trigger.original.clone() }).await;
            Box::pin(self.carry_out(&trigger)).await?;
        }
        self.has_command = false;
        Ok(Work::Done)
    }

    /// An image of this host, pulled if it is not here or a newer one is wanted.
    async fn image(&self, name: &str, platform: &Platform) -> Result<Image, EngineError> {
        let reference: Reference = name
            .parse()
            .map_err(|error| EngineError::Invalid { field: "image", rule: format!("{name}: {error}") })?;
        let images = self.shop.engine.images();
        if !self.shop.request.pull
            && let Some(image) = images.get_found(name).await?
            && let Some(image) = self.shop.building.variant(image, platform).await?
        {
            return Ok(image);
        }
        let login = self.shop.login(reference.domain()).await;
        let (reporter, step) = (self.shop.reporter.clone(), self.step);
        reporter.mention(Progress::Note { step, text: format!("pulling {reference}") });
        let hear = |progress: PullProgress| {
            if let PullProgress::Layer { digest, step: agent_engine::image::LayerStep::Done } = progress {
                reporter.mention(Progress::Note { step, text: format!("{}: pulled", &digest.hex()[..12]) });
            }
        };
        let options = PullOptions { login, platform: Some(platform.clone()), ..PullOptions::default() };
        let pulled =
            self.shop.building.variant(images.pull(&reference, &options, hear).await?, platform).await?;
        pulled.ok_or_else(|| EngineError::NoSuchImage(format!("{name} ({platform})")))
    }

    pub(crate) fn at(&self, instruction: &Instruction, error: impl std::fmt::Display) -> BuildError {
        let (line, text) = (instruction.line, instruction.original.clone());
        BuildError::Step { instruction: text, reason: error.to_string(), line }
    }

    /// The member `config` of the image's configuration.
    pub(crate) fn config(&mut self) -> &mut Map<String, Value> {
        let config = self.draft.config.entry("config").or_insert_with(|| json!({}));
        if !config.is_object() {
            *config = json!({});
        }
        // It is one by now.
        static_object(config)
    }

    pub(crate) fn text(&self, name: &str) -> String {
        let value = self.draft.config.get("config").and_then(|config| config.get(name));
        value.and_then(Value::as_str).unwrap_or_default().to_owned()
    }

    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        let value = self.draft.config.get("config").and_then(|config| config.get(name));
        value.and_then(|value| serde_json::from_value(value.clone()).ok()).unwrap_or_default()
    }

    pub(crate) fn working_dir(&self) -> String {
        let set = self.text("WorkingDir");
        if set.is_empty() { "/".to_owned() } else { set }
    }

    pub(crate) fn shell(&self) -> Vec<String> {
        let shell = self.list("Shell");
        if shell.is_empty() { vec!["/bin/sh".to_owned(), "-c".to_owned()] } else { shell }
    }

    /// The value that a variable has at this place: that of the last ARG or ENV.
    pub(crate) fn value(&self, name: &str) -> Option<String> {
        let variables = self.list("Env");
        let own =
            variables.iter().filter_map(|entry| entry.split_once('=')).find(|(known, _)| *known == name);
        self.arguments.get(name).cloned().or_else(|| own.map(|(_, value)| value.to_owned()))
    }

    pub(crate) fn uses_cache(&self) -> bool {
        let (request, stage) = (&self.shop.request, &self.shop.stages.stages[self.number]);
        let is_named = |name: &String| request.no_cache_stages.contains(name);
        !request.no_cache && !stage.name.as_ref().is_some_and(is_named)
    }

    /// The layers that a name after `from` stands for: those of a stage, of an image, or a context.
    pub(crate) async fn source(&self, from: Option<&str>) -> Result<Vec<Digest>, EngineError> {
        let Some(from) = from else {
            return Ok(self.shop.request.context.iter().cloned().collect());
        };
        if let Some(stage) = meant(from, &self.shop.stages.stages, self.number) {
            let stage = self.done.get(&stage);
            return Ok(stage
                .map(|stage| stage.layers.iter().map(|layer| layer.diff_id.clone()).collect())
                .unwrap_or_default());
        }
        match self.shop.request.contexts.get(from) {
            Some(Source::Files(tree)) => Ok(vec![tree.clone()]),
            Some(Source::Image(image)) => {
                Ok(self.shop.building.base(&self.image(image, &self.shop.platform).await?).await?.diff_ids())
            }
            None if from == "scratch" => Ok(Vec::new()),
            None => {
                Ok(self.shop.building.base(&self.image(from, &self.shop.platform).await?).await?.diff_ids())
            }
        }
    }

    /// Adds a line to the image's history; `made_ms` is when its layer was made, if it has one.
    pub(crate) fn note(&mut self, made_by: &str, made_ms: Option<u64>) {
        let made_ms = made_ms.map(|made_ms| self.shop.epoch_ms().unwrap_or(made_ms));
        history::add(&mut self.draft.config, made_by, made_ms);
    }

    async fn carry_out(&mut self, instruction: &Instruction) -> Result<Work, BuildError> {
        let values = |name: &str| self.value(name);
        let command = command::read(instruction, self.shop.escape, &values)?;
        let done = match command {
            Command::Run(run) => return self.run(instruction, run).await,
            Command::Copy(copy) => return self.copy(instruction, copy).await,
            Command::Workdir(path) => return self.go_to(instruction, &path).await,
            Command::Arg(arguments) => self.declare(arguments),
            other => self.configure(other),
        };
        let made_by = if done.is_empty() { instruction.original.clone() } else { done };
        self.note(&made_by, None);
        Ok(Work::Done)
    }

    fn declare(&mut self, arguments: Vec<(String, Option<String>)>) -> String {
        let mut told = Vec::new();
        for (name, default) in arguments {
            let before = self.shop.stages.arguments.iter().rfind(|(known, _)| *known == name);
            let inherited = || before.and_then(|(_, value)| value.clone());
            let value = given(&self.shop.request, &self.shop.platform, &name).or(default).or_else(inherited);
            told.push(value.as_ref().map_or_else(|| name.clone(), |value| format!("{name}={value}")));
            if let Some(value) = value {
                self.arguments.insert(name, value);
            }
        }
        format!("ARG {}", told.join(" "))
    }

    /// What only changes how containers are run.
    fn configure(&mut self, command: Command) -> String {
        match command {
            Command::Env(pairs) => {
                let mut all = self.list("Env");
                for (name, value) in &pairs {
                    self.arguments.remove(name);
                    let entry = format!("{name}={value}");
                    let known = all.iter_mut().find(|known| known.split('=').next() == Some(name.as_str()));
                    match known {
                        Some(known) => *known = entry,
                        None => all.push(entry),
                    }
                }
                self.config().insert("Env".to_owned(), json!(all));
                format!("ENV {}", joined(&pairs))
            }
            Command::Label(pairs) => {
                for (name, value) in &pairs {
                    self.put("Labels", name, json!(value));
                }
                format!("LABEL {}", joined(&pairs))
            }
            Command::Maintainer(who) => {
                self.draft.config.insert("author".to_owned(), json!(who));
                format!("MAINTAINER {who}")
            }
            Command::Cmd(_) | Command::Entrypoint(_) | Command::Shell(_) => self.set_program(command),
            Command::Expose(ports) => {
                ports.iter().for_each(|port| self.put("ExposedPorts", port, json!({})));
                format!("EXPOSE [{}]", ports.join(" "))
            }
            Command::Volume(paths) => {
                paths.iter().for_each(|path| self.put("Volumes", path, json!({})));
                format!("VOLUME [{}]", paths.join(" "))
            }
            Command::User(user) => {
                self.config().insert("User".to_owned(), json!(user));
                format!("USER {user}")
            }
            Command::Stopsignal(signal) => {
                self.config().insert("StopSignal".to_owned(), json!(signal));
                format!("STOPSIGNAL {signal}")
            }
            Command::Healthcheck(health) => {
                self.config().insert("Healthcheck".to_owned(), health);
                String::new()
            }
            Command::Onbuild(trigger) => {
                let mut all = self.list("OnBuild");
                all.push(trigger.clone());
                self.config().insert("OnBuild".to_owned(), json!(all));
                format!("ONBUILD {trigger}")
            }
            Command::Arg(_) | Command::Copy(_) | Command::Run(_) | Command::Workdir(_) => String::new(),
        }
    }

    /// What a container runs.
    fn set_program(&mut self, command: Command) -> String {
        let words = |worker: &Self, line: Line| match line {
            Line::Words(words) => words,
            Line::Shell(text) if text.is_empty() => Vec::new(),
            Line::Shell(text) => [worker.shell(), vec![text]].concat(),
        };
        match command {
            Command::Cmd(line) => {
                let words = words(self, line);
                self.has_command = true;
                self.config().insert("ArgsEscaped".to_owned(), json!(true));
                self.config().insert("Cmd".to_owned(), json!(words));
                format!("CMD {}", json!(words))
            }
            Command::Entrypoint(line) => {
                let words = words(self, line);
                self.config().insert("Entrypoint".to_owned(), json!(words));
                if !self.has_command {
                    self.config().remove("Cmd");
                }
                format!("ENTRYPOINT {}", json!(words))
            }
            Command::Shell(words) => {
                self.config().insert("Shell".to_owned(), json!(words));
                format!("SHELL {}", json!(words))
            }
            _ => String::new(),
        }
    }

    fn put(&mut self, map: &str, name: &str, value: Value) {
        let entry = self.config().entry(map).or_insert_with(|| json!({}));
        match entry.as_object_mut() {
            Some(known) => drop(known.insert(name.to_owned(), value)),
            None => *entry = json!({ name: value }),
        }
    }

    /// The variables that a step's program finds beside the image's.
    pub(crate) fn environment(&self) -> (Vec<String>, Vec<String>) {
        let declared = self.arguments.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let proxies = PROXIES.iter().filter(|name| !self.arguments.contains_key(**name));
        let proxies =
            proxies.filter_map(|name| Some(format!("{name}={}", self.shop.request.arguments.get(*name)?)));
        (declared, proxies.collect())
    }
}

/// `ENV` and `LABEL` as histories have them.
fn joined(pairs: &[(String, String)]) -> String {
    pairs.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" ")
}

fn static_object(value: &mut Value) -> &mut Map<String, Value> {
    match value {
        Value::Object(object) => object,
        other => {
            *other = Value::Object(Map::new());
            static_object(other)
        }
    }
}
