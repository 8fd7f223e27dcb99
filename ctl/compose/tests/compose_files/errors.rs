//! Wrong, huge and damaged files.

use std::fs;

use crate::{folder, load, load_in, sample};

#[test]
fn errors_name_the_line_and_the_remedy() {
    for (line, expected) in [
        ("enviroment: {}", r#"services.web: unknown key "enviroment"; did you mean "environment"?"#),
        ("deploy: {replica: 1}", r#"services.web.deploy: unknown key "replica"; did you mean "replicas"?"#),
        ("image: b", r#"the key "image" is already on line 3; keep one"#),
        ("user: 1000", "services.web.user: expected a string (put it in quotes), found 1000"),
        ("ports: 80", "services.web.ports: expected a list, found 80"),
        ("ports: ['1-2:1-3']", r#"services.web.ports: "1-2:1-3": both ranges must have the same length"#),
        ("mem_limit: lots", r#"services.web.mem_limit: expected a size such as 64m or 2g, found "lots""#),
        ("user: ${WHO:?name one}", "the required variable WHO has no value: name one"),
        ("user: ${WHO", "invalid variable: write ${NAME} or ${NAME:-default}, or $$ for a literal $"),
        ("volumes: ['data:/d']", r#"services.web: "data" is not defined in the top-level "volumes:""#),
        (
            "depends_on: [wbe]",
            r#"services.web: depends on "wbe", which is not a service; did you mean "web"?"#,
        ),
        ("extends: web", "extends: services extend each other in a circle, or more than 32 deep"),
        (r#"ulimits: {"\e[2J": x}"#, r#"services.web.ulimits.\u{1b}[2J: expected a whole number, found "x""#),
    ] {
        let error = load(&format!("services:\n  web:\n    image: a\n    {line}\n")).unwrap_err();
        assert_eq!(error.to_string(), format!("compose.yaml:4: {expected}"));
    }
}

#[test]
fn whole_files_that_are_wrong_are_refused() {
    for (text, expected) in [
        ("", "compose.yaml:1: the file is empty"),
        ("- a", "compose.yaml:1: expected a mapping"),
        ("web: {image: a}", "services belong below \"services:\""),
        ("services:\n  a: {image: [}", "compose.yaml:2: invalid YAML"),
        ("services:\n  a:\n    image:\u{a0}a\n    init: true", "line 3 has a no-break space"),
        ("services: {a: {}}", "has neither image nor build"),
        ("services: {a: {image: a, depends_on: [b]}, b: {image: b, links: [a]}}", "circle: a -> b -> a"),
        ("services: {a: {image: a, depends_on: [b]}, b: {image: b, profiles: [x]}}", "profile is not active"),
        ("services: {a: {image: a, env_file: no.env}}", "no.env: No such file"),
        (
            "services: {a: {image: a, container_name: c}, b: {image: b, container_name: c}}",
            "the same container_name",
        ),
        ("include: [compose.yaml]", "ends up including itself"),
        ("x-a: &a [*a]", "an alias refers to its own anchor"),
    ] {
        let error = load(text).unwrap_err().to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn small_files_cannot_expand_without_end() {
    let levels = |line: fn(usize) -> String| (1..40).map(line).collect::<String>();
    let aliases = format!("x-0: &a0 [a]\n{}", levels(|n| format!("x-{n}: &a{n} [*a{0}, *a{0}]\n", n - 1)));
    let ports = format!("services: {{a: {{image: a, ports: [{}]}}}}", "1-65535, ".repeat(50));
    let doubling = format!("A=a\n{}", levels(|_| "A=$A$A\n".to_owned()));
    for (file, env) in [(aliases.as_str(), ""), (&ports, ""), ("services: {}", &doubling)] {
        let error = load_in(folder(&[("compose.yaml", file), (".env", env)]).path()).unwrap_err();
        assert!(error.to_string().contains("expands to more than 64 MiB"), "{error}");
    }
    for deep in [
        format!("x-a:\n {}a", "- ".repeat(5000)),
        format!("x-a: {}{}", "${A:-".repeat(5000), "}".repeat(5000)),
    ] {
        assert!(load(&deep).unwrap_err().to_string().contains("levels deep"));
    }
}

#[test]
fn an_alias_to_an_earlier_document_is_no_error() {
    assert!(load("x-image: &image nginx\n---\nservices: {web: {image: *image}}").is_ok());
}

#[test]
fn damaged_files_never_panic() {
    const PIECES: [&str; 22] = [
        "",
        ":",
        "-",
        " ",
        "\n",
        "$",
        "${",
        "}",
        "[",
        "]",
        "\"",
        "'",
        "\\",
        "é",
        "*limits",
        "!reset ",
        "!override ",
        "~",
        "99999999999999999999",
        "-1",
        "/",
        "=",
    ];
    let mut seed = 19_u64;
    let mut below = |end: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(seed >> 33).unwrap() % end
    };
    let top = folder(&[]);
    let mut loaded = 0;
    let originals = [("compose.yaml", "syntax"), (".env", "variables")]
        .map(|(name, project)| (name, fs::read_to_string(sample(project).join(name)).unwrap()));
    for round in 0..500 {
        for (index, (name, original)) in originals.iter().enumerate() {
            let mut text = original.clone();
            if index == usize::from(round % 4 == 0) {
                let start = below(text.len() - 4);
                text.replace_range(start..start + below(4), PIECES[below(PIECES.len())]);
            }
            fs::write(top.path().join(name), text).unwrap();
        }
        if let Ok(project) = load_in(top.path()) {
            assert!(project.to_json().is_object());
            loaded += usize::from(compose::translate(&project).is_ok());
        }
    }
    assert!(loaded > 50, "only {loaded} files got as far as the translation");
}
