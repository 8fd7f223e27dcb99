//! The dashboard for a team: the pages of `ctl dashboard`, served by the controller over HTTPS.
//!
//! The leader records each controller's address in the State. That gets its host name a certificate, as for a route, and
//! keeps routes off it: cookies ignore ports, so a service under the same name would be sent everybody's login.

mod https;
mod login;
mod session;

use std::sync::Arc;
use std::time::Duration;

use controller_ca::node_client::Destination;
use controller_core::object::dashboard::DashboardUrl;
use controller_core::object::routing::RoutingChange;
use controller_core::{Command, Controller};
use proto::v1;
use proto::v1::dashboard_logins_client::DashboardLoginsClient;
use tokio::net::TcpListener;
use tonic::service::Routes;

use self::session::Cookies;
use crate::Context;

pub use self::login::LoginApi;

const REGISTER_INTERVAL: Duration = Duration::from_secs(10);
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// Where a controller serves the dashboard.
#[derive(Debug)]
pub struct DashboardListener {
    /// As browsers reach it.
    pub url: DashboardUrl,
    /// Bound already.
    pub listener: TcpListener,
}

/// Serves the dashboard from these gRPC services, and the webhooks, if there is a listener, for as long as it is polled.
pub async fn run(
    dashboard: Option<DashboardListener>,
    logins: LoginApi,
    services: Routes,
    webhooks: axum::Router,
) {
    let serve = async {
        let Some(DashboardListener { url, listener }) = dashboard else { return };
        let site =
            ::dashboard::Site { origin: url.to_string(), login_command: "ctl dashboard --link".to_owned() };
        let cookies = Cookies::new(logins.clone(), url.clone(), services);
        https::serve(
            listener,
            &logins.context,
            url,
            ::dashboard::router(site, Arc::new(cookies)).merge(webhooks),
        )
        .await;
    };
    let keep_registered = async {
        loop {
            if logins.context.store.status().leading
                && let Err(why) = register(&logins).await
            {
                tracing::warn!("{why}");
            }
            tokio::time::sleep(REGISTER_INTERVAL).await;
        }
    };
    tokio::join!(serve, keep_registered);
}

/// Records where the controllers serve the dashboard now. Returns the address of one that answers, or why none can serve it.
async fn register(logins: &LoginApi) -> Result<Option<DashboardUrl>, String> {
    let context = &logins.context;
    let state = context.store.state();
    let mut found = Ok(None);
    for controller in state.controllers().filter(|one| one.release.generation >= DashboardUrl::GENERATION) {
        let url = if controller.number == context.store.status().id {
            logins.url.clone()
        } else if let Ok(Some(url)) = tokio::time::timeout(CALL_TIMEOUT, ask(context, controller)).await {
            url.parse().ok()
        } else {
            continue;
        };
        if state.routing().dashboards.get(&controller.number) != url.as_ref() {
            let change = RoutingChange::Dashboard { controller: controller.number, url: url.clone() };
            if let Err(error) = context.store.propose_checked(Command::Routing(change)).await {
                found = Err(format!("controller {} cannot serve the dashboard: {error}", controller.name));
            }
        }
        found = found.map(|first| first.or(url));
    }
    found
}

async fn ask(context: &Context, controller: &Controller) -> Option<String> {
    let channel = context.controllers.channel(&Destination::of_controller(controller)).ok()?;
    let answer = DashboardLoginsClient::new(channel).get_dashboard_url(v1::GetDashboardUrlRequest {}).await;
    Some(answer.ok()?.into_inner().url)
}
