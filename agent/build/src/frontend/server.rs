//! The service `LLBBridge`: a frontend has graphs solved, reads their files, and returns one of them as the result.

use std::sync::{Arc, Weak};

use agent_engine::files::{Found, Tree, join};
use buildkit::control::VertexWarning;
use buildkit::gateway::llb_bridge_server::{LlbBridge, LlbBridgeServer};
use buildkit::{MAX_MESSAGE, Replies, gateway as wire};
use tonic::{Request, Response, Status, Streaming};

use crate::capabilities::{self, worker};
use crate::error::{Error, Result};
use crate::frontend::Bridge;
use crate::graph::platform_from;
use crate::plan::source::source;
use crate::session::send::stat;

type Reply<T> = Result<Response<T>, Status>;

/// The running builds, by their IDs.
#[tonic::async_trait]
pub(crate) trait Builds: Send + Sync {
    /// `None` if the build has ended without an error.
    async fn bridge(&self, id: &str) -> Result<Option<Arc<Bridge>>, Status>;
}

pub(crate) enum Gateway {
    /// For clients, which name their build in each call.
    ByHeader(Box<dyn Builds>),
    /// For a frontend image, which reaches its own build and no other.
    Of(Weak<Bridge>),
}

impl Gateway {
    pub(crate) fn server(self) -> LlbBridgeServer<Self> {
        LlbBridgeServer::new(self).max_decoding_message_size(MAX_MESSAGE)
    }

    async fn enter<T>(&self, request: Request<T>) -> Result<(Arc<Bridge>, T), Status> {
        let (headers, _, message) = request.into_parts();

        let bridge = match self {
            Self::Of(bridge) => bridge.upgrade(),
            Self::ByHeader(builds) => {
                builds.bridge(buildkit::text(&headers, "buildkit-controlapi-buildid")).await?
            }
        };
        Ok((bridge.ok_or_else(|| Status::aborted("the build has ended"))?, message))
    }
}

/// Solves a ref, and finds a path in it.
async fn find(bridge: &Bridge, id: &str, path: &str) -> Result<(Tree, Found)> {
    let tree = bridge.build.tree(&bridge.build.solve(&bridge.state(id)?).await?).await?;
    let found = tree.look(path.as_bytes(), true)?;
    Ok((tree, found.ok_or_else(|| Status::not_found(format!("open {path}: no such file or directory")))?))
}

fn no_containers<T>() -> Reply<T> {
    Err(Status::unimplemented(
        "interactive containers in a build are not supported; build the stage with --target and run it",
    ))
}

#[tonic::async_trait]
impl LlbBridge for Gateway {
    async fn ping(&self, request: Request<wire::PingRequest>) -> Reply<wire::PongResponse> {
        let [frontend_api_caps, llb_caps] =
            [capabilities::GATEWAY, capabilities::LLB].map(capabilities::list);
        let workers = vec![worker(self.enter(request).await?.0.build.engine())];
        Ok(wire::PongResponse { frontend_api_caps, llb_caps, workers }.into())
    }

