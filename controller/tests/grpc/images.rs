//! What images of services stand for, and credentials for their registries.

use proto::v1;
use proto::v1::control_client::ControlClient;
use tonic::Code;

use crate::dispatch::Agent;
use crate::node_api::NodeApi;
use crate::rig::{self, Rig, spec};

const IMAGE: &str = "registry.example/app:1";
const PASSWORD: &str = "open-sesame";

fn digest(digit: &str) -> String {
    format!("sha256:{}", digit.repeat(64))
}

/// A specification of an image in a registry, on one node.
fn wanted(name: &str, replicas: u32, node: &str) -> v1::ServiceSpec {
    let mut spec = spec(name, replicas);
    let container = spec.container.as_mut().unwrap();
    container.image = IMAGE.to_owned();
    container.placement_constraints = vec![format!("node.hostname=={node}")];
    spec
}

fn auth(registry: &str) -> v1::RegistryAuth {
    let username = "dora".to_owned();
    let password = PASSWORD.to_owned();
    v1::RegistryAuth { registry: registry.to_owned(), username, password, ..Default::default() }
}

async fn join(rig: &Rig, name: &str) -> (NodeApi, Agent) {
    let (_, card) = rig.node(name).await;
    let node = NodeApi::default();
    let address = node.serve(rig, &card).await;
    let (mut agent, _) = Agent::join(rig, &card, &address).await;
    agent.assignments().await;
    (node, agent)
}

fn says(node: &NodeApi, digest: &str, reason: &str) {
    let digest = digest.to_owned();
    let reason = reason.to_owned();
    *node.image.lock() = Some(v1::ResolveImageResponse { digest, reason, ..Default::default() });
}

async fn update(
    admin: &mut ControlClient,
    spec: v1::ServiceSpec,
    change: impl Fn(&mut v1::UpdateServiceRequest),
) -> v1::UpdateServiceResponse {
    let updated = rig::update(admin, &spec.name, |request| {
        request.spec = Some(spec.clone());
        change(request);
    });
    updated.await.unwrap()
}

#[tokio::test]
async fn all_tasks_run_what_the_name_stood_for_and_credentials_go_where_they_are_needed() {
    let rig = Rig::start().await;
    let (node, mut agent) = join(&rig, "n1").await;
    let (other_node, mut other) = join(&rig, "n2").await;
    let mut admin = rig.admin();
    says(&node, &digest("a"), "");
    let request = v1::CreateServiceRequest {
        spec: Some(wanted("web", 1, "n1")),
        auth: Some(auth("registry.example")),
        ..Default::default()
    };
    let made = admin.create_service(request).await.unwrap().into_inner();
    assert_eq!(made.warnings, [""; 0]);
    let service = made.service.unwrap();
    assert_eq!(service.spec.as_ref().unwrap().container.as_ref().unwrap().image, IMAGE);
    assert_eq!(
        (&service.image_digest, &service.logins),
        (&digest("a"), &vec!["registry.example".to_owned()])
    );
    let task = agent.assignments().await.update.remove(0);
    assert_eq!(task.container.unwrap().image, format!("{IMAGE}@{}", digest("a")));
    assert_eq!(task.auth, Some(auth("registry.example")));
    assert_eq!(node.images.lock()[0].auth, task.auth);

    // The tag moves; a further task runs the same all the same, and nobody asks the registry.
    says(&node, &digest("b"), "");
    agent.report(&task.task_id, v1::TaskState::Running).await;
    update(&mut admin, wanted("web", 2, "n1"), |_| {}).await;
    let second = agent.assignments().await.update.remove(0);
    assert_eq!(second.container.unwrap().image, format!("{IMAGE}@{}", digest("a")));
    assert_eq!(node.images.lock().len(), 1);

    // Another service of the same image has no credentials, and neither has its node.
    says(&other_node, &digest("a"), "");
    let request = v1::CreateServiceRequest { spec: Some(wanted("bare", 1, "n2")), ..Default::default() };
    admin.create_service(request).await.unwrap();
    assert_eq!(other.assignments().await.update.remove(0).auth, None);
    assert_eq!(other_node.images.lock()[0].auth, None);

    // Asked for again it is looked up with the credentials that the service carries.
    let updated = update(&mut admin, wanted("web", 2, "n1"), |request| request.resolve_image = true).await;
    assert_eq!(updated.service.unwrap().image_digest, digest("b"));
    assert_eq!(node.images.lock()[1].auth, Some(auth("registry.example")));

    let state = serde_json::to_string(&rig.store.state()).unwrap();
    assert!(state.contains(IMAGE) && !state.contains(PASSWORD) && !state.contains(&hex::encode(PASSWORD)));
    let forgotten = update(&mut admin, wanted("web", 2, "n1"), |request| {
        let registry = "registry.example".to_owned();
        request.auth = Some(v1::RegistryAuth { registry, ..Default::default() });
    });
    assert_eq!(forgotten.await.service.unwrap().logins, [""; 0]);
    rig.stop().await;
}

