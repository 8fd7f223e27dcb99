//! Which tasks an agent may start again without a controller, and that it hears when that changes.

use controller_core::assign::SentTasks;
use controller_core::command::{VolumeChange, VolumeNews, VolumeReport};
use controller_core::{Command, GENERATION, Mode, NodeDescription, RestartCondition, resume};

use crate::cluster::{Cluster, NODE, spec};
use crate::volumes::{deployed, manage, mounting, wanted};

fn may_resume(cluster: &Cluster, service: &str) -> bool {
    resume::is_allowed(&cluster.state, &wanted(cluster, service)[0])
}

#[test]
fn work_that_ends_and_writers_of_shares_are_not_resumed() {
    const NFS: &str = "src=nas,dst=/d,volume-opt=type=nfs,volume-opt=device=:/a,volume-opt=o=addr=nas";
    let mut job = spec("job", 1, 0);
    job.mode = Mode::ReplicatedJob;
    job.restart.condition = RestartCondition::OnFailure;
    let mut once = spec("once", 1, 0);
    once.restart.condition = RestartCondition::Never;

    let cluster = deployed([
        spec("web", 1, 0),
        mounting("reader", 1, &[&format!("{NFS},readonly")]),
        mounting("writer", 1, &[NFS]),
        mounting("plugin", 1, &["src=block,dst=/d,volume-driver=rexray"]),
        job,
        once,
    ]);

    assert!(may_resume(&cluster, "web") && may_resume(&cluster, "reader"));
    for service in ["writer", "plugin", "once"] {
        assert!(!may_resume(&cluster, service), "{service}");
    }
    let job = cluster.service("job").id;
    assert!(cluster.state.tasks_of_service(&job).all(|task| !resume::is_allowed(&cluster.state, task)));
}

#[test]
fn the_mark_follows_the_state_of_a_volume() {
    for (copies, is_resumed) in [(0, true), (1, false)] {
        let mut cluster = Cluster::empty();
        for name in ["n1", "n2"] {
            let description = NodeDescription {
                capacity: NODE,
                agent_generation: GENERATION,
                ..NodeDescription::default()
            };
            cluster.join_with(name, description);
        }
        manage(&mut cluster);
        let mount =
            format!("src=db,dst=/d,volume-driver=cluster,volume-opt=size=1g,volume-opt=copies={copies}");
        cluster.create(mounting("db", 1, &[&mount]));
        cluster.settle();

        let volume = cluster.state.cluster_volume("db").unwrap().clone();
        let node = volume.node().unwrap();
        let mut sent = SentTasks::default();
        assert!(!sent.advance(&cluster.state, &node).update[0].may_resume, "the volume is not there yet");
        let touched = cluster.state.node_touched(&node);

        let news = VolumeNews::Held { revision: volume.revision.current };
        let report = VolumeReport {
            name: "db".into(),
            id: volume.id,
            epoch: volume.epoch,
            news,
            error: String::new(),
        };
        let change = Box::new(VolumeChange::Report { node, reports: vec![report] });
        cluster.must(&Command::ChangeVolume { change, at: cluster.now });

        assert_eq!(sent.advance(&cluster.state, &node).update.iter().any(|task| task.may_resume), is_resumed);
        assert!(!is_resumed || cluster.state.node_touched(&node) != touched, "the session looks again");
    }
}
