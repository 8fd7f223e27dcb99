//! Whole Dockerfiles and the LLB that they become. `UPDATE_EXPECT=1` rewrites the snapshots.

use std::collections::BTreeMap;

use agent_engine::content::Digest;
use buildkit::pb::file_action::Action;
use buildkit::pb::op::Op;
use buildkit::pb::user_opt::User;
use buildkit::pb::{self, MountType};
use expect_test::{Expect, expect};
use prost::Message as _;

use super::planned;

/// Compares the operations of an indented Dockerfile, numbered from #0, with a snapshot.
fn assert_graph(dockerfile: &str, options: &str, expected: &Expect) {
    let definition = planned(&dockerfile.replace("\n        ", "\n"), options).unwrap().definition;
    let digests: Vec<_> = definition.def.iter().map(|bytes| Digest::of(bytes).to_string()).collect();
    let mut text = String::new();
    for (number, bytes) in definition.def.iter().enumerate() {
        let op = pb::Op::decode(bytes.as_slice()).unwrap();
        let input = |index: i64| match usize::try_from(index).map(|index| op.inputs.get(index)) {
            Ok(Some(input)) => {
                format!("#{}", digests.iter().position(|known| *known == input.digest).unwrap())
            }
            Ok(None) => "the previous action".to_owned(),
            Err(_) => "scratch".to_owned(),
        };
        let lines = match &op.op {
            None => continue,
            Some(Op::Source(source)) => {
                // Every Git source names the same secrets.
                let shown =
                    source.attrs.iter().filter(|(key, _)| !key.contains("secret") && !key.contains("ssh"));
                let attributes =
                    BTreeMap::from_iter(shown).into_iter().map(|(key, value)| format!("{key}={value}"));
                [source.identifier.clone()].into_iter().chain(attributes).collect()
            }
            Some(Op::Exec(exec)) => describe_exec(exec, &input),
            Some(Op::File(file)) => {
                file.actions.iter().map(|action| describe_action(action, &input)).collect()
            }
            Some(Op::Merge(merge)) => {
                merge.inputs.iter().map(|one| format!("merge {}", input(one.input))).collect()
            }
            Some(other) => panic!("{other:?}"),
        };
        let name = &definition.metadata[&digests[number]].description["llb.customname"];
        text += format!("#{number} {name}").trim_end();
        text.push('\n');
        text.extend(lines.iter().map(|line| format!("    {line}\n")));
    }
    expected.assert_eq(&text);
}

fn describe_exec(exec: &pb::ExecOp, input: &dyn Fn(i64) -> String) -> Vec<String> {
    let meta = exec.meta.as_ref().unwrap();
    let mut lines = vec![format!(
        "run {:?} on {} in {} with {}",
        meta.args,
        input(exec.mounts[0].input),
        meta.cwd,
        meta.env.join(" ")
    )];
    for mount in &exec.mounts[1..] {
        let source = format!("{}:{}", input(mount.input), mount.selector);
        let what = match mount.mount_type() {
            MountType::Bind => format!("{source} {}", if mount.readonly { "ro" } else { "rw" }),
            MountType::Cache => format!("{source} {:?}", mount.cache_opt.as_ref().unwrap()),
            MountType::Secret => format!("{:?}", mount.secret_opt.as_ref().unwrap()),
            MountType::Ssh => format!("{:?}", mount.ssh_opt.as_ref().unwrap()),
            MountType::Tmpfs => format!("{:?}", mount.tmpfs_opt.unwrap()),
        };
        lines.push(format!("mount {} = {what}", mount.dest));
    }
    lines.extend(exec.secretenv.iter().map(|secret| format!("{secret:?}")));
    lines
}

fn describe_action(action: &pb::FileAction, input: &dyn Fn(i64) -> String) -> String {
    let kind = action.action.as_ref().unwrap();
    let mut text = match kind {
        Action::Mkdir(mkdir) => format!("mkdir {} {:o}", mkdir.path, mkdir.mode),
        Action::Mkfile(file) => {
            format!("mkfile {} {:o} {:?}", file.path, file.mode, String::from_utf8_lossy(&file.data))
        }
        Action::Copy(copy) => {
            let mut text = format!("copy {}:{} to {}", input(action.secondary_input), copy.src, copy.dest);
            text.extend(copy.attempt_unpack_docker_compatibility.then_some(" unpack"));
            text.extend((!copy.mode_str.is_empty()).then(|| format!(" mode={}", copy.mode_str)));
            text.extend(copy.include_patterns.iter().map(|pattern| format!(" include={pattern}")));
            text.extend(copy.exclude_patterns.iter().map(|pattern| format!(" exclude={pattern}")));
            text
        }
        other => panic!("{other:?}"),
    };
    let owner = crate::graph::owner(kind).cloned().unwrap_or_default();
    for (label, who) in [("user", owner.user), ("group", owner.group)] {
        text.extend(who.and_then(|who| who.user).map(|who| match who {
            User::ById(id) => format!(" {label}={id}"),
            User::ByName(named) => format!(" {label}={}", named.name),
        }));
    }
    format!("{text} on {}", input(action.input))
}

