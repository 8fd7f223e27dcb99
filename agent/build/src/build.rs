//! One build: which stages it needs, in which order, and what comes of the last one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use agent_engine::container::Limits;
use agent_engine::content::Digest;
use agent_engine::image::{Credentials, Draft, Platform, PullError, Reference};
use agent_engine::{Building, Engine, EngineError};
use futures::FutureExt as _;
use futures::future::{BoxFuture, try_join_all};
use futures::stream::{FuturesUnordered, StreamExt as _};
use serde_json::{Value, json};
use tokio::net::UnixStream;

use crate::history;
use crate::language::lines::{Keyword, parse};
use crate::language::stages::{Stages, group};
use crate::language::{Fault, excerpt};
use crate::progress::{Outcome, Progress, Reporter};
use crate::stage::{Finished, Worker};

/// What whoever asked for a build has, and is asked for when it is needed.
pub trait Client: std::fmt::Debug + Send + Sync {
    /// Credentials for a registry.
    fn login(&self, registry: String) -> BoxFuture<'_, Option<Credentials>>;
    /// A secret by its id.
    fn secret(&self, id: String) -> BoxFuture<'_, Option<Vec<u8>>>;
    /// Whether it has an agent of `ssh` by this id.
    fn has_keys(&self, id: String) -> BoxFuture<'_, bool>;
    /// Passes a connection on to that agent, to its end.
    fn keys(&self, id: String, connection: UnixStream) -> BoxFuture<'_, ()>;
}

/// What is to be built, and how.
#[derive(Debug, Clone, Default)]
pub struct Request {
    /// The text of the Dockerfile.
    pub dockerfile: String,
    /// The files it may copy, as [`Building::take_in`] names them; none when there is no context.
    pub context: Option<Digest>,
    /// What other names stand for, instead of stages and images.
    pub contexts: BTreeMap<String, Source>,
    /// What the image is called afterwards.
    pub names: Vec<Reference>,
    /// Values of its arguments.
    pub arguments: BTreeMap<String, String>,
    /// Labels that the image gets, beside its own.
    pub labels: BTreeMap<String, String>,
    /// The stage to build, by name or number; the last one when it is empty.
    pub target: String,
    /// What the image is built for, one variant each; the host's own platform when there is none.
    pub platforms: Vec<Platform>,
    /// Look for newer images to begin with.
    pub pull: bool,
    /// Do every step, whether it was done before or not.
    pub no_cache: bool,
    /// The same for these stages only.
    pub no_cache_stages: BTreeSet<String>,
    /// `default`, `none`, `host` or the name of a network; empty as `default`.
    pub network: String,
    /// Names and addresses for `/etc/hosts` of steps.
    pub hosts: Vec<(String, String)>,
    /// Bytes of `/dev/shm` of steps.
    pub shm_size: Option<u64>,
    /// Steps may ask to run without confinement.
    pub insecure: bool,
    /// What one step may use.
    pub limits: Limits,
    /// Secrets by their ids; they are in no layer and in no key of the cache.
    pub secrets: BTreeMap<String, Vec<u8>>,
    /// Credentials by registry.
    pub logins: BTreeMap<String, Credentials>,
    /// Who is asked for what is in neither of them.
    pub client: Option<Arc<dyn Client>>,
    /// Whether stages that do not need each other are built side by side.
    pub parallel: bool,
}

/// What a name of a context stands for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// An image.
    Image(String),
    /// Files, as [`Building::take_in`] names them.
    Files(Digest),
}

/// What came of it.
#[derive(Debug, Clone)]
pub struct Built {
    /// The image's id.
    pub id: Digest,
    /// The digest of its configuration; of the first one, where there are several platforms.
    pub config: Digest,
    /// Steps there were, and how many of them had been done before.
    pub steps: (usize, usize),
}

