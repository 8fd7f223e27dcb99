//! Webhooks, on the dashboard's listener. One only means "poll now": its signature is checked, and its body is never parsed.

use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use controller_api::error::ApiError;
use controller_ca::Ca;
use controller_ca::node_client::Destination;
use controller_core::Sealed;
use controller_core::object::git::Webhook;
use http_body_util::{BodyExt as _, Limited};
use proto::v1::{ReportWebhookRequest, git_client::GitClient};
use ring::hmac;

use crate::Context;
use crate::signals::Topic;

/// The most that GitHub sends. It is hashed as it arrives.
const MAX_BODY_BYTES: usize = 25 << 20;
const LEADER_TIMEOUT: Duration = Duration::from_secs(4);

fn purpose(id: &str) -> String {
    format!("secret of webhook {id}")
}

pub(crate) fn create(ca: &Ca) -> Result<Webhook, ApiError> {
    let id = format!("{:.32}", ca.make_token()?.secret());
    let secret = ca.seal(&purpose(&id), ca.make_token()?.secret().as_bytes())?;
    Ok(Webhook { id, secret: Sealed(secret.into()) })
}

pub(crate) fn secret(ca: &Ca, webhook: &Webhook) -> Option<String> {
    String::from_utf8(ca.unseal(&purpose(&webhook.id), &webhook.secret.0)?).ok()
}

/// `None` if no controller serves the dashboard.
pub(crate) fn url(state: &controller_core::State, webhook: &Webhook) -> Option<String> {
    state.dashboards().values().next().map(|dashboard| format!("{dashboard}/hooks/{}", webhook.id))
}

/// Serves the webhooks of all stacks.
pub fn router(context: Context) -> Router {
    Router::new().route("/hooks/{id}", axum::routing::post(receive)).with_state(context)
}

async fn receive(
    State(context): State<Context>,
    Path(id): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> (StatusCode, &'static str) {
    let found = context
        .store
        .state()
        .follows()
        .find(|(_, follow)| follow.webhook.id == id)
        .and_then(|(stack, follow)| Some((stack.clone(), secret(&context.ca, &follow.webhook)?)));
    let Some((stack, secret)) = found else {
        return (StatusCode::NOT_FOUND, "No stack has this webhook. `ctl stack follow` prints its URL.\n");
    };
    let Some(is_authentic) = verify(&secret, &headers, body).await else {
        return (StatusCode::PAYLOAD_TOO_LARGE, "The body is incomplete, or has more than 25 MiB.\n");
    };
    match tell_leader(&context, ReportWebhookRequest { stack, is_authentic }).await {
        _ if !is_authentic => {
            (StatusCode::UNAUTHORIZED, "Wrong signature. `ctl stack follow` prints the webhook's secret.\n")
        }
        Some(()) => (StatusCode::ACCEPTED, "Polling.\n"),
        None => (
            StatusCode::SERVICE_UNAVAILABLE,
            "The leader does not answer. Its next poll will find the change.\n",
        ),
    }
}

/// `None`: the body cannot be read.
async fn verify(secret: &str, headers: &HeaderMap, body: Body) -> Option<bool> {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let mut signer = hmac::Context::with_key(&key);
    let mut body = Limited::new(body, MAX_BODY_BYTES);
    while let Some(frame) = body.frame().await {
        signer.update(&frame.ok()?.into_data().unwrap_or_default());
    }
    // Comparing the MACs of two texts takes the same time, wherever they differ.
    let has = |name: &str, expected: &str| {
        headers.get(name).is_some_and(|given| {
            hmac::verify(&key, given.as_bytes(), hmac::sign(&key, expected.as_bytes()).as_ref()).is_ok()
        })
    };
    Some(
        has("x-hub-signature-256", &format!("sha256={}", hex::encode(signer.sign())))
            || has("x-gitlab-token", secret),
    )
}

async fn tell_leader(context: &Context, report: ReportWebhookRequest) -> Option<()> {
    let status = context.store.status();
    if status.leading {
        take(context, &report);
        return Some(());
    }
    let leader = Destination::of_controller(context.store.state().controller(status.leader?)?);
    let mut client = GitClient::new(context.controllers.channel(&leader).ok()?);
    tokio::time::timeout(LEADER_TIMEOUT, client.report_webhook(report)).await.ok()?.ok().map(drop)
}

/// On the leader.
pub(crate) fn take(context: &Context, report: &ReportWebhookRequest) {
    let problem =
        "its last webhook had a wrong signature; give the forge the secret that `ctl stack follow` prints";
    context.signals.set_problem(
        &report.stack,
        Topic::Webhook,
        (!report.is_authentic).then(|| problem.to_owned()),
    );
    if report.is_authentic {
        context.signals.wake(&report.stack);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_the_secret_or_its_signature_of_this_body_counts() {
        // The second case of RFC 4231.
        const BODY: &str = "what do ya want for nothing?";
        const SIGNED: &str = "sha256=5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
        for (name, value, body, expected) in [
            ("x-hub-signature-256", SIGNED, BODY, true),
            ("x-hub-signature-256", SIGNED, "other", false),
            ("x-gitlab-token", "Jefe", BODY, true),
            ("x-gitlab-token", "", BODY, false),
            ("other", "Jefe", BODY, false),
        ] {
            let headers = HeaderMap::from_iter([(name.parse().unwrap(), value.parse().unwrap())]);
            assert_eq!(verify("Jefe", &headers, body.into()).await, Some(expected), "{name}: {value}");
        }
        assert_eq!(verify("Jefe", &HeaderMap::new(), vec![0; MAX_BODY_BYTES + 1].into()).await, None);
    }
}
