//! A kubelet's part, for the chart's manifests: pods with their volumes, variables and users, each on a host of its own, from
//! the image that `make image` packs. What they run are the real programs.
//!
//! Deliberately absent: probes, restarts and limits of resources.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::{PermissionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use itest::host::Host;
use itest::{dev, programs};
use serde_json::Value;

use crate::root;

/// The namespace of all pods.
const NAMESPACE: &str = "apps";

/// What pods have in common.
pub(crate) struct Place {
    root: PathBuf,
}

/// A pod on its host. What it runs ends with it.
pub(crate) struct Pod<'h> {
    host: &'h Host,
    place: &'h Place,
    name: String,
    spec: Value,
    child: Option<Child>,
}

impl Place {
    /// With an image of the programs that were built for the tests.
    pub(crate) fn new(root: &Path) -> Self {
        let stripped = root.join("programs");
        let archive = root.join("image.tar");
        let image = root.join("image");
        fs::create_dir_all(&stripped).expect("the test's directory is writable");
        fs::create_dir_all(&image).expect("the test's directory is writable");
        for name in ["controller", "agent", "ctl"] {
            programs::succeed(
                Command::new("strip").arg("-o").arg(stripped.join(name)).arg(programs::ours(name)),
            );
        }
        programs::succeed(Command::new(self::root().join("charts/image/pack")).arg(&stripped).arg(&archive));
        programs::succeed(Command::new("tar").arg("-xf").arg(&archive).arg("-C").arg(&image));
        Self { root: root.to_owned() }
    }

    /// Lets names lead nowhere.
    pub(crate) fn forget_names(&self) {
        fs::write(self.root.join("hosts"), "").expect("the test's directory is writable");
    }

    /// Makes a Secret or a ConfigMap, or puts others in its place.
    pub(crate) fn keep(&self, kind: &str, manifest: &Value) {
        let folder = self.root.join(kind).join(text(&manifest["metadata"]["name"]));
        fs::create_dir_all(&folder).expect("the test's directory is writable");
        let entries = manifest["stringData"].as_object().or_else(|| manifest["data"].as_object());
        for (name, value) in entries.expect("it holds something") {
            let path = folder.join(name);
            fs::write(&path, text(value)).expect("the test's directory is writable");
            own(&path, 0o440);
        }
    }

    /// Lets names lead to a host, as Services do.
    pub(crate) fn name(&self, host: &Host, names: &str) {
        let path = self.root.join("hosts");
        let before = fs::read_to_string(&path).expect("it is there");
        fs::write(&path, format!("{before}{} {names}\n", host.address()))
            .expect("the test's directory is writable");
    }

    /// What a PersistentVolumeClaim holds.
    pub(crate) fn claim(&self, name: &str) -> PathBuf {
        let path = self.root.join("claim").join(name);
        fs::create_dir_all(&path).expect("the test's directory is writable");
        own(&path, 0o2775);
        path
    }

    /// Where a volume of a pod is on this machine.
    fn source(&self, pod: &str, volume: &Value) -> PathBuf {
        let named = |kind: &str, field: &str| Some(self.root.join(kind).join(volume[kind][field].as_str()?));
        if let Some(path) = volume["hostPath"]["path"].as_str() {
            // The kernel's own; anything else is of the pod's host alone.
            let is_of_kernel = path.starts_with("/sys/") || path == "/dev";
            return if is_of_kernel { path.into() } else { self.claim(&format!("{pod}{path}")) };
        }
        let claim = volume["persistentVolumeClaim"]["claimName"].as_str();
        let given = named("secret", "secretName").or_else(|| named("configMap", "name"));
        given.unwrap_or_else(|| {
            claim.map_or_else(
                || self.claim(&format!("{}-{pod}", text(&volume["name"]))),
                |name| self.claim(name),
            )
        })
    }
}

impl<'h> Pod<'h> {
    /// A pod of a template; nothing of it runs yet.
    pub(crate) fn new(place: &'h Place, host: &'h Host, name: &str, spec: &Value) -> Self {
        Self { host, place, name: name.to_owned(), spec: spec.clone(), child: None }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Runs what comes before its containers, and starts the only one that is meant to last.
    pub(crate) fn start(&mut self) {
        self.prepare();
        let container = &self.spec["containers"][0];
        let log = fs::File::options()
            .create(true)
            .append(true)
            .open(self.log())
            .expect("the test's directory is writable");
        let mut command = self.command(container, &words(container));
        let child = command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log).spawn();
        self.child = Some(child.expect("nsenter starts"));
    }

    /// Runs all of it to its end, which must be a good one; answers what the last container said.
    #[track_caller]
    pub(crate) fn complete(&self) -> String {
        self.prepare();
        self.succeed(&self.spec["containers"][0])
    }

