//! Looking for repositories by words: the search that public registries have, or where there is none the list of all
//! repositories.

use reqwest::Url;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::credentials::Credentials;
use super::origin::{Origin, Target};
use super::retry::Failure;
use super::transport::Request;
use super::{PullError, Registry};

/// Longest answer, in bytes.
const MAX_ANSWER: u64 = 4 << 20;
/// Where the search of the default registry is.
const HUB: &str = "index.docker.io";

/// A repository that was found.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct FoundRepository {
    /// As it is pulled by, but for the registry.
    pub name: String,
    /// What its owner says of it.
    pub description: String,
    /// How many people like it.
    pub star_count: u64,
    /// Whether the registry itself looks after it.
    pub is_official: bool,
    /// Whether it is built by the registry.
    pub is_automated: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Answer {
    results: Vec<FoundRepository>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Catalogue {
    repositories: Vec<String>,
}

/// At most so many repositories of a registry that have to do with `term`.
pub(super) async fn search(
    registry: &Registry,
    name: &str,
    term: &str,
    most: usize,
    login: Option<&Credentials>,
) -> Result<Vec<FoundRepository>, PullError> {
    let origin = registry.origin(if name == "docker.io" { HUB } else { name }).await;
    let target =
        Target { origin, repository: String::new(), push: false, sources: Vec::new(), login: login.cloned() };
    let what = format!("a search for {term:?}");
    let most_text = most.to_string();
    let found =
        ask::<Answer>(registry, &target, "/v1/search", &[("q", term), ("n", &most_text)], &what).await;
    let mut found = match found {
        Ok(answer) => answer.results,
        Err(failure) if failure.is_not_found() => {
            let all = ask::<Catalogue>(registry, &target, "/v2/_catalog", &[("n", "1000")], &what).await;
            let all = all.map_err(|failure| told(failure, &target.origin, &what))?.repositories;
            let fits = all.into_iter().filter(|name| name.contains(term));
            fits.map(|name| FoundRepository { name, ..FoundRepository::default() }).collect()
        }
        Err(failure) => return Err(told(failure, &target.origin, &what)),
    };
    found.truncate(most);
    Ok(found)
}

async fn ask<T: DeserializeOwned>(
    registry: &Registry,
    target: &Target,
    path: &str,
    parameters: &[(&str, &str)],
    what: &str,
) -> Result<T, Failure> {
    let url = Url::parse_with_params(&format!("{}{path}", target.origin.base), parameters);
    let url = url.map(String::from).unwrap_or_else(|_| path.to_owned());
    let request = Request::get(&target.origin, &url, what);
    let response = registry.send(target, &request).await?;
    let bytes = registry.transport.read_all(response, MAX_ANSWER, &request).await?;
    serde_json::from_slice(&bytes).map_err(|fault| {
        Failure::Final(request.unacceptable(&format!("it is not a list of repositories: {fault}")))
    })
}

fn told(failure: Failure, origin: &Origin, what: &str) -> PullError {
    match failure.explained(origin, what) {
        Failure::Final(error) | Failure::Transient(error) | Failure::Later(error, _) => error,
        Failure::Refused(_) | Failure::Challenged(_) => PullError::Interrupted,
    }
}
