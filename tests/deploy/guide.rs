//! `docs/how-to/kubernetes.md`, word for word, on a real kubelet whose containerd runs every pod with `agent oci`.

use std::collections::BTreeMap;
use std::fs;

use itest::host::Lan;
use itest::programs;
use itest::registry::Registry;

use crate::root;
use crate::workstation::Workstation;

/// The code blocks of a page in one language.
fn blocks<'p>(page: &'p str, language: &str) -> Vec<&'p str> {
    page.split("```").skip(1).step_by(2).filter_map(|block| block.strip_prefix(language)).collect()
}

/// The commands of the page that have not been typed yet, by heading.
struct Guide<'p>(BTreeMap<&'p str, Vec<&'p str>>);

impl<'p> Guide<'p> {
    fn of(page: &'p str) -> Self {
        let sections = page.split("\n## ").filter_map(|section| {
            let commands =
                blocks(section, "console").into_iter().flat_map(|block| block.split("\n$ ").skip(1));
            Some((section.lines().next()?, commands.collect::<Vec<_>>()))
        });
        Self(sections.filter(|(_, commands)| !commands.is_empty()).collect())
    }

    #[track_caller]
    fn follow(&mut self, heading: &str, here: &Workstation<'_>) {
        for command in self.0.remove(heading).expect("the guide has this section") {
            here.run(command);
        }
    }
}

#[test]
fn what_the_guide_says_is_what_happens() {
    let page = fs::read_to_string(root().join("docs/how-to/kubernetes.md")).expect("the page");
    let mut guide = Guide::of(&page);
    let home = itest::scratch();
    let lan = Lan::new();
    let node = lan.host("kube");
    let host = lan.host("desk");
    let _registry = Registry::start_at(&host, home.path(), &format!("{}:80", host.address()));
    let mut here = Workstation::new(&host, &node, home.path(), &blocks(&page, "toml").concat());

    guide.follow("Install", &here);
    here.run("grep -qs agent-oci /proc/$(pgrep -nf '^containerd --config containerd.toml')/root/run/containerd/*/k8s.io/*/runtime");
    guide.follow("Credentials for your own machine", &here);
    let address = host.address();
    here.start_agent(
        "desk",
        &format!("--join k8s.example:30443 --advertise {address}:7444 --token $(ctl cluster token)"),
    );
    guide.follow("Hosts that run containers", &here);
    here.run("ctl service create --name kept --constraint node.hostname==desk roadstead/hello");
    an_agent_in_a_pod_takes_and_backs_up_volumes(&here);

    fs::write(here.home.join("passphrase"), "correct horse").expect("a file");
    guide.follow("Backup", &here);
    assert_eq!(here.run("ls kubernetes/volumes/*/*.backup | wc -l"), "1", "the first one is made at once");

    let lasting = "kubectl get service fleet-roadstead -n apps -o jsonpath='{.metadata.uid}'; ctl ps -q --filter name=kept";
    let before = here.run(lasting);
    guide.follow("Restore", &here);
    here.until("ctl node inspect desk | grep '\"status\": \"ready\"'");
    here.run("ctl service inspect kept");
    assert_eq!(here.run(lasting), before);

    here.run("kubectl exec -n apps fleet-roadstead-0 -- ctl cluster rotate-root");
    guide.follow("After rotating the root CA", &here);
    here.run("helm test fleet -n apps");
    assert!(guide.0.is_empty(), "these were not followed: {:?}", guide.0);

    here.run("kubectl scale -n apps statefulset fleet-roadstead --replicas 2");
    here.run("kubectl wait -n apps --for delete --timeout 2m pod/fleet-roadstead-2");
    assert!(!here.try_run("helm test fleet -n apps").status.success());
    let said = programs::said(&here.try_run("kubectl logs -n apps fleet-roadstead-test -c voters"));
    assert!(said.contains("has 3, of which 2 can be reached"), "{said}");
}

/// The image has the programs that this takes.
fn an_agent_in_a_pod_takes_and_backs_up_volumes(here: &Workstation<'_>) {
    here.run("echo RESTIC_PASSWORD=sesame | ctl secret create keys -");
    let create = "ctl volume create --node desk --driver cluster --opt backup-secret=keys";
    here.run(&format!("{create} --opt backup-to=/var/lib/roadstead/agent/backups directory"));
    here.run(&format!("{create} --opt backup-to=/backups --opt size=256m sized"));
    here.run("echo kept > desk/volumes/all/directory/data/file && ctl volume snapshot sized@first");
    here.run("ctl volume move directory --to node1 && ctl volume move sized --to node1");
    assert!(here.run("ctl volume snapshots sized").contains("sized@first"));
    here.run("ctl volume backup directory && ctl volume restore directory --as again --node node1");
    assert_eq!(here.run("cat kubernetes/var-lib/roadstead/agent/volumes/all/again/data/file"), "kept");
    let said = programs::said(&here.try_run("ctl volume backup sized"));
    assert!(said.contains("would be lost"), "a folder of the pod goes with it: {said}");
}
