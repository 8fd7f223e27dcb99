//! The flags and arguments of each instruction.

use super::*;
use crate::language::lines::parse;

fn one(text: &str) -> Result<Command, String> {
    let values = |name: &str| (name == "v").then(|| "1.2".to_owned());
    let instruction = parse(text).map_err(|error| error.reason)?.instructions.remove(0);
    read(&instruction, '\\', &values).map_err(|error| error.reason)
}

fn pairs_of(text: &str) -> Vec<(String, String)> {
    match one(text).unwrap() {
        Command::Env(pairs) | Command::Label(pairs) => pairs,
        other => panic!("{other:?}"),
    }
}

#[test]
fn variables_have_an_old_and_a_new_form() {
    let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    assert_eq!(
        pairs_of("ENV A=$v B=\"two $v\" C=a\\ b"),
        [pair("A", "1.2"), pair("B", "two 1.2"), pair("C", "a b")]
    );
    assert_eq!(pairs_of("ENV OLD the  rest '$v'"), [pair("OLD", "the  rest $v")]);
    assert_eq!(pairs_of("LABEL \"com.x\"=\"a\" b="), [pair("com.x", "a"), pair("b", "")]);
    assert!(one("ENV A").unwrap_err().contains("two arguments"));
    assert!(one("ENV A=1 B").unwrap_err().contains("can't find ="));
}

