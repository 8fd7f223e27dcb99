//! What invalidates the build cache, and what does not.

use agent_engine::image::DraftLayer;

use super::*;
use crate::graph::tests::{last_node, step};

/// The digest of the last instruction of a stage, without its base and the files that it reads.
fn operation(instructions: &str, options: &str) -> String {
    let node = last_node(&format!("FROM os\n{instructions}"), options);
    of_operation(&step(&node).work, &node.platform, None)
}

fn layer(content: &str, created_ms: u64) -> Layer {
    Layer::new(
        DraftLayer { diff_id: Digest::of(content.as_bytes()), descriptor: Default::default() },
        created_ms,
    )
}

#[test]
fn whatever_a_command_can_observe_invalidates_it() {
    let all = [
        "RUN make",
        "RUN make all",
        "RUN [\"make\"]",
        "ENV A=1\nRUN make",
        "ENV A=2\nRUN make",
        "USER nobody\nRUN make",
        "WORKDIR /src\nRUN make",
        "SHELL [\"bash\", \"-c\"]\nRUN make",
        "RUN --network=none make",
        "RUN --mount=type=cache,target=/cache make",
        "RUN --mount=type=secret,id=one,target=/key make",
        "RUN --mount=type=secret,id=two,target=/key make",
    ];
    assert_distinct(&all);
}

#[test]
fn destination_owner_and_mode_invalidate_a_copy() {
    assert_distinct(&[
        "COPY a /",
        "COPY a /b",
        "COPY b /",
        "COPY --chown=1 a /",
        "COPY --chmod=600 a /",
        "ADD a /",
    ]);
}

fn assert_distinct(all: &[&str]) {
    let mut seen = std::collections::HashMap::new();
    for instructions in all {
        assert_eq!(seen.insert(operation(instructions, ""), instructions), None, "same as {instructions:?}");
    }
}

#[test]
fn metadata_and_comments_do_not_invalidate_a_command() {
    for before in ["# Compile.", "LABEL a=b", "EXPOSE 80", "CMD [\"app\"]", "ARG UNSET"] {
        assert_eq!(operation(&format!("{before}\nRUN make"), ""), operation("RUN make", ""), "{before}");
    }
}

#[test]
fn a_build_argument_invalidates_only_commands_after_its_declaration() {
    let differs =
        |instructions| operation(instructions, "build-arg:A=1") != operation(instructions, "build-arg:A=2");
    assert!(differs("ARG A\nRUN make"));
    assert!(!differs("RUN make\nARG A"));
    assert!(!differs("ARG A\nCOPY a /"));
    assert!(!differs("ARG A\nENV A=fixed\nRUN make"));
}

#[test]
fn a_proxy_counts_only_if_the_dockerfile_declares_it() {
    let proxy = "build-arg:HTTP_PROXY=http://proxy.example.com";
    assert_eq!(operation("RUN make", proxy), operation("RUN make", ""));
    assert_ne!(operation("ARG HTTP_PROXY\nRUN make", proxy), operation("ARG HTTP_PROXY\nRUN make", ""));
}

#[test]
fn extra_hosts_do_not_count() {
    assert_eq!(operation("RUN make", "add-hosts=db=192.0.2.1"), operation("RUN make", ""));
}

#[test]
fn the_platform_counts_for_a_command_but_not_for_a_copy() {
    let differs = |instruction| {
        let node = last_node(&format!("FROM os\n{instruction}"), "");
        let on = |platform: &str| of_operation(&step(&node).work, &platform.parse().unwrap(), None);
        on("linux/amd64") != on("linux/arm64")
    };
    assert!(differs("RUN make"));
    assert!(!differs("COPY a /"));
}

#[test]
fn source_date_epoch_counts() {
    let node = last_node("FROM os\nCOPY a /", "");
    let with = |epoch| of_operation(&step(&node).work, &node.platform, epoch);
    assert_ne!(with(None), with(Some(0)));
    assert_ne!(with(Some(0)), with(Some(1)));
}

#[test]
fn a_base_is_known_by_its_layers_in_order_and_not_by_their_age() {
    let base = of_layers(&[layer("a", 1), layer("b", 1)]);
    assert_eq!(base, of_layers(&[layer("a", 2), layer("b", 3)]));
    assert_ne!(base, of_layers(&[layer("b", 1), layer("a", 1)]));
    assert_ne!(base, of_layers(&[layer("a", 1)]));
}

#[test]
fn a_key_begins_with_its_base_and_depends_on_each_read() {
    let key = |reads: [&str; 2]| of_step("base", "operation".into(), reads.map(String::from).into());
    assert!(key(["a", "b"]).starts_with("base:"));
    assert_ne!(key(["a", "b"]), key(["b", "a"]));
    assert_ne!(key(["ab", ""]), key(["a", "b"]));
}

#[test]
fn only_writable_mounts_with_an_output_get_a_key() {
    let mount = |dest: &str, output, readonly| pb::Mount {
        dest: dest.into(),
        output,
        readonly,
        ..Default::default()
    };
    let mounts =
        vec![mount("/", 0, false), mount("/in", 1, true), mount("/tmp", -1, false), mount("/out", 2, false)];
    let work = Work::Exec(Box::new(pb::ExecOp { mounts, ..Default::default() }));
    assert_eq!(of_outputs("key", &work), ["key", "key/0"]);
}

/// If these change, every user's next build after an upgrade starts from an empty cache.
#[test]
fn keys_are_the_same_from_release_to_release() {
    let key = |instruction| of_step(&of_layers(&[layer("a", 0)]), operation(instruction, ""), Vec::new());
    expect_test::expect![[r#"
        6d8171ef8774947e10b7e48737920a68387284de36e5f0a5d6c6b319837e49f3:8edc0de9fecf2b7195f35c48b68dee82c60152298c24e7f9f989b48ae4b97451
        6d8171ef8774947e10b7e48737920a68387284de36e5f0a5d6c6b319837e49f3:9cecc73a2c39db3f84a7c638edb7a2ef9d7f68e9731c15fca7218e8266078cdd
    "#]].assert_eq(&format!("{}\n{}\n", key("RUN make"), key("COPY a /b")));
}
