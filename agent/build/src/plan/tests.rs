//! Rules of the Dockerfile reference, each under its name. Rules about files are in `tests/conformance/build/cases.txt`.

mod config;
mod snapshots;

use std::sync::Arc;

use prost::Message as _;
use serde_json::Value;

use super::*;
use crate::error::Error;
use crate::language::lines::parse;

/// Plans with `options` such as `target=a,build-arg:B=c`. Every image exists and has a CMD and a variable.
pub(crate) fn planned(text: &str, options: &str) -> Result<Box<Plan>, String> {
    let file = Arc::new(SourceFile { name: "Dockerfile".into(), text: text.into() });
    let explain =
        |error: ParseError| tonic::Status::from(Error::in_dockerfile(error, &file)).message().to_owned();
    let mut input = Input {
        source: &file,
        file: &parse(text).map_err(explain)?,
        options: &Options::from_list(options),
        platform: &"linux/riscv64".parse().unwrap(),
        context: &Origin::Local(source::source("local://context".into(), &[])),
        ignored: &Patterns::parse("ignored").unwrap(),
        origins: BTreeMap::new(),
    };
    loop {
        match plan(&input).map_err(explain)? {
            Planned::Ready(plan) => return Ok(plan),
            Planned::Needs(all) => input.origins.extend(all.into_keys().map(|wanted| {
                let image =
                    Llb::source(source::source(format!("docker-image://{}", wanted.name), &[]), None, "");
                let config = serde_json::from_value(json!({"config": {"Cmd": ["sh"], "Env": ["PATH=/bin"]}}));
                (wanted, Origin::Graph(image, Config(config.unwrap())))
            })),
        }
    }
}

/// The configuration and all operations of a plan, or its error, as text.
fn outcome(text: &str, options: &str) -> String {
    let describe = |plan: Box<Plan>| {
        let ops = plan.definition.def.iter().filter_map(|bytes| pb::Op::decode(bytes.as_slice()).unwrap().op);
        format!("{}\n{:?}", Value::Object(plan.config.0), ops.collect::<Vec<_>>()).replace(['"', '\\'], "")
    };
    planned(text, options).map_or_else(|error| error, describe)
}

/// `name: Dockerfile, options => what the outcome contains`; with `!`, what it does not.
macro_rules! rules {
    ($($name:ident: $text:expr, $options:expr => $expected:expr;)*) => {$(
        #[test]
        fn $name() {
            let found = outcome($text, $options);
            let absent = $expected.strip_prefix('!');
            let holds = absent.map_or(found.contains($expected), |absent| found.starts_with('{') && !found.contains(absent));
            assert!(holds, "{found}");
        }
    )*};
}

