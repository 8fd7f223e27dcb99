//! `/distribution/{name}/json` and `/images/search`: what registries have.

use agent_engine::Engine;
use agent_engine::image::{FoundRepository, Reference};
use axum::Json;
use axum::extract::{Path, State};
use axum::http::HeaderMap;
use serde_json::{Value, json};

use crate::credentials;
use crate::error::ApiError;
use crate::query::{Filters, Params, reference, text};
use crate::router::without_suffix;

/// Results of a search, unless the client says how many.
const DEFAULT_RESULTS: usize = 25;
/// The largest `limit` of a search.
const MAX_RESULTS: usize = 100;

/// `GET /distribution/{name}/json`: an image's descriptor and platforms, from its registry.
pub(crate) async fn distribution(
    State(engine): State<Engine>,
    Path(path): Path<String>,
    headers: HeaderMap,
) -> Result<Json<Value>, ApiError> {
    let image = reference(without_suffix(&path))?;
    let found = engine.images().distribution(&image, credentials::of(&headers, &image).as_ref()).await?;
    Ok(Json(json!({
        "Descriptor": {
            "mediaType": found.media_type,
            "digest": found.digest.to_string(),
            "size": found.size,
        },
        "Platforms": found.platforms,
    })))
}

/// `GET /images/search`.
pub(crate) async fn search(
    State(engine): State<Engine>,
    params: Params,
    headers: HeaderMap,
) -> Result<Json<Value>, ApiError> {
    let term = text(&params, "term").map(str::trim).filter(|term| !term.is_empty());
    let term = term.ok_or_else(|| ApiError::BadRequest("a search needs a term".to_owned()))?;
    let limit = match text(&params, "limit").filter(|limit| !matches!(*limit, "" | "0")) {
        None => DEFAULT_RESULTS,
        Some(limit) => {
            limit.parse().ok().filter(|limit| (1..=MAX_RESULTS).contains(limit)).ok_or_else(|| {
                ApiError::BadRequest(format!("limit {limit} is outside the range of [1, {MAX_RESULTS}]"))
            })?
        }
    };
    let filters = Filters::of(&params, &["is-automated", "is-official", "stars"])?;
    let official = filters.boolean("is-official")?;
    let automated = filters.boolean("is-automated")?;
    let stars = filters.values("stars").iter().filter_map(|count| count.parse().ok()).max().unwrap_or(0);
    let is_wanted = |one: &FoundRepository| {
        official.is_none_or(|wanted| one.is_official == wanted)
            && automated.is_none_or(|wanted| one.is_automated == wanted)
            && one.star_count >= stars
    };
    // "host:5000/word" is a word for that registry.
    let named = term.parse::<Reference>().ok().filter(|named| named.domain() != "docker.io");
    let (registry, word) = match &named {
        Some(named) => (named.domain(), named.path()),
        None => ("docker.io", term),
    };
    let login = format!("{registry}/x").parse().ok().and_then(|image| credentials::of(&headers, &image));
    let found = engine.images().search(registry, word, limit, login.as_ref()).await?;
    let row = |one: FoundRepository| {
        let name = if named.is_some() { format!("{registry}/{}", one.name) } else { one.name };
        json!({
            "name": name,
            "description": one.description,
            "star_count": one.star_count,
            "is_official": one.is_official,
            "is_automated": one.is_automated,
        })
    };
    Ok(Json(found.into_iter().filter(is_wanted).map(row).collect()))
}
