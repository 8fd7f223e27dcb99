//! One-use login links. Their codes are in the leader's memory only: a change of leader ends those not used yet.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_ca::node_client::Destination;
use controller_core::object::dashboard::DashboardUrl;
use controller_core::object::sign_on::Session;
use controller_core::{ADMIN, State, User, UserId, UserRole, generation};
use parking_lot::Mutex;
use proto::v1::dashboard_logins_client::DashboardLoginsClient;
use proto::v1::dashboard_logins_server::DashboardLogins;
use proto::v1::dashboard_server::Dashboard;
use proto::{Reply, v1};
use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, timeout};
use tonic::service::Routes;
use tonic::{Request, Response, Status};

use crate::sign_on::{random, session};
use crate::{Context, audit};

const CODE_LIFETIME: Duration = Duration::from_secs(60);
const MAX_CODES_PER_USER: usize = 20;

#[derive(Debug)]
struct Code {
    user: UserId,
    /// The session that asked for the link.
    parent: Option<String>,
    expires: Instant,
}

/// Serves Dashboard and DashboardLogins. Clones share the codes.
#[derive(Clone, Debug)]
pub struct LoginApi {
    pub(super) context: Context,
    /// Where this controller serves the dashboard.
    pub(super) url: Option<DashboardUrl>,
    /// By their SHA-256.
    codes: Arc<Mutex<BTreeMap<[u8; 32], Code>>>,
}

impl LoginApi {
    /// `url` is where this controller serves the dashboard, if it does.
    pub fn new(context: Context, url: Option<DashboardUrl>) -> Self {
        Self { context, url, codes: Arc::default() }
    }

    /// Adds both services to `routes`.
    pub fn add_to(&self, routes: Routes) -> Routes {
        proto::routes(
            routes,
            [v1::dashboard_server::service(self.clone()), v1::dashboard_logins_server::service(self.clone())],
        )
    }

    /// Uses up a code, wherever the leader is, and returns the principal of its new session.
    pub(super) async fn redeem(&self, code: &str) -> Result<String, Status> {
        let request = Request::new(v1::RedeemLoginCodeRequest { code: code.to_owned() });
        let raft = self.context.store.status();
        if raft.leading {
            return Ok(self.redeem_login_code(request).await?.into_inner().user_id);
        }
        let state = self.context.store.state();
        let leader = raft.leader.and_then(|number| state.controller(number)).ok_or(ApiError::NoLeader)?;
        let channel =
            self.context.controllers.channel(&Destination::of_controller(leader)).map_err(ApiError::from)?;
        let answer =
            timeout(super::CALL_TIMEOUT, DashboardLoginsClient::new(channel).redeem_login_code(request))
                .await;
        Ok(answer.map_err(|_| ApiError::NoLeader)??.into_inner().user_id)
    }

    fn issue(&self, user: UserId, parent: Option<String>) -> Result<String, Status> {
        let code = random()?;
        let now = Instant::now();
        let mut codes = self.codes.lock();
        codes.retain(|_, code| now < code.expires);
        if codes.values().filter(|code| code.user == user).count() >= MAX_CODES_PER_USER {
            let why = format!("a user can have at most {MAX_CODES_PER_USER} unused links; wait a minute");
            return Err(Status::resource_exhausted(why));
        }
        codes.insert(Sha256::digest(&code).into(), Code { user, parent, expires: now + CODE_LIFETIME });
        Ok(code)
    }
}

/// Whom the caller wants a link for, and may have one for.
fn subject<'s>(state: &'s State, caller: &Caller, name: &str) -> Result<&'s User, ApiError> {
    let own = caller.user(state);
    let is_admin = caller.id() == ADMIN
        || own.is_some_and(|user| user.role == UserRole::Admin && user.services.is_empty());
    match own {
        Some(own) if name.is_empty() || name == own.name => Ok(own),
        _ if !is_admin => Err(ApiError::Denied("only an administrator can make a link for another user".to_owned())),
        _ if name.is_empty() || name == ADMIN => Err(ApiError::Precondition(
            "the built-in admin cannot log in, because that login could not be revoked; create a user (ctl user create \
             NAME --role admin), then run  ctl dashboard --link --user NAME"
                .to_owned(),
        )),
        _ => state.user_by_name(name).map(AsRef::as_ref).ok_or_else(|| ApiError::unknown(state, "user", name)),
    }
}

#[tonic::async_trait]
impl Dashboard for LoginApi {
    async fn create_login_link(
        &self,
        request: Request<v1::CreateLoginLinkRequest>,
    ) -> Reply<v1::CreateLoginLinkResponse> {
        let caller = Caller::of(request.extensions())?;
        let Some(url) = super::register(self).await.map_err(ApiError::Precondition)? else {
            let why = "no controller serves the dashboard; start one with --dashboard https://HOST:PORT, or run \
                       ctl dashboard without --link";
            return Err(ApiError::Precondition(why.to_owned()).into());
        };
        let state = self.context.store.state();
        let user = subject(&state, &caller, &request.get_ref().user)?;
        let code = self.issue(user.id, caller.session().map(str::to_owned))?;
        let object = format!("dashboard link for user {}", user.name);
        audit::done(&self.context, caller.id(), "create", &object).await?;
        let expires_at_ms = clock().plus(CODE_LIFETIME).0;
        Ok(Response::new(v1::CreateLoginLinkResponse { url: format!("{url}/login#{code}"), expires_at_ms }))
    }
}

#[tonic::async_trait]
impl DashboardLogins for LoginApi {
    async fn redeem_login_code(
        &self,
        request: Request<v1::RedeemLoginCodeRequest>,
    ) -> Reply<v1::RedeemLoginCodeResponse> {
        let digest: [u8; 32] = Sha256::digest(&request.get_ref().code).into();
        let code = self.codes.lock().remove(&digest).filter(|code| Instant::now() < code.expires);
        let code =
            code.ok_or_else(|| Status::not_found("this link has been used, or is older than a minute"))?;
        let state = self.context.store.state();
        if state.generation() < generation::TEAMS {
            return Ok(Response::new(v1::RedeemLoginCodeResponse { user_id: code.user.to_string() }));
        }
        let parent = code.parent.as_ref().and_then(|id| state.sign_on().sessions.get(id));
        let expires = parent.map_or(clock().plus(session::OF_PERSON), |parent| parent.expires);
        let new = Session { user: code.user, expires, matched: None, parent: code.parent };
        let begun = session::begin(&self.context, new, "dashboard link", &[]).await?;
        Ok(Response::new(v1::RedeemLoginCodeResponse { user_id: begun.principal }))
    }

    async fn get_dashboard_url(
        &self,
        _: Request<v1::GetDashboardUrlRequest>,
    ) -> Reply<v1::GetDashboardUrlResponse> {
        let url = self.url.as_ref().map(ToString::to_string).unwrap_or_default();
        Ok(Response::new(v1::GetDashboardUrlResponse { url }))
    }
}
