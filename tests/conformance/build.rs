//! Dockerfiles built here and by Docker's own builder: the same files, modes, owners, links and configuration must come out.
//!
//! `build/cases.txt` has them, and what may differ, with the reason. Each is built by `docker build` with BuildKit and without, and by
//! `ctl build`. `ROADSTEAD_BUILD=name` builds one. With `ROADSTEAD_PLUGINS`, a folder that `make clients` fills, buildx and compose
//! build them too.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use itest::host::Host;
use itest::image::Tree;
use itest::programs;
use itest::solo::Solo;
use itest::suite;
use serde_json::{Value, json};

use crate::beside::Dockerd;
use crate::scratch;

/// What engines put into every container.
const OF_ENGINES: [&str; 13] = [
    "",
    ".dockerenv",
    "dev",
    "dev/console",
    "dev/pts",
    "dev/shm",
    "etc/hostname",
    "etc/hosts",
    "etc/mtab",
    "etc/resolv.conf",
    "proc",
    "sys",
    "bin/busybox",
];

#[derive(Default)]
struct Case {
    name: String,
    options: Vec<String>,
    files: Vec<(String, String)>,
    /// Paths that may differ, or `all`.
    allowed: BTreeSet<String>,
    saved_on_windows: bool,
}

fn cases() -> Vec<Case> {
    let mut cases: Vec<Case> = Vec::new();
    for line in include_str!("build/cases.txt").lines() {
        if let Some(title) = line.strip_prefix("== ") {
            let (name, options) = title.split_once(" | ").unwrap_or((title, ""));
            cases.push(Case {
                name: name.trim_end_matches(" crlf").to_owned(),
                options: options.split_whitespace().map(str::to_owned).collect(),
                saved_on_windows: name.ends_with(" crlf"),
                ..Case::default()
            });
        } else if let Some(case) = cases.last_mut() {
            if let Some(difference) = line.strip_prefix("~~ ") {
                let (path, _why) = difference.split_once(' ').expect("a path and a reason");
                case.allowed.insert(path.to_owned());
            } else if let Some(file) = line.strip_prefix("-- ") {
                case.files.push((file.to_owned(), String::new()));
            } else if let Some((_, content)) = case.files.last_mut() {
                content.push_str(line);
                content.push('\n');
            }
        }
    }
    cases
}

/// An archive to be unpacked by ADD.
fn archive() -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for (name, content) in [("one", "1"), ("dir/two", "2")] {
        let mut header = tar::Header::new_gnu();
        header.set_size(1);
        header.set_mode(0o640);
        header.set_uid(3);
        header.set_gid(4);
        archive.append_data(&mut header, name, content.as_bytes()).expect("memory takes it");
    }
    archive.into_inner().expect("memory takes it")
}

impl Case {
    /// Its options as a project of compose.
    fn compose_file(&self, context: &Path) -> Value {
        let mut build = json!({"context": context});
        let mut secrets = json!({});
        for [flag, text] in self.options.as_chunks().0 {
            let (key, value) = text.rsplit_once('=').unwrap_or_default();
            match flag.as_str() {
                "--build-arg" => build["args"][key] = json!(value),
                "--label" => build["labels"][key] = json!(value),
                "--secret" => (build["secrets"], secrets["key"]["file"]) = (json!(["key"]), json!(value)),
                "-f" => build["dockerfile"] = json!(text),
                other => build[other.trim_start_matches('-')] = json!(text),
            }
        }
        json!({"services": {"app": {"image": format!("{}:compose", self.name), "build": build}}, "secrets": secrets})
    }

