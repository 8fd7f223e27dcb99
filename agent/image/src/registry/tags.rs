//! The tags of a repository, as its registry lists them: page by page, and only so many.

use reqwest::header::{HeaderMap, LINK};
use serde::Deserialize;

use super::origin::Target;
use super::retry::{self, Failure};
use super::transport::Request;
use super::{Access, Registry};
use crate::{PullError, Reference};

/// Tags asked for at a time.
const PAGE: usize = 1000;
/// Tags of one repository that are listened to.
const MAX_TAGS: usize = 10_000;
/// Longest page, in bytes.
const MAX_PAGE: u64 = 4 << 20;

#[derive(Deserialize)]
struct Page {
    /// Some registries have `null` for none.
    tags: Option<Vec<String>>,
}

/// Every tag there, as names of images, in the registry's order. A mirror may have only some, so it is asked when the
/// registry fails.
pub(super) async fn list(registry: &Registry, access: Access<'_>) -> Result<Vec<Reference>, PullError> {
    let targets = registry.readable(&access).await;
    let Some((own, mirrors)) = targets.split_last() else { return Ok(Vec::new()) };
    let listed = list_at(registry, own, access).await;
    if listed.is_err() {
        for mirror in mirrors {
            match list_at(registry, mirror, access).await {
                Ok(tags) => return Ok(tags),
                Err(error) => registry.rest(mirror, &error),
            }
        }
    }
    listed
}

async fn list_at(
    registry: &Registry,
    target: &Target,
    access: Access<'_>,
) -> Result<Vec<Reference>, PullError> {
    let what = format!("the tags of {}", access.image.path());
    let mut path = format!("/v2/{}/tags/list?n={PAGE}", target.repository);
    let mut found = Vec::new();
    loop {
        let request = Request::get(&target.origin, &path, &what);
        let attempt = || page(registry, target, &request, access.image);
        let (tags, next) = retry::run(registry.options(), &access, attempt).await?;
        for tag in &tags {
            let name = access.image.tagged(tag);
            found.push(name.map_err(|_| {
                request.unacceptable(&format!("it lists {tag:.150?}, which is not a valid tag"))
            })?);
        }
        if found.len() > MAX_TAGS {
            return Err(request.unacceptable(&format!("it lists more than {MAX_TAGS} tags")));
        }
        match next {
            Some(next) if !tags.is_empty() => path = next,
            _ => return Ok(found),
        }
    }
}

/// One page, and where the next one is.
async fn page(
    registry: &Registry,
    target: &Target,
    request: &Request<'_>,
    image: &Reference,
) -> Result<(Vec<String>, Option<String>), Failure> {
    let response = match registry.send(target, request).await {
        Err(failure) if failure.is_not_found() => {
            return Err(Failure::Final(PullError::NotFound { image: image.familiar_repository() }));
        }
        outcome => outcome.map_err(|failure| failure.explained(&target.origin, request.what))?,
    };
    // Seen from the page that it came with, which may be elsewhere than it was asked for.
    let next = next(response.headers()).and_then(|next| target.origin.resolve(response.url(), &next));
    let next = next.map(String::from);
    let bytes = registry.transport.read_all(response, MAX_PAGE, request).await?;
    let page: Page = serde_json::from_slice(&bytes).map_err(|fault| {
        Failure::Final(request.unacceptable(&format!("it is not a list of tags: {fault}")))
    })?;
    Ok((page.tags.unwrap_or_default(), next))
}

/// The address in `<...>; rel="next"`, whatever else is linked to.
pub(super) fn next(headers: &HeaderMap) -> Option<String> {
    let links = headers.get_all(LINK).iter().filter_map(|value| value.to_str().ok());
    links.flat_map(|links| links.split(", <")).find_map(|link| {
        let (address, relation) = link.strip_prefix('<').unwrap_or(link).split_once('>')?;
        let is_next = relation.contains("rel=\"next\"") || relation.contains("rel=next");
        is_next.then(|| address.to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_next_page_is_where_a_link_says_so() {
        let of = |links: &[&str]| {
            next(&links.iter().map(|link| (LINK, link.parse().unwrap())).collect::<HeaderMap>())
        };
        let expected = Some("/v2/app/tags/list?last=b,c&n=2".to_owned());
        let link = "</v2/app/tags/list?last=b,c&n=2>; rel=\"next\"";
        assert_eq!(of(&[link]), expected);
        assert_eq!(of(&["<x>; rel=\"prev\"", link]), expected);
        assert_eq!(of(&[&format!("<x>; rel=\"first\", {link}")]), expected);
        assert_eq!(of(&["<list?last=b>; rel=next"]).as_deref(), Some("list?last=b"));
        assert_eq!((of(&["<x>; rel=\"prev\""]), of(&["rel=\"next\""])), (None, None));
    }
}
