//! The ClusterRegistry service: the settings, contents and tokens of the cluster's own registry.

mod list;

use container_spec::image::{namespace, registry, split};
use container_spec::route::Tls;
use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_ca::hash_secret;
use controller_core::object::registry::{Change, Edit, Settings, Token};
use controller_core::{ADMIN, Command, ServiceSpec, State, Timestamp, UserRole, generation, routes};
use proto::v1::cluster_registry_server::ClusterRegistry;
use proto::{Reply, v1};
use tonic::{Request, Response, Status};

use crate::{Context, convert};

/// Lets secret scanners recognise a token.
const TOKEN_PREFIX: &str = "rsreg_";

impl Context {
    async fn change_registry(&self, caller: &Caller, change: Change) -> Result<(), ApiError> {
        self.store
            .propose_as(caller, Command::ChangeRegistry { change: Box::new(change), at: clock() })
            .await?;
        Ok(())
    }
}

#[tonic::async_trait]
impl ClusterRegistry for Context {
    async fn get_registry(&self, _: Request<v1::GetRegistryRequest>) -> Reply<v1::RegistrySettings> {
        Ok(Response::new(shown(&self.store.state().registry().settings)))
    }

    async fn set_registry(&self, request: Request<v1::RegistrySettings>) -> Reply<v1::RegistrySettings> {
        let caller = Caller::of(request.extensions())?;
        let asked = request.into_inner();
        let state = self.store.state();
        let host = asked.host.to_ascii_lowercase().trim_end_matches(":443").to_owned();
        let tls = match asked.certificate_secret {
            certificate if !certificate.is_empty() => Tls::Secret { certificate, key: asked.key_secret },
            _ if asked.internal_tls => Tls::Internal,
            _ => Tls::Acme,
        };
        let v1::RegistrySettings { copies, cached, keep_tags, keep_untagged_seconds, .. } = asked;
        let settings = Settings { host, tls, copies, cached, keep_tags, keep_untagged_seconds };
        if settings.host_name().is_some() {
            check_agents(&state, "the registry")?;
        }
        let response = v1::RegistrySettings { warnings: warnings(&state, &settings), ..shown(&settings) };
        self.change_registry(&caller, Change::Configure(settings)).await?;
        Ok(Response::new(response))
    }

    async fn list_repositories(
        &self,
        _: Request<v1::ListRepositoriesRequest>,
    ) -> Reply<v1::ListRepositoriesResponse> {
        Ok(Response::new(v1::ListRepositoriesResponse {
            repositories: list::repositories(&self.store.state()),
        }))
    }

    async fn list_registry_images(
        &self,
        request: Request<v1::ListRegistryImagesRequest>,
    ) -> Reply<v1::ListRegistryImagesResponse> {
        let state = self.store.state();
        let v1::ListRegistryImagesRequest { repository, untagged } = request.get_ref();
        let images = list::images(&state, without_host(&state, repository), *untagged)?;
        Ok(Response::new(v1::ListRegistryImagesResponse { images }))
    }

    async fn remove_registry_image(
        &self,
        request: Request<v1::RemoveRegistryImageRequest>,
    ) -> Reply<v1::RemoveRegistryImageResponse> {
        let caller = Caller::of(request.extensions())?;
        let v1::RemoveRegistryImageRequest { image, all } = request.get_ref();
        let (repository, tag, digest) = split(without_host(&self.store.state(), image));
        let edit = match (digest.or(tag), all) {
            (Some(reference), false) => Edit::Remove(reference.to_owned()),
            (None, true) => Edit::RemoveAll,
            _ => {
                return Err(Status::invalid_argument(
                    "name a tag or a digest, or a whole repository with --all",
                ));
            }
        };
        self.change_registry(&caller, Change::Edit { repository: repository.to_owned(), edit, token: None })
            .await?;
        Ok(Response::new(v1::RemoveRegistryImageResponse {}))
    }

    async fn list_last_copies(
        &self,
        request: Request<v1::ListLastCopiesRequest>,
    ) -> Reply<v1::ListLastCopiesResponse> {
        Ok(Response::new(list::last_copies(self, &request.get_ref().node).await?))
    }

