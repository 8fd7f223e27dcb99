//! Secrets and configs over the wire: who is told a value.

use proto::v1;
use proto::v1::secrets_client::SecretsClient;
use tonic::Code;

use crate::dispatch::Agent;
use crate::rig::{Card, Rig, create as create_service, spec};

fn client(rig: &Rig) -> SecretsClient {
    let read = |name: &str| std::fs::read_to_string(rig.dir.path().join("admin").join(name)).unwrap();
    let card = Card { certificate: read("cert.pem"), key: read("key.pem") };
    SecretsClient::new(rig.channel(Some(&card)))
}

fn value(text: &str) -> Option<v1::FileValue> {
    Some(v1::FileValue { data: text.as_bytes().to_vec() })
}

async fn keep(client: &mut SecretsClient, kind: v1::FileKind, name: &str, text: &str) {
    let request = v1::CreateFileRequest {
        kind: kind.into(),
        name: name.to_owned(),
        value: value(text),
        ..Default::default()
    };
    client.create_file(request).await.unwrap();
}

#[tokio::test]
async fn a_node_gets_the_values_of_its_own_tasks_until_they_run() {
    let rig = Rig::start().await;
    let mut secrets = client(&rig);
    keep(&mut secrets, v1::FileKind::Secret, "key", "one").await;
    let (_, card) = rig.node("n1").await;
    let (mut agent, _) = Agent::join(&rig, &card, "127.0.0.1:1").await;
    agent.assignments().await;
    let mut wanted = spec("web", 1);
    let file = v1::ServiceFile { source: "key".to_owned(), uid: 5, ..Default::default() };
    wanted.container.as_mut().unwrap().files = vec![file];
    create_service(&mut rig.admin(), wanted).await;
    let task = agent.assignments().await.update.remove(0);
    let told = v1::AssignedFile {
        path: "/run/secrets/key".into(),
        uid: 5,
        gid: 0,
        mode: 0o444,
        value: value("one"),
        template: None,
        archive_id: String::new(),
    };
    assert_eq!(task.files, [told]);
    agent.report(&task.task_id, v1::TaskState::Running).await;

    let update = v1::UpdateFileRequest { name: "key".to_owned(), value: value("two"), ..Default::default() };
    let answer = secrets.update_file(update).await.unwrap().into_inner();
    assert_eq!((answer.updated, answer.file.unwrap().versions.len()), (vec!["web".to_owned()], 2));
    let next = loop {
        if let Some(next) =
            agent.assignments().await.update.into_iter().find(|next| next.task_id != task.task_id)
        {
            break next;
        }
    };
    assert_eq!(next.files[0].value, value("two"));
    rig.stop().await;
}

#[tokio::test]
async fn a_template_is_told_as_one_and_stays_one() {
    let rig = Rig::start().await;
    let mut secrets = client(&rig);
    let create = |text: &str| v1::CreateFileRequest {
        kind: v1::FileKind::Config.into(),
        name: "conf".to_owned(),
        value: value(text),
        is_template: true,
        ..Default::default()
    };
    let refused = secrets.create_file(create("{{if .Task.Slot}}")).await.unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument);
    assert_eq!(refused.message(), "value: a {{if}} without its {{end}}");
    let made = secrets.create_file(create("{{.Task.Slot}}")).await.unwrap().into_inner().file.unwrap();
    assert!(made.is_template);
    let update = |text: &str| v1::UpdateFileRequest {
        kind: v1::FileKind::Config.into(),
        name: "conf".to_owned(),
        value: value(text),
        ..Default::default()
    };
    assert_eq!(secrets.update_file(update("{{")).await.unwrap_err().code(), Code::InvalidArgument);
    secrets.update_file(update("no {{.Task.Slot}}")).await.unwrap();

    let (_, card) = rig.node("n1").await;
    let (mut agent, _) = Agent::join(&rig, &card, "127.0.0.1:1").await;
    agent.assignments().await;
    let mut wanted = spec("web", 1);
    let file = v1::ServiceFile {
        kind: v1::FileKind::Config.into(),
        source: "conf".to_owned(),
        ..Default::default()
    };
    wanted.container.as_mut().unwrap().files = vec![file];
    create_service(&mut rig.admin(), wanted).await;
    let file = agent.assignments().await.update.remove(0).files.remove(0);
    assert_eq!((file.value, file.template), (None, value("no {{.Task.Slot}}")));
    rig.stop().await;
}

#[tokio::test]
async fn a_config_can_be_read_again_and_a_secret_cannot() {
    let rig = Rig::start().await;
    let mut secrets = client(&rig);
    for kind in [v1::FileKind::Secret, v1::FileKind::Config] {
        keep(&mut secrets, kind, "key", "one").await;
        let request = v1::GetFileRequest { kind: kind.into(), name: "key".to_owned(), number: 0 };
        let answer = secrets.get_file(request).await.unwrap().into_inner();
        let seen = if kind == v1::FileKind::Config { value("one") } else { None };
        assert_eq!(answer.value, seen, "{kind:?}");
    }
    let large = "x".repeat((500 << 10) + 1);
    let request = v1::CreateFileRequest { name: "large".into(), value: value(&large), ..Default::default() };
    assert_eq!(secrets.create_file(request).await.unwrap_err().code(), Code::InvalidArgument);
    let stored = serde_json::to_string(&rig.store.state()).unwrap();
    assert!(!stored.contains("\"one\"") && stored.contains("\"key\""));
    rig.stop().await;
}
