//! An error that leaves its crate has a type.

use crate::tree::{File, Violation};

/// No crate calls these, and clap wants a message from their parsers.
const PROGRAMS: [&str; 3] = ["agent/src/", "controller/src/", "ctl/src/"];

/// Refuses a public function that fails with a `String`.
pub(crate) fn judge(file: &File) -> Vec<Violation> {
    if file.test || PROGRAMS.iter().any(|folder| file.path.starts_with(folder)) {
        return Vec::new();
    }
    let fails_with_text = |(at, _): &(usize, &str)| {
        let signature = file.text[*at..].split('{').next().unwrap_or_default();
        signature
            .rsplit("-> ")
            .next()
            .is_some_and(|result| result.starts_with("Result<") && result.ends_with(", String> "))
    };
    let functions = file.text.match_indices("pub fn ").chain(file.text.match_indices("pub async fn "));
    functions
        .filter(fails_with_text)
        .map(|(at, _)| file.violation(file.text[..=at].lines().count(), "give this error a type"))
        .collect()
}

#[test]
fn a_public_function_that_fails_with_a_string_is_found() {
    let found = |text| judge(&File::example("lib/x/src/lib.rs", text)).len();
    assert_eq!(found("pub fn f(\n    a: u8,\n) -> Result<u8, String> {}"), 1);
    assert_eq!(found("fn f() -> Result<u8, String> {}\npub fn g() -> BTreeMap<u8, String> {}"), 0);
}