/// Why there is no image.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// The Dockerfile makes no sense.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// A command of it failed.
    #[error("The command '{command}' returned a non-zero code: {code}")]
    Command {
        /// With its arguments.
        command: String,
        /// Its exit code.
        code: i32,
        /// Its line in the file.
        line: usize,
    },
    /// An instruction could not be carried out.
    #[error("{instruction}: {reason}")]
    Step {
        /// As it stands in the file.
        instruction: String,
        /// In words.
        reason: String,
        /// Its line in the file.
        line: usize,
    },
    /// The engine.
    #[error(transparent)]
    Engine(#[from] EngineError),
    /// Whoever asked for it has gone.
    #[error("the build was given up: nobody waits for it")]
    GivenUp,
}

impl BuildError {
    /// Where in the Dockerfile.
    #[must_use]
    pub fn line(&self) -> Option<usize> {
        match self {
            Self::Fault(fault) => Some(fault.line),
            Self::Command { line, .. } | Self::Step { line, .. } => Some(*line),
            Self::Engine(_) | Self::GivenUp => None,
        }
    }

    /// With the lines around it, for those who see no file.
    #[must_use]
    pub fn explain(&self, dockerfile: &str) -> String {
        match self.line() {
            Some(line) => format!("Dockerfile:{line}\n{}{self}", excerpt(dockerfile, line)),
            None => self.to_string(),
        }
    }
}

impl From<PullError> for BuildError {
    fn from(error: PullError) -> Self {
        Self::Engine(error.into())
    }
}

/// What all stages for one platform share.
#[derive(Debug)]
pub(crate) struct Shop {
    pub(crate) engine: Engine,
    pub(crate) building: Arc<Building>,
    pub(crate) request: Arc<Request>,
    pub(crate) platform: Platform,
    pub(crate) stages: Stages,
    pub(crate) escape: char,
    pub(crate) reporter: Reporter,
    /// The number of each stage's first step, in the order of the file.
    pub(crate) first_steps: BTreeMap<usize, usize>,
    /// Steps there are.
    pub(crate) steps: usize,
    /// Seconds since 1970: the time of files that are made anew.
    pub(crate) now: i64,
    /// What files are not younger than.
    pub(crate) epoch: Option<i64>,
}

impl Shop {
    /// The time that everything in the image is to have.
    pub(crate) fn epoch_ms(&self) -> Option<u64> {
        self.epoch.and_then(|seconds| u64::try_from(seconds).ok()).map(|seconds| seconds.saturating_mul(1000))
    }

    pub(crate) async fn login(&self, registry: &str) -> Option<Credentials> {
        match (self.request.logins.get(registry), &self.request.client) {
            (Some(known), _) => Some(known.clone()),
            (None, Some(client)) => client.login(registry.to_owned()).await,
            (None, None) => None,
        }
    }

    pub(crate) async fn secret(&self, id: &str) -> Option<Vec<u8>> {
        match (self.request.secrets.get(id), &self.request.client) {
            (Some(known), _) => Some(known.clone()),
            (None, Some(client)) => client.secret(id.to_owned()).await,
            (None, None) => None,
        }
    }
}

/// Reads a list such as `linux/amd64,linux/arm64`; a platform that is named twice counts once.
///
/// # Errors
/// In words, when one is invalid or there are too many.
pub fn platforms(list: &str) -> Result<Vec<Platform>, String> {
    const MOST: usize = 32;
    let named = list.split(',').map(str::trim).filter(|text| !text.is_empty());
    let all: Result<BTreeSet<Platform>, _> = named.map(str::parse).collect();
    match all.map_err(|error| error.to_string())? {
        all if all.len() > MOST => Err(format!("a build is for at most {MOST} platforms")),
        all => Ok(all.into_iter().collect()),
    }
}