    /// Writes the context.
    fn lay_out(&self, folder: &Path) {
        for (title, content) in &self.files {
            let (path, rest) = match title.split_once(" -> ") {
                Some((path, target)) => {
                    let path = folder.join(path);
                    std::fs::create_dir_all(path.parent().expect("a folder")).expect("it is writable");
                    symlink(target, path).expect("a link");
                    continue;
                }
                None => match title.rsplit_once(' ') {
                    Some((path, kind)) if ["tar", "tgz"].contains(&kind) || kind.parse::<u32>().is_ok() => {
                        (path, kind)
                    }
                    _ => (title.as_str(), "644"),
                },
            };
            let path = folder.join(path);
            std::fs::create_dir_all(path.parent().expect("a folder")).expect("it is writable");
            let text = format!("{}\n", content.trim_end_matches('\n'));
            let bytes = match rest {
                "tar" => archive(),
                "tgz" => {
                    let mut packed = Vec::new();
                    let plain = archive();
                    let mut gzip =
                        flate2::read::GzEncoder::new(plain.as_slice(), flate2::Compression::fast());
                    gzip.read_to_end(&mut packed).expect("memory takes it");
                    packed
                }
                _ if self.saved_on_windows => text.replace('\n', "\r\n").into_bytes(),
                _ => text.into_bytes(),
            };
            std::fs::write(&path, bytes).expect("it is writable");
            let mode = u32::from_str_radix(rest, 8).unwrap_or(0o644);
            std::fs::set_permissions(&path, PermissionsExt::from_mode(mode)).expect("it is ours");
        }
    }
}

/// A client of one engine.
pub(crate) struct Docker {
    pub(crate) socket: PathBuf,
    pub(crate) config: PathBuf,
}

impl Docker {
    pub(crate) fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new("/usr/bin/docker");
        command.arg("-H").arg(format!("unix://{}", self.socket.display())).args(words);
        command.env("DOCKER_CONFIG", &self.config).env_remove("DOCKER_HOST").env_remove("DOCKER_BUILDKIT");
        command
    }

    pub(crate) fn base(&self, archive: &Path) {
        let archive = archive.to_str().expect("a plain path");
        let import =
            ["import", "--change", "CMD [\"sh\"]", "--change", "ENV PATH=/bin", archive, "busybox:1"];
        programs::succeed(&mut self.command(&import));
    }

    /// Everything in the image's file system, in words.
    fn files(&self, image: &str) -> BTreeMap<String, String> {
        let id = programs::succeed(&mut self.command(&["create", image, "x"]));
        let mut export =
            self.command(&["export", id.trim()]).stdout(Stdio::piped()).spawn().expect("docker starts");
        let mut archive = tar::Archive::new(export.stdout.take().expect("a pipe"));
        let mut found = BTreeMap::new();
        let mut contents = BTreeMap::new();
        for entry in archive.entries().expect("an archive") {
            let mut entry = entry.expect("it is whole");
            let path = entry.path().expect("a path").to_string_lossy().trim_matches(['.', '/']).to_owned();
            if entry.header().entry_type() != tar::EntryType::Directory
                && entry.path().is_ok_and(|path| path.starts_with(".dockerenv"))
            {
                continue;
            }
            let link = entry.link_name().expect("a link").map(|link| link.to_string_lossy().into_owned());
            let header = entry.header().clone();
            let mode = header.mode().expect("a mode") & 0o7777;
            let uid = header.uid().expect("a user");
            let gid = header.gid().expect("a group");
            let what = match header.entry_type() {
                tar::EntryType::Directory => "a directory".to_owned(),
                tar::EntryType::Symlink => format!("a link to {}", link.unwrap_or_default()),
                // Which of several names comes first is nobody's business.
                tar::EntryType::Link => {
                    let first = link.unwrap_or_default().trim_matches(['.', '/']).to_owned();
                    contents.get(&first).cloned().unwrap_or_default()
                }
                _ => {
                    let mut text = Vec::new();
                    entry.read_to_end(&mut text).expect("its content");
                    itest::image::digest(&text)
                }
            };
            contents.insert(path.clone(), what.clone());
            found.insert(path, format!("{mode:o} {uid}:{gid} {what}"));
        }
        assert!(export.wait().expect("it was our child").success());
        programs::succeed(&mut self.command(&["rm", "--volumes", id.trim()]));
        found.retain(|path, _| !OF_ENGINES.contains(&path.as_str()));
        found
    }

    /// Layers and configuration, without the labels that compose adds.
    fn identity(&self, image: &str) -> Value {
        let text = programs::succeed(&mut self.command(&["image", "inspect", image]));
        let [mut image]: [Value; 1] = serde_json::from_str(&text).expect("it is JSON");
        let mut labels = image["Config"]["Labels"].take().as_object().cloned().unwrap_or_default();
        labels.retain(|name, _| !name.starts_with("com.docker.compose."));
        json!([image["RootFS"], image["Config"], labels])
    }

    /// What containers of the image start from.
    fn config(&self, image: &str) -> BTreeMap<String, Value> {
        let text = programs::succeed(&mut self.command(&["image", "inspect", image]));
        let image: Value = serde_json::from_str(&text).expect("it is JSON");
        let members = [
            "Env",
            "Cmd",
            "Entrypoint",
            "WorkingDir",
            "User",
            "Labels",
            "ExposedPorts",
            "Volumes",
            "OnBuild",
            "StopSignal",
            "Shell",
            "Healthcheck",
        ];
        let is_said = |value: &Value| {
            !value.is_null() && value.as_str() != Some("") && value.as_array().is_none_or(|of| !of.is_empty())
        };
        let member = |name: &str| (name.to_owned(), image[0]["Config"][name].clone());
        members.map(member).into_iter().filter(|(_, value)| is_said(value)).collect()
    }
}

