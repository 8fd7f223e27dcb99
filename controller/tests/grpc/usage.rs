//! What the leader believes of agents' usage samples, and how it sums them.

use std::time::Duration;

use proto::v1::session_request::Message as Up;
use proto::v1::{self, UsageKind, usage_client::UsageClient};

use crate::dispatch::Agent;
use crate::rig::{Rig, TIMEOUT, create, spec};

#[tokio::test]
async fn a_node_speaks_for_its_own_tasks_and_histograms_are_summed() {
    let rig = Rig::start().await;
    let mut agents = Vec::new();
    for name in ["one", "two"] {
        let (agent, welcome) = Agent::join(&rig, &rig.node(name).await.1, "127.0.0.1:1").await;
        assert_eq!(welcome.usage_interval_ms, 10_000);
        agents.push(agent);
    }
    let route: container_spec::route::Route = "shop.test=80".parse().unwrap();
    let mode = v1::service_spec::Mode::Global.into();
    create(&mut rig.admin(), v1::ServiceSpec { routes: vec![route.into()], mode, ..spec("web", 0) }).await;
    let figures = v1::UsageFigures {
        cpu_cores: Some(0.5),
        memory_bytes: Some(f64::NAN),
        pids: Some(-1.0),
        sent_bytes_per_second: Some(f64::MAX),
        ..Default::default()
    };
    let sample = |latency_buckets: Vec<u64>| {
        let route = |name: &str| v1::RouteSample {
            route: name.to_owned(),
            service: "web".to_owned(),
            requests: latency_buckets.iter().sum(),
            errors: 5,
            latency_buckets: latency_buckets.clone(),
        };
        v1::UsageSample {
            elapsed_ms: 10_000,
            // Each claims the other's task too.
            tasks: rig.store.state().tasks().map(|task| (task.id.to_string(), figures)).collect(),
            volumes: ["data", "\x1b[2J", &"a".repeat(256)].map(|name| (name.to_owned(), figures)).into(),
            routes: vec![route("shop.test"), route("unknown.test")],
            latency_bounds_seconds: vec![1.0, 3.0],
            node: None,
        }
    };
    let mut client = UsageClient::new(rig.admin_channel());
    let mut list = async |kind: UsageKind| {
        let request = v1::ListUsageRequest { kind: kind.into(), ..Default::default() };
        client.list_usage(request).await.unwrap().into_inner().usages
    };
    let sampled = async {
        while list(UsageKind::Task).await.len() < 2 {
            for (agent, buckets) in agents.iter().zip([[80, 0, 0], [0, 20, 0]]) {
                agent.say(Up::Heartbeat(v1::Heartbeat::default())).await;
                agent.say(Up::Usage(sample(buckets.into()))).await;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, sampled).await.unwrap();
    let expected = v1::UsageFigures {
        cpu_cores: Some(1.0),
        tasks: Some(2.0),
        requests_per_second: Some(10.0),
        errors_per_second: Some(1.0),
        latency_p50_seconds: Some(0.625),
        latency_p95_seconds: Some(2.5),
        ..Default::default()
    };
    assert_eq!(list(UsageKind::Service).await[0].figures, Some(expected));
    for (kind, name) in [(UsageKind::Volume, "data"), (UsageKind::Route, "shop.test")] {
        assert_eq!(list(kind).await.iter().map(|usage| &usage.name).collect::<Vec<_>>(), [name]);
    }
    rig.stop().await;
}
