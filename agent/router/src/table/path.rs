//! Matching of paths. A path is passed on as the client wrote it, so the router has to read it as a backend would.

use std::borrow::Cow;

use percent_encoding::percent_decode_str;

/// Whether some server would see a `.` or `..` segment in `path`, and so resolve it to a path outside its route.
/// Servers differ: some decode `%2e` and `%2f` first, some take `\` for `/`, some ignore what follows `;`.
pub(crate) fn has_dot_segment(path: &str) -> bool {
    let decoded: Cow<'_, [u8]> = percent_decode_str(path).into();
    decoded.split(|byte| matches!(byte, b'/' | b'\\')).any(|segment| {
        matches!(segment, [b'.'] | [b'.', b'.'] | [b'.', b';' | 0, ..] | [b'.', b'.', b';' | 0, ..])
    })
}

/// The path of a route, as decoded segments.
#[derive(PartialEq, Eq)]
pub(crate) struct Prefix(Vec<Vec<u8>>);

impl Prefix {
    pub(crate) fn new(path: &str) -> Result<Self, String> {
        let is_plain = path.bytes().all(|byte| byte.is_ascii_graphic() && !b"?#;\\".contains(&byte));
        if !(path.is_empty() || path.starts_with('/')) || !is_plain || has_dot_segment(path) {
            return Err("the path must start with / and have no spaces, dot segments, ?, #, ; or \\".into());
        }
        let segments = path.split('/').filter(|segment| !segment.is_empty());
        Ok(Self(segments.map(|segment| percent_decode_str(segment).collect()).collect()))
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether some server would take `path` to be below this prefix. Besides what [`has_dot_segment`] lists, some
    /// ignore case.
    pub(crate) fn resembles(&self, path: &str) -> bool {
        let decoded: Cow<'_, [u8]> = percent_decode_str(path).into();
        let segments = decoded.split(|byte| matches!(byte, b'/' | b'\\'));
        let names = segments.filter_map(|segment| segment.split(|byte| matches!(byte, b';' | 0)).next());
        let mut names = names.filter(|name| !name.is_empty());
        self.0.iter().all(|wanted| names.next().is_some_and(|name| name.eq_ignore_ascii_case(wanted)))
    }

    /// What follows this prefix in `path`: nothing, or something that starts with `/`.
    pub(crate) fn strip<'p>(&self, mut path: &'p str) -> Option<&'p str> {
        for wanted in &self.0 {
            let rest = path.trim_start_matches('/');
            let (segment, rest) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
            if !percent_decode_str(segment).eq(wanted.iter().copied()) {
                return None;
            }
            path = rest;
        }
        Some(path)
    }
}
