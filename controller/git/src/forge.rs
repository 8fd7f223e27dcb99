//! The APIs of GitHub, Gitea and GitLab, as far as they are needed: pull requests and commit statuses.

use std::collections::BTreeMap;
use std::time::Duration;

use container_spec::git::Url;
use controller_base::cause::root_cause;
use controller_core::object::git::{Commit, Forge, RunState};
use http_body_util::{BodyExt as _, Limited};
use reqwest::{Certificate, RequestBuilder, StatusCode};
use serde_json::{Value, json};

const TIMEOUT: Duration = Duration::from_secs(15);
const MAX_RESPONSE_BYTES: usize = 16 << 20;
/// Of 50 pull requests each.
const MAX_PAGES: u32 = 100;

/// No variant quotes a response, which may be of any server that the controller can reach.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ForgeError {
    #[error("the controller cannot reach the forge: {0}")]
    Unreachable(String),
    #[error("the forge answers {0}; check the token of --credential and its permissions")]
    Refused(StatusCode),
    #[error("the forge's answer is not that of GitHub, Gitea or GitLab")]
    Unexpected,
    #[error("the repository has more than {MAX_PAGES} pages of open pull requests")]
    TooMany,
}

/// What a forge shows beside a commit.
#[derive(Debug)]
pub(crate) struct CommitStatus {
    pub(crate) commit: String,
    /// A later status of this name replaces it.
    pub(crate) name: String,
    pub(crate) state: RunState,
    pub(crate) description: String,
    pub(crate) url: Option<String>,
}

#[derive(Clone)]
pub(crate) struct Client {
    http: reqwest::Client,
    token: String,
    forge: Forge,
}

/// Finds out which API has the repository.
pub(crate) async fn detect(url: &Url, ca: &str, token: &str) -> Result<Forge, ForgeError> {
    let mut failure = ForgeError::Refused(StatusCode::NOT_FOUND);
    for forge in candidates(url) {
        let client = Client::new(&forge, ca, token)?;
        match client.send(client.http.get(&forge.url)).await {
            Ok((repository, _)) if repository["id"].is_u64() => return Ok(forge),
            Err(error @ ForgeError::Unreachable(_)) => return Err(error),
            Err(error @ ForgeError::Refused(StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN)) => {
                failure = error;
            }
            _ => {}
        }
    }
    Err(failure)
}

fn candidates(url: &Url) -> Vec<Forge> {
    let origin = url.web_origin();
    let path = &url.path;
    let like_github = |url| Forge { is_gitlab: false, url };
    if url.host == "github.com" {
        return vec![like_github(format!("https://api.github.com/repos/{path}"))];
    }
    // Gitea may be served below a path, and has no groups within groups.
    let (prefix, repository) = path.split_at(path.rmatch_indices('/').nth(1).map_or(0, |(at, _)| at + 1));
    vec![
        like_github(format!("{origin}/{prefix}api/v1/repos/{repository}")),
        Forge { is_gitlab: true, url: format!("{origin}/api/v4/projects/{}", path.replace('/', "%2F")) },
        like_github(format!("{origin}/api/v3/repos/{path}")),
    ]
}

/// Whether a text has certificates, and no key that would be stored unencrypted.
pub(crate) fn is_ca(pem: &str) -> bool {
    !pem.contains("PRIVATE KEY")
        && Certificate::from_pem_bundle(pem.as_bytes()).is_ok_and(|all| !all.is_empty())
}

