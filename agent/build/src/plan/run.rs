//! RUN, as an exec operation.

use buildkit::pb::op::Op;
use buildkit::pb::{self, CacheSharingOpt, ExecOp, MountType, NetMode, SecurityMode};

use super::Planner;
use super::stage::Stage;
use crate::graph::Inputs;
use crate::language::ParseError;
use crate::language::command::{Line, Run};
use crate::language::lines::with_heredocs;
use crate::language::mounts::{Mount, MountKind};
use crate::options::Options;

/// Where a heredoc with a shebang is mounted.
const SCRIPTS: &str = "/dev/pipes";

fn mount(kind: MountType, dest: &str) -> pb::Mount {
    pb::Mount {
        input: -1,
        output: -1,
        dest: dest.to_owned(),
        mount_type: kind.into(),
        ..pb::Mount::default()
    }
}

fn tmpfs(dest: &str, size: Option<u64>) -> pb::Mount {
    pb::Mount {
        tmpfs_opt: size.map(|size| pb::TmpfsOpt { size: size.cast_signed() }),
        ..mount(MountType::Tmpfs, dest)
    }
}

impl Planner<'_> {
    pub(super) fn run(&mut self, stage: &mut Stage, run: &Run) -> Result<(), ParseError> {
        let options = self.input.options;
        let mut inputs = Inputs::default();
        let mut exec = ExecOp {
            mounts: vec![pb::Mount {
                input: inputs.add(&stage.edge),
                output: 0,
                ..mount(MountType::Bind, "/")
            }],
            cdi_devices: run
                .devices
                .iter()
                .map(|(name, required)| pb::CdiDevice { name: name.clone(), optional: !required })
                .collect(),
            ..ExecOp::default()
        };
        exec.set_security(if run.insecure { SecurityMode::Insecure } else { SecurityMode::Sandbox });
        exec.set_network(
            match run
                .network
                .as_deref()
                .filter(|mode| *mode != "default")
                .or(options.get("force-network-mode"))
            {
                Some("none") => NetMode::None,
                Some("host") => NetMode::Host,
                _ => NetMode::Unset,
            },
        );
        for one in &run.mounts {
            self.mount(stage, one, &mut exec, &mut inputs)?;
        }
        if let Some(text) = options.get("shm-size") {
            let size = container_spec::notation::size(text)
                .map_err(|rule| ParseError::new(stage.line, format!("invalid --shm-size: {rule}")))?;
            exec.mounts.push(tmpfs("/dev/shm", Some(size)));
        }
        let args = self.command(stage, run, &mut exec, &mut inputs);
        let declared: Vec<String> = stage
            .arguments
            .iter()
            .filter_map(|(name, value)| Some(format!("{name}={}", value.as_ref()?)))
            .collect();
        let created_by = match declared.len() {
            0 => format!("RUN {} # buildkit", args.join(" ")),
            count => format!("RUN |{count} {} {} # buildkit", declared.join(" "), args.join(" ")),
        };
        let agent = exec
            .mounts
            .iter()
            .find(|one| one.ssh_opt.is_some())
            .map(|one| format!("SSH_AUTH_SOCK={}", one.dest));
        // Of two variables with the same name the later one wins.
        let env = agent.into_iter().chain(stage.config.list("Env")).chain(declared).collect();
        let common = settings(options).map_err(|reason| ParseError::new(stage.line, reason))?;
        exec.meta = Some(pb::Meta {
            args,
            env,
            cwd: stage.config.absolute(""),
            user: stage.config.text("User"),
            ..common
        });
        let edge = self.llb.add(Op::Exec(exec), inputs, Some(&stage.config.platform()), &stage.title);
        self.advance(stage, edge, &created_by);
        Ok(())
    }

    /// A heredoc alone is a script: for the shell, or for the interpreter that its first line names.
    fn command(&mut self, stage: &Stage, run: &Run, exec: &mut ExecOp, inputs: &mut Inputs) -> Vec<String> {
        match (&run.line, run.heredocs.as_slice()) {
            (Line::Words(words), _) => words.clone(),
            (Line::Shell(text), [doc])
                if !text.contains(char::is_whitespace) && doc.content.starts_with("#!") =>
            {
                let input = inputs.add(&self.llb.inline_file(&doc.name, doc.content.clone(), 0o755));
                exec.mounts.push(pb::Mount { input, readonly: true, ..mount(MountType::Bind, SCRIPTS) });
                stage.config.in_shell(format!("{SCRIPTS}/{}", doc.name))
            }
            (Line::Shell(text), [doc]) if !text.contains(char::is_whitespace) => {
                stage.config.in_shell(doc.content.clone())
            }
            (Line::Shell(text), docs) => stage.config.in_shell(with_heredocs(text, docs)),
        }
    }

    fn mount(
        &mut self,
        stage: &Stage,
        wanted: &Mount,
        exec: &mut ExecOp,
        inputs: &mut Inputs,
    ) -> Result<(), ParseError> {
        let target = (!wanted.target.is_empty()).then(|| stage.config.absolute(&wanted.target));
        let dest = target.as_deref().unwrap_or_default();
        if dest == "/" {
            return Err(ParseError::new(stage.line, "invalid mount target \"/\": mount below the root")
                .near("--mount"));
        }
        let first = |ids: &[&str]| {
            ids.iter().find(|id| !id.is_empty()).map(|id| (*id).to_owned()).unwrap_or_default()
        };
        let uid = wanted.uid;
        let gid = wanted.gid;
        let optional = !wanted.required;
        let selector = wanted.source.clone();
        let one = match wanted.kind {
            MountKind::Tmpfs => tmpfs(dest, wanted.size),
            MountKind::Bind => {
                let input = inputs.add(&self.files_of(stage, wanted.from.as_deref(), &selector)?);
                pb::Mount {
                    input,
                    selector,
                    readonly: wanted.read_only != Some(false),
                    ..mount(MountType::Bind, dest)
                }
            }
            MountKind::Cache => self.cache_mount(stage, wanted, dest, inputs)?,
            MountKind::Secret => {
                let id = first(&[&wanted.id, &selector, dest.rsplit('/').next().unwrap_or_default()]);
                if id.is_empty() {
                    return Err(
                        ParseError::new(stage.line, "a secret mount needs an id or a target").near("--mount")
                    );
                }
                *self.plan.secrets.entry(id.clone()).or_default() |= wanted.required;
                exec.secretenv.extend(wanted.env.clone().map(|name| pb::SecretEnv {
                    id: id.clone(),
                    name,
                    optional,
                }));
                if wanted.env.is_some() && target.is_none() {
                    return Ok(());
                }
                let dest =
                    first(&[dest, &format!("/run/secrets/{}", id.rsplit('/').next().unwrap_or_default())]);
                let secret = pb::SecretOpt { id, uid, gid, mode: wanted.mode.unwrap_or(0o400), optional };
                pb::Mount { secret_opt: Some(secret), ..mount(MountType::Secret, &dest) }
            }
            MountKind::Ssh => {
                let id = first(&[&wanted.id, "default"]);
                let number = exec.mounts.iter().filter(|one| one.ssh_opt.is_some()).count();
                *self.plan.ssh.entry(id.clone()).or_default() |= wanted.required;
                let ssh = pb::SshOpt { id, uid, gid, mode: wanted.mode.unwrap_or(0o600), optional };
                pb::Mount {
                    ssh_opt: Some(ssh),
                    ..mount(MountType::Ssh, &first(&[dest, &format!("/run/buildkit/ssh_agent.{number}")]))
                }
            }
        };
        exec.mounts.push(one);
        Ok(())
    }

    /// A cache mount starts as a copy of `from=`, or as an empty directory with the given owner and mode.
    fn cache_mount(
        &mut self,
        stage: &Stage,
        wanted: &Mount,
        dest: &str,
        inputs: &mut Inputs,
    ) -> Result<pb::Mount, ParseError> {
        let (seed, selector) = match (&wanted.from, wanted.uid, wanted.gid, wanted.mode) {
            (Some(from), ..) => (self.files_of(stage, Some(from), &wanted.source)?, wanted.source.as_str()),
            (None, 0, 0, None) => (None, ""),
            (None, uid, gid, mode) => {
                let title = "[internal] setting cache mount permissions";
                (
                    self.directory(
                        &None,
                        "/cache".to_owned(),
                        &format!("{uid}:{gid}"),
                        mode.unwrap_or(0o755),
                        title,
                    ),
                    "/cache",
                )
            }
        };
        let namespace = self.input.options.argument("BUILDKIT_CACHE_MOUNT_NS").map(|name| name + "/");
        let id = namespace.unwrap_or_default() + if wanted.id.is_empty() { dest } else { &wanted.id };
        let sharing = if wanted.exclusive { CacheSharingOpt::Locked } else { CacheSharingOpt::Shared };
        Ok(pb::Mount {
            input: inputs.add(&seed),
            selector: selector.to_owned(),
            readonly: wanted.read_only == Some(true),
            cache_opt: Some(pb::CacheOpt { id, sharing: sharing.into() }),
            ..mount(MountType::Cache, dest)
        })
    }
}