    async fn create_registry_token(
        &self,
        request: Request<v1::RegistryToken>,
    ) -> Reply<v1::CreateRegistryTokenResponse> {
        let caller = Caller::of(request.extensions())?;
        let asked = request.into_inner();
        let state = self.store.state();
        let user = match asked.user.as_str() {
            "" => caller.id().to_owned(),
            ADMIN => ADMIN.to_owned(),
            name => state
                .user_by_name(name)
                .ok_or_else(|| ApiError::unknown(&state, "user", name))?
                .id
                .to_string(),
        };
        let session = caller.session().filter(|_| user == caller.id());
        let session_end = session.and_then(|id| Some(state.sign_on().sessions.get(id)?.expires));
        let token = Token {
            session: session.map(str::to_owned),
            user,
            repositories: asked
                .repositories
                .iter()
                .map(|scope| namespace(scope, &state.registry().settings.host).to_owned())
                .collect(),
            access: convert::registry_access(asked.access()),
            expires: (asked.expires_at_ms != 0)
                .then_some(Timestamp(asked.expires_at_ms))
                .into_iter()
                .chain(session_end)
                .min(),
            name: asked.name,
        };
        let secret = new_token_secret(&self.ca)?;
        self.change_registry(&caller, Change::CreateToken(hash_secret(&secret), token)).await?;
        Ok(Response::new(v1::CreateRegistryTokenResponse { secret }))
    }

    async fn list_registry_tokens(
        &self,
        request: Request<v1::ListRegistryTokensRequest>,
    ) -> Reply<v1::ListRegistryTokensResponse> {
        let caller = Caller::of(request.extensions())?;
        let state = self.store.state();
        let mut tokens: Vec<_> =
            tokens_of(&state, &caller).filter_map(|token| convert::registry_token(&state, token)).collect();
        tokens.sort_by(|a, b| a.name.cmp(&b.name));
        Ok(Response::new(v1::ListRegistryTokensResponse { tokens }))
    }

    async fn revoke_registry_token(
        &self,
        request: Request<v1::RevokeRegistryTokenRequest>,
    ) -> Reply<v1::RevokeRegistryTokenResponse> {
        let caller = Caller::of(request.extensions())?;
        let name = request.into_inner().name;
        if !tokens_of(&self.store.state(), &caller).any(|token| token.name == name) {
            return Err(ApiError::not_found("registry token", &name).into());
        }
        self.change_registry(&caller, Change::RevokeToken(name)).await?;
        Ok(Response::new(v1::RevokeRegistryTokenResponse {}))
    }
}

/// The password of a new token.
pub fn new_token_secret(ca: &controller_ca::Ca) -> Result<String, ApiError> {
    Ok(format!("{TOKEN_PREFIX}{}", ca.make_token()?.secret()))
}

/// Refuses a feature that a ready agent would ignore. While controllers are behind, their refusal comes first.
pub(super) fn check_agents(state: &State, feature: &str) -> Result<(), ApiError> {
    let old = state
        .nodes()
        .find(|node| node.is_ready() && node.description.agent_generation < generation::REGISTRY);
    old.filter(|_| state.generation() >= generation::REGISTRY).map_or(Ok(()), |node| {
        Err(ApiError::Precondition(format!(
            "the agent of node {} is too old for {feature}; upgrade it first",
            node.name
        )))
    })
}

/// Warnings about existing services that a new host name affects.
fn warnings(state: &State, settings: &Settings) -> Vec<String> {
    let Some(route) = settings.route().filter(|_| settings.host != state.registry().settings.host) else {
        return Vec::new();
    };
    let specs = || state.services().map(|service| &service.spec);
    let taken_over = specs().filter(|spec| registry(&spec.container.image) == settings.host).map(|spec| {
        format!(
            "nodes now look for {} of service {} in this registry; push it here",
            spec.container.image, spec.name
        )
    });
    let routed = ServiceSpec { routes: vec![route], ..ServiceSpec::default() };
    taken_over.chain(routes::port_warning(&[&routed], specs())).collect()
}

/// A user's own tokens; all for an administrator.
fn tokens_of<'a>(state: &'a State, caller: &'a Caller) -> impl Iterator<Item = &'a Token> {
    let is_admin =
        caller.id() == ADMIN || caller.user(state).is_some_and(|user| user.role == UserRole::Admin);
    state.registry().tokens.values().filter(move |token| is_admin || token.user == caller.id())
}

fn without_host<'a>(state: &State, name: &'a str) -> &'a str {
    name.strip_prefix(&format!("{}/", state.registry().settings.host)).unwrap_or(name)
}

fn shown(settings: &Settings) -> v1::RegistrySettings {
    let Settings { host, tls, copies, cached, keep_tags, keep_untagged_seconds } = settings.clone();
    let shown =
        v1::RegistrySettings { host, copies, cached, keep_tags, keep_untagged_seconds, ..Default::default() };
    match tls {
        Tls::Secret { certificate, key } => {
            v1::RegistrySettings { certificate_secret: certificate, key_secret: key, ..shown }
        }
        tls => v1::RegistrySettings { internal_tls: tls == Tls::Internal, ..shown },
    }
}
