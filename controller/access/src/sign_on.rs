//! Single sign-on: exchanges the ID token of a person or a CI job for a session. From then on nothing asks the provider.

mod browser;
mod issuers;
mod provider;
pub(crate) mod session;
mod token;

use std::collections::BTreeSet;
use std::sync::Arc;

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_core::access::claims::{self, Claims};
use controller_core::object::sign_on::{Change, Issuer, IssuerKind, Person, Session, TrustedClaims};
use controller_core::{ADMIN, Command, State, User, UserRole};
use proto::v1::sign_on_server::SignOn;
use proto::{Reply, v1};
use sha2::{Digest as _, Sha256};
use tokio::sync::Semaphore;
use tonic::{Code, Request, Response, Status};

pub(crate) use self::browser::random;
use self::provider::Providers;
use crate::{Context, audit};

/// Anybody can make the controller ask a provider, so only this many wait for one.
const MAX_CONCURRENT_LOGINS: usize = 64;
/// Who a refused login is in the audit log. No user can have this name.
const STRANGER: &str = "(not logged in)";
/// The claims that tell one CI job from another, of GitHub and of GitLab.
const JOB_CLAIMS: [&str; 6] = ["repository", "project_path", "ref", "sha", "run_id", "job_id"];

/// Serves SignOn and Issuers.
#[derive(Clone)]
pub(crate) struct SignOnApi {
    context: Context,
    providers: Arc<Providers>,
    logins: Arc<Semaphore>,
}

#[tonic::async_trait]
impl SignOn for SignOnApi {
    async fn get_login_options(
        &self,
        _: Request<v1::GetLoginOptionsRequest>,
    ) -> Reply<v1::GetLoginOptionsResponse> {
        let public = |issuer: &Issuer| v1::Issuer {
            name: issuer.name.clone(),
            kind: issuer.kind.name().to_owned(),
            ..v1::Issuer::default()
        };
        let issuers = self.context.store.state().sign_on().issuers.values().map(public).collect();
        Ok(Response::new(v1::GetLoginOptionsResponse {
            issuers,
            audience: self.context.ca.cluster_id().to_owned(),
        }))
    }

    async fn begin_login(&self, request: Request<v1::BeginLoginRequest>) -> Reply<v1::BeginLoginResponse> {
        Ok(Response::new(browser::begin(self, request.into_inner()).await?))
    }

    async fn log_in(&self, request: Request<v1::LogInRequest>) -> Reply<v1::LogInResponse> {
        let _permit = self
            .logins
            .try_acquire()
            .map_err(|_| Status::unavailable("too many logins are in progress; try again"))?;
        let request = request.into_inner();
        let verified =
            if request.id_token.is_empty() { self.person(&request).await } else { self.job(&request).await };
        if let Err(status) = &verified
            && matches!(status.code(), Code::Unauthenticated | Code::PermissionDenied)
        {
            audit::refused(&self.context, STRANGER, "log in", "single sign-on", status.message()).await;
        }
        let (session, origin) = verified?;
        Ok(Response::new(session::begin(&self.context, session, &origin, &request.csr_der).await?))
    }

    async fn log_out(&self, request: Request<v1::LogOutRequest>) -> Reply<v1::LogOutResponse> {
        let caller = Caller::of(request.extensions())?;
        let why = "this context has a bundle, not a login; an administrator can revoke it with `ctl user rekey` or `ctl user rm`";
        let id = caller.session().ok_or_else(|| Status::failed_precondition(why))?;
        let store = &self.context.store;
        store.propose_as(&caller, command(Change::LogOut(id.to_owned()))).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::LogOutResponse { registry: store.state().registry().settings.host.clone() }))
    }
}

impl SignOnApi {
    pub(crate) fn new(context: Context) -> Self {
        Self { context, providers: Arc::default(), logins: Arc::new(Semaphore::new(MAX_CONCURRENT_LOGINS)) }
    }

