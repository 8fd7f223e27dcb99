//! Reads `.dockerignore`. One that cannot be read fails the build: to go on would copy what it hides into the image.

use agent_engine::files::Tree;

use super::context::decode;
use crate::error::{Invalid, Result};
use crate::language::lines::MAX_DOCKERFILE_BYTES;

/// The text of the file, if there is one. `must_resolve` is false if the client has applied the file already.
pub(super) fn read(tree: &Tree, name: &str, must_resolve: bool) -> Result<Option<String>> {
    let unreadable = |reason| Invalid::UnreadableIgnoreFile { name: name.to_owned(), reason }.into();
    match tree.read(name.as_bytes(), MAX_DOCKERFILE_BYTES as u64)? {
        Some(bytes) => text(&bytes).map(Some).ok_or_else(|| {
            unreadable("it mixes UTF-16 with another encoding, as `>>` in PowerShell does; save it as UTF-8")
        }),
        None if must_resolve && tree.look(name.as_bytes(), false)?.is_some() => Err(unreadable(
            "it is a symbolic link that leads to no file in the build context; replace it with a copy",
        )),
        None => Ok(None),
    }
}

/// `None` unless all of the file is in one encoding.
fn text(bytes: &[u8]) -> Option<String> {
    // A line in UTF-8 that is added to UTF-16 ends with half a character, or with a line feed of one byte.
    let has_narrow_line = match bytes {
        [0xff, 0xfe, rest @ ..] => rest.len() % 2 == 1 || rest.ends_with(b"\n"),
        [0xfe, 0xff, rest @ ..] => rest.len() % 2 == 1 || rest.ends_with(b"\n") && !rest.ends_with(b"\0\n"),
        _ => false,
    };
    Some(decode(bytes)).filter(|text| !has_narrow_line && !text.contains('\0'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::select::tests::directory;

    #[test]
    fn a_file_in_two_encodings_is_refused() {
        for mixed in [
            &b"ops\na\0\r\0\n\0"[..],
            b"\xff\xfea\0\n\0b\n",
            b"\xff\xfea\0\n\0bc\n",
            b"\xfe\xff\0a\0\nb\n",
            b"a\0",
        ] {
            assert_eq!(text(mixed), None, "{mixed:?}");
        }
        for whole in [&b"a\n"[..], b"\xff\xfea\0\n\0", b"\xfe\xff\0a\0\n"] {
            assert_eq!(text(whole).unwrap(), "a\n");
        }
    }

    #[test]
    fn a_link_that_leads_out_of_the_context_is_refused() {
        let (_directory, tree) = directory("echo a > real; ln -s real inside; ln -s ../elsewhere outside");
        assert_eq!(read(&tree, "inside", true).unwrap().unwrap(), "a\n");
        assert_eq!(read(&tree, "absent", true).unwrap(), None);
        assert!(read(&tree, "outside", true).unwrap_err().to_string().contains("symbolic link"));
        assert_eq!(read(&tree, "outside", false).unwrap(), None);
    }
}