fn unreachable(error: &(dyn std::error::Error + 'static)) -> ForgeError {
    ForgeError::Unreachable(root_cause(error))
}

impl Client {
    pub(crate) fn new(forge: &Forge, ca: &str, token: &str) -> Result<Self, ForgeError> {
        tls_provider::install();
        let mut builder = reqwest::Client::builder()
            .user_agent("roadstead")
            .timeout(TIMEOUT)
            .https_only(forge.url.starts_with("https:"));
        if !ca.is_empty() {
            builder = builder.tls_certs_only(Certificate::from_pem_bundle(ca.as_bytes()).unwrap_or_default());
        }
        Ok(Self {
            http: builder.build().map_err(|error| unreachable(&error))?,
            token: token.to_owned(),
            forge: forge.clone(),
        })
    }

    /// Returns the answer, and whether it has another page.
    async fn send(&self, mut request: RequestBuilder) -> Result<(Value, bool), ForgeError> {
        if !self.token.is_empty() {
            request = request.bearer_auth(&self.token);
        }
        let response = request.send().await.map_err(|error| unreachable(&error))?;
        match response.status() {
            status if status.is_server_error() => return Err(ForgeError::Unreachable(status.to_string())),
            status if !status.is_success() => return Err(ForgeError::Refused(status)),
            _ => {}
        }
        let has_more = response
            .headers()
            .get_all("link")
            .iter()
            .flat_map(|link| link.to_str())
            .any(|link| link.contains("rel=\"next\""));
        let body = Limited::new(reqwest::Body::from(response), MAX_RESPONSE_BYTES).collect().await;
        let body = body.map_err(|error| unreachable(&*error))?.to_bytes();
        Ok((serde_json::from_slice(&body).map_err(|_| ForgeError::Unexpected)?, has_more))
    }

    fn pulls_url(&self) -> String {
        format!("{}/{}", self.forge.url, if self.forge.is_gitlab { "merge_requests" } else { "pulls" })
    }

    /// The newest commit of each open pull request, by its number. Those from forks are left out: anybody can open one.
    pub(crate) async fn pull_requests(&self) -> Result<BTreeMap<u64, Commit>, ForgeError> {
        let state = if self.forge.is_gitlab { "opened" } else { "open" };
        let mut open = BTreeMap::new();
        for page in 1..=MAX_PAGES {
            let url = format!("{}?state={state}&per_page=50&limit=50&page={page}", self.pulls_url());
            let (listed, has_more) = self.send(self.http.get(url)).await?;
            open.extend(
                listed.as_array().ok_or(ForgeError::Unexpected)?.iter().filter_map(|one| self.own_head(one)),
            );
            if !has_more {
                return Ok(open);
            }
        }
        Err(ForgeError::TooMany)
    }

    fn own_head(&self, pull: &Value) -> Option<(u64, Commit)> {
        let paths = match self.forge.is_gitlab {
            true => ["/iid", "/source_project_id", "/target_project_id", "/sha", "/source_branch"],
            false => ["/number", "/head/repo/id", "/base/repo/id", "/head/sha", "/head/ref"],
        };
        let [number, from, into, id, branch] = paths.map(|path| pull.pointer(path).unwrap_or(&Value::Null));
        let commit = Commit::new(id.as_str()?, "", branch.as_str()?)?;
        // On Gitea, whoever may read a repository can open one that has no branch (AGit).
        let is_own = from.as_u64()? == into.as_u64()? && !commit.branch.starts_with("refs/");
        is_own.then_some((number.as_u64()?, commit))
    }

    /// For one that a list lacks. It may only have moved to a page that was read already.
    pub(crate) async fn is_closed(&self, number: u64) -> Result<bool, ForgeError> {
        match self.send(self.http.get(format!("{}/{number}", self.pulls_url()))).await {
            Err(ForgeError::Refused(StatusCode::NOT_FOUND)) => Ok(true),
            answer => Ok(matches!(answer?.0["state"].as_str(), Some("closed" | "merged"))),
        }
    }

    pub(crate) async fn set_status(&self, status: &CommitStatus) -> Result<(), ForgeError> {
        let state = match status.state {
            RunState::Running | RunState::Interrupted => "pending",
            RunState::Deployed => "success",
            RunState::Failed if self.forge.is_gitlab => "failed",
            RunState::Failed => "failure",
        };
        let mut body = json!({"state": state, "context": status.name, "description": status.description});
        if let Some(url) = &status.url {
            body["target_url"] = url.as_str().into();
        }
        self.send(self.http.post(format!("{}/statuses/{}", self.forge.url, status.commit)).json(&body))
            .await
            .map(drop)
    }
}

#[cfg(test)]
mod tests;
