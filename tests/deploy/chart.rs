//! The chart's manifests, as golden files of several sets of values: what a change of the chart does to a cluster is what its
//! diff shows. `UPDATE_EXPECT=1` writes them anew.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use itest::programs;
use serde::Deserialize as _;
use serde_json::Value;

use crate::root;

/// The oldest Kubernetes that the chart is for and has schemas, and the newest.
const VERSIONS: [&str; 2] = ["1.27", "1.37"];
const SETS: [&str; 4] = ["one", "three", "all", "patched"];

pub(crate) fn tool(name: &str) -> PathBuf {
    let home = std::env::var_os("HOME").unwrap_or_else(|| "/root".into());
    let path = Path::new(&home).join(".cache/roadstead/tools").join(name);
    assert!(path.exists(), "{} is missing: `tests/install test` or `stress` installs it", path.display());
    path
}

fn helm(verb: &str, arguments: &[&str]) -> Command {
    let mut command = Command::new(tool("helm"));
    command.arg(verb).args(arguments).current_dir(root());
    // Nobody's cluster, and nobody's settings.
    command.env_clear().env("HOME", "/nonexistent").env("KUBECONFIG", "/dev/null");
    command
}

fn template(arguments: &[&str]) -> Command {
    helm("template", &[&["fleet", "charts/roadstead", "--namespace", "apps"], arguments].concat())
}

#[track_caller]
fn manifests(set: &str) -> String {
    programs::succeed(&mut template(&["--values", &format!("tests/deploy/values/{set}.yaml")]))
}

/// What the chart makes of these arguments of Helm.
#[track_caller]
fn objects(arguments: &[&str]) -> Vec<Value> {
    let text = programs::succeed(&mut template(arguments));
    let documents = serde_norway::Deserializer::from_str(&text);
    documents.map(|document| Value::deserialize(document).expect("Helm prints YAML")).collect()
}

/// [`objects`] of every set of values.
pub(crate) fn all_objects() -> Vec<Value> {
    SETS.iter().flat_map(|set| objects(&["--values", &format!("tests/deploy/values/{set}.yaml")])).collect()
}

#[test]
fn the_manifests_are_those_that_were_reviewed() {
    for set in SETS {
        let rendered = manifests(set);
        let path = root().join(format!("tests/deploy/golden/{set}.yaml"));
        if std::env::var_os("UPDATE_EXPECT").is_some() {
            fs::write(&path, &rendered).expect("the golden file can be written");
        }
        let golden = fs::read_to_string(&path).unwrap_or_default();
        let differs = rendered.lines().zip(golden.lines()).position(|(new, old)| new != old);
        let line = differs.unwrap_or_else(|| rendered.lines().count().min(golden.lines().count()));
        let shown =
            |text: &str| text.lines().skip(line.saturating_sub(3)).take(8).collect::<Vec<_>>().join("\n");
        assert!(
            rendered == golden,
            "{} differs from line {}; if that is meant, run this with UPDATE_EXPECT=1.\nnow:\n{}\nbefore:\n{}",
            path.display(),
            line + 1,
            shown(&rendered),
            shown(&golden)
        );
    }
}

#[test]
fn kubernetes_knows_every_field() {
    for set in SETS {
        let golden = root().join(format!("tests/deploy/golden/{set}.yaml"));
        for version in VERSIONS {
            let mut command = Command::new(tool("python/bin/kubernetes-validate"));
            let output = programs::output(command.args(["--strict", "-k", version]).arg(&golden));
            let said = programs::said(&output);
            assert!(
                output.status.success() && said.contains("passed for resource statefulset/"),
                "{version}: {said}"
            );
        }
    }
}

#[test]
fn a_field_that_kubernetes_does_not_know_is_found() {
    let scratch = tempfile::tempdir().expect("a temporary directory");
    let path = scratch.path().join("wrong.yaml");
    fs::write(&path, manifests("one").replace("terminationGracePeriodSeconds", "gracePeriod"))
        .expect("written");
    let mut command = Command::new(tool("python/bin/kubernetes-validate"));
    assert!(!programs::output(command.args(["--strict", "-k", VERSIONS[1]]).arg(&path)).status.success());
}

#[test]
fn values_that_cannot_be_meant_are_refused() {
    for (value, words) in [
        ("controllers.replicas=2", "replicas"),
        ("controllers.replicas=7", "replicas"),
        ("controllers.replica=3", "replica"),
        ("controller.replicas=3", "controller"),
        ("controllers.spread=never", "spread"),
        ("controllers.storage.size=8", "size"),
        ("image.digest=sha256:12", "digest"),
        ("agents.dataDir=data", "dataDir"),
        ("metrics.podMonitor=true", "metrics.enabled"),
        ("service.port=0", "port"),
        ("service.clusterIP=None", "clusterIP"),
        ("keys.controllersSecret=mine", "name both Secrets"),
        ("patches.Statefulset.spec.replicas=2", "Statefulset"),
        ("backup.enabled=true", "passphraseSecret"),
        ("backup.schedule=daily", "schedule"),
        ("backup.restore=newest,backup.passphraseSecret=p", "controllers.replicas=1"),
    ] {
        let output = programs::output(&mut template(&["--set", value]));
        let said = programs::said(&output);
        assert!(!output.status.success() && said.contains(words), "{value}: {said}");
    }
}

#[test]
fn the_prometheus_operator_gets_the_pods_and_the_rules() {
    let values =
        "metrics.enabled=true,metrics.podMonitor=true,metrics.prometheusRule=true,agents.enabled=true";
    let all = objects(&["--set", values, "--set", "metrics.labels.release=monitoring"]);
    let of = |kind: &str| all.iter().find(|object| object["kind"] == kind).expect(kind);
    let rules = fs::read_to_string(root().join("charts/roadstead/files/prometheus-rules.yaml")).unwrap();
    assert_eq!(of("PrometheusRule")["spec"], serde_norway::from_str::<Value>(&rules).unwrap());
    assert_eq!(of("PodMonitor")["metadata"]["labels"]["release"], "monitoring");
    let monitor = &of("PodMonitor")["spec"];
    for pod in ["StatefulSet", "DaemonSet"].map(|kind| &of(kind)["spec"]["template"]) {
        let selector = monitor["selector"]["matchLabels"].as_object().unwrap();
        assert!(selector.iter().all(|(key, value)| pod["metadata"]["labels"][key] == *value));
        let ports = pod["spec"]["containers"][0]["ports"].as_array().unwrap();
        assert!(ports.iter().any(|port| port["name"] == monitor["podMetricsEndpoints"][0]["port"]));
    }
}

#[test]
fn the_values_of_a_release_from_before_metrics_can_be_reused() {
    assert_eq!(
        objects(&["--set", "agents.enabled=true,metrics=null"]),
        objects(&["--set", "agents.enabled=true"])
    );
}

#[test]
fn helm_finds_nothing_to_complain_about() {
    programs::succeed(&mut helm("lint", &["--strict", "charts/roadstead"]));
}
