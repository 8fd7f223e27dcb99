//! A browser's login: a cookie with the user's id and an expiry, encrypted with the cluster's key. Nothing is stored, so
//! every controller accepts it. Its calls pass the same checks as those made with the user's certificate.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_ca::tls::{Peer, VerifiedPeer};
use controller_ca::{PeerName, Role};
use controller_core::Timestamp;
use controller_core::object::dashboard::DashboardUrl;
use dashboard::{Connection, Sessions, Transport};
use tonic::Status;
use tonic::body::Body;
use tonic::service::Routes;
use tower::ServiceBuilder;

use super::LoginApi;
use crate::authorize::AccessLayer;
use crate::forward::ForwardLayer;
use crate::lead::LeadLayer;

const LIFETIME: Duration = Duration::from_secs(12 * 3600);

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
}

#[tonic::async_trait]
impl Sessions for Cookies {
    async fn log_in(&self, code: &str) -> Result<String, Status> {
        let user = self.logins.redeem(code).await?;
        let plain = format!("{user} {}", clock().plus(LIFETIME).0);
        let sealed =
            self.logins.context.ca.seal(&self.purpose(), plain.as_bytes()).map_err(ApiError::from)?;
        Ok(URL_SAFE_NO_PAD.encode(sealed))
    }

    async fn connect(&self, cookie: &str) -> Option<Connection> {
        let context = &self.logins.context;
        let sealed = String::from_utf8(URL_SAFE_NO_PAD.decode(cookie).ok()?).ok()?;
        let plain = String::from_utf8(context.ca.unseal(&self.purpose(), &sealed)?).ok()?;
        let (user, expires) = plain.split_once(' ')?;
        let expires = Timestamp(expires.parse().ok()?);
        context.store.state().user(&user.parse().ok()?).filter(|_| clock() < expires)?;
        let verified = VerifiedPeer {
            name: PeerName::new(context.ca.cluster_id(), Role::User, user),
            not_after: SystemTime::UNIX_EPOCH + Duration::from_millis(expires.0),
            late: false,
        };
        let peer = Peer {
            address: SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
            verified: Some(Arc::new(verified)),
        };
        let as_user = ServiceBuilder::new()
            .map_request(move |mut request: http::Request<Body>| {
                request.extensions_mut().insert(peer.clone());
                request
            })
            .layer(AccessLayer(context.store.clone()))
            .layer(ForwardLayer(context.clone()))
            .layer(LeadLayer(context.clone()))
            .service(self.services.clone());
        Some(Connection {
            name: self.url.host.clone(),
            ctl: "ctl".to_owned(),
            cluster: Some(Transport::new(as_user)),
            engine: None,
        })
    }
}
