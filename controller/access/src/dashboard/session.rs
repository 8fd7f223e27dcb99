//! A browser's login: a cookie that names a user's session, encrypted with the cluster's key. Every controller accepts it,
//! and its calls pass the same checks as those made with the user's certificate.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use controller_api::error::ApiError;
use controller_base::caller::Caller;
use controller_base::clock::clock;
use controller_ca::tls::{Peer, VerifiedPeer};
use controller_ca::{PeerName, Role};
use controller_core::object::dashboard::DashboardUrl;
use controller_core::object::sign_on::IssuerKind;
use controller_core::{Timestamp, generation};
use dashboard::{Connection, Sessions, Transport};
use proto::v1;
use proto::v1::sign_on_client::SignOnClient;
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;
use tower::ServiceBuilder;

use super::LoginApi;
use crate::revoke;
use crate::sign_on::session;

/// How long a follower waits to learn of a session that the leader has begun.
const REPLICATION_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Cookies {
    logins: LoginApi,
    url: DashboardUrl,
    services: Routes,
}

impl Cookies {
    pub(super) fn new(logins: LoginApi, url: DashboardUrl, services: Routes) -> Self {
        Self { logins, url, services: services.prepare() }
    }

    /// A host name that the dashboard has given up may get a route, and with it the old cookies.
    fn purpose(&self) -> String {
        format!("dashboard login at {}", self.url.host)
    }

    async fn cookie(&self, principal: &str) -> Result<String, Status> {
        let crate::Context { store, ca, .. } = &self.logins.context;
        let mut changes = store.changes();
        let replicated = async {
            while revoke::current(&store.state(), &Caller::new(principal)).is_err()
                && changes.changed().await.is_ok()
            {}
        };
        tokio::time::timeout(REPLICATION_TIMEOUT, replicated).await.map_err(|_| revoke::session_ended())?;
        let plain = format!("{principal} {}", clock().plus(session::OF_PERSON).0);
        Ok(URL_SAFE_NO_PAD.encode(ca.seal(&self.purpose(), plain.as_bytes()).map_err(ApiError::from)?))
    }

    fn verify(&self, cookie: &str) -> Option<VerifiedPeer> {
        let crate::Context { store, ca, .. } = &self.logins.context;
        let sealed = String::from_utf8(URL_SAFE_NO_PAD.decode(cookie).ok()?).ok()?;
        let plain = String::from_utf8(ca.unseal(&self.purpose(), &sealed)?).ok()?;
        let (principal, expires) = plain.split_once(' ')?;
        let expires = Timestamp(expires.parse().ok()?);
        let state = store.state();
        let caller = Caller::new(principal);
        // A cookie without a session cannot be revoked, so it lasts only as long as the upgrade.
        let is_accepted = caller.session().is_some() || state.generation() < generation::TEAMS;
        (is_accepted && clock() < expires && revoke::current(&state, &caller).is_ok()).then(|| VerifiedPeer {
            name: PeerName::new(ca.cluster_id(), Role::User, principal),
            not_after: SystemTime::UNIX_EPOCH + Duration::from_millis(expires.0),
            late: false,
        })
    }

    /// Calls this controller's services as a user, or as a stranger.
    fn transport(&self, user: Option<VerifiedPeer>) -> Transport {
        let peer =
            Peer { address: SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)), verified: user.map(Arc::new) };
        let identify = move |mut request: http::Request<Body>| {
            request.extensions_mut().insert(peer.clone());
            request
        };
        Transport::new(
            ServiceBuilder::new()
                .map_request(identify)
                .layer(crate::layers(&self.logins.context))
                .service(self.services.clone()),
        )
    }
}

#[tonic::async_trait]
impl Sessions for Cookies {
    async fn log_in(&self, code: &str) -> Result<String, Status> {
        self.cookie(&self.logins.redeem(code).await?).await
    }

    async fn log_out(&self, cookie: &str) -> Result<(), Status> {
        let Some(user) = self.verify(cookie).filter(|user| Caller::new(&user.name.id).session().is_some())
        else {
            return Ok(());
        };
        SignOnClient::new(self.transport(Some(user))).log_out(v1::LogOutRequest {}).await.map(drop)
    }

    async fn connect(&self, cookie: &str) -> Option<Connection> {
        let cluster = Some(self.transport(Some(self.verify(cookie)?)));
        Some(Connection { name: self.url.host.clone(), ctl: "ctl".to_owned(), cluster, engine: None })
    }

    fn providers(&self) -> Vec<String> {
        let state = self.logins.context.store.state();
        state
            .sign_on()
            .issuers
            .values()
            .filter(|issuer| issuer.kind == IssuerKind::Oidc)
            .map(|issuer| issuer.name.clone())
            .collect()
    }

    async fn begin_sign_on(&self, request: v1::BeginLoginRequest) -> Result<v1::BeginLoginResponse, Status> {
        Ok(SignOnClient::new(self.transport(None)).begin_login(request).await?.into_inner())
    }

    async fn finish_sign_on(&self, request: v1::LogInRequest) -> Result<String, Status> {
        self.cookie(&SignOnClient::new(self.transport(None)).log_in(request).await?.get_ref().principal).await
    }
}
