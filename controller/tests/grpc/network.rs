//! Networks of the cluster: made by people, told to agents, joined by containers.

use proto::v1;
use proto::v1::membership_client::MembershipClient;
use proto::v1::session_response::Message as Down;
use tonic::Code;

use crate::dispatch::Agent;
use crate::rig::{Rig, create, spec};

fn wanted(name: &str) -> v1::NetworkSpec {
    v1::NetworkSpec { name: name.to_owned(), attachable: true, ..Default::default() }
}

/// What the node is told next of the cluster's networks.
async fn fabric(agent: &mut Agent) -> v1::Fabric {
    loop {
        if let Some(Down::Assignments(v1::Assignments { fabric: Some(fabric), .. })) =
            agent.hear().await.unwrap()
        {
            return fabric;
        }
    }
}

#[tokio::test]
async fn a_network_gets_a_range_and_is_kept_while_a_service_is_on_it() {
    let rig = Rig::start().await;
    let mut admin = rig.admin();
    let request = |name| v1::CreateNetworkRequest { spec: Some(wanted(name)) };
    let made = admin.create_network(request("back")).await.unwrap().into_inner().network.unwrap();
    let pools = made.spec.unwrap().pools;
    assert_eq!(
        (pools.len(), pools[0].subnet.as_str(), pools[0].gateway.as_str()),
        (1, "10.65.0.0/20", "10.65.0.1")
    );
    assert_eq!(admin.create_network(request("back")).await.unwrap_err().code(), Code::AlreadyExists);

    let on =
        v1::ServiceNetwork { addresses: Vec::new(), network: made.id[..8].to_owned(), aliases: Vec::new() };
    let unknown = v1::ServiceSpec { networks: vec![on], ..spec("db", 0) };
    let request = v1::CreateServiceRequest { spec: Some(unknown), ..Default::default() };
    assert_eq!(
        admin.create_service(request).await.unwrap_err().code(),
        Code::NotFound,
        "not by a part of its id"
    );
    let on = v1::ServiceNetwork {
        addresses: Vec::new(),
        network: made.id.clone(),
        aliases: vec!["store".to_owned()],
    };
    let service = create(&mut admin, v1::ServiceSpec { networks: vec![on], ..spec("db", 0) }).await;
    assert_eq!(service.spec.unwrap().networks[0].network, "back");
    assert_eq!((service.addresses.len(), service.addresses[0].network_id.as_str()), (1, made.id.as_str()));

    let filters = vec![v1::Filter { key: "name".to_owned(), value: "bac".to_owned() }];
    let listed =
        admin.list_networks(v1::ListNetworksRequest { filters }).await.unwrap().into_inner().networks;
    assert_eq!((listed.len(), listed[0].services.as_slice()), (1, &["db".to_owned()][..]));
    for (network, code, words) in
        [("back", Code::FailedPrecondition, "service db"), ("none", Code::NotFound, "no network")]
    {
        let request = v1::RemoveNetworkRequest { network: network.to_owned() };
        let refused = admin.remove_network(request).await.unwrap_err();
        assert!(refused.code() == code && refused.message().contains(words), "{refused}");
    }
    admin
        .remove_service(v1::RemoveServiceRequest { service: "db".to_owned(), unless_it_ran: false })
        .await
        .unwrap();
    admin.remove_network(v1::RemoveNetworkRequest { network: "back".to_owned() }).await.unwrap();
    admin.remove_network(v1::RemoveNetworkRequest { network: "ingress".to_owned() }).await.unwrap();
    rig.stop().await;
}

#[tokio::test]
async fn an_agent_is_told_of_the_networks_and_may_put_containers_on_them() {
    let rig = Rig::start().await;
    let (node, card) = rig.node("n1").await;
    let (mut agent, _) = Agent::join(&rig, &card, "127.0.0.1:1").await;
    let whole = fabric(&mut agent).await;
    assert_eq!(
        (whole.nodes.len(), whole.nodes[0].number, whole.nodes[0].address.as_str()),
        (1, 1, "10.64.0.2")
    );
    assert_eq!((whole.networks.len(), whole.networks[0].name.as_str()), (1, "ingress"));

    let mut admin = rig.admin();
    let request = v1::CreateNetworkRequest { spec: Some(wanted("open")) };
    admin.create_network(request).await.unwrap();
    // Every node knows what its containers may join.
    assert_eq!(fabric(&mut agent).await.networks[0].name, "open");
    let mut client = MembershipClient::new(rig.channel(Some(&card)));
    let join = |network: &str| v1::JoinNetworkRequest {
        container_id: "c1".to_owned(),
        network: network.to_owned(),
        names: vec!["box".to_owned()],
        addresses: Vec::new(),
    };
    let joined = client.join_network(join("open")).await.unwrap().into_inner();
    assert_eq!(
        (joined.network.unwrap().name.as_str(), joined.addresses[0].address.as_str()),
        ("open", "10.65.0.2")
    );
    assert_eq!(client.join_network(join("ingress")).await.unwrap_err().code(), Code::FailedPrecondition);
    let told = fabric(&mut agent).await;
    assert_eq!((told.tasks.len(), told.tasks[0].names[0].as_str()), (1, "box"));
    assert_eq!(told.tasks[0].node_id, node.to_string());

    let leave = v1::LeaveNetworksRequest { container_ids: Vec::new(), others: true };
    client.leave_networks(leave).await.unwrap();
    let told = fabric(&mut agent).await;
    assert_eq!((told.removed_networks.len(), told.removed_tasks.len()), (0, 1));
    rig.stop().await;
}
