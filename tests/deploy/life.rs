//! The life of a cluster by the chart's own commands: founded, joined, tested, backed up, lost with everything, begun anew
//! from the backup on another Kubernetes, and joined again.

use std::fs;

use itest::host::{Host, Lan};
use itest::wait::SOON;
use itest::{programs, wait};
use serde_json::Value;

use crate::chart;
use crate::pods::{Place, Pod, words};

const NAME: &str = "fleet-roadstead";
const VALUES: &str =
    "agents.enabled=true,backup.enabled=true,backup.passphraseSecret=passphrase,backup.keep=2";

/// What the chart makes of further values.
struct Release(Vec<Value>);

impl Release {
    fn new(values: &str) -> Self {
        Self(chart::objects(&["--set", &format!("{VALUES},{values}")]))
    }

    fn find(&self, kind: &str) -> &Value {
        self.0.iter().find(|object| object["kind"] == kind).unwrap_or_else(|| panic!("there is no {kind}"))
    }

    /// Makes the objects that are neither pods nor lead to any, and new keys by the Job's command.
    fn install(&self, place: &Place, host: &Host) {
        place.forget_names();
        place.keep("configMap", self.find("ConfigMap"));
        let secret = serde_json::json!({ "metadata": { "name": "passphrase" }, "data": { "passphrase": "correct horse" } });
        place.keep("secret", &secret);
        let mut job = self.find("Job")["spec"]["template"]["spec"].clone();
        // There is no API that would take the Secrets.
        job["containers"][0]["args"].as_array_mut().expect("it has arguments").push("--print".into());
        keep_secrets(place, &Pod::new(place, host, "keys", &job).complete());
    }

    fn controller<'h>(&self, place: &'h Place, host: &'h Host, number: usize) -> Pod<'h> {
        Pod::new(
            place,
            host,
            &format!("{NAME}-{number}"),
            &self.find("StatefulSet")["spec"]["template"]["spec"],
        )
    }
}

/// What `kubectl create` and `kubectl replace` do with a list.
fn keep_secrets(place: &Place, list: &str) {
    let list: Value = serde_json::from_str(list).expect("a list of manifests");
    list["items"].as_array().expect("a list").iter().for_each(|secret| place.keep("secret", secret));
}

/// Starts controllers at once, as a StatefulSet does, and lets the Service lead to each that is ready.
fn start(place: &Place, hosts: &[Host], pods: &mut [Pod<'_>]) {
    for (host, pod) in hosts.iter().zip(&mut *pods) {
        place.name(host, &format!("{}.{NAME}-peers.apps.svc", pod.name()));
        pod.start();
    }
    for (host, pod) in hosts.iter().zip(&*pods) {
        wait::until("the controller is ready", SOON, || pod.is_ready());
        place.name(host, &format!("{NAME} {NAME}.apps.svc"));
    }
}

fn wait_for_voters(pod: &Pod<'_>, count: usize) {
    wait::until(&format!("{count} controllers vote"), SOON, || {
        let output = pod.exec("/usr/bin/ctl controller ls --output json");
        let list: Value = serde_json::from_slice(&output.stdout).map_err(|_| programs::said(&output))?;
        let votes = |one: &&Value| matches!(one["status"].as_str(), Some("leader" | "voter"));
        let voters = list.as_array().into_iter().flatten().filter(votes).count();
        if voters == count { Ok(()) } else { Err(list.to_string()) }
    });
}

/// Starts an agent on the host, and a service, after `helm test` has done the same.
fn work<'h>(place: &'h Place, host: &'h Host, release: &Release, controller: &Pod<'_>) -> Pod<'h> {
    let mut agent = Pod::new(place, host, "node", &release.find("DaemonSet")["spec"]["template"]["spec"]);
    agent.start();
    wait::until("the node is ready", SOON, || {
        let said = programs::said(&controller.exec("/usr/bin/ctl node ls"));
        if said.contains("ready") { Ok(()) } else { Err(said) }
    });
    Pod::new(place, host, "test", &release.find("Pod")["spec"]).complete();
    let made = controller.exec("/usr/bin/ctl service create --name kept --replicas 1 roadstead/hello");
    assert!(made.status.success(), "{}", programs::said(&made));
    agent
}

fn back_up(place: &Place, host: &Host, release: &Release) {
    let backups = place.claim(&format!("{NAME}-backup"));
    for old in ["cluster-2020-01-01T00-00-00Z.backup", "cluster-2020-01-02T00-00-00Z.backup"] {
        fs::write(backups.join(old), "old").expect("the test's directory is writable");
    }
    let job = &release.find("CronJob")["spec"]["jobTemplate"]["spec"]["template"]["spec"];
    Pod::new(place, host, "backup", job).complete();
    assert_eq!(fs::read_dir(&backups).expect("it is there").count(), 2, "`keep` is 2");
}

/// As the notes of the chart say.
fn renew_secrets(place: &Place, release: &Release, controller: &Pod<'_>) {
    let job = &release.find("Job")["spec"]["template"]["spec"]["containers"][0];
    let names: Vec<_> =
        words(job).into_iter().filter(|word| word.ends_with("-keys") || word.ends_with("-join")).collect();
    let line = "/usr/bin/controller keys renew --data-dir /var/lib/roadstead/controller";
    let renewed = controller.exec(&format!("{line} {}", names.join(" ")));
    assert!(renewed.status.success(), "{}", programs::said(&renewed));
    keep_secrets(place, &String::from_utf8_lossy(&renewed.stdout));
}

