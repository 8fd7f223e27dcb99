//! What an earlier controller would lose waits until there is none.

use controller_ca::JoinToken;
use controller_core::{Command, GENERATION, Release, Timestamp};
use controller_membership::join::{self, Introduction};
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

/// Records what the rig's controller runs.
async fn describe(rig: &Rig, release: Release) {
    let command = Command::DescribeController {
        number: 1,
        name: "c1".to_owned(),
        address: rig.address.to_string(),
        root: String::new(),
        release,
        at: Timestamp(1),
    };
    rig.store.propose_checked(command).await.unwrap();
}

#[tokio::test]
async fn a_controller_that_has_joined_but_not_started_holds_nothing_back() {
    let rig = Rig::start().await;
    describe(&rig, Release::own()).await;
    let request = v1::CreateJoinTokenRequest { role: "controller".to_owned(), ttl_seconds: 0 };
    let token = rig.admin().create_join_token(request).await.unwrap().into_inner().token;
    let token = JoinToken::parse(&token).unwrap();
    let data = tempfile::tempdir().unwrap();
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let own = Introduction { name: "c2", address: &silent.local_addr().unwrap().to_string() };
    join::join(data.path(), &token, &[rig.address.to_string()], own).await.unwrap();
    assert_eq!(rig.store.state().controllers().count(), 2);
    assert_eq!(rig.store.state().generation(), GENERATION);
    rig.stop().await;
}

#[tokio::test]
async fn generic_resources_are_told_again_once_every_controller_knows_them() {
    let rig = Rig::start().await;
    describe(&rig, Release::default()).await;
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
        let nodes = rig.admin().list_nodes(ListNodesRequest::default()).await.unwrap().into_inner().nodes;
        nodes[0].generic_resources.iter().map(|resource| resource.count).sum::<u32>()
    };
    let mut agent = join(&rig, &card).await;
    assert_eq!(known().await, 0);
    describe(&rig, Release::own()).await;
    assert_eq!(agent.end().await, Code::Ok, "it is asked to begin again");
    let mut agent = join(&rig, &card).await;
    assert_eq!(known().await, 2);
    create().await.unwrap();
    assert_eq!(agent.assignments().await.update[0].generic_resources[0].count, 1);
    rig.stop().await;
}
