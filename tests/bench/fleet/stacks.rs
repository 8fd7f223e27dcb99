//! The stacks of the fleet, deployed and watched by the calls that `ctl deploy` makes.

use proto::v1::{self, stack_change::To, stack_revision::State, stacks_client::StacksClient};
use tonic::transport::Channel;

const REPLICAS: u32 = 5;

/// Deploys the first `count` stacks, each with so many tasks of this image, and waits for all of them.
pub(super) async fn deploy(admin: Channel, count: usize, tasks: usize, image: &str) {
    let mut client = StacksClient::new(admin).max_decoding_message_size(64 << 20);
    let names: Vec<_> = (0..count).map(|number| format!("stack{number}")).collect();
    for stack in &names {
        let change = v1::StackChange {
            stack: stack.clone(),
            to: Some(To::Deploy(spec(stack, tasks, image))),
            ..Default::default()
        };
        let request = v1::ChangeStackRequest { change: Some(change), version: None };
        client.change_stack(request).await.expect("the stack is accepted");
    }
    for stack in names {
        let mut watch =
            client.watch_stack(v1::WatchStackRequest { stack }).await.expect("it exists").into_inner();
        loop {
            let message = watch.message().await.expect("the watch lasts");
            let revision =
                message.and_then(|message| message.stack?.revisions.pop()).expect("it has a revision");
            match revision.state() {
                State::Deploying => {}
                State::Deployed => break,
                _ => panic!("a deploy failed: {}", revision.message),
            }
        }
    }
}

fn spec(stack: &str, tasks: usize, image: &str) -> v1::StackSpec {
    let network = format!("{stack}_default");
    let service = |number| {
        let spec = v1::ServiceSpec {
            name: format!("{stack}_s{number}"),
            replicas: REPLICAS,
            container: Some(v1::ContainerSpec { image: image.to_owned(), ..Default::default() }),
            networks: vec![v1::ServiceNetwork {
                addresses: Vec::new(),
                network: network.clone(),
                aliases: vec![format!("s{number}")],
            }],
            ..Default::default()
        };
        v1::StackService { spec: Some(spec), no_resolve_image: true, ..Default::default() }
    };
    v1::StackSpec {
        bridge_networks: Vec::new(),
        folders: Vec::new(),
        is_partial: false,
        services: (0..tasks / REPLICAS as usize).map(service).collect(),
        networks: vec![v1::NetworkSpec { name: network, ..Default::default() }],
        files: Vec::new(),
    }
}