#[test]
fn a_cluster_is_founded_lost_and_begun_anew_by_the_charts_commands() {
    let scratch = tempfile::Builder::new().prefix("rt-").tempdir_in("/tmp").expect("/tmp is writable");
    let lan = Lan::new();
    let place = Place::new(scratch.path());
    let hosts: Vec<_> = (0..4).map(|number| lan.host(&format!("k{number}"))).collect();
    let release = Release::new("controllers.replicas=3");
    release.install(&place, &hosts[3]);
    let mut controllers: Vec<_> =
        (0..3).map(|number| release.controller(&place, &hosts[number], number)).collect();
    start(&place, &hosts, &mut controllers);
    wait_for_voters(&controllers[0], 3);

    let mut agent = work(&place, &hosts[3], &release, &controllers[0]);
    back_up(&place, &hosts[3], &release);

    // Everything but the backups is lost.
    agent.stop();
    controllers.iter_mut().for_each(Pod::stop);
    drop(controllers);
    (0..3).for_each(|number| {
        fs::remove_dir_all(place.claim(&format!("data-{NAME}-{number}"))).expect("it was there");
    });
    let release = Release::new("controllers.replicas=1,backup.restore=newest");
    release.install(&place, &hosts[3]);
    let mut first = [release.controller(&place, &hosts[0], 0)];
    start(&place, &hosts, &mut first);
    // A restart finds nothing to restore.
    first[0].stop();
    start(&place, &hosts, &mut first);
    let [first] = first;
    let kept = first.exec("/usr/bin/ctl service inspect kept");
    assert!(kept.status.success(), "{}", programs::said(&kept));

    // The Secrets are of the new Kubernetes, the cluster is the old one, and now its root is another one than in the backup.
    let replaced = first.exec("/usr/bin/ctl cluster rotate-root");
    assert!(replaced.status.success(), "{}", programs::said(&replaced));
    renew_secrets(&place, &release, &first);
    let mut second = [Release::new("controllers.replicas=3").controller(&place, &hosts[1], 1)];
    start(&place, &hosts[1..], &mut second);
    wait_for_voters(&first, 2);
    Pod::new(&place, &hosts[3], "test", &Release::new("agents.enabled=false").find("Pod")["spec"]).complete();
}

#[test]
fn agents_in_pods_move_and_back_up_volumes() {
    // On a disk, which /tmp may not be.
    let scratch =
        tempfile::Builder::new().prefix("rt-").tempdir_in("/var/tmp").expect("/var/tmp is writable");
    let lan = Lan::new();
    let place = Place::new(scratch.path());
    let hosts = [lan.host("k0"), lan.host("k1")];
    let release = Release::new("controllers.replicas=1");
    release.install(&place, &hosts[0]);
    let mut controllers = [release.controller(&place, &hosts[0], 0)];
    start(&place, &hosts, &mut controllers);
    let attempt = |line: &str| controllers[0].exec(&format!("/usr/bin/ctl {line}"));
    let ctl = |line: &str| {
        let output = attempt(line);
        assert!(output.status.success(), "ctl {line}: {}", programs::said(&output));
        programs::said(&output)
    };
    let mut agents = [0, 1].map(|number| {
        // Agents on one kernel tell their cgroups apart by this path.
        let release = Release::new(&format!("agents.dataDir=/data/n{number}"));
        let template = &release.find("DaemonSet")["spec"]["template"]["spec"];
        Pod::new(&place, &hosts[number], &format!("n{number}"), template)
    });
    agents.iter_mut().for_each(Pod::start);
    wait::until("the nodes are ready", SOON, || {
        let said = ctl("node ls");
        if said.matches("ready").count() == 2 { Ok(()) } else { Err(said) }
    });
    let home = place.claim(&format!("data-{NAME}-0"));
    fs::write(home.join("keys"), "RESTIC_PASSWORD=sesame").expect("the test's directory is writable");
    ctl("secret create keys /var/lib/roadstead/keys");

    let create = "volume create --node n0 --driver cluster --opt backup-secret=keys";
    ctl(&format!("{create} --opt backup-to=/data/n1/backups directory"));
    ctl(&format!("{create} --opt backup-to=/backups --opt size=256m sized"));
    let file = |node: &str, volume: &str| {
        place.claim(&format!("{node}/data/{node}")).join("volumes/all").join(volume).join("data/file")
    };
    fs::write(file("n0", "directory"), "kept").expect("the volume is there");
    ctl("volume snapshot sized@first");
    ctl("volume move directory --to n1");
    ctl("volume move sized --to n1");
    assert!(ctl("volume snapshots sized").contains("sized@first"));
    ctl("volume backup directory");
    ctl("volume restore directory --as again --node n1");
    assert_eq!(fs::read_to_string(file("n1", "again")).expect("it is restored"), "kept");
    let said = programs::said(&attempt("volume backup sized"));
    assert!(said.contains("would be lost"), "a folder of the pod goes with it: {said}");
}