/// Paths or members that are not the same, with both.
fn differences<T: std::fmt::Debug + PartialEq>(
    ours: &BTreeMap<String, T>,
    theirs: &BTreeMap<String, T>,
) -> BTreeMap<String, String> {
    let names: BTreeSet<&String> = ours.keys().chain(theirs.keys()).collect();
    let differs = names.into_iter().filter(|name| ours.get(*name) != theirs.get(*name));
    differs
        .map(|name| (name.clone(), format!("{:?} here, {:?} there", ours.get(name), theirs.get(name))))
        .collect()
}

/// The engines that are compared, and who asks ours in its own words.
struct Beside<'a> {
    here: Docker,
    there: Docker,
    solo: &'a Solo<'a>,
}

impl Beside<'_> {
    /// Builds a case in every way; answers what is not as it should be.
    fn judge(&self, case: &Case, context: &Path) -> Vec<String> {
        let options: Vec<&str> = case.options.iter().map(String::as_str).collect();
        let name = |by: &str| format!("{}:{by}", case.name);
        let build = |docker: &Docker, by: &str, kit: &str| {
            let tag = name(by);
            let words = [&["build", "--tag", &tag], &options[..], &["."]].concat();
            programs::output(docker.command(&words).env("DOCKER_BUILDKIT", kit).current_dir(context))
        };
        let fault = |what: &str, output: &std::process::Output| {
            (!output.status.success()).then(|| format!("{what}: {}", programs::said(output)))
        };
        if let Some(fault) = fault("docker build", &build(&self.here, "kit", "1")) {
            return vec![fault];
        }
        // The other ways take the same steps from the cache, if they take them for the same.
        let tag = name("ctl");
        let words = [&["build", "--quiet", "--tag", &tag], &options[..], &["."]].concat();
        let by_ctl = programs::output(self.solo.command(&words).current_dir(context));
        let mut others = vec![("ctl", by_ctl)];
        if !options.contains(&"--secret") && !case.allowed.contains("classic") {
            others.push(("classic", build(&self.here, "classic", "0")));
        }
        if self.here.config.join("cli-plugins").exists() {
            let tag = name("buildx");
            let compose = case.compose_file(context).to_string();
            let words = [&["buildx", "build", "--tag", &tag], &options[..], &["."]].concat();
            others.push(("buildx", programs::output(self.here.command(&words).current_dir(context))));
            let mut command = self.here.command(&["compose", "--file", "-", "build"]);
            others.push(("compose", programs::output_of(command.current_dir(context), compose.as_bytes())));
        }
        let layers = |by: &str| self.here.identity(&name(by));
        let first = layers("kit");
        let mut broken = Vec::new();
        for (by, output) in others {
            match fault(by, &output) {
                Some(fault) => broken.push(fault),
                None if layers(by) != first => {
                    broken.push(format!("{by} made {}, BuildKit {first}", layers(by)));
                }
                None => {}
            }
        }
        if case.allowed.contains("all") {
            return broken;
        }
        if let Some(fault) = fault("Docker's builder", &build(&self.there, "kit", "1")) {
            broken.push(fault);
            return broken;
        }
        let mut found = self.compare(&name("kit"));
        for path in case.allowed.iter().filter(|path| *path != "classic") {
            if found.remove(path).is_none() {
                broken.push(format!("{path} does not differ any more"));
            }
        }
        broken.extend(found.iter().map(|(path, how)| format!("{path}: {how}")));
        broken
    }

    fn compare(&self, image: &str) -> BTreeMap<String, String> {
        let ours = self.here.config(image);
        let theirs = self.there.config(image);
        let mut found = differences(&self.here.files(image), &self.there.files(image));
        // Our containers have directories for them as soon as they are made.
        if let Some(Value::Object(volumes)) = ours.get("Volumes") {
            volumes.keys().for_each(|path| drop(found.remove(path.trim_matches('/'))));
        }
        found.extend(differences(&ours, &theirs));
        found
    }
}