    #[track_caller]
    fn prepare(&self) {
        for container in self.spec["initContainers"].as_array().into_iter().flatten() {
            self.succeed(container);
        }
    }

    #[track_caller]
    fn succeed(&self, container: &Value) -> String {
        let output = programs::output(&mut self.command(container, &words(container)));
        assert!(output.status.success(), "{}: {}", words(container).join(" "), programs::said(&output));
        programs::said(&output)
    }

    /// Runs a command in its first container, as `kubectl exec` does.
    pub(crate) fn exec(&self, line: &str) -> Output {
        let words: Vec<_> = line.split(' ').map(str::to_owned).collect();
        programs::output(&mut self.command(&self.spec["containers"][0], &words))
    }

    /// Whether the pod would be sent calls.
    pub(crate) fn is_ready(&self) -> Result<(), String> {
        let url = "http://127.0.0.1:7480/readyz";
        let output =
            programs::output(self.host.command("curl").args(["-sS", "--fail", "--max-time", "30", url]));
        let log = || fs::read_to_string(self.log()).unwrap_or_default();
        if output.status.success() { Ok(()) } else { Err(format!("{}{}", programs::said(&output), log())) }
    }

    /// Ends it as a kubelet does.
    pub(crate) fn stop(&mut self) {
        if let Some(mut child) = self.child.take() {
            dev::kill(child.id(), "TERM");
            let _ = child.wait();
        }
    }

    fn log(&self) -> PathBuf {
        self.place.root.join(format!("{}.log", self.name))
    }

    fn command(&self, container: &Value, words: &[String]) -> Command {
        let variables = self.variables(container);
        let folder = self.place.root.join("pod").join(&self.name).join(text(&container["name"]));
        fs::create_dir_all(&folder).expect("the test's directory is writable");
        let mut mounts = format!("{}/hosts /etc/hosts ro\n", self.place.root.display());
        for mount in container["volumeMounts"].as_array().into_iter().flatten() {
            let mut volumes = self.spec["volumes"].as_array().into_iter().flatten();
            let claimed = serde_json::json!({ "name": mount["name"] });
            let volume = volumes.find(|volume| volume["name"] == mount["name"]).unwrap_or(&claimed);
            let mode = if mount["readOnly"] == true { "ro" } else { "rw" };
            let source = self.place.source(&self.name, volume);
            let target = text(&mount["mountPath"]);
            mounts.push_str(&format!("{} {target} {mode}\n", source.display()));
        }
        fs::write(folder.join("mounts"), mounts).expect("the test's directory is writable");
        let user = self.spec["securityContext"]["runAsUser"].as_u64().unwrap_or(0);
        let mut command = self.host.command("unshare");
        command.args(["--mount", "sh"]).arg(root().join("tests/deploy/pod.sh"));
        command.arg(self.place.root.join("image")).arg(&folder).arg(user.to_string());
        command.args(words.iter().map(|word| filled(word, &variables)));
        command.env_clear().env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin").envs(variables);
        command
    }

    fn variables(&self, container: &Value) -> BTreeMap<String, String> {
        let value = |variable: &Value| {
            let from = &variable["valueFrom"];
            let secret = &from["secretKeyRef"];
            match from["fieldRef"]["fieldPath"].as_str() {
                Some("metadata.name" | "spec.nodeName") => self.name.clone(),
                Some("metadata.namespace") => NAMESPACE.to_owned(),
                Some("status.hostIP") => self.host.address().to_owned(),
                Some(other) => panic!("{other} is not known here"),
                None if secret.is_object() => {
                    let path =
                        self.place.root.join("secret").join(text(&secret["name"])).join(text(&secret["key"]));
                    fs::read_to_string(path).expect("the Secret is there")
                }
                None => text(&variable["value"]).to_owned(),
            }
        };
        let all = container["env"].as_array().into_iter().flatten();
        all.map(|variable| (text(&variable["name"]).to_owned(), value(variable))).collect()
    }
}

impl Drop for Pod<'_> {
    fn drop(&mut self) {
        self.stop();
    }
}

/// Program and arguments of a container.
pub(crate) fn words(container: &Value) -> Vec<String> {
    let lists = ["command", "args"].into_iter().filter_map(|name| container[name].as_array());
    lists.flatten().map(|word| text(word).to_owned()).collect()
}

fn filled(word: &str, variables: &BTreeMap<String, String>) -> String {
    variables.iter().fold(word.to_owned(), |word, (name, value)| word.replace(&format!("$({name})"), value))
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no text"))
}

/// As `fsGroup` does.
fn own(path: &Path, mode: u32) {
    chown(path, None, Some(65532)).expect("we are root");
    fs::set_permissions(path, fs::Permissions::from_mode(mode)).expect("we are root");
}
