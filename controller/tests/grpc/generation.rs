//! What an earlier controller would lose waits until there is none.

use controller_core::{Command, Release, Timestamp};
use proto::v1::{self, ListNodesRequest};
use tonic::Code;

use crate::dispatch::Agent;
use crate::rig::{Rig, spec};

/// A session of an agent that has two of a kind.
async fn join(rig: &Rig, card: &crate::rig::Card) -> Agent {
    let gpu = v1::GenericResource { kind: "gpu".to_owned(), count: 2, ..Default::default() };
    let address = "127.0.0.1:1".to_owned();
    let generic_resources = vec![gpu];
    let register = v1::Register { address, generic_resources, ..Default::default() };
    let (mut agent, _) = Agent::join_as(rig, card, register).await;
    agent.assignments().await;
    agent
}

#[tokio::test]
async fn generic_resources_are_told_again_once_every_controller_knows_them() {
    let rig = Rig::start().await;
    let runs = |release| Command::DescribeController {
        number: 1,
        name: "c1".to_owned(),
        address: rig.address.to_string(),
        root: String::new(),
        release,
        at: Timestamp(1),
    };
    rig.store.propose_checked(runs(Release::default())).await.unwrap();
    let mut admin = rig.admin();
    let mut create = async || {
        let mut wanted = spec("train", 1);
        wanted.container.get_or_insert_default().generic_resources.insert("gpu".to_owned(), 1);
        admin.create_service(v1::CreateServiceRequest { spec: Some(wanted), ..Default::default() }).await
    };
    let refused = create().await.unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    assert!(refused.message().contains("controller c1 runs an earlier version"), "{refused}");

    let (_, card) = rig.node("n1").await;
    let known = async || {
        let nodes = rig.admin().list_nodes(ListNodesRequest {}).await.unwrap().into_inner().nodes;
        nodes[0].generic_resources.iter().map(|resource| resource.count).sum::<u32>()
    };
    let mut agent = join(&rig, &card).await;
    assert_eq!(known().await, 0);
    rig.store.propose_checked(runs(Release::own())).await.unwrap();
    assert_eq!(agent.end().await, Code::Ok, "it is asked to begin again");
    let mut agent = join(&rig, &card).await;
    assert_eq!(known().await, 2);
    create().await.unwrap();
    assert_eq!(agent.assignments().await.update[0].generic_resources[0].count, 1);
    rig.stop().await;
}