#[test]
fn dockerfiles_become_what_they_become_in_docker() {
    let dir = scratch();
    let ours = Host::new("bldo");
    let theirs = Host::new("bldt");
    let solo = Solo::start(&ours, dir.path());
    let (_dockerd, engine) = Dockerd::start(&theirs, dir.path());
    let config = dir.path().join("config");
    if let Some(plugins) = std::env::var_os("ROADSTEAD_PLUGINS") {
        std::fs::create_dir_all(&config)
            .and_then(|()| symlink(plugins, config.join("cli-plugins")))
            .expect("a link");
    }
    let here = Docker { socket: solo.root().join("data/run/docker.sock"), config: config.clone() };
    let there = Docker { socket: engine.socket, config };
    let base = dir.path().join("base.tar.gz");
    std::fs::write(&base, busybox().image(&[]).layer).expect("the folder is writable");
    here.base(&base);
    there.base(&base);
    let beside = Beside { here, there, solo: &solo };

    let only = std::env::var("ROADSTEAD_BUILD").unwrap_or_default();
    let cases = cases();
    assert!(cases.len() >= 62);
    let mut count = 0;
    let mut broken = Vec::new();
    for case in cases.iter().filter(|case| only.is_empty() || case.name == only).step_by(suite::sized(7, 1)) {
        count += 1;
        let context = dir.path().join("contexts").join(&case.name);
        case.lay_out(&context);
        broken
            .extend(beside.judge(case, &context).into_iter().map(|fault| format!("{}: {fault}", case.name)));
    }
    println!("{count} Dockerfiles");
    assert!(broken.is_empty(), "{}", broken.join("\n"));
    assert!(count > 0, "no case is named {only}");
}

/// Busybox with all that it can do, and somebody who is not root.
pub(crate) fn busybox() -> Tree {
    programs::need("busybox", "busybox-static");
    let program = ["/bin/busybox", "/usr/bin/busybox"]
        .into_iter()
        .find(|path| Path::new(path).exists())
        .expect("it is there");
    let mut tree = Tree::default();
    for folder in ["bin", "dev", "etc", "home", "proc", "run", "sys", "usr", "usr/share", "var", "var/cache"]
    {
        tree.folder(folder, 0o755);
    }
    tree.folder("tmp", 0o1777).file("bin/busybox", 0o755, &std::fs::read(program).expect("it is readable"));
    tree.file("etc/passwd", 0o644, b"root:x:0:0:root:/root:/bin/sh\nweb:x:101:102::/srv:/bin/sh\n");
    tree.file("etc/group", 0o644, b"root:x:0:\nweb:x:102:\n");
    for applet in
        programs::succeed(Command::new(program).arg("--list")).lines().filter(|name| *name != "busybox")
    {
        tree.link(&format!("bin/{applet}"), "busybox");
    }
    tree
}