rules! {
    a_directive_after_a_comment_is_a_comment: "# a\n# escape=`\nFROM a\nENV A=b\\\nc", "" => "A=bc";
    an_arg_before_from_is_for_from_only: "ARG A=1\nFROM a\nENV B=<$A>", "" => "B=<>";
    an_arg_without_a_value_takes_the_global_one: "ARG A=1\nFROM a\nARG A\nENV B=$A", "" => "B=1";
    a_build_arg_overrides_a_default: "FROM a\nARG A=1\nENV B=$A", "build-arg:A=2" => "B=2";
    a_build_arg_is_unset_before_its_arg: "FROM a\nUSER ${A:-b}\nARG A", "build-arg:A=c" => "User:b";
    an_arg_is_inherited_from_the_base_stage: "FROM a AS b\nARG A=1\nFROM b\nENV B=$A", "" => "B=1";
    an_arg_is_not_kept_in_the_image: "FROM a\nARG A=1", "" => "Env:[PATH=/bin]";
    env_overrides_an_arg: "FROM a\nARG A\nENV A=2\nRUN b", "build-arg:A=1" => "env: [PATH=/bin, A=2]";
    proxy_args_need_no_declaration: "FROM a\nRUN b", "build-arg:http_proxy=p" => "http_proxy: p";
    proxy_args_stay_out_of_the_history: "FROM a\nRUN b", "build-arg:http_proxy=p" => "created_by:RUN /bin/sh -c b";
    platform_args_need_a_declaration_in_a_stage: "FROM a\nARG TARGETARCH\nENV A=$TARGETOS/$TARGETARCH", "" => "A=/riscv64";
    the_sandbox_hostname_is_an_arg: "FROM a\nRUN b", "build-arg:BUILDKIT_SANDBOX_HOSTNAME=c" => "hostname: c";
    stages_that_the_target_does_not_need_are_skipped: "FROM unused\nFROM a", "" => "!unused";
    copy_may_name_a_later_stage: "FROM a AS b\nCOPY --from=c / /\nFROM later AS c", "target=b" => "docker-image://later";
    stages_may_not_depend_on_each_other: "FROM a AS b\nCOPY --from=c / /\nFROM b AS c", "" => "circular dependency";
    a_named_context_replaces_a_stage: "FROM a AS b\nRUN replaced\nFROM b", "context:b=docker-image://c" => "!replaced";
    the_exec_form_expands_no_variables: "FROM a\nRUN [\"echo\", \"$PATH\"]", "" => "args: [echo, $PATH]";
    shell_changes_the_shell_form: "FROM a\nSHELL [\"bash\", \"-ec\"]\nCMD b", "" => "Cmd:[bash,-ec,b]";
    entrypoint_resets_the_cmd_of_the_base: "FROM a\nENTRYPOINT [\"b\"]", "" => "!Cmd";
    the_last_label_wins: "FROM a\nLABEL a=1\nLABEL a=2", "" => "Labels:{a:2}";
    expose_defaults_to_tcp: "FROM a\nEXPOSE 80 53/udp", "" => "53/udp:{},80/tcp:{}";
    workdir_is_relative_to_the_previous_one: "FROM a\nWORKDIR /a\nWORKDIR b", "" => "WorkingDir:/a/b";
    a_destination_is_relative_to_the_workdir: "FROM a\nWORKDIR /a\nCOPY b .", "" => "dest: /a/,";
    a_source_cannot_leave_the_context: "FROM a\nCOPY ../b /", "" => "src: /b,";
    only_paths_in_use_are_transferred: "FROM a\nCOPY b /\nRUN --mount=src=c,dst=/c d", "" => "local.followpaths: [b,c]";
    an_empty_variable_as_the_source_is_the_whole_context: "FROM a\nARG B\nCOPY ${B} /c", "" => "src: /, dest: /c,";
    an_empty_variable_as_the_destination_is_the_workdir: "FROM a\nWORKDIR /w\nCOPY b c $D", "" => "src: /c, dest: /w/,";
    a_variable_with_a_space_is_one_source: "FROM a\nARG B=\"c d\"\nCOPY $B /", "" => "src: /c d,";
    an_epoch_that_the_context_lacks_is_unset: "ARG SOURCE_DATE_EPOCH=context\nFROM a\nARG SOURCE_DATE_EPOCH\nRUN b", "" => "env: [PATH=/bin]";
    an_unknown_git_option_is_refused: "FROM a\nADD https://b/c.git?submodule=false /", "" => "unknown option";
    copy_takes_no_url: "FROM a\nCOPY https://b/c /", "" => "use ADD\nDockerfile:2:6";
    add_does_not_unpack_downloads: "FROM a\nADD https://b/c.tar /", "" => "compatibility: false";
    add_unpacks_downloads_on_request: "FROM a\nADD --unpack https://b/c.tar /", "" => "compatibility: true";
    add_keeps_the_git_directory_on_request: "FROM a\nADD --keep-git-dir https://b/c.git /", "" => "git.keepgitdir: true";
    a_checksum_needs_a_url: "FROM a\nADD --checksum=sha256:0 b /", "" => "needs a URL";
    a_linked_copy_does_not_depend_on_the_image: "FROM a\nCOPY --link b /", "" => "FileAction { input: -1";
    parents_are_kept_from_the_pivot_on: "FROM a\nCOPY --parents b/./c/*.d /", "" => "include_patterns: [c/*.d]";
    a_bind_mount_is_read_only: "FROM a\nRUN --mount=target=/b c", "" => "dest: /b, output: -1, readonly: true";
    a_cache_is_named_by_its_target: "FROM a\nRUN --mount=type=cache,target=/b c", "" => "id: /b, sharing: Shared";
    a_secret_is_mounted_below_run_secrets: "FROM a\nRUN --mount=type=secret,id=b c", "" => "dest: /run/secrets/b";
    a_secret_in_a_variable_is_no_file: "FROM a\nRUN --mount=type=secret,id=b,env=B c", "" => "!/run/secrets";
    an_ssh_mount_sets_its_variable: "FROM a\nRUN --mount=type=ssh b", "" => "SSH_AUTH_SOCK=/run/buildkit/ssh_agent.0";
    run_chooses_its_network: "FROM a\nRUN --network=none b", "force-network-mode=host" => "network: None";
    a_device_is_optional_unless_required: "FROM a\nRUN --device=b/c=d e", "" => "name: b/c=d, optional: true";
    onbuild_is_not_inherited_by_grandchildren: "FROM a AS b\nONBUILD ENV A=x$A\nFROM b AS c\nFROM c", "" => "A=x]";
    onbuild_may_copy_from_a_stage: "FROM other AS b\nFROM a AS c\nONBUILD COPY --from=b / /\nFROM c", "" => "docker-image://other";
    onbuild_may_have_a_heredoc: "FROM a AS b\nONBUILD RUN <<E\nscript\nE\nFROM b", "" => "args: [/bin/sh, -c, script";
    shm_size_is_a_size: "FROM a\nRUN b", "shm-size=64m" => "size: 67108864";
    a_malformed_shm_size_is_refused: "FROM a\nRUN b", "shm-size=big" => "invalid --shm-size";
    an_error_names_line_and_column: "FROM a\nCOPY --link \\\n  --chwon=1 b /", "" => "Dockerfile:3:3";
    variables_cannot_grow_without_bound: &format!("FROM a\nENV A=x\n{}{}", "ENV A=$A$A\n".repeat(19), "ENV B=$A\n".repeat(40)), "" => "16 MiB";
    stages_cannot_nest_without_bound: &format!("FROM a AS b\n{}", "FROM b AS b\n".repeat(MAX_NESTING)), "" => "more than 100 stages";
}
