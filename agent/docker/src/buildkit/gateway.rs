//! What a client asks that carries out a build itself, as `buildx` does: it has the Dockerfile solved, and returns the result.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::pin::Pin;
use std::sync::Arc;

use agent_build::{
    Client as _, Remote, Reporter, Request as BuildRequest, Source, bases, context_paths, fetch_context,
};
use agent_engine::Building;
use agent_engine::content::Digest;
use agent_engine::image::{PullOptions, Reference};
use bollard_buildkit_proto::moby::buildkit::v1::apicaps::ApiCap;
use bollard_buildkit_proto::moby::buildkit::v1::frontend::llb_bridge_server::LlbBridge;
use bollard_buildkit_proto::moby::buildkit::v1::frontend::{
    EvaluateRequest, EvaluateResponse, ExecMessage, InputsRequest, InputsResponse, NewContainerRequest,
    NewContainerResponse, PingRequest, PongResponse, ReadDirRequest, ReadDirResponse, ReadFileRequest,
    ReadFileResponse, Ref, ReleaseContainerRequest, ReleaseContainerResponse, ResolveImageConfigRequest,
    ResolveImageConfigResponse, ResolveSourceMetaRequest, ResolveSourceMetaResponse, Result as Solved,
    ReturnRequest, ReturnResponse, SolveRequest, SolveResponse, StatFileRequest, StatFileResponse,
    WarnRequest, WarnResponse, result,
};
use futures::Stream;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::BuildKit;
use super::contexts::Context;
use super::control::worker;
use super::files::{Wanted, list};
use super::job::Job;
use super::session::{Asked, Session};

/// What of the interface there is.
const CAPABILITIES: [&str; 14] = [
    "solve.base",
    "solve.inlinereturn",
    "resolveimage",
    "resolveimage.resolvemode",
    "importcaches",
    "return",
    "returnmap",
    "proto.refarray",
    "reference.output",
    "frontend.caps",
    "frontend.inputs",
    "gateway.solve.metadata",
    "gateway.solve.evaluate",
    "gateway.evaluate",
];
/// Longest Dockerfile, in bytes.
const MOST: u64 = 4 << 20;

type Attributes = HashMap<String, String>;

fn absent<T>(what: &str) -> Result<T, Status> {
    Err(Status::unimplemented(format!("{what} is not here: images are built from Dockerfiles")))
}

impl BuildKit {
    async fn job<T>(&self, request: &Request<T>) -> Result<Arc<Job>, Status> {
        let id = request.metadata().get("buildkit-controlapi-buildid").and_then(|id| id.to_str().ok());
        self.jobs.find(id.ok_or_else(|| Status::invalid_argument("the call names no build"))?).await
    }

    /// Whether an image that a build begins with has instructions for it, or may have them, since it is not here yet.
    async fn wants_anything(&self, dockerfile: &str) -> bool {
        for base in bases(dockerfile) {
            let image = self.engine.images().get_found(&base).await.ok().flatten();
            if image.is_none_or(|image| image.config.raw.contains("\"OnBuild\":[")) {
                return true;
            }
        }
        false
    }

