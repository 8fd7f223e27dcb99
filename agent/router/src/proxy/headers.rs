//! Headers that belong to one connection (RFC 9110, 7.6.1), and cookies.

use http::{HeaderMap, HeaderName, HeaderValue, header};

use crate::inbound::is_hop_by_hop;

/// The items of a header that is a list, over all its lines.
pub(super) fn items<'h>(
    headers: &'h HeaderMap,
    name: &HeaderName,
    separator: u8,
) -> impl DoubleEndedIterator<Item = &'h [u8]> + use<'h> {
    let lines = headers.get_all(name).into_iter();
    lines.flat_map(move |line| line.as_bytes().split(move |&byte| byte == separator)).map(<[u8]>::trim_ascii)
}

pub(super) fn has_token(headers: &HeaderMap, name: &HeaderName, token: &str) -> bool {
    items(headers, name, b',').any(|item| item.eq_ignore_ascii_case(token.as_bytes()))
}

/// Removes the hop-by-hop headers, those that `Connection` names, and those that are `unwanted`.
pub(super) fn strip(headers: &mut HeaderMap, unwanted: impl Fn(&HeaderName) -> bool) {
    let mut names: Vec<_> =
        headers.keys().filter(|name| is_hop_by_hop(name) || unwanted(name)).cloned().collect();
    let named =
        items(headers, &header::CONNECTION, b',').filter(|name| !name.eq_ignore_ascii_case(b"keep-alive"));
    names.extend(named.filter_map(|name| HeaderName::from_bytes(name).ok()));
    // With both, the length is not the body's (RFC 9112, 6.3).
    if names.contains(&header::TRANSFER_ENCODING) {
        names.push(header::CONTENT_LENGTH);
    }
    for name in names {
        headers.remove(name);
    }
}

/// The `Content-Type` without its parameters.
pub(super) fn media_type(headers: &HeaderMap) -> &str {
    let value = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    value.and_then(|value| value.split(';').next()).unwrap_or_default().trim()
}

/// The values of the cookies with this name.
pub(super) fn cookies<'h>(headers: &'h HeaderMap, name: &'h str) -> impl Iterator<Item = &'h [u8]> {
    items(headers, &header::COOKIE, b';')
        .filter_map(|pair| pair.strip_prefix(name.as_bytes())?.strip_prefix(b"="))
}

/// Makes one line of all the lines of a header, followed by `last`.
pub(super) fn join(headers: &mut HeaderMap, name: HeaderName, separator: &str, last: Option<&HeaderValue>) {
    let lines = || headers.get_all(&name).into_iter().chain(last);
    let joined = match lines().nth(1) {
        None => last.cloned(),
        Some(_) => {
            let lines: Vec<_> = lines().map(HeaderValue::as_bytes).collect();
            HeaderValue::from_bytes(&lines.join(separator.as_bytes())).ok()
        }
    };
    if let Some(joined) = joined {
        headers.insert(name, joined);
    }
}
