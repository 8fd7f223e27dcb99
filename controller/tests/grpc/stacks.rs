//! Changes of a stack that meet each other.

use proto::v1::stack_change::To;
use proto::v1::{self, stacks_client::StacksClient};
use tonic::Code;

use crate::rig::{Rig, spec};

fn request(to: To) -> v1::ChangeStackRequest {
    let change = v1::StackChange { stack: "app".to_owned(), to: Some(to) };
    v1::ChangeStackRequest { change: Some(change), version: None }
}

#[tokio::test]
async fn a_removal_is_not_refused_because_the_stack_changed_meanwhile() {
    let rig = Rig::start().await;
    let mut one = StacksClient::new(rig.admin_channel());
    let mut other = one.clone();
    let service = v1::StackService { spec: Some(spec("app_web", 1)), ..Default::default() };
    let stack = v1::StackSpec { services: vec![service], ..Default::default() };
    // Without nodes, the deploy stays in progress.
    one.change_stack(request(To::Deploy(stack))).await.unwrap();

    // Both are planned before either is stored.
    let (first, second) = tokio::join!(
        one.change_stack(request(To::Remove(true))),
        other.change_stack(request(To::Remove(true)))
    );

    assert!(first.is_ok() || second.is_ok(), "{first:?} {second:?}");
    for refusal in [first.err(), second.err()].into_iter().flatten() {
        assert_eq!(refusal.code(), Code::NotFound, "{refusal}");
    }
    rig.stop().await;
}