    /// A job acts as the user that trusts it. Returns its session, and what the audit log says of it.
    async fn job(&self, request: &v1::LogInRequest) -> Result<(Session, String), Status> {
        let state = self.context.store.state();
        let url = token::claimed_issuer(&request.id_token)?;
        let issuer = state
            .sign_on()
            .issuers
            .values()
            .find(|issuer| issuer.kind != IssuerKind::Oidc && issuer.url == url);
        let issuer = issuer.ok_or_else(|| {
            Status::unauthenticated(format!(
                "the token is of {url:.200}, which is no issuer for CI of this cluster; see `ctl issuer ls`"
            ))
        })?;
        let claims = self.providers.verify(issuer, &request.id_token, self.context.ca.cluster_id()).await?;

        let rules = || {
            trusting(&state, issuer).filter(|(user, _)| request.user.is_empty() || user.name == request.user)
        };
        let mut matched: Vec<_> = rules()
            .filter(|(_, trusted)| claims::mismatches(issuer.kind, trusted, &claims).is_empty())
            .collect();
        matched.dedup_by_key(|(user, _)| user.id);
        match matched[..] {
            [(user, trusted)] => {
                let session = Session {
                    user: user.id,
                    expires: clock().plus(session::OF_JOB),
                    matched: Some(trusted.clone()),
                    parent: None,
                };
                Ok((
                    session,
                    format!(
                        "{}: {}",
                        issuer.name,
                        quote(&claims, JOB_CLAIMS.into_iter().filter(|name| claims.contains_key(*name)))
                    ),
                ))
            }
            [] => {
                let nearest = rules()
                    .map(|(_, trusted)| claims::mismatches(issuer.kind, trusted, &claims))
                    .min_by_key(Vec::len);
                let names = nearest.unwrap_or_else(|| claims::ids(issuer.kind).to_vec());
                Err(Status::permission_denied(format!(
                    "no user trusts a job of {} with {}; see `ctl user trust`",
                    issuer.name,
                    quote(&claims, names)
                )))
            }
            _ => {
                let names = Vec::from_iter(matched.iter().map(|(user, _)| user.name.as_str())).join(", ");
                Err(Status::invalid_argument(format!(
                    "several users trust this job; choose one with --user: {names}"
                )))
            }
        }
    }

    /// A person gets a user of their own, with the rights of all users that trust them.
    async fn person(&self, request: &v1::LogInRequest) -> Result<(Session, String), Status> {
        let (issuer, claims) = browser::finish(self, &request.ticket, &request.redirect_query).await?;
        let store = &self.context.store;
        let state = store.state();
        let rules = || trusting(&state, &issuer).map(|(_, trusted)| trusted);
        let person = Person {
            issuer: issuer.name.clone(),
            subject: first(&claims, "sub").to_owned(),
            matched: rules()
                .filter(|trusted| claims::mismatches(issuer.kind, trusted, &claims).is_empty())
                .cloned()
                .collect(),
            max_role: UserRole::Admin,
        };
        if !person.matched.is_empty() || state.user_of(&person).is_some() {
            let change = Change::SetPerson {
                id: self.context.ids.user(),
                name: new_name(&state, &claims),
                person: person.clone(),
                at: clock(),
            };
            store.propose_checked(command(change)).await.map_err(ApiError::from)?;
        }
        let user = store.state().user_of(&person).map(|user| user.id).ok_or_else(|| {
            let names: BTreeSet<&str> = rules().flat_map(|trusted| claims::mismatches(issuer.kind, trusted, &claims)).chain(["sub"]).collect();
            Status::permission_denied(format!("your account at {} has no access to this cluster ({}); an administrator can grant it with `ctl user trust`", issuer.name, quote(&claims, names)))
        })?;
        Ok((
            Session { user, expires: clock().plus(session::OF_PERSON), matched: None, parent: None },
            issuer.name.clone(),
        ))
    }
}

fn command(change: Change) -> Command {
    Command::ChangeAccess(Box::new(change))
}

fn trusting<'a>(state: &'a State, issuer: &'a Issuer) -> impl Iterator<Item = (&'a User, &'a TrustedClaims)> {
    let all = state.users().flat_map(|user| user.trusts.iter().map(|trusted| (user.as_ref(), trusted)));
    all.filter(|(_, trusted)| trusted.issuer == issuer.name)
}

fn first<'a>(claims: &'a Claims, name: &str) -> &'a str {
    claims.get(name).and_then(|values| values.first()).map_or("", String::as_str)
}

/// What a token says in these claims. What a user expects there is never shown to a stranger.
fn quote<'a>(claims: &Claims, names: impl IntoIterator<Item = &'a str>) -> String {
    let one = |name| {
        claims
            .get(name)
            .map_or_else(|| format!("no {name}"), |values| format!("{name}={:.200}", values.join(",")))
    };
    Vec::from_iter(names.into_iter().map(one)).join(" ").replace(char::is_control, " ")
}

/// The name is only a label: a person is known by issuer and `sub`, and never takes over an existing user.
fn new_name(state: &State, claims: &Claims) -> String {
    let known = ["preferred_username", "email", "sub"]
        .into_iter()
        .map(|name| first(claims, name))
        .find(|name| !name.is_empty());
    let name = known
        .unwrap_or_default()
        .to_lowercase()
        .replace(|c: char| !c.is_ascii_alphanumeric() && !"-_.@".contains(c), "-");
    let name = format!("{:.55}", name.trim_matches('-'));
    if name.is_empty() || name == ADMIN || state.user_by_name(&name).is_some() {
        return format!(
            "{name}.{:.8}",
            hex::encode(Sha256::digest([first(claims, "iss"), first(claims, "sub")].concat()))
        );
    }
    name
}