/// The images that a build begins with, as they are written: what these want to be done may copy anything.
#[must_use]
pub fn bases(dockerfile: &str) -> Vec<String> {
    let instructions = parse(dockerfile).map(|file| file.instructions).unwrap_or_default();
    let (mut names, mut bases) = (Vec::new(), Vec::new());
    for from in instructions.iter().filter(|instruction| instruction.keyword == Keyword::From) {
        let words: Vec<&str> = from.text.split_whitespace().collect();
        if let Some(base) =
            words.first().filter(|base| **base != "scratch" && !names.contains(&base.to_lowercase()))
        {
            bases.push((*base).to_owned());
        }
        names.extend(words.get(2).map(|name| name.to_lowercase()));
    }
    bases
}

/// The paths of the context that a build copies or mounts; `None` when it may be anything.
#[must_use]
pub fn context_paths(dockerfile: &str) -> Option<Vec<String>> {
    let mut paths = Vec::new();
    for instruction in parse(dockerfile).ok()?.instructions {
        let flag = |name: &str| {
            instruction.flags.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str())
        };
        match instruction.keyword {
            Keyword::Onbuild => return None,
            Keyword::Run if instruction.original.contains("--mount") => return None,
            Keyword::Add | Keyword::Copy if flag("from").is_none() => {
                let words: Vec<String> = match serde_json::from_str(&instruction.text) {
                    Ok(words) => words,
                    Err(_) => instruction.text.split_whitespace().map(str::to_owned).collect(),
                };
                let sources = words.split_last().map(|(_, sources)| sources).unwrap_or_default();
                for source in
                    sources.iter().filter(|source| !source.starts_with("<<") && !source.contains("://"))
                {
                    let path = source.trim_start_matches("./").trim_matches('/');
                    if matches!(path, "" | "." | "*")
                        || source.contains(['$', '"', '\'', '\\'])
                        || source.contains("..")
                    {
                        return None;
                    }
                    paths.push(path.to_owned());
                }
            }
            _ => {}
        }
    }
    Some(paths)
}

/// Builds an image. `building` has taken in the context.
///
/// # Errors
/// [`BuildError`]; no image is made then, and steps that were done are kept in the cache.
pub async fn build(
    engine: &Engine,
    building: Building,
    request: Request,
    reporter: Reporter,
) -> Result<Built, BuildError> {
    let left = reporter.clone();
    tokio::select! {
        built = work(engine, building, request, reporter).boxed() => built,
        () = left.left() => Err(BuildError::GivenUp),
    }
}

async fn work(
    engine: &Engine,
    building: Building,
    request: Request,
    reporter: Reporter,
) -> Result<Built, BuildError> {
    let file = parse(&request.dockerfile)?;
    let platforms =
        if request.platforms.is_empty() { vec![Platform::host()] } else { request.platforms.clone() };
    let (mut plans, mut steps) = (Vec::new(), 0);
    for platform in platforms {
        let stages = group(&file, &|name| given(&request, &platform, name))?;
        let target = stages.target(&request.target)?;
        let mut first_steps = BTreeMap::new();
        for stage in stages.needed(target) {
            first_steps.insert(stage, steps + 1);
            steps += stages.stages[stage].instructions.len();
        }
        plans.push((platform, stages, target, first_steps));
    }
    let epoch = request.arguments.get("SOURCE_DATE_EPOCH").map(|text| {
        text.parse::<i64>()
            .map_err(|_| Fault::new(1, format!("SOURCE_DATE_EPOCH: {text:?} is no number of seconds")))
    });
    let epoch = epoch.transpose()?;
    let now = epoch.unwrap_or_else(|| jiff::Timestamp::now().as_second());
    let (building, request) = (Arc::new(building), Arc::new(request));
    let variants = plans.into_iter().map(|(platform, stages, target, first_steps)| {
        let shop = Shop {
            engine: engine.clone(),
            building: Arc::clone(&building),
            request: Arc::clone(&request),
            platform,
            stages,
            escape: file.escape,
            reporter: reporter.clone(),
            first_steps,
            steps,
            now,
            epoch,
        };
        variant(Arc::new(shop), target)
    });
    let (drafts, cached): (Vec<Draft>, Vec<usize>) = try_join_all(variants).await?.into_iter().unzip();
    let config = Digest::of(drafts.first().map(Draft::document).unwrap_or_default().to_string().as_bytes());
    let id = building.finish(&drafts, &request.names).await?;
    Ok(Built { id, config, steps: (steps, cached.iter().sum()) })
}

