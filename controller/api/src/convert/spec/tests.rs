//! Specifications survive the way to the wire and back, and an error names its field.

use controller_core::{FileKind, ServiceFile};
use proptest::collection::{btree_map, vec};
use proptest::prelude::*;

use controller_core::{
    FailureAction, Mode, Order, Placement, RestartCondition, RestartPolicy, Schedule, Strategy as Filling,
};

use super::*;

prop_compose! {
    fn update_policy()(
        (parallelism, monitor_seconds, delay_ms, progress_seconds) in any::<(u32, u32, u32, u32)>(),
        max_failure_permille: u32, start_first: bool,
        failure_action in
            prop_oneof![Just(FailureAction::Rollback), Just(FailureAction::Pause), Just(FailureAction::Continue)],
    ) -> UpdatePolicy {
        let order = if start_first { Order::StartFirst } else { Order::StopFirst };
        UpdatePolicy { parallelism, monitor_seconds, failure_action, delay_ms, order, max_failure_permille, progress_seconds }
    }
}

prop_compose! {
    fn restart_policy()(
        condition in
            prop_oneof![Just(RestartCondition::Any), Just(RestartCondition::OnFailure), Just(RestartCondition::Never)],
        delay_ms: Option<u32>, max_attempts: u32, window_seconds: u32, may_complete: bool,
    ) -> RestartPolicy {
        RestartPolicy { condition, delay_ms, max_attempts, window_seconds, may_complete }
    }
}

prop_compose! {
    fn placement()(
        preferences in vec(".{0,6}", 0..3), max_per_node: u32, binpack: bool,
    ) -> Placement {
        let strategy = if binpack { Filling::Binpack } else { Filling::Spread };
        Placement { preferences, max_per_node, strategy }
    }
}

prop_compose! {
    fn resources()(nano_cpus: u64, memory_bytes: u64, pids: u64) -> Resources {
        Resources { nano_cpus, memory_bytes, pids }
    }
}

prop_compose! {
    fn file()(
        texts in vec(".{0,8}", 2), variable in ".{0,4}", is_archive: bool,
        (config, version, uid, gid, mode) in any::<(bool, u64, u32, u32, Option<u32>)>(),
    ) -> ServiceFile {
        let kind = if config { FileKind::Config } else { FileKind::Secret };
        let version = Some(version).filter(|version| *version != 0);
        let [source, target] = [0, 1].map(|index: usize| texts[index].clone());
        ServiceFile {image: String::new(), kind, source, version, target, uid, gid, mode, variable, is_archive }
    }
}

prop_compose! {
    fn container()(
        texts in vec(".{0,12}", 5),
        options in btree_map(".{0,6}", ".{0,6}", 0..4),
        lists in vec(vec(".{0,8}", 0..4), 4),
        labels in btree_map(".{0,6}", ".{0,6}", 0..4),
        stop_grace_seconds: u32,
        limits in resources(),
        reservations in resources(),
        files in vec(file(), 0..3),
        generic in btree_map(".{0,6}", any::<u32>(), 0..3),
    ) -> ContainerSpec {
        ContainerSpec {
            image: texts[0].clone(), user: texts[1].clone(),
            working_dir: texts[2].clone(), hostname: texts[3].clone(),
            entrypoint: lists[0].clone(), command: lists[1].clone(),
            env: lists[2].clone(), placement_constraints: lists[3].clone(),
            labels, stop_grace_seconds, limits, reservations, generic, exact_roles: false, architectures: Vec::new(),
            logging: Logging { driver: texts[4].clone(), options }, files,
        }
    }
}

prop_compose! {
    fn port()(
        protocol in prop_oneof![Just(Protocol::Tcp), Just(Protocol::Udp), Just(Protocol::Sctp)],
        published in 1..=u16::MAX, target in 1..=u16::MAX,
        count in prop_oneof![Just(0), 2..=u16::MAX],
        host: bool, is_local: bool,
    ) -> PublishedPort {
        let mode = if host { PortMode::Host } else { PortMode::Mesh };
        PublishedPort { protocol, published, target, count, mode, address: is_local.then(|| [127, 0, 0, 1].into()) }
    }
}

prop_compose! {
    fn spec()(
        name in ".{0,12}",
        labels in btree_map(".{0,6}", ".{0,6}", 0..4),
        replicas: u32,
        container in container(),
        ports in vec(port(), 0..4),
        networks in vec((".{0,6}", vec(".{0,6}", 0..3)), 0..3),
        (update, rollback) in (update_policy(), update_policy()),
        (restart, placement) in (restart_policy(), placement()),
        mode in prop_oneof![
            Just(Mode::Replicated), Just(Mode::Global), Just(Mode::ReplicatedJob), Just(Mode::GlobalJob)
        ],
        (max_concurrent, force, dnsrr) in any::<(u32, u64, bool)>(),
    ) -> ServiceSpec {
        let options = Options::default();
        let networks =
            networks.into_iter().map(|(network, aliases)| ServiceNetwork {addresses: Vec::new(), network, aliases }).collect();
        let schedule = (force % 2 == 0).then(|| Schedule { cron: force.to_string(), ..Schedule::default() });
        let endpoint_mode = if dnsrr { EndpointMode::Dnsrr } else { EndpointMode::Vip };
        ServiceSpec {affinity: Default::default(),compose: None,run_timeout_seconds: None,
            autoscale: format!("max={replicas},cpu=70%").parse().ok(),
            follow: None,
            canary: max_concurrent.to_string().parse().ok(),
            docker_spec: dnsrr.then(|| "{}".into()),
            name, labels, replicas, container, ports, update, networks, endpoint_mode, mode,
            max_concurrent, options, force, rollback, restart, placement, schedule, routes: Vec::new(),
        }
    }
}

