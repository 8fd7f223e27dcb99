//! Changes of a stack that meet each other.

use proto::v1::stack_change::To;
use proto::v1::{self, stacks_client::StacksClient};
use tonic::Code;

use crate::rig::{Rig, spec};

/// Only in some of them is a change stored while another one is planned.
const ROUNDS: usize = 100;

fn request(stack: &str, to: To) -> v1::ChangeStackRequest {
    let change = v1::StackChange { stack: stack.to_owned(), to: Some(to), ..Default::default() };
    v1::ChangeStackRequest { change: Some(change), version: None }
}

#[tokio::test]
async fn a_removal_is_not_refused_because_the_stack_changed_meanwhile() {
    let rig = Rig::start().await;
    let mut one = StacksClient::new(rig.admin_channel());
    let mut other = one.clone();
    for round in 0..ROUNDS {
        let name = format!("app{round}");
        let service = v1::StackService { spec: Some(spec(&format!("{name}_web"), 1)), ..Default::default() };
        let stack = v1::StackSpec { services: vec![service], ..Default::default() };
        // Without nodes, the deploy stays in progress.
        one.change_stack(request(&name, To::Deploy(stack))).await.unwrap();

        let remove = request(&name, To::Remove(true));
        let (first, second) = tokio::join!(one.change_stack(remove.clone()), other.change_stack(remove));

        assert!(first.is_ok() || second.is_ok(), "{first:?} {second:?}");
        for refusal in [first.err(), second.err()].into_iter().flatten() {
            assert_eq!(refusal.code(), Code::NotFound, "{refusal}");
        }
    }
    rig.stop().await;
}
