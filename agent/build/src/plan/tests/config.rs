//! The image configuration and history that a Dockerfile produces.

use expect_test::{Expect, expect};
use serde_json::{Value, json};

use super::planned;

fn image(dockerfile: &str, options: &str) -> Value {
    Value::Object(planned(dockerfile, options).unwrap().config.0)
}

/// Compares what `docker inspect` and `docker history` show with a snapshot. `+` marks an entry with a layer.
fn assert_image(dockerfile: &str, options: &str, expected: &Expect) {
    let image = image(dockerfile, options);
    let fields = std::collections::BTreeMap::from_iter(image["config"].as_object().unwrap());
    let mut text = String::from_iter(fields.iter().map(|(name, value)| format!("{name}: {value}\n")));
    for entry in image["history"].as_array().unwrap() {
        let mark = if entry["empty_layer"] == true { '.' } else { '+' };
        text += &format!("{mark} {}\n", entry["created_by"].as_str().unwrap());
    }
    expected.assert_eq(&text);
}

#[test]
fn every_instruction_that_sets_metadata() {
    let dockerfile = r#"
        FROM scratch
        ENV MODE=production PATH=/app:$PATH
        LABEL version="1 beta"
        EXPOSE 80 53/udp
        VOLUME /data
        USER 1000:1000
        STOPSIGNAL SIGQUIT
        HEALTHCHECK --interval=5s CMD ["/app", "check"]
        ONBUILD RUN make
        ENTRYPOINT ["/app"]
        CMD ["--serve"]
    "#;
    assert_image(
        dockerfile,
        "",
        &expect![[r#"
        ArgsEscaped: true
        Cmd: ["--serve"]
        Entrypoint: ["/app"]
        Env: ["PATH=/app:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin","MODE=production"]
        ExposedPorts: {"53/udp":{},"80/tcp":{}}
        Healthcheck: {"Interval":5000000000,"Test":["CMD","/app","check"]}
        Labels: {"version":"1 beta"}
        OnBuild: ["RUN make"]
        StopSignal: "SIGQUIT"
        User: "1000:1000"
        Volumes: {"/data":{}}
        WorkingDir: "/"
        . ENV MODE=production PATH=/app:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
        . LABEL version=1 beta
        . EXPOSE [80/tcp 53/udp]
        . VOLUME [/data]
        . USER 1000:1000
        . STOPSIGNAL SIGQUIT
        . HEALTHCHECK --interval=5s CMD ["/app", "check"]
        . ONBUILD RUN make
        . ENTRYPOINT ["/app"]
        . CMD ["--serve"]
    "#]],
    );
}

#[test]
fn the_history_marks_layers_and_shows_build_arguments() {
    let dockerfile = r#"
        FROM os
        ARG VERSION=1 UNSET
        WORKDIR /src
        COPY . .
        RUN make $VERSION
        CMD app
    "#;
    assert_image(
        dockerfile,
        "build-arg:VERSION=2",
        &expect![[r#"
        ArgsEscaped: true
        Cmd: ["/bin/sh","-c","app"]
        Env: ["PATH=/bin"]
        WorkingDir: "/src"
        . ARG VERSION=2 UNSET
        + WORKDIR /src
        + COPY . . # buildkit
        + RUN |1 VERSION=2 /bin/sh -c make $VERSION # buildkit
        . CMD ["/bin/sh","-c","app"]
    "#]],
    );
}

#[test]
fn cmd_and_entrypoint_combine_as_in_dockers_table() {
    for (instructions, command) in [
        ("", "sh"),
        ("CMD serve", "/bin/sh -c serve"),
        ("ENTRYPOINT [\"app\"]", "app"),
        ("ENTRYPOINT [\"app\"]\nCMD [\"serve\"]", "app serve"),
        ("CMD [\"serve\"]\nENTRYPOINT [\"app\"]", "app serve"),
        ("ENTRYPOINT [\"app\"]\nCMD serve", "app /bin/sh -c serve"),
        ("ENTRYPOINT app", "/bin/sh -c app"),
        ("CMD [\"serve\"]\nFROM base\nENTRYPOINT [\"app\"]", "app"),
        ("ENTRYPOINT [\"app\"]\nFROM base\nENTRYPOINT []\nCMD [\"serve\"]", "serve"),
    ] {
        let plan = planned(&format!("FROM os AS base\n{instructions}"), "").unwrap();
        assert_eq!(plan.config.command().join(" "), command, "{instructions}");
    }
}

#[test]
fn labels_come_from_the_base_stage_and_the_command_line_but_not_from_copied_stages() {
    let dockerfile = "FROM os AS other\nLABEL other=1\nFROM os AS base\nLABEL base=1 team=a\nFROM base\nCOPY --from=other / /";
    assert_eq!(image(dockerfile, "label:team=b")["config"]["Labels"], json!({"base": "1", "team": "b"}));
}

#[test]
fn the_last_health_check_replaces_the_whole_previous_one() {
    let dockerfile = "FROM os\nHEALTHCHECK --retries=5 CMD true\nHEALTHCHECK NONE";
    assert_eq!(image(dockerfile, "")["config"]["Healthcheck"], json!({"Test": ["NONE"]}));
}

#[test]
fn a_cross_compiled_image_has_the_requested_platform() {
    let dockerfile = "FROM --platform=linux/arm/v7 os";
    assert_eq!(image(dockerfile, "")["variant"], "v7");
    let requested = image(dockerfile, "platform=linux/riscv64");
    assert_eq!((&requested["architecture"], &requested["variant"]), (&json!("riscv64"), &Value::Null));
}