proptest! {
    #[test]
    fn a_specification_survives_the_round_trip(spec in spec()) {
        prop_assert_eq!(from_wire(to_wire(&spec)), Ok(spec));
    }
}

fn good() -> v1::ServiceSpec {
    v1::ServiceSpec {
        name: "web".to_owned(),
        replicas: 1,
        container: Some(v1::ContainerSpec { image: "roadstead/hello".to_owned(), ..Default::default() }),
        ..Default::default()
    }
}

type Breaks = fn(&mut v1::ServiceSpec, &mut v1::ContainerSpec);

/// Invalid changes, each with the field that its error must name.
const BREAKS: &[(&str, Breaks)] = &[
    ("spec.name", |spec, _| spec.name = String::new()),
    ("spec.name", |spec, _| spec.name = "Web_1".to_owned()),
    ("spec.name", |spec, _| spec.name = "a".repeat(64)),
    ("spec.replicas", |spec, _| spec.replicas = 10_001),
    ("spec.labels", |spec, _| drop(spec.labels.insert(String::new(), String::new()))),
    ("spec.ports[0].published", |spec, _| spec.ports = vec![port_of(0, 0, 80)]),
    ("spec.ports[0].published", |spec, _| spec.ports = vec![port_of(0, 70_000, 80)]),
    ("spec.ports[1].target", |spec, _| spec.ports = vec![port_of(0, 1, 1), port_of(0, 2, 65_536)]),
    ("spec.ports[1].published", |spec, _| spec.ports = vec![port_of(0, 80, 1), port_of(1, 80, 2)]),
    ("spec.ports[0].protocol", |spec, _| spec.ports = vec![port_of(9, 80, 80)]),
    ("spec.update.failure_action", |spec, _| {
        spec.update = Some(v1::UpdatePolicy { failure_action: 7, ..Default::default() });
    }),
    ("spec.schedule", |spec, _| spec.schedule = Some(v1::Schedule::default())),
    ("spec.schedule", |spec, _| {
        spec.mode = v1::service_spec::Mode::ReplicatedJob.into();
        spec.schedule = Some(v1::Schedule { cron: "at night".to_owned(), ..Default::default() });
    }),
    ("spec.container.image", |_, container| container.image = String::new()),
    ("spec.container.image", |_, container| container.image = "not an image".to_owned()),
    ("spec.container.env", |_, container| container.env = vec!["NOVALUE".to_owned()]),
    ("spec.container.command", |_, container| container.command = vec!["a\0b".to_owned()]),
    ("spec.container.working_dir", |_, container| container.working_dir = "here".to_owned()),
    ("spec.container.limits.memory_bytes", |_, container| {
        container.limits = Some(v1::Resources { memory_bytes: 4096, ..Default::default() });
    }),
    ("spec.container.reservations.nano_cpus", |_, container| {
        container.limits = Some(v1::Resources { nano_cpus: 1, ..Default::default() });
        container.reservations = Some(v1::Resources { nano_cpus: 2, ..Default::default() });
    }),
    ("spec.container.logging", |_, container| {
        container.logging = Some(v1::Logging { driver: "logentries".to_owned(), ..Default::default() });
    }),
    ("spec.container.placement_constraints", |_, container| {
        container.placement_constraints = vec!["node.color==red".to_owned()];
    }),
];

fn port_of(protocol: i32, published: u32, target: u32) -> v1::PublishedPort {
    v1::PublishedPort { protocol, published, target, ..v1::PublishedPort::default() }
}

#[test]
fn a_client_that_does_not_know_the_options_of_routes_cannot_drop_them() {
    let route: container_spec::route::Route = "a.test=80,basic-auth=users".parse().unwrap();
    let before = ServiceSpec { routes: vec![route.clone()], ..ServiceSpec::default() };
    let updated = |options| {
        let routes = vec![v1::Route { options, ..route.clone().into() }];
        let spec = service_spec(&State::new(), Some(v1::ServiceSpec { routes, ..good() }), Some(&before));
        spec.unwrap().routes[0].to_string()
    };
    assert_eq!(updated(None), "a.test=80,basic-auth=users");
    assert_eq!(updated(Some(v1::RouteOptions::default())), "a.test=80");
}

#[test]
fn each_broken_rule_names_its_field() {
    let service_spec = |spec| service_spec(&State::new(), spec, None);
    assert!(service_spec(Some(good())).is_ok());
    assert_eq!(service_spec(None).unwrap_err().field, "spec");
    let bare = v1::ServiceSpec { container: None, ..good() };
    assert_eq!(service_spec(Some(bare)).unwrap_err().field, "spec.container");
    for (index, (field, breaks)) in BREAKS.iter().enumerate() {
        let mut spec = good();
        let mut container = spec.container.take().unwrap();
        breaks(&mut spec, &mut container);
        spec.container = Some(container);
        let error = service_spec(Some(spec)).expect_err(field);
        assert_eq!(&error.field, field, "row {index}: {error}");
    }
}