#[test]
fn a_multi_stage_build_transfers_and_plans_only_what_its_target_needs() {
    let dockerfile = r#"
        ARG VERSION=1
        FROM compiler:$VERSION AS build
        WORKDIR /src
        COPY go.mod go.sum ./
        RUN go mod download
        COPY cmd cmd/
        ARG TARGETARCH
        RUN ["go", "build", "./cmd/app"]
        FROM build AS test
        COPY testdata .
        FROM scratch
        COPY --from=build /src/app /app
    "#;
    assert_graph(
        dockerfile,
        "build-arg:VERSION=2",
        &expect![[r##"
        #0 [build 1/6] FROM compiler:2
            docker-image://compiler:2
        #1 [build 2/6] WORKDIR /src
            mkdir /src 755 on #0
        #2 [internal] load build context
            local://context
            local.followpaths=["cmd","go.mod","go.sum"]
        #3 [build 3/6] COPY go.mod go.sum ./
            copy #2:/go.mod to /src/ on #1
            copy #2:/go.sum to /src/ on the previous action
        #4 [build 4/6] RUN go mod download
            run ["/bin/sh", "-c", "go mod download"] on #3 in /src with PATH=/bin
        #5 [build 5/6] COPY cmd cmd/
            copy #2:/cmd to /src/cmd/ on #4
        #6 [build 6/6] RUN ["go", "build", "./cmd/app"]
            run ["go", "build", "./cmd/app"] on #5 in /src with PATH=/bin TARGETARCH=riscv64
        #7 [stage-2 1/1] COPY --from=build /src/app /app
            copy #6:/src/app to /app on scratch
    "##]],
    );
}

#[test]
fn copy_from_names_a_stage_by_number_or_an_image() {
    let dockerfile = r#"
        FROM os
        RUN make
        FROM scratch
        COPY --from=0 /out /out
        COPY --from=proxy:1 /etc/proxy.conf /etc/
    "#;
    assert_graph(
        dockerfile,
        "",
        &expect![[r##"
        #0 [stage-0 1/2] FROM os
            docker-image://os
        #1 [stage-0 2/2] RUN make
            run ["/bin/sh", "-c", "make"] on #0 in / with PATH=/bin
        #2 [stage-1 1/2] COPY --from=0 /out /out
            copy #1:/out to /out on scratch
        #3
            docker-image://proxy:1
        #4 [stage-1 2/2] COPY --from=proxy:1 /etc/proxy.conf /etc/
            copy #3:/etc/proxy.conf to /etc/ on #2
    "##]],
    );
}

#[test]
fn the_flags_of_copy() {
    let dockerfile = r#"
        FROM os
        COPY --chown=app:50 --chmod=u=rwX --exclude=*.md --exclude=tmp src /app
        COPY --parents lib/./**/*.so /usr/lib/
        COPY --from=os --parents /etc/hosts /backup/
    "#;
    assert_graph(
        dockerfile,
        "",
        &expect![[r#"
        #0 [1/4] FROM os
            docker-image://os
        #1 [internal] load build context
            local://context
        #2 [2/4] COPY --chown=app:50 --chmod=u=rwX --exclude=*.md --exclude=tmp src /app
            copy #1:/src to /app mode=u=rwX exclude=*.md exclude=tmp user=app group=50 on #0
        #3 [3/4] COPY --parents lib/./**/*.so /usr/lib/
            copy #1:/lib to /usr/lib/ include=**/*.so on #2
        #4 [4/4] COPY --from=os --parents /etc/hosts /backup/
            copy #0:/ to /backup/ include=etc/hosts on #3
    "#]],
    );
}

#[test]
fn a_linked_copy_is_made_on_scratch_unless_it_looks_up_a_user() {
    let dockerfile = r#"
        FROM os
        COPY --link --chown=1000 a /a
        COPY --link --chown=app b /b
    "#;
    assert_graph(
        dockerfile,
        "",
        &expect![[r##"
        #0 [1/3] FROM os
            docker-image://os
        #1 [internal] load build context
            local://context
            local.followpaths=["a","b"]
        #2 [2/3] COPY --link --chown=1000 a /a
            copy #1:/a to /a user=1000 on scratch
        #3 [2/3] COPY --link --chown=1000 a /a
            merge #0
            merge #2
        #4 [3/3] COPY --link --chown=app b /b
            copy #1:/b to /b user=app on #3
    "##]],
    );
}

#[test]
fn add_unpacks_local_archives_but_not_downloads() {
    let dockerfile = r#"
        FROM scratch
        ADD vendor.tar.gz /vendor
        ADD --unpack=false data.tar /data/
        ADD --checksum=sha256:abc https://example.com/tool.tar.gz?v=1 /opt/
        ADD --keep-git-dir https://example.com/app.git#v1:docs /docs
    "#;
    assert_graph(
        dockerfile,
        "",
        &expect![[r##"
        #0 [internal] load build context
            local://context
            local.followpaths=["data.tar","vendor.tar.gz"]
        #1 [1/4] ADD vendor.tar.gz /vendor
            copy #0:/vendor.tar.gz to /vendor unpack on scratch
        #2 [2/4] ADD --unpack=false data.tar /data/
            copy #0:/data.tar to /data/ on #1
        #3 [3/4] ADD --checksum=sha256:abc https://example.com/tool.tar.gz?v=1 /opt/
            https://example.com/tool.tar.gz?v=1
            http.checksum=sha256:abc
            http.filename=tool.tar.gz
        #4 [3/4] ADD --checksum=sha256:abc https://example.com/tool.tar.gz?v=1 /opt/
            copy #3:tool.tar.gz to /opt/ on #2
        #5 [4/4] ADD --keep-git-dir https://example.com/app.git#v1:docs /docs
            git://example.com/app.git#v1:docs
            git.fullurl=https://example.com/app.git
            git.keepgitdir=true
        #6 [4/4] ADD --keep-git-dir https://example.com/app.git#v1:docs /docs
            copy #5: to /docs on #4
    "##]],
    );
}

#[test]
fn copy_heredocs_expand_variables_unless_the_delimiter_is_quoted() {
    let dockerfile = r#"
        FROM os
        ENV NAME=world
        COPY <<greeting <<"template" /etc/
        hello "$NAME"
        greeting
        hello "$NAME"
        template
    "#;
    assert_graph(
        dockerfile,
        "",
        &expect![[r##"
        #0 [1/2] FROM os
            docker-image://os
        #1 [internal] preparing inline document
            mkfile /greeting 644 "hello \"world\"\n" on scratch
        #2 [internal] preparing inline document
            mkfile /template 644 "hello \"$NAME\"\n" on scratch
        #3 [2/2] COPY <<greeting <<"template" /etc/
            copy #1:greeting to /etc/ on #0
            copy #2:template to /etc/ on the previous action
    "##]],
    );
}

#[test]
fn run_heredocs_are_a_script_an_executable_or_input() {
    let dockerfile = r#"
        FROM os
        RUN <<EOF
        echo $HOME
        EOF
        RUN <<EOF
        #!/usr/bin/env python3
        print(1)
        EOF
        RUN cat <<EOF > /note
        text
        EOF
    "#;
    assert_graph(
        dockerfile,
        "",
        &expect![[r##"
        #0 [1/4] FROM os
            docker-image://os
        #1 [2/4] RUN <<EOF
            run ["/bin/sh", "-c", "echo $HOME\n"] on #0 in / with PATH=/bin
        #2 [internal] preparing inline document
            mkfile /EOF 755 "#!/usr/bin/env python3\nprint(1)\n" on scratch
        #3 [3/4] RUN <<EOF
            run ["/bin/sh", "-c", "/dev/pipes/EOF"] on #1 in / with PATH=/bin
            mount /dev/pipes = #2: ro
        #4 [4/4] RUN cat <<EOF > /note
            run ["/bin/sh", "-c", "cat <<EOF > /note\ntext\nEOF"] on #3 in / with PATH=/bin
    "##]],
    );
}

#[test]
fn bind_and_cache_mounts() {
    let dockerfile = r#"
        FROM os
        WORKDIR /src
        RUN --mount=source=go.mod,target=go.mod,rw --mount=from=tools,source=/bin,target=/tools make
        RUN --mount=type=cache,target=/apt,sharing=locked --mount=type=cache,id=pip,target=/pip,uid=1000 make
    "#;
    assert_graph(
        dockerfile,
        "build-arg:BUILDKIT_CACHE_MOUNT_NS=ci",
        &expect![[r##"
        #0 [1/4] FROM os
            docker-image://os
        #1 [2/4] WORKDIR /src
            mkdir /src 755 on #0
        #2 [internal] load build context
            local://context
            local.followpaths=["go.mod"]
        #3
            docker-image://tools
        #4 [3/4] RUN --mount=source=go.mod,target=go.mod,rw --mount=from=tools,source=/bin,target=/tools make
            run ["/bin/sh", "-c", "make"] on #1 in /src with PATH=/bin
            mount /src/go.mod = #2:go.mod rw
            mount /tools = #3:/bin ro
        #5 [internal] setting cache mount permissions
            mkdir /cache 755 user=1000 group=0 on scratch
        #6 [4/4] RUN --mount=type=cache,target=/apt,sharing=locked --mount=type=cache,id=pip,target=/pip,uid=1000 make
            run ["/bin/sh", "-c", "make"] on #4 in /src with PATH=/bin
            mount /apt = scratch: CacheOpt { id: "ci//apt", sharing: Locked }
            mount /pip = #5:/cache CacheOpt { id: "ci/pip", sharing: Shared }
    "##]],
    );
}

#[test]
fn secret_ssh_and_tmpfs_mounts() {
    let dockerfile = r#"
        FROM os
        RUN --mount=type=secret,target=/root/.npmrc --mount=type=secret,id=token,env=TOKEN,required make
        RUN --mount=type=ssh --mount=type=ssh,id=deploy --mount=type=tmpfs,target=/tmp,size=1m make
    "#;
    assert_graph(
        dockerfile,
        "",
        &expect![[r##"
        #0 [1/3] FROM os
            docker-image://os
        #1 [2/3] RUN --mount=type=secret,target=/root/.npmrc --mount=type=secret,id=token,env=TOKEN,required make
            run ["/bin/sh", "-c", "make"] on #0 in / with PATH=/bin
            mount /root/.npmrc = SecretOpt { id: ".npmrc", uid: 0, gid: 0, mode: 256, optional: true }
            SecretEnv { id: "token", name: "TOKEN", optional: false }
        #2 [3/3] RUN --mount=type=ssh --mount=type=ssh,id=deploy --mount=type=tmpfs,target=/tmp,size=1m make
            run ["/bin/sh", "-c", "make"] on #1 in / with SSH_AUTH_SOCK=/run/buildkit/ssh_agent.0 PATH=/bin
            mount /run/buildkit/ssh_agent.0 = SshOpt { id: "default", uid: 0, gid: 0, mode: 384, optional: true }
            mount /run/buildkit/ssh_agent.1 = SshOpt { id: "deploy", uid: 0, gid: 0, mode: 384, optional: true }
            mount /tmp = TmpfsOpt { size: 1048576 }
    "##]],
    );
}

#[test]
fn workdir_is_created_for_the_current_user_and_the_root_needs_no_layer() {
    let dockerfile = r#"
        FROM os
        USER app
        WORKDIR /home/app
        WORKDIR ../data
        WORKDIR /
    "#;
    assert_graph(
        dockerfile,
        "",
        &expect![[r#"
        #0 [1/4] FROM os
            docker-image://os
        #1 [2/4] WORKDIR /home/app
            mkdir /home/app 755 user=app on #0
        #2 [3/4] WORKDIR ../data
            mkdir /home/data 755 user=app on #1
    "#]],
    );
}

#[test]
fn onbuild_triggers_run_right_after_from() {
    let dockerfile = r#"
        FROM os AS base
        ONBUILD COPY . /app
        ONBUILD RUN make
        FROM base
        RUN test
    "#;
    assert_graph(
        dockerfile,
        "",
        &expect![[r##"
        #0 [base 1/1] FROM os
            docker-image://os
        #1 [internal] load build context
            local://context
        #2 [stage-1 1/3] ONBUILD COPY . /app
            copy #1:/ to /app on #0
        #3 [stage-1 2/3] ONBUILD RUN make
            run ["/bin/sh", "-c", "make"] on #2 in / with PATH=/bin
        #4 [stage-1 3/3] RUN test
            run ["/bin/sh", "-c", "test"] on #3 in / with PATH=/bin
    "##]],
    );
}