#[test]
fn the_exec_form_is_told_from_the_shell_form() {
    assert_eq!(one(r#"CMD ["a", "b c"]"#), Ok(Command::Cmd(Line::Words(vec!["a".into(), "b c".into()]))));
    assert_eq!(one("CMD [ -f x ]"), Ok(Command::Cmd(Line::Shell("[ -f x ]".into()))));
    assert!(one("SHELL bash -c").is_err());
}

#[test]
fn copies_know_their_flags() {
    let text = "COPY --from=b --chown=a:b --chmod=755 --exclude=*.o --link --parents a-$v [b] /t/";
    let Ok(Command::Copy(copy)) = one(text) else { panic!("{:?}", one(text)) };
    assert_eq!((copy.sources.join(" "), copy.target.as_str()), ("a-1.2 [b]".to_owned(), "/t/"));
    assert_eq!((copy.from.as_deref(), copy.chmod.as_deref(), copy.link), (Some("b"), Some("755"), true));
    let Ok(Command::Copy(copy)) = one("COPY <<a.txt /x/\nhi\na.txt\n") else { panic!() };
    assert_eq!((copy.sources.len(), copy.heredocs.len(), copy.target.as_str()), (0, 1, "/x/"));
    assert!(one("COPY a").unwrap_err().contains("Destination"));
    assert!(one("COPY --form=a a b").unwrap_err().contains("unknown flag: form"));
}

#[test]
fn health_checks_have_nanoseconds() {
    let read = one("HEALTHCHECK --interval=1m30.5s --retries=3 CMD curl localhost").unwrap();
    let expected =
        json!({"Test": ["CMD-SHELL", "curl localhost"], "Interval": 90_500_000_000_u64, "Retries": 3});
    assert_eq!(read, Command::Healthcheck(expected));
    assert_eq!(one("HEALTHCHECK none"), Ok(Command::Healthcheck(json!({"Test": ["NONE"]}))));
    assert!(one("HEALTHCHECK --interval=soon CMD x").unwrap_err().contains("30s"));
}

#[test]
fn ports_are_numbers_with_a_protocol() {
    assert_eq!(
        one("EXPOSE 80 53/UDP 5-6"),
        Ok(Command::Expose(["80/tcp", "53/udp", "5/tcp", "6/tcp"].map(str::to_owned).into()))
    );
    for bad in ["0", "a", "9-8", "80/x", "70000"] {
        assert!(one(&format!("EXPOSE {bad}")).is_err(), "{bad}");
    }
}

#[test]
fn the_exec_form_is_a_json_array_of_strings_and_nothing_else() {
    for text in ["['a', 'b']", "[\"a\", 1]", "[\"a\",]", r#"["c:\windows"]"#, "[\"a\"] && b"] {
        assert_eq!(one(&format!("CMD {text}")), Ok(Command::Cmd(Line::Shell(text.into()))));
    }
}

#[test]
fn an_env_does_not_see_its_own_assignments() {
    assert_eq!(pairs_of("ENV v=new A=$v")[1], ("A".to_owned(), "1.2".to_owned()));
}

#[test]
fn an_argument_without_a_default_differs_from_an_empty_one() {
    let expected =
        vec![("A".into(), None), ("B".into(), Some(String::new())), ("C".into(), Some("1.2".into()))];
    assert_eq!(one("ARG A B= C=$v"), Ok(Command::Arg(expected)));
}

#[test]
fn variables_are_expanded_in_the_instructions_that_docker_lists() {
    assert_eq!(one("USER u$v"), Ok(Command::User("u1.2".into())));
    assert_eq!(one("WORKDIR /$v"), Ok(Command::Workdir("/1.2".into())));
    assert_eq!(one("VOLUME [\"/$v\"]"), Ok(Command::Volume(vec!["/1.2".into()])));
    assert_eq!(one("EXPOSE ${PORT:-80}"), Ok(Command::Expose(vec!["80/tcp".into()])));
    assert_eq!(one("STOPSIGNAL ${SIGNAL:-9}"), Ok(Command::Stopsignal("9".into())));
    assert_eq!(one("CMD echo $v"), Ok(Command::Cmd(Line::Shell("echo $v".into()))));
    assert_eq!(one("ONBUILD ENV A=$v"), Ok(Command::Onbuild("ENV A=$v".into())));
}

#[test]
fn paths_with_spaces_need_the_json_form() {
    let Ok(Command::Copy(copy)) = one(r#"COPY ["a b", "/c d/"]"#) else { panic!() };
    assert_eq!((copy.sources, copy.target), (vec!["a b".into()], "/c d/".into()));
}

#[test]
fn boolean_flags_ignore_case() {
    assert!(matches!(
        one("COPY --link=True --parents=FALSE a /"),
        Ok(Command::Copy(Copy { link: true, parents: false, .. }))
    ));
}

#[test]
fn a_health_check_needs_a_command() {
    for text in ["HEALTHCHECK CMD", "HEALTHCHECK CMD []"] {
        assert_eq!(one(text), Err("Missing command after HEALTHCHECK CMD".into()), "{text}");
    }
}

#[test]
fn mistakes_are_explained() {
    let explained = [
        "ADD --from=build a /",
        "COPY --checksum=sha256:0 a /",
        "COPY --link=maybe a /",
        "ENV --force A=1",
        "ENV =1",
        "RUN --network=bridge make",
        "RUN --security=none make",
        "RUN --device=a/b,maybe make",
        "HEALTHCHECK curl localhost",
        "HEALTHCHECK NONE true",
        "HEALTHCHECK --retries=-1 CMD true",
        "ONBUILD ONBUILD RUN make",
        "ONBUILD from os",
    ]
    .map(|text| format!("{text}\n    {}\n", one(text).unwrap_err()));
    expect_test::expect![[r#"
        ADD --from=build a /
            unknown flag: from; valid flags: --chown, --chmod, --link, --exclude, --checksum, --keep-git-dir, --unpack
        COPY --checksum=sha256:0 a /
            unknown flag: checksum; valid flags: --from, --chown, --chmod, --link, --parents, --exclude
        COPY --link=maybe a /
            expecting boolean value for flag link, not: maybe
        ENV --force A=1
            unknown flag: force; ENV takes no flags
        ENV =1
            names can not be blank
        RUN --network=bridge make
            invalid network mode "bridge": use default, none or host
        RUN --security=none make
            security "none" is not valid: use sandbox or insecure
        RUN --device=a/b,maybe make
            invalid device "a/b,maybe": write NAME or NAME,required
        HEALTHCHECK curl localhost
            Unknown type "curl" in HEALTHCHECK (try CMD)
        HEALTHCHECK NONE true
            HEALTHCHECK NONE takes no arguments
        HEALTHCHECK --retries=-1 CMD true
            --retries must be a number, not -1
        ONBUILD ONBUILD RUN make
            Chaining ONBUILD via `ONBUILD ONBUILD` isn't allowed
        ONBUILD from os
            FROM isn't allowed as an ONBUILD trigger
    "#]].assert_eq(&explained.concat());
}