/// The settings that the flags of a build give every RUN: proxies, hosts, ulimits, hostname and cgroup.
fn settings(options: &Options) -> Result<pb::Meta, String> {
    let proxy = |name: &str| {
        options.argument(name).or_else(|| options.argument(&name.to_lowercase())).unwrap_or_default()
    };
    let [http_proxy, https_proxy, ftp_proxy, no_proxy, all_proxy] =
        ["HTTP_PROXY", "HTTPS_PROXY", "FTP_PROXY", "NO_PROXY", "ALL_PROXY"].map(proxy);
    let host = |text: &str| {
        let (host, ip) = text
            .split_once(['=', ':'])
            .ok_or_else(|| format!("invalid --add-host {text:?}: write HOST:IP"))?;
        Ok(pb::HostIp { host: host.to_owned(), ip: ip.to_owned() })
    };
    let ulimit = |text: &str| {
        let (name, values) = text.split_once('=')?;
        let (soft, hard) = values.split_once(':').unwrap_or((values, values));
        Some(pb::Ulimit { name: name.to_owned(), soft: soft.parse().ok()?, hard: hard.parse().ok()? })
    };
    let ulimits = options
        .list("ulimit")
        .map(|text| ulimit(text).ok_or_else(|| format!("invalid --ulimit {text:?}: write NAME=SOFT[:HARD]")));
    Ok(pb::Meta {
        proxy_env: Some(pb::ProxyEnv { http_proxy, https_proxy, ftp_proxy, no_proxy, all_proxy }),
        extra_hosts: options.list("add-hosts").map(host).collect::<Result<_, String>>()?,
        hostname: options
            .get("build-arg:BUILDKIT_SANDBOX_HOSTNAME")
            .or(options.get("hostname"))
            .unwrap_or_default()
            .to_owned(),
        ulimit: ulimits.collect::<Result<_, _>>()?,
        cgroup_parent: options.get("cgroup-parent").unwrap_or_default().to_owned(),
        ..pb::Meta::default()
    })
}