#[tokio::test]
async fn a_registry_out_of_reach_stops_nobody_and_is_told() {
    let rig = Rig::start().await;
    let mut admin = rig.admin();
    let create =
        |name: &str| v1::CreateServiceRequest { spec: Some(wanted(name, 1, "n1")), ..Default::default() };
    let made = admin.create_service(create("early")).await.unwrap().into_inner();
    assert!(made.warnings[0].contains("no eligible node is ready"), "{:?}", made.warnings);

    let (node, _agent) = join(&rig, "n1").await;
    let made = admin.create_service(create("old")).await.unwrap().into_inner();
    assert!(made.warnings[0].contains("node n1 could not query"), "{:?}", made.warnings);

    says(&node, "", "cannot reach registry registry.example");
    let made = admin.create_service(create("web")).await.unwrap().into_inner();
    assert_eq!(made.service.unwrap().image_digest, "");
    assert!(
        made.warnings[0].contains("cannot reach registry registry.example; each node pulls it by tag"),
        "{:?}",
        made.warnings
    );

    let request = v1::CreateServiceRequest { no_resolve_image: true, ..create("unasked") };
    assert_eq!(admin.create_service(request).await.unwrap().into_inner().warnings, [""; 0]);

    // There is no such image, as far as one node knows: its tasks will say so if it is true.
    says(&node, "", "");
    assert_eq!(admin.create_service(create("local")).await.unwrap().into_inner().warnings, [""; 0]);

    // What was known stays.
    says(&node, &digest("a"), "");
    update(&mut admin, wanted("web", 1, "n1"), |request| request.resolve_image = true).await;
    says(&node, "", "cannot reach registry registry.example");
    let kept = update(&mut admin, wanted("web", 1, "n1"), |request| request.resolve_image = true).await;
    assert!(kept.warnings[0].contains(&format!("keeps using {}", digest("a"))), "{:?}", kept.warnings);
    assert_eq!(kept.service.unwrap().image_digest, digest("a"));

    says(&node, "latest", "");
    let made = admin.create_service(create("odd")).await.unwrap().into_inner();
    assert!(made.warnings[0].contains("invalid digest"), "{:?}", made.warnings);
    rig.stop().await;
}

#[tokio::test]
async fn credentials_for_another_registry_are_refused() {
    let rig = Rig::start().await;
    for registry in ["", "docker.io", "registry.example:5000"] {
        let request = v1::CreateServiceRequest {
            spec: Some(wanted("web", 1, "n1")),
            auth: Some(auth(registry)),
            ..Default::default()
        };
        let status = rig.admin().create_service(request).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{registry}");
        assert!(
            status.message().starts_with("auth.registry: ") && !status.message().contains(PASSWORD),
            "{status}"
        );
    }
    rig.stop().await;
}

#[tokio::test]
async fn a_task_waits_for_a_node_that_runs_its_image_and_an_unchanged_image_replaces_no_task() {
    let rig = Rig::start().await;
    let (node, mut agent) = join(&rig, "n1").await;
    let mut admin = rig.admin();
    let built_for = |letter: &str, architecture: &str| {
        let architectures = architecture.split_terminator(' ').map(str::to_owned).collect();
        *node.image.lock() =
            Some(v1::ResolveImageResponse { digest: digest(letter), architectures, ..Default::default() });
    };
    let template = || rig.store.state().service_by_name("web").unwrap().template.clone();
    // As from an older agent.
    built_for("a", "");
    let request = v1::CreateServiceRequest { spec: Some(wanted("web", 1, "n1")), ..Default::default() };
    admin.create_service(request).await.unwrap();
    agent.assignments().await;
    let before = template();
    built_for("a", "amd64");
    update(&mut admin, wanted("web", 1, "n1"), |request| request.resolve_image = true).await;
    assert_eq!(template(), before);

    built_for("b", "arm64 s390x");
    update(&mut admin, wanted("web", 1, "n1"), |request| request.resolve_image = true).await;
    update(&mut admin, wanted("web", 2, "n1"), |_| {}).await;
    assert_eq!(template().container.architectures, ["arm64"]);
    let state = rig.store.state();
    let service = state.service_by_name("web").unwrap();
    let refusal = controller_core::schedule::refusal_of_one_more(
        &state,
        service,
        &state.node_by_name("n1").unwrap().id,
    );
    assert_eq!(refusal.unwrap().to_string(), "does not match the image's architecture (arm64)");
    rig.stop().await;
}
