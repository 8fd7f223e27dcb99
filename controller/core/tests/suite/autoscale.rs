//! The replicas of a service follow the load that its nodes report.

use std::time::Duration;

use controller_core::{
    Command, GENERATION, Mode, NodeDescription, PublishedPort, Refusal, ServiceSpec, UpdateState,
    steering::{self, INTERVAL, RouteLoad, Sample, Steering, TaskLoad},
};
use proptest::prelude::*;

use crate::agent::Behaviour;
use crate::cluster::{Cluster, NODE, spec};

/// Two nodes with the routed service `web`, and the leader's memory of its load.
pub(crate) struct Site {
    pub(crate) cluster: Cluster,
    pub(crate) steering: Steering,
    /// What each router and each task reports.
    pub(crate) route: RouteLoad,
    task: TaskLoad,
    /// Whether node n2 sends no samples.
    pub(crate) is_silent: bool,
}

fn web(replicas: u32) -> ServiceSpec {
    ServiceSpec { routes: vec!["a.test=80".parse().unwrap()], ..spec("web", replicas, 0) }
}

impl Site {
    pub(crate) fn new(replicas: u32, edit: impl FnOnce(&mut ServiceSpec)) -> Self {
        let mut cluster = Cluster::empty();
        for name in ["n1", "n2"] {
            let node = NodeDescription { capacity: NODE, agent_generation: GENERATION, ..Default::default() };
            cluster.join_with(name, node);
        }
        let mut spec = web(replicas);
        edit(&mut spec);
        cluster.create(spec);
        cluster.run(Duration::from_secs(20));
        Self {
            cluster,
            steering: Steering::default(),
            route: RouteLoad::default(),
            task: TaskLoad::default(),
            is_silent: false,
        }
    }

    /// Lets time pass, and returns the replicas then.
    pub(crate) fn run(&mut self, seconds: u64) -> u32 {
        let cluster = &mut self.cluster;
        for _ in 0..seconds / INTERVAL.as_secs() {
            for (node, query) in steering::queries(&cluster.state) {
                let sample = Sample {
                    routes: query
                        .asks_router
                        .then(|| ("web".to_owned(), self.route.clone()))
                        .into_iter()
                        .collect(),
                    tasks: query.tasks.iter().map(|(id, _)| (*id, self.task.clone())).collect(),
                };
                if !self.is_silent || node != cluster.node("n2").id {
                    self.steering.take(&cluster.state, node, sample, cluster.now);
                }
            }
            for command in self.steering.step(&cluster.state, cluster.now) {
                cluster.must(&command);
            }
            cluster.run(INTERVAL);
        }
        cluster.service("web").spec.replicas
    }
}

fn autoscaled(replicas: u32, policy: &str) -> Site {
    Site::new(replicas, |spec| spec.autoscale = Some(policy.parse().unwrap()))
}

#[test]
fn a_burst_scales_up_at_once_and_its_end_only_after_the_delay() {
    let mut site = autoscaled(1, "min=2,max=8,rps=10");
    site.route.requests_per_second = 10.9;
    assert_eq!(site.run(70), 2, "within the tolerance");
    site.route.requests_per_second = 100.0;
    assert_eq!(site.run(2), 8);
    site.run(70);
    assert!(site.steering.problems().values().eq(["needs 20 replicas, but its maximum is 8"]));
    site.route.requests_per_second = 0.0;
    assert_eq!(site.run(300), 8);
    assert_eq!(site.run(62), 2);
}

#[test]
fn missing_data_and_a_new_leader_scale_up_but_not_down() {
    let mut site = autoscaled(3, "max=8,rps=10,scale-down-delay=1m");
    site.is_silent = true;
    assert_eq!(site.run(120), 3);
    assert!(site.steering.problems().values().any(|problem| problem.contains("router of node n2")));
    site.route.requests_per_second = 60.0;
    assert_eq!(site.run(6), 6);
    site.is_silent = false;
    site.route.requests_per_second = f64::NAN;
    assert_eq!(site.run(180), 6);
    site.route.requests_per_second = 0.0;
    site.run(50);
    site.steering = Steering::default();
    assert_eq!(site.run(58), 6);
    assert_eq!(site.run(10), 1);
}

#[test]
fn tasks_that_warm_up_do_not_count_and_updates_keep_the_replicas() {
    let mut site = autoscaled(3, "max=9,cpu=50%,warm-up=1m,scale-down-delay=10s");
    site.task.cpu_cores = Some(4.0);
    assert_eq!(site.run(30), 3);
    site.task.cpu_cores = Some(0.5);
    assert_eq!(site.run(30), 3);
    site.cluster.update("web", |spec| {
        spec.replicas = 1;
        spec.update.order = controller_core::Order::StartFirst;
        spec.force = 1;
    });
    assert_eq!(site.run(120), 3);
    assert!(site.cluster.records.iter().all(|record| record.action != "scale"));
}

#[test]
fn a_gauge_that_all_tasks_share_is_counted_once() {
    let mut site = autoscaled(1, "max=20,metric=jobs,metric-target=10,metric-port=1,metric-aggregate=max");
    site.task.metric = Some(35.0);
    assert_eq!(site.run(90), 4);
}