/// The image for one platform, and how many of its steps were cached.
async fn variant(shop: Arc<Shop>, target: usize) -> Result<(Draft, usize), BuildError> {
    let (last, cached) = all(&shop, target).await?;
    let mut draft = Draft { config: last.config, layers: last.layers };
    // A last stage `FROM --platform=$BUILDPLATFORM` still makes an image for the platform that was asked for.
    if !shop.request.platforms.is_empty() && !shop.platform.admits(&draft.platform()) {
        draft.set_platform(&shop.platform);
    }
    history::date(&mut draft.config, shop.epoch_ms());
    label(&mut draft, &shop.request.labels);
    Ok((draft, cached))
}

/// Builds the needed stages, each as soon as those it needs are there; answers the target.
async fn all(shop: &Arc<Shop>, target: usize) -> Result<(Finished, usize), BuildError> {
    let (mut waiting, mut done, mut cached) =
        (shop.stages.needed(target), BTreeMap::<usize, Arc<Finished>>::new(), 0);
    let mut working = FuturesUnordered::new();
    loop {
        let ready: Vec<usize> = waiting
            .iter()
            .copied()
            .filter(|stage| shop.stages.stages[*stage].needs.iter().all(|need| done.contains_key(need)))
            .collect();
        for stage in ready {
            if !shop.request.parallel && !working.is_empty() {
                break;
            }
            waiting.remove(&stage);
            let worker = Worker::new(Arc::clone(shop), stage, done.clone());
            working.push(async move { (stage, worker.work().await) });
        }
        let Some((stage, finished)) = working.next().await else { break };
        let finished = finished?;
        cached += finished.cached;
        done.insert(stage, Arc::new(finished));
    }
    let finished = done.remove(&target).map(Arc::unwrap_or_clone);
    let finished = finished.ok_or_else(|| Fault::new(1, "the stage to build needs itself"))?;
    Ok((finished, cached))
}

fn label(draft: &mut Draft, labels: &BTreeMap<String, String>) {
    let config = draft.config.entry("config").or_insert_with(|| json!({}));
    for (name, value) in labels {
        let known = config.get_mut("Labels").and_then(Value::as_object_mut);
        match known {
            Some(known) => drop(known.insert(name.clone(), json!(value))),
            None => config["Labels"] = json!({ name: value }),
        }
    }
}

/// The value of an argument that somebody gave, or that every build has.
pub(crate) fn given(request: &Request, target: &Platform, name: &str) -> Option<String> {
    let platform = if name.starts_with("TARGET") { target.clone() } else { Platform::host() };
    request.arguments.get(name).cloned().or_else(|| match name {
        "TARGETPLATFORM" | "BUILDPLATFORM" => Some(platform.to_string()),
        "TARGETOS" | "BUILDOS" => Some(platform.os),
        "TARGETARCH" | "BUILDARCH" => Some(platform.architecture),
        "TARGETVARIANT" | "BUILDVARIANT" => Some(platform.variant),
        "TARGETSTAGE" => {
            Some(if request.target.is_empty() { "default".to_owned() } else { request.target.clone() })
        }
        _ => None,
    })
}

/// Tells that a step failed, before the error goes its way.
pub(crate) async fn failed(reporter: &Reporter, step: usize, error: &BuildError) {
    reporter.tell(Progress::Ended { step, outcome: Outcome::Failed(error.to_string()) }).await;
}
