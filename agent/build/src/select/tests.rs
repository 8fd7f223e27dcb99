//! Which files `COPY` selects, and which changes to them invalidate the cache.

use tempfile::TempDir;

use super::*;

/// A temporary directory, filled by a shell script.
pub(crate) fn directory(script: &str) -> (TempDir, Tree) {
    let directory = tempfile::tempdir().unwrap();
    let mut shell = std::process::Command::new("sh");
    assert!(
        shell
            .args(["-ec", &format!("umask 022; {script}")])
            .current_dir(&directory)
            .status()
            .unwrap()
            .success()
    );
    let tree = Tree::open(directory.path()).unwrap();
    (directory, tree)
}

const PROJECT: &str = "
    mkdir -p src/util docs
    echo 1 > src/main.c; echo 2 > src/util/io.c; echo 3 > src/util/io.h
    echo 4 > docs/a.md; echo 5 > README.md; echo 6 > .env; echo 7 > 'arr[0].txt'
    ln -s /src link; ln -s ../../../README.md docs/up
";

/// The selected paths of `PROJECT`; for a filtered directory, those that remain of it.
fn selected(selection: &Selection) -> Vec<String> {
    let (_directory, tree) = directory(PROJECT);
    let mut paths = Vec::new();
    for found in matches(&tree, selection).unwrap() {
        match found.only {
            Some(only) => paths.extend(only.into_iter().filter(|path| !path.is_empty())),
            None => paths.push(found.path),
        }
    }
    paths.sort();
    paths.into_iter().map(|path| String::from_utf8(path).unwrap()).collect()
}

fn glob(pattern: &str) -> Selection {
    Selection { has_wildcards: true, ..Selection::of(pattern) }
}

fn excluding(patterns: &[&str], selection: Selection) -> Selection {
    Selection { exclude: patterns.iter().map(ToString::to_string).collect(), ..selection }
}

#[test]
fn wildcards_match_within_one_path_component() {
    assert_eq!(selected(&glob("*.md")), ["README.md"]);
    assert_eq!(selected(&glob("src/*/io.?")), ["src/util/io.c", "src/util/io.h"]);
    assert_eq!(selected(&glob("src/util/*.[a-d]")), ["src/util/io.c"]);
    assert!(selected(&glob("*.c")).is_empty());
}

#[test]
fn a_star_matches_hidden_files() {
    assert_eq!(selected(&glob("*env")), [".env"]);
}

#[test]
fn a_bracket_in_a_name_is_escaped_as_a_class() {
    assert_eq!(selected(&glob("arr[[]0].txt")), ["arr[0].txt"]);
}

#[test]
fn neither_dots_nor_links_lead_out_of_the_context() {
    assert_eq!(selected(&Selection::of("../../README.md")), ["README.md"]);
    assert_eq!(selected(&Selection::of("docs/up")), ["README.md"]);
    assert_eq!(selected(&glob("./x/../l*/*.c")), ["src/main.c"]);
}

#[test]
fn a_link_at_the_end_can_be_selected_itself() {
    assert_eq!(selected(&Selection { keeps_link: true, ..Selection::of("link") }), ["link"]);
}

#[test]
fn exclude_is_relative_to_the_source_and_has_exceptions() {
    assert_eq!(selected(&excluding(&["*.c"], Selection::of("src"))), ["util", "util/io.c", "util/io.h"]);
    assert_eq!(selected(&excluding(&["**/*.c"], Selection::of("src"))), ["util", "util/io.h"]);
    assert_eq!(
        selected(&excluding(&["util", "!util/io.h"], Selection::of("src"))),
        ["main.c", "util", "util/io.h"]
    );
}

#[test]
fn exclude_applies_to_the_matches_of_a_wildcard() {
    assert_eq!(selected(&excluding(&["*.h"], glob("src/util/io*"))), ["src/util/io.c"]);
}

#[test]
fn include_keeps_the_parents_of_its_matches() {
    let selection = Selection { include: vec!["**/*.h".into()], ..Selection::default() };
    assert_eq!(selected(&selection), ["src", "src/util", "src/util/io.h"]);
}

#[test]
fn a_malformed_pattern_is_an_invalid_request() {
    let (_directory, tree) = directory(PROJECT);
    let refused = matches(&tree, &excluding(&["[a"], Selection::default()));
    assert!(matches!(refused, Err(crate::error::Error::Invalid(Invalid::Pattern(_)))));
}

#[test]
fn the_walk_lists_a_directory_before_its_content_and_follows_no_link() {
    let (_directory, tree) = directory("mkdir -p a/b; touch a/b/c a/d z; ln -s a loop");
    let paths: Vec<_> = walk(&tree, b"").unwrap().into_iter().map(|(path, _)| path).collect();
    assert_eq!(paths, ["a", "a/b", "a/b/c", "a/d", "loop", "z"].map(Vec::from));
}

/// Whether a change to `PROJECT` changes the digest of a selection.
fn invalidates(change: &str, selection: &Selection) -> bool {
    let after = |change| {
        let (_directory, tree) = directory(&format!("{PROJECT}\n{change}"));
        digest(&tree, selection, None).unwrap()
    };
    after("") != after(change)
}

#[test]
fn content_names_and_modes_invalidate_a_copy() {
    for change in [
        "echo 9 > src/main.c",
        "mv src/main.c src/other.c",
        "chmod +x src/main.c",
        "chmod 700 src/util",
        "mkdir src/empty",
        "rm src/util/io.h",
        "ln -s main.c src/alias",
    ] {
        assert!(invalidates(change, &Selection::of("src")), "{change}");
    }
}

#[test]
fn timestamps_and_unselected_files_do_not_invalidate_a_copy() {
    assert!(!invalidates("touch -d @9 src src/main.c", &Selection::of("src")));
    assert!(!invalidates("echo 9 > README.md", &Selection::of("src")));
    assert!(!invalidates("echo 9 > src/util/io.h", &excluding(&["**/*.h"], Selection::of("src"))));
    assert!(!invalidates("touch new.txt", &glob("*.md")));
}

#[test]
fn a_new_match_of_a_wildcard_invalidates_a_copy() {
    assert!(invalidates("touch NEWS.md", &glob("*.md")));
}
