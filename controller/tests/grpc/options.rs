//! The options of a service's containers are checked before they are in the log.

use container_spec::task::TaskOptions;
use controller_core::{Command, ImageSource, Timestamp};
use prost::Message as _;
use proto::v1;
use tonic::{Code, Status};

use crate::dispatch::Agent;
use crate::rig::{self, Rig, create, spec};

fn isolated(change: impl FnOnce(&mut v1::Isolation)) -> v1::TaskOptions {
    let mut isolation = Box::default();
    change(&mut isolation);
    v1::TaskOptions { isolation: Some(isolation), ..Default::default() }
}

fn capability(name: &str) -> v1::TaskOptions {
    isolated(|isolation| isolation.confinement.get_or_insert_default().cap_add.push(name.to_owned()))
}

fn mounted(text: &str) -> v1::TaskOptions {
    let mount = container_spec::mount::long::parse(text, "/".as_ref()).unwrap();
    v1::TaskOptions { mounts: vec![mount.into()], ..Default::default() }
}

async fn update(rig: &Rig, change: impl Fn(&mut v1::ServiceSpec)) -> Result<(), Status> {
    rig::update(&mut rig.admin(), "web", |request| change(request.spec.as_mut().unwrap())).await.map(drop)
}

/// Makes the service `web` with this text as its options, past the API.
async fn store(rig: &Rig, options: &str) {
    create(&mut rig.admin(), spec("web", 0)).await;
    let service = rig.store.state().service_by_name("web").unwrap().clone();
    let spec = controller_core::ServiceSpec {
        options: controller_core::Options::from_encoded(options.into()),
        replicas: 1,
        ..service.spec.clone()
    };
    let id = service.id;
    let version = service.version;
    let source = ImageSource::default();
    let command = Command::UpdateService {
        id,
        version,
        spec,
        source,
        trace: None,
        at: Timestamp(service.updated_at.0),
    };
    rig.store.propose_checked(command).await.unwrap();
}

async fn remove(rig: &Rig) {
    let request = v1::RemoveServiceRequest { service: "web".to_owned(), unless_it_ran: false };
    rig.admin().remove_service(request).await.unwrap();
}

#[tokio::test]
async fn a_wrong_option_is_refused_by_create_and_update() {
    let rig = Rig::start().await;
    let made = create(&mut rig.admin(), spec("web", 0)).await;
    let ulimit = v1::Ulimit { name: "nofile".to_owned(), soft: 2, hard: 1 };
    for (options, words) in [
        (capability("NET_ADMN"), "cap-add: unknown capability \"NET_ADMN\""),
        (mounted("type=bind,source=etc,target=/etc"), "must be an absolute path"),
        (mounted("source=data,target=data"), "mount target: "),
        (
            isolated(|one| one.resources.get_or_insert_default().ulimits.push(ulimit)),
            "ulimit: nofile: the soft limit 2",
        ),
        (
            isolated(|one| drop(one.sysctls.insert("vm.swappiness".into(), "1".into()))),
            "sysctl: vm.swappiness",
        ),
        (isolated(|one| one.stop_signal = "SIGNOPE".to_owned()), "stop-signal: "),
        (isolated(|one| one.dns.push("nowhere".to_owned())), "dns: "),
    ] {
        let wanted = v1::ServiceSpec { options: Some(options.clone()), ..spec("other", 0) };
        let request = v1::CreateServiceRequest { spec: Some(wanted), ..Default::default() };
        let created = rig.admin().create_service(request).await.unwrap_err();
        let updated = update(&rig, |spec| spec.options = Some(options.clone())).await.unwrap_err();
        for status in [created, updated] {
            assert_eq!(status.code(), Code::InvalidArgument, "{status}");
            assert!(status.message().contains(words), "{status}");
        }
    }
    let state = rig.store.state();
    assert_eq!(state.services().map(|service| service.spec_version).collect::<Vec<_>>(), [made.spec_version]);
    for good in [capability("cap_net_admin"), mounted("source=data-{{.Task.Slot}},target=/data")] {
        update(&rig, |spec| spec.options = Some(good.clone())).await.unwrap();
    }
    rig.stop().await;
}

#[tokio::test]
async fn a_stored_service_with_a_wrong_option_can_be_scaled_and_removed() {
    let rig = Rig::start().await;
    store(&rig, &hex::encode(capability("NOPE").encode_to_vec())).await;
    update(&rig, |spec| spec.replicas = 3).await.unwrap();
    let changed = update(&rig, |spec| spec.options.as_mut().unwrap().read_only = true).await;
    assert_eq!(changed.unwrap_err().code(), Code::InvalidArgument);
    remove(&rig).await;
    rig.stop().await;
}

#[tokio::test]
async fn damaged_options_are_an_error_and_never_no_options() {
    // Not hexadecimal; a message that is cut off.
    for text in ["xyz", "1a05"] {
        let rig = Rig::start().await;
        let (_, card) = rig.node("n1").await;
        let (mut agent, _) = Agent::join(&rig, &card, "127.0.0.1:1").await;
        agent.assignments().await;
        store(&rig, text).await;
        let options = agent.assignments().await.update.remove(0).options.unwrap();
        assert!(TaskOptions::try_from(options).unwrap_err().rule.contains("damaged"));
        let scaled = update(&rig, |spec| spec.replicas = 3).await.unwrap_err();
        assert!(scaled.message().contains("damaged"), "{scaled}");
        remove(&rig).await;
        rig.stop().await;
    }
}
