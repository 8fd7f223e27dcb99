//! The answers to `--check`, `--call=outline` and `--call=targets`.

use expect_test::expect;

use super::*;
use crate::plan::tests::planned;

const DOCKERFILE: &str = "\
# VERSION of the compiler
ARG VERSION=1.2
# build compiles the program
FROM compiler:$VERSION AS build
ARG FLAGS
RUN --mount=type=secret,id=token,required --mount=type=ssh make
FROM os as docs
ARG THEME=dark
FROM scratch
COPY --from=build /app /
";

fn file() -> Arc<SourceFile> {
    Arc::new(SourceFile { name: "Dockerfile".into(), text: DOCKERFILE.into() })
}

#[test]
fn targets_are_all_stages_and_the_last_is_the_default() {
    let (data, text) = targets(&file()).unwrap();
    expect![[r#"
        build  compiles the program
        docs
        2 (default)
    "#]]
    .assert_eq(&text.replace("  \n", "\n"));
    assert_eq!(
        data["targets"][2],
        json!({"name": "", "base": "scratch", "default": true, "description": ""})
    );
}

#[test]
fn the_outline_has_only_what_the_target_uses() {
    let (data, text) = outline(&file(), &planned(DOCKERFILE, "build-arg:FLAGS=-O2").unwrap());
    expect![[r#"
        ARG     FLAGS=-O2
        ARG     VERSION=1.2  of the compiler
        SECRET  token  required
        SSH     default
    "#]]
    .assert_eq(&text.replace("  \n", "\n"));
    assert_eq!(data["secrets"], json!([{"name": "token", "required": true}]));
}

#[test]
fn a_check_shows_each_warning_at_its_line() {
    let plan = planned(DOCKERFILE, "").unwrap();
    let (data, text) = lint(&file(), &Vec::from_iter(&plan.warnings));
    expect![[r#"
        WARNING: FromAsCasing: write 'as' in the same case as FROM
        Dockerfile:7:1
        --------------------
           5 |     ARG FLAGS
           6 |     RUN --mount=type=secret,id=token,required --mount=type=ssh make
           7 | >>> FROM os as docs
           8 |     ARG THEME=dark
           9 |     FROM scratch
        --------------------
    "#]]
    .assert_eq(&text.replace("  \n", "\n"));
    assert_eq!(data["warnings"][0]["location"]["ranges"][0]["start"]["line"], 7);
    assert_eq!(lint(&file(), &[]).1, "Check complete, no warnings found.\n");
}