    /// Builds a Dockerfile; answers the client's name for the image, and its configuration.
    pub(super) async fn build(
        &self,
        job: &Arc<Job>,
        attributes: &Attributes,
    ) -> Result<(String, Vec<u8>), Status> {
        let session = self.sessions.find(&job.session).await;
        let session =
            session.ok_or_else(|| Status::unavailable("the build names no session that is open"))?;
        if let Some(call) = attributes.get("requestid") {
            return Err(Status::unimplemented(format!("--call {call} is not answered here")));
        }
        let building = self.engine.building();
        let Given { dockerfile, tree, kept } = self.given(job, &building, &session, attributes).await?;
        let session = session.channel;
        let mut request = request(attributes)?;
        if request.platforms.len() > 1
            && job.exporters.iter().any(|to| matches!(to.r#type.as_str(), "local" | "tar"))
        {
            return Err(Status::unimplemented(
                "--output type=local and type=tar take one platform per build",
            ));
        }
        request.contexts = named_contexts(&building, &session, attributes).await?;
        request.insecure = job.entitlements.iter().any(|name| name == "security.insecure");
        request.client = Some(Arc::new(Asked(session)));
        (request.context, request.dockerfile) = (tree, dockerfile.clone());
        let (reporter, progress) = Reporter::new();
        let (built, ()) =
            tokio::join!(agent_build::build(&self.engine, building, request, reporter), job.follow(progress));
        // The client's directory is there for the next build from now on.
        drop(kept);
        let built = built.map_err(|error| Status::unknown(error.explain(&dockerfile)))?;
        let image = self.engine.images().get_found(&built.id.to_string()).await;
        let config = image.ok().flatten().map(|image| image.config.raw.into_bytes()).unwrap_or_default();
        Ok((job.keep(built.id), config))
    }

    /// Has the files that a build needs, from the client or from the address that it names.
    async fn given(
        &self,
        job: &Arc<Job>,
        building: &Building,
        session: &Session,
        attributes: &Attributes,
    ) -> Result<Given, Status> {
        let given = |name: &str| attributes.get(name).map(String::as_str).filter(|value| !value.is_empty());
        let client = &session.channel;
        if let Some(address) = given("context") {
            let mut step = job.step(&format!("[internal] load remote build context {address}"));
            let token = Asked(client.clone()).secret("GIT_AUTH_TOKEN".to_owned()).await;
            let brought = fetch_context(&self.engine, building, address, token.as_deref()).await;
            let brought = brought.map_err(|error| {
                step.fail(&error.to_string());
                Status::unknown(error.to_string())
            })?;
            let tree = match brought {
                Remote::Dockerfile(dockerfile) => return Ok(Given { dockerfile, tree: None, kept: None }),
                Remote::Files(tree) => tree,
            };
            // The Dockerfile may be the client's all the same.
            let dockerfile = match given("dockerfilekey") {
                Some(_) => definition(job, building, client, attributes).await?.0,
                None => {
                    let file = given("filename").unwrap_or("Dockerfile");
                    read(building, &tree, file).await?.ok_or_else(|| missing(file))?
                }
            };
            return Ok(Given { dockerfile, tree: Some(tree), kept: None });
        }
        let (dockerfile, ignored) = definition(job, building, client, attributes).await?;
        let directory = given("contextkey").unwrap_or("context");
        let exclude = dockerignore::lines(&ignored.unwrap_or_default());
        let _step = job.step("[internal] load build context");
        let only = if self.wants_anything(&dockerfile).await { None } else { context_paths(&dockerfile) };
        if only.as_ref().is_some_and(Vec::is_empty) {
            return Ok(Given { dockerfile, tree: None, kept: None });
        }
        let wanted = Wanted { directory, only: &only.unwrap_or_default(), exclude: &exclude };
        let key = match session.key.as_str() {
            "" => String::new(),
            key => format!("{key} {directory}"),
        };
        let kept = self.contexts.bring(&self.engine, client.clone(), key, &wanted).await?;
        Ok(Given { dockerfile, tree: Some(kept.tree.clone()), kept: Some(kept) })
    }
}

/// What a build works on.
struct Given {
    dockerfile: String,
    tree: Option<Digest>,
    /// Keeps the client's directory, also for the next build.
    kept: Option<Context>,
}

fn missing(file: &str) -> Status {
    Status::not_found(format!("failed to read dockerfile: open {file}: no such file or directory"))
}

/// The Dockerfile, and what its context leaves out.
async fn definition(
    job: &Arc<Job>,
    building: &Building,
    session: &Channel,
    attributes: &Attributes,
) -> Result<(String, Option<String>), Status> {
    let given = |name: &str| attributes.get(name).map(String::as_str).filter(|value| !value.is_empty());
    let file = given("filename").unwrap_or("Dockerfile");
    let directory = given("dockerfilekey").unwrap_or("dockerfile");
    let (dockerfile, mut ignored) = {
        let _step = job.step(&format!("[internal] load build definition from {file}"));
        let names = [file.to_owned(), format!("{file}.dockerignore")];
        let tree = take_in(building, session, Wanted { directory, only: &names, exclude: &[] }).await?;
        let text = read(building, &tree, file).await?.ok_or_else(|| missing(file))?;
        (text, read(building, &tree, &names[1]).await?)
    };
    let directory = given("contextkey").unwrap_or("context");
    if ignored.is_none() {
        let _step = job.step("[internal] load .dockerignore");
        let names = [".dockerignore".to_owned()];
        let tree = take_in(building, session, Wanted { directory, only: &names, exclude: &[] }).await?;
        ignored = read(building, &tree, &names[0]).await?;
    }
    Ok((dockerfile, ignored))
}

/// What `--build-context` names.
async fn named_contexts(
    building: &Building,
    session: &Channel,
    attributes: &Attributes,
) -> Result<BTreeMap<String, Source>, Status> {
    let mut contexts = BTreeMap::new();
    for (name, value) in
        attributes.iter().filter_map(|(key, value)| Some((key.strip_prefix("context:")?, value)))
    {
        let source = match value.split_once(':') {
            Some(("docker-image", image)) => Source::Image(image.trim_start_matches('/').to_owned()),
            Some(("local", directory)) => {
                Source::Files(take_in(building, session, Wanted { directory, ..Wanted::default() }).await?)
            }
            _ => {
                return Err(Status::unimplemented(format!(
                    "the context {name} is {value}: there are images and directories"
                )));
            }
        };
        contexts.insert(name.to_owned(), source);
    }
    Ok(contexts)
}

/// What is asked for, but for files.
fn request(attributes: &Attributes) -> Result<BuildRequest, Status> {
    let mut request = BuildRequest { parallel: true, ..BuildRequest::default() };
    for (key, value) in attributes {
        match key.split_once(':').unwrap_or((key, "")) {
            ("build-arg", name) => drop(request.arguments.insert(name.to_owned(), value.clone())),
            ("label", name) => drop(request.labels.insert(name.to_owned(), value.clone())),
            ("target", "") => request.target.clone_from(value),
            ("no-cache", "") if value.is_empty() => request.no_cache = true,
            ("no-cache", "") => {
                request.no_cache_stages = value.split(',').map(str::to_owned).collect::<BTreeSet<_>>();
            }
            ("image-resolve-mode", "") => request.pull = value == "pull",
            ("force-network-mode", "") => request.network.clone_from(value),
            ("shm-size", "") => request.shm_size = value.parse().ok(),
            ("add-hosts", "") => {
                let hosts = value.split(',').filter_map(|host| host.split_once('='));
                request.hosts = hosts.map(|(name, ip)| (name.to_owned(), ip.to_owned())).collect();
            }
            ("platform", "") => {
                request.platforms = agent_build::platforms(value).map_err(Status::invalid_argument)?;
            }
            _ => {}
        }
    }
    Ok(request)
}

async fn take_in(building: &Building, session: &Channel, wanted: Wanted<'_>) -> Result<Digest, Status> {
    let listing = list(session.clone(), &wanted).await?;
    let all = vec![true; listing.files.len()];
    let archive = listing.receive(all);
    building
        .take_in(archive)
        .await
        .map_err(|error| Status::unknown(format!("the files of the build: {error}")))
}

async fn read(building: &Building, tree: &Digest, path: &str) -> Result<Option<String>, Status> {
    let failed = |error: String| Status::unknown(error);
    let tree = building.tree(std::slice::from_ref(tree)).await.map_err(|error| failed(error.to_string()))?;
    let Some(tree) = tree else { return Ok(None) };
    let bytes = tree.read(path.as_bytes(), MOST).map_err(|error| failed(error.to_string()))?;
    let text = bytes.map(String::from_utf8).transpose();
    text.map_err(|_| failed(format!("{path} is no text in UTF-8")))
}

#[tonic::async_trait]
impl LlbBridge for BuildKit {
    async fn ping(&self, _: Request<PingRequest>) -> Result<Response<PongResponse>, Status> {
        let capability = |id: &&str| ApiCap { id: (*id).to_owned(), enabled: true, ..ApiCap::default() };
        let frontend_api_caps = CAPABILITIES.iter().map(capability).collect();
        Ok(Response::new(PongResponse {
            frontend_api_caps,
            llb_caps: Vec::new(),
            workers: vec![worker(self)],
        }))
    }

    async fn solve(&self, request: Request<SolveRequest>) -> Result<Response<SolveResponse>, Status> {
        let job = self.job(&request).await?;
        let request = request.into_inner();
        if request.frontend != "dockerfile.v0" {
            return absent("a definition of the client's own");
        }
        let (id, config) = self.build(&job, &request.frontend_opt).await?;
        let metadata = HashMap::from([("containerimage.config".to_owned(), config)]);
        let result = Some(result::Result::Ref(Ref { id: id.clone(), def: None }));
        let solved = Solved { metadata, result, ..Solved::default() };
        Ok(Response::new(SolveResponse { r#ref: id, result: Some(solved) }))
    }

    async fn r#return(&self, request: Request<ReturnRequest>) -> Result<Response<ReturnResponse>, Status> {
        let job = self.job(&request).await?;
        let ReturnRequest { result, error } = request.into_inner();
        job.give_back(match (error, result.and_then(|result| result.result)) {
            (Some(error), _) => Err(Status::new(error.code.into(), error.message)),
            (None, Some(result::Result::Ref(one))) => Ok(one.id),
            (None, Some(result::Result::RefDeprecated(id))) => Ok(id),
            (None, Some(result::Result::Refs(several))) => {
                Ok(several.refs.into_values().map(|one| one.id).next().unwrap_or_default())
            }
            _ => Ok(String::new()),
        });
        Ok(Response::new(ReturnResponse {}))
    }

    async fn evaluate(&self, _: Request<EvaluateRequest>) -> Result<Response<EvaluateResponse>, Status> {
        // What has a name has been built.
        Ok(Response::new(EvaluateResponse {}))
    }

    async fn resolve_image_config(
        &self,
        request: Request<ResolveImageConfigRequest>,
    ) -> Result<Response<ResolveImageConfigResponse>, Status> {
        let name = request.into_inner().r#ref;
        let failed = |error: String| Status::unknown(format!("{name}: {error}"));
        let reference: Reference = name.parse().map_err(|error| failed(format!("{error}")))?;
        let images = self.engine.images();
        let image = match images.get_found(&name).await.map_err(|error| failed(error.to_string()))? {
            Some(image) => image,
            None => {
                let pulled = images.pull(&reference, &PullOptions::default(), |_| {}).await;
                pulled.map_err(|error| failed(error.to_string()))?
            }
        };
        let (digest, config) = (image.id.to_string(), image.config.raw.into_bytes());
        Ok(Response::new(ResolveImageConfigResponse { digest, config, r#ref: reference.full() }))
    }

    async fn inputs(&self, _: Request<InputsRequest>) -> Result<Response<InputsResponse>, Status> {
        Ok(Response::new(InputsResponse::default()))
    }

    async fn warn(&self, _: Request<WarnRequest>) -> Result<Response<WarnResponse>, Status> {
        Ok(Response::new(WarnResponse {}))
    }

    async fn resolve_source_meta(
        &self,
        _: Request<ResolveSourceMetaRequest>,
    ) -> Result<Response<ResolveSourceMetaResponse>, Status> {
        absent("looking up sources")
    }

    async fn read_file(&self, _: Request<ReadFileRequest>) -> Result<Response<ReadFileResponse>, Status> {
        absent("reading files of a result")
    }

    async fn read_dir(&self, _: Request<ReadDirRequest>) -> Result<Response<ReadDirResponse>, Status> {
        absent("reading files of a result")
    }

    async fn stat_file(&self, _: Request<StatFileRequest>) -> Result<Response<StatFileResponse>, Status> {
        absent("reading files of a result")
    }

    async fn new_container(
        &self,
        _: Request<NewContainerRequest>,
    ) -> Result<Response<NewContainerResponse>, Status> {
        absent("a container of the client's own")
    }

    async fn release_container(
        &self,
        _: Request<ReleaseContainerRequest>,
    ) -> Result<Response<ReleaseContainerResponse>, Status> {
        absent("a container of the client's own")
    }

    type ExecProcessStream = Pin<Box<dyn Stream<Item = Result<ExecMessage, Status>> + Send>>;

    async fn exec_process(
        &self,
        _: Request<Streaming<ExecMessage>>,
    ) -> Result<Response<Self::ExecProcessStream>, Status> {
        absent("a container of the client's own")
    }

    async fn read_file_container(
        &self,
        _: Request<ReadFileRequest>,
    ) -> Result<Response<ReadFileResponse>, Status> {
        absent("a container of the client's own")
    }

    async fn read_dir_container(
        &self,
        _: Request<ReadDirRequest>,
    ) -> Result<Response<ReadDirResponse>, Status> {
        absent("a container of the client's own")
    }

    async fn stat_file_container(
        &self,
        _: Request<StatFileRequest>,
    ) -> Result<Response<StatFileResponse>, Status> {
        absent("a container of the client's own")
    }
}
