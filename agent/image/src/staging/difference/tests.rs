//! Which entries a difference has, and when there is none.

use tar::{Builder, EntryType, Header};

use super::*;

/// Words are `directory/`, `file=content`, `symlink>target` and `hardlink:target`. A large file comes first.
fn archive(words: &str) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    for word in format!("large={} {words}", "x".repeat(BUFFER + 9)).split_whitespace() {
        let (path, rest) = word.split_once(['=', '>', ':']).unwrap_or((word, ""));
        let kind = match word.as_bytes().get(path.len()) {
            None => EntryType::Directory,
            Some(b'=') => EntryType::Regular,
            Some(b'>') => EntryType::Symlink,
            Some(_) => EntryType::Link,
        };
        let mut header = Header::new_gnu();
        header.set_entry_type(kind);
        header.set_size(if kind.is_file() { rest.len() as u64 } else { 0 });
        match kind.is_file() || kind.is_dir() {
            true => builder.append_data(&mut header, path, rest.as_bytes()).unwrap(),
            false => builder.append_link(&mut header, path, rest).unwrap(),
        }
    }
    builder.into_inner().unwrap()
}

fn difference(base: &str, new: &str) -> Option<String> {
    let open = |words| Some(Box::new(io::Cursor::new(archive(words))) as Box<dyn Read + Send>);
    let parts = find(&|| open(base), &|| open(new), &Limits::default())?;
    let whole = archive(new);
    let bytes: Vec<u8> = parts.into_iter().flatten().map(|at| whole[usize::try_from(at).unwrap()]).collect();
    let members = list(&bytes[..], &Limits::default()).unwrap();
    Some(members.iter().map(|member| str::from_utf8(&member.path).unwrap()).collect::<Vec<_>>().join(" "))
}

#[test]
fn changed_and_added_entries_come_with_their_directories() {
    let long = "n".repeat(200);
    for (base, new, expected) in [
        ("a/ a/b/ a/b/c=1 a/d=1 e=1", "a/ a/b/ a/b/c=2 a/d=1 e=1", "a a/b a/b/c"),
        ("a=1 z=1", "a=1 m/ m/n=1 z=1 zz=", "m m/n zz"),
        ("a>x b=1 c:b", "a>y b=1 c:b", "a"),
        (&format!("{long}=1 z=1"), &format!("{long}={} z=1", "2".repeat(600)), &long),
    ] {
        assert_eq!(difference(base, new).as_deref(), Some(expected), "{new}");
    }
}

#[test]
fn what_cannot_lie_on_top_of_its_base_is_no_difference() {
    for (why, base, new) in [
        ("removed", "a=1 b=1", "b=1"),
        ("renamed", "a=1", "b=1"),
        ("another kind", "a/", "a=1"),
        ("one name of a hard link", "a=1 b:a", "a=2 b:a"),
        ("a new hard link", "a=1", "a=1 b:a"),
        ("overwritten later", "a=1 a=3", "a=2 a=3"),
        ("through a link", "a>b", "a>b a/c=1"),
        ("a whiteout", "a=1", "a=1 .wh..wh..opq="),
        ("too much", "", &format!("a={}", "x".repeat(BUFFER))),
    ] {
        assert_eq!(difference(base, new), None, "{why}");
    }
}
