//! The ID token of the CI job that this runs in.

use std::time::Duration;

use http_body_util::{BodyExt as _, Limited};
use proto::v1::GetLoginOptionsRequest;
use proto::v1::sign_on_client::SignOnClient;
use tower::BoxError;

use crate::error::{CommandError, Kind};

const TIMEOUT: Duration = Duration::from_secs(30);
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// `None` outside of CI.
pub(super) async fn token(cluster: &mut SignOnClient) -> Result<Option<String>, CommandError> {
    let variable = |name| {
        std::env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
    };
    if let Some(token) = variable("ROADSTEAD_ID_TOKEN") {
        return Ok(Some(token));
    }
    let audience = cluster.get_login_options(GetLoginOptionsRequest {}).await?.into_inner().audience;
    if let Some((url, bearer)) =
        variable("ACTIONS_ID_TOKEN_REQUEST_URL").zip(variable("ACTIONS_ID_TOKEN_REQUEST_TOKEN"))
    {
        let token = ask_github(&url, &bearer, &audience).await;
        return token.map(Some).map_err(|error| {
            CommandError::new(
                Kind::Unavailable,
                format!("cannot get this job's ID token from GitHub: {error}"),
            )
        });
    }
    // Nobody would open the browser.
    let missing = CommandError::new(Kind::Environment, "this job has no ID token");
    match (variable("GITHUB_ACTIONS"), variable("GITLAB_CI")) {
        (Some(_), _) => Err(missing.hint("add to the job:  permissions: {id-token: write, contents: read}")),
        (_, Some(_)) => {
            Err(missing
                .hint(format!("add to the job:  id_tokens: {{ROADSTEAD_ID_TOKEN: {{aud: {audience}}}}}")))
        }
        _ => Ok(None),
    }
}

async fn ask_github(url: &str, bearer: &str, audience: &str) -> Result<String, BoxError> {
    tls_provider::install();
    let mut url = reqwest::Url::parse(url)?;
    url.query_pairs_mut().append_pair("audience", audience);
    let client = reqwest::Client::builder().timeout(TIMEOUT).user_agent("roadstead").build()?;
    let response = client.get(url).bearer_auth(bearer).send().await?.error_for_status()?;
    let body = Limited::new(reqwest::Body::from(response), MAX_RESPONSE_BYTES).collect().await?.to_bytes();
    let answer: serde_json::Value = serde_json::from_slice(&body)?;
    Ok(answer["value"].as_str().ok_or("its answer has none")?.to_owned())
}