#[test]
fn replicas_that_find_no_node_do_not_keep_a_service_from_shrinking() {
    let mut site = autoscaled(1, "max=6,rps=1,scale-down-delay=10s");
    site.cluster.update("web", |spec| spec.placement.max_per_node = 1);
    site.route.requests_per_second = 9.0;
    assert_eq!(site.run(20), 6);
    site.route.requests_per_second = 0.0;
    assert_eq!(site.run(30), 1);
}

#[test]
fn a_service_sleeps_without_cost_until_a_request_an_update_or_an_older_router_comes() {
    let mut site = autoscaled(0, "min=0,scale-down-delay=10s");
    site.route.concurrency = 1.0;
    assert_eq!(site.run(60), 1, "a WebSocket is open");
    site.route.concurrency = 0.0;
    assert_eq!(site.run(16), 0);
    let version = site.cluster.state.version();
    site.run(60);
    assert!(site.cluster.state.version() == version && steering::queries(&site.cluster.state).is_empty());

    let wake: Command = steering::wake(&site.cluster.state, "web", site.cluster.now).unwrap();
    site.cluster.must(&wake);
    assert!(matches!(site.cluster.refused(&wake), Refusal::Stale { .. }));
    assert_eq!(site.run(20), 1);
    assert_eq!(site.run(20), 0);

    site.cluster.images.insert("bad".into(), Behaviour::Reject);
    site.cluster.update("web", |spec| spec.container.image = "bad".into());
    assert_eq!(site.run(60), 0);
    assert_eq!(site.cluster.service("web").update.state, UpdateState::RolledBack);

    site.cluster.join("older", NODE);
    assert_eq!(site.run(2), 1);
}

#[test]
fn a_policy_that_cannot_work_for_its_service_is_refused() {
    let refusal = |policy: &str, edit: fn(&mut ServiceSpec)| {
        let mut spec = ServiceSpec { autoscale: Some(policy.parse().unwrap()), ..web(0) };
        edit(&mut spec);
        spec.validate().unwrap_err().rule
    };
    assert!(refusal("min=0", |spec| spec.mode = Mode::Global).contains("for replicated services"));
    assert!(refusal("min=0", |spec| spec.mode = Mode::ReplicatedJob).contains("for replicated services"));
    assert!(refusal("max=2,rps=1", |spec| spec.routes.clear()).contains("need a route"));
    assert!(refusal("min=0", |spec| spec.ports.push(PublishedPort::default())).contains("wakes no service"));
    assert!(
        refusal("max=2,cpu=1", |spec| spec.container.limits.nano_cpus = 1_000_000_000)
            .contains("cannot exceed")
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(testkit::suite::sized(4, 16)))]

    #[test]
    fn any_load_keeps_the_limits_and_a_steady_one_gets_its_replicas(
        loads in prop::collection::vec(0.0..50.0_f64, 1..20),
    ) {
        let mut site = autoscaled(1, "min=2,max=8,rps=10,scale-down-delay=20s");
        let mut replicas = 2;
        let mut grew_at = site.cluster.now;
        for load in loads.iter().flat_map(|load| [*load; 3]) {
            site.route.requests_per_second = load;
            let before = std::mem::replace(&mut replicas, site.run(2));
            prop_assert!((2..=8).contains(&replicas));
            prop_assert!(replicas >= before || site.cluster.now.since(grew_at).as_secs() >= 20);
            if replicas > before {
                grew_at = site.cluster.now;
            }
        }
        let settled = site.run(80);
        let needed = (site.route.requests_per_second / 5.0).clamp(2.0, 8.0);
        prop_assert!((needed / 1.1..needed + 1.0).contains(&f64::from(settled)), "{settled} for {needed}");
        prop_assert_eq!(site.run(40), settled);
    }
}

#[test]
fn a_busy_task_gets_no_new_requests_and_goes_once_it_is_idle() {
    let mut site = autoscaled(3, "max=3,rps=10,scale-down-delay=10s");
    for name in ["n1", "n2"] {
        let node = site.cluster.node(name);
        let description =
            NodeDescription { agent_generation: controller_core::GENERATION, ..node.description.clone() };
        site.cluster.must(&controller_core::Command::RegisterNode {
            id: node.id,
            description,
            at: site.cluster.now,
        });
    }
    let targets = |site: &Site| {
        controller_core::routes::targets(&site.cluster.state, site.cluster.service("web"), 80).len()
    };
    site.route.busy = [crate::volumes::wanted(&site.cluster, "web")[1].addresses[0].address].into();
    assert_eq!(site.run(60), 2, "the third is idle");
    assert_eq!(targets(&site), 1);
    site.route.requests_per_second = 10.0;
    assert_eq!(site.run(20), 2);
    assert_eq!(targets(&site), 2, "the load is back");

    site.route = RouteLoad::default();
    site.task.connections = Some(1);
    assert_eq!(site.run(60), 2, "another service is connected");
    site.task.connections = Some(0);
    assert_eq!(site.run(4), 1);
}