    async fn solve(&self, request: Request<wire::SolveRequest>) -> Reply<wire::SolveResponse> {
        let (bridge, request) = self.enter(request).await?;
        Ok(wire::SolveResponse { r#ref: String::new(), result: Some(bridge.solve(request).await?) }.into())
    }

    async fn r#return(&self, request: Request<wire::ReturnRequest>) -> Reply<wire::ReturnResponse> {
        let (bridge, wire::ReturnRequest { result, error }) = self.enter(request).await?;
        let outcome = error.map_or(Ok(result.unwrap_or_default()), |error| {
            Err(Status::new(error.code.into(), error.message).into())
        });
        bridge.returned.set(outcome).map_err(|_| Status::already_exists("the build already has a result"))?;
        Ok(wire::ReturnResponse {}.into())
    }

    async fn evaluate(&self, request: Request<wire::EvaluateRequest>) -> Reply<wire::EvaluateResponse> {
        let (bridge, request) = self.enter(request).await?;
        bridge.build.solve(&bridge.state(&request.r#ref)?).await?;
        Ok(wire::EvaluateResponse {}.into())
    }

    async fn resolve_image_config(
        &self,
        request: Request<wire::ResolveImageConfigRequest>,
    ) -> Reply<wire::ResolveImageConfigResponse> {
        let (bridge, wire::ResolveImageConfigRequest { r#ref, platform, resolve_mode, store_id, .. }) =
            self.enter(request).await?;
        let scheme = if store_id.is_empty() { "docker-image" } else { "oci-layout" };
        let source = source(
            format!("{scheme}://{ref}"),
            &[("image.resolvemode", &resolve_mode), ("oci.store", &store_id)],
        );
        let image = bridge.build.resolve(source, &platform_from(platform)).await?;
        let wire::ResolveSourceImageResponse { digest, config, .. } = image.metadata()?;
        Ok(wire::ResolveImageConfigResponse { digest, config, r#ref }.into())
    }

    async fn resolve_source_meta(
        &self,
        request: Request<wire::ResolveSourceMetaRequest>,
    ) -> Reply<wire::ResolveSourceMetaResponse> {
        let (bridge, request) = self.enter(request).await?;
        let mut response =
            wire::ResolveSourceMetaResponse { source: request.source.clone(), ..Default::default() };
        let mut source = request.source.unwrap_or_default();
        if let Some(("docker-image" | "oci-layout", _)) = source.identifier.split_once("://") {
            source.attrs.entry("image.resolvemode".to_owned()).or_insert(request.resolve_mode);
            let image = bridge.build.resolve(source, &platform_from(request.platform)).await?;
            response.image = Some(image.metadata()?);
        }
        Ok(response.into())
    }

    async fn inputs(&self, request: Request<wire::InputsRequest>) -> Reply<wire::InputsResponse> {
        Ok(wire::InputsResponse { definitions: self.enter(request).await?.0.inputs.clone() }.into())
    }

    async fn warn(&self, request: Request<wire::WarnRequest>) -> Reply<wire::WarnResponse> {
        let (bridge, wire::WarnRequest { digest, level, short, detail, url, info, ranges }) =
            self.enter(request).await?;
        bridge.build.progress.warn(VertexWarning { vertex: digest, level, short, detail, url, info, ranges });
        Ok(wire::WarnResponse {}.into())
    }

    async fn read_file(&self, request: Request<wire::ReadFileRequest>) -> Reply<wire::ReadFileResponse> {
        let (bridge, wire::ReadFileRequest { r#ref, file_path, range, .. }) = self.enter(request).await?;
        let (tree, found) = find(&bridge, &r#ref, &file_path).await?;
        let (offset, length) =
            range.map_or((0, u64::MAX), |range| (range.offset.unsigned_abs(), range.length.unsigned_abs()));
        if length.min(found.info.size) > MAX_MESSAGE as u64 {
            return Err(Status::out_of_range(format!(
                "{file_path} is larger than {MAX_MESSAGE} bytes; read it in ranges"
            )));
        }
        Ok(wire::ReadFileResponse {
            data: tree.range(file_path.as_bytes(), offset, length).map_err(Error::from)?,
        }
        .into())
    }

    async fn read_dir(&self, request: Request<wire::ReadDirRequest>) -> Reply<wire::ReadDirResponse> {
        let (bridge, wire::ReadDirRequest { r#ref, dir_path, include_pattern, .. }) =
            self.enter(request).await?;
        let (tree, _) = find(&bridge, &r#ref, &dir_path).await?;
        let mut names = tree.names(dir_path.as_bytes()).map_err(Error::from)?;
        names.retain(|name| {
            include_pattern.is_empty() || dockerignore::fits(&include_pattern, &String::from_utf8_lossy(name))
        });
        let entries = names
            .iter()
            .filter_map(|name| Some(stat(name, &tree.look(&join(dir_path.as_bytes(), name), false).ok()??)));
        Ok(wire::ReadDirResponse { entries: entries.collect() }.into())
    }

    async fn stat_file(&self, request: Request<wire::StatFileRequest>) -> Reply<wire::StatFileResponse> {
        let (bridge, request) = self.enter(request).await?;
        let (_, found) = find(&bridge, &request.r#ref, &request.path).await?;
        Ok(wire::StatFileResponse { stat: Some(stat(&found.info.name, &found)) }.into())
    }

    type ExecProcessStream = Replies<wire::ExecMessage>;

    async fn exec_process(&self, _: Request<Streaming<wire::ExecMessage>>) -> Reply<Self::ExecProcessStream> {
        no_containers()
    }

    async fn new_container(
        &self,
        _: Request<wire::NewContainerRequest>,
    ) -> Reply<wire::NewContainerResponse> {
        no_containers()
    }

    async fn release_container(
        &self,
        _: Request<wire::ReleaseContainerRequest>,
    ) -> Reply<wire::ReleaseContainerResponse> {
        no_containers()
    }

    async fn read_file_container(&self, _: Request<wire::ReadFileRequest>) -> Reply<wire::ReadFileResponse> {
        no_containers()
    }

    async fn read_dir_container(&self, _: Request<wire::ReadDirRequest>) -> Reply<wire::ReadDirResponse> {
        no_containers()
    }

    async fn stat_file_container(&self, _: Request<wire::StatFileRequest>) -> Reply<wire::StatFileResponse> {
        no_containers()
    }
}
