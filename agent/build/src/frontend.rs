//! Frontends turn a build's options into graphs: `dockerfile` is ours, any other is an `image`. A client may also be
//! one itself, as buildx is. Each talks to the solver through a [`Bridge`].

mod call;
pub(crate) mod context;
mod dockerfile;
pub(crate) mod epoch;
mod ignore;
mod image;
pub(crate) mod planning;
pub(crate) mod server;

use std::collections::HashMap;
use std::sync::Arc;

use buildkit::gateway::{self, Ref, SolveRequest, result};
use buildkit::pb::Definition;
use futures::future::{BoxFuture, FutureExt as _};
use parking_lot::Mutex;
use tokio::sync::SetOnce;

use crate::error::{Invalid, Result};
use crate::graph::{Graph, State};
use crate::options::Options;
use crate::solve::Build;

/// Keys of a result's metadata.
pub(crate) const CONFIG: &str = "containerimage.config";
pub(crate) const PLATFORMS: &str = "refs.platforms";

/// Results of other builds that a frontend may use, by name.
pub(crate) type Inputs = HashMap<String, Definition>;

/// One frontend's side of a build.
#[derive(Debug)]
pub(crate) struct Bridge {
    pub(crate) build: Arc<Build>,
    pub(crate) inputs: Inputs,
    pub(crate) returned: SetOnce<Result<gateway::Result>>,
    /// What has been handed out, to any frontend of the build.
    refs: Arc<Mutex<HashMap<String, State>>>,
    /// Frontend images that wait for this one.
    depth: usize,
}

impl Bridge {
    pub(crate) fn new(build: Arc<Build>) -> Self {
        Self {
            inputs: build.request.frontend_inputs.clone(),
            build,
            returned: SetOnce::new(),
            refs: Arc::default(),
            depth: 0,
        }
    }

    /// Gives a graph an id. It is solved when it is needed.
    pub(crate) fn register(&self, definition: Definition) -> Result<Ref> {
        let state = Graph::load(&definition)?.result;
        let id = state.as_ref().map(|output| output.id()).unwrap_or_default();
        self.refs.lock().insert(id.clone(), state);
        Ok(Ref { id, def: Some(definition) })
    }

    pub(crate) fn state(&self, id: &str) -> Result<State> {
        let found = if id.is_empty() { Some(None) } else { self.refs.lock().get(id).cloned() };
        found.ok_or_else(|| Invalid::NoSuchRef(id.to_owned()).into())
    }

    pub(crate) fn solve(&self, request: SolveRequest) -> BoxFuture<'_, Result<gateway::Result>> {
        Box::pin(async move {
            let options = Options::new(&request.frontend_opt);
            refuse_policies(&request.source_policies)?;
            self.build.import_caches(&request.cache_imports).boxed().await;
            match (request.frontend.as_str(), options.get("source")) {
                ("", _) => {
                    let one = self.register(request.definition.unwrap_or_default())?;
                    if request.evaluate {
                        self.build.solve(&self.state(&one.id)?).await?;
                    }
                    Ok(gateway::Result { result: Some(result::Result::Ref(one)), ..Default::default() })
                }
                ("gateway.v0", Some(name)) if !dockerfile::is_ours(name) => {
                    image::run(self, name, &options, request.frontend_inputs).boxed().await
                }
                ("dockerfile.v0" | "gateway.v0", _) => {
                    dockerfile::run(self, &options, request.frontend_inputs).boxed().await
                }
                (other, _) => Err(Invalid::UnsupportedFrontend(other.to_owned()).into()),
            }
        })
    }
}

/// To ignore a policy would build what it forbids.
pub(crate) fn refuse_policies(policies: &[buildkit::control::sourcepolicy::Policy]) -> Result<()> {
    match policies.iter().all(|policy| policy.rules.is_empty()) {
        true => Ok(()),
        false => Err(Invalid::UnsupportedPolicy.into()),
    }
}
