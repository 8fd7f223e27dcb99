//! What people are told when something goes wrong: findings, alerts and events.

use std::time::Duration;

use controller_core::alerts::Timers;
use controller_core::finding::{Observed, Traffic};
use controller_core::health::findings;
use controller_core::object::alert::{AlertChange, Finding, Receiver, ReceiverKind, Severity, Silence};
use controller_core::object::routing::{Issued, Issuer, KeyPair, RoutingChange};
use controller_core::{Command, Mode, RestartCondition, Schedule, Sealed, ServiceSpec, TaskState};

use crate::agent::Behaviour;
use crate::cluster::{Cluster, spec};

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn found_with(cluster: &Cluster, observed: &Observed) -> Vec<String> {
    let all = findings(&cluster.state, observed, cluster.now);
    all.iter().map(|one| format!("{} {} {}", one.severity.name(), one.check, one.object)).collect()
}

pub(crate) fn found(cluster: &Cluster) -> Vec<String> {
    found_with(cluster, &Observed::default())
}

fn events(cluster: &mut Cluster) -> Vec<String> {
    cluster.records.drain(..).map(|record| format!("{} {}", record.name, record.action)).collect()
}

fn with_web(replicas: u32) -> Cluster {
    let mut cluster = Cluster::new(2);
    cluster.create(spec("web", replicas, 0));
    cluster.settle();
    cluster.records.clear();
    cluster
}

fn change(cluster: &mut Cluster, change: AlertChange) {
    cluster.must(&Command::ChangeAlerts { change, at: cluster.now });
}

/// The messages that a new leader sends within so many seconds.
fn messages(cluster: &mut Cluster, count: u64) -> Vec<String> {
    messages_for(cluster, &[], count)
}

/// The same, to a receiver of these stacks.
fn messages_for(cluster: &mut Cluster, stacks: &[&str], count: u64) -> Vec<String> {
    let receiver = Receiver {
        name: "pager".into(),
        kind: ReceiverKind::Webhook,
        host: String::new(),
        endpoint: Sealed("".into()),
        min_severity: Severity::Warning,
        interval_seconds: 0,
        stacks: stacks.iter().map(ToString::to_string).collect(),
        cluster_name: String::new(),
    };
    change(cluster, AlertChange::SetReceiver(receiver.clone()));
    let mut timers = Timers::default();
    let mut messages = Vec::new();
    for second in 0..count {
        cluster.run(seconds(1));
        let all = findings(&cluster.state, &Observed::default(), cluster.now);
        if let Some(command) = timers.step(&cluster.state, &all, seconds(second), cluster.now) {
            cluster.must(&command);
        }
        let unsent = cluster.state.alerting().unsent(&receiver, cluster.now);
        for alert in &unsent {
            let sign = if alert.resolved_at.is_some() { '-' } else { '+' };
            messages.push(format!("{sign}{}", alert.finding.summary));
        }
        let sent = AlertChange::sent(&receiver, &unsent);
        change(cluster, sent);
    }
    messages
}

#[test]
fn a_rollout_is_two_events_and_no_finding() {
    let mut cluster = with_web(6);
    cluster.update("web", |spec| spec.container.env.push("PASSWORD=sesame".into()));
    for _ in 0..600 {
        cluster.turn();
        assert_eq!(found(&cluster), [""; 0]);
    }
    assert_eq!(cluster.records[0].summary, "service web is updating to revision 2 (environment)");
    assert_eq!(events(&mut cluster), ["web update", "web updated"]);
}

#[test]
fn a_failed_update_is_a_warning_for_an_hour_and_listed_for_a_day() {
    let mut cluster = with_web(2);
    cluster.images.insert("bad".into(), Behaviour::Crash);
    cluster.update("web", |spec| spec.container.image = "bad".into());
    cluster.settle();
    assert_eq!(events(&mut cluster), ["web update", "web.1 fail", "web rollback", "web rolled-back"]);
    assert_eq!(found(&cluster), ["warning deploy-failed web"]);
    cluster.now = cluster.now.plus(seconds(3600));
    assert_eq!(found(&cluster), ["info deploy-failed web"]);
    cluster.now = cluster.now.plus(seconds(24 * 3600));
    assert_eq!(found(&cluster), [""; 0]);
}

#[test]
fn a_crash_loop_keeps_its_first_crash_and_is_one_alert() {
    let mut cluster = with_web(1);
    let first = cluster.state.tasks().next().unwrap().clone();
    cluster.agents.get_mut(&first.node.unwrap()).unwrap().doomed.insert(first.id);
    cluster.images.insert("good".into(), Behaviour::Crash);
    let sent = messages(&mut cluster, 600);
    assert!(matches!(&sent[..], [one] if one.starts_with("+service web keeps crashing")), "{sent:?}");
    assert_eq!(found(&cluster), ["critical crash-loop web"]);
    assert_eq!(cluster.state.task(&first.id).unwrap().exit_code, Some(137));
    assert_eq!(cluster.state.tasks().filter(|task| task.state == TaskState::Failed).count(), 5);
    assert!(cluster.state.tasks().any(|task| task.restarts() > 20));
    assert_eq!(events(&mut cluster).iter().filter(|event| *event == "web.1 fail").count(), 5);
    cluster.images.clear();
    assert_eq!(messages(&mut cluster, 200), [sent[0].replace('+', "-")]);
    assert!(cluster.state.alerting().alerts.is_empty());
}

#[test]
fn a_lost_node_is_one_message_whoever_leads_and_a_short_absence_is_none() {
    let mut cluster = with_web(4);
    // Each node has room for one replica of each.
    cluster.create(spec("a", 2, 400 << 20));
    cluster.create(spec("b", 2, 400 << 20));
    cluster.settle();
    cluster.connect("n2", false);
    assert_eq!(messages(&mut cluster, 30), [""; 0]);
    assert_eq!(found(&cluster), ["critical node-down n2", "warning replicas a", "warning replicas b"]);
    let summary = "node n2 is down: it sends no heartbeat; replicas of a, b wait for it; start its host or its agent again, or if \
                   the host is lost for good, replace it";
    assert_eq!(messages(&mut cluster, 70), [format!("+{summary}")]);
    assert_eq!(messages(&mut cluster, 70), [""; 0]);
    cluster.connect("n2", true);
    assert_eq!(messages(&mut cluster, 70), [format!("-{summary}")]);
}

#[test]
fn a_silenced_alert_is_sent_when_its_silence_ends() {
    let mut cluster = with_web(1);
    cluster.create(spec("huge", 1, 5 << 30));
    let until = cluster.now.plus(seconds(100));
    change(&mut cluster, AlertChange::Silence(Silence { object: "hu*".into(), until, ..Silence::default() }));
    assert_eq!(messages(&mut cluster, 90), [""; 0]);
    assert_eq!(messages(&mut cluster, 20).len(), 1);
}

fn in_stack(stack: &str, replicas: u32, memory: u64) -> ServiceSpec {
    let mut spec = spec(&format!("{stack}_web"), replicas, memory);
    spec.labels.insert(container_spec::task::STACK_LABEL.into(), stack.into());
    spec
}

#[test]
fn a_stack_hears_of_its_own_losses_with_a_node_and_of_nothing_else() {
    let mut cluster = Cluster::new(2);
    cluster.create(in_stack("shop-1", 2, 400 << 20));
    cluster.create(in_stack("blog", 2, 400 << 20));
    cluster.settle();
    cluster.records.clear();
    cluster.connect("n2", false);
    let sent = messages_for(&mut cluster, &["shop-*"], 90);
    assert!(matches!(&sent[..], [one] if one.starts_with("+service shop-1_web runs 1 of 2")), "{sent:?}");
    cluster.records.retain(|record| record.attributes.get("stack").is_some_and(|stack| stack == "shop-1"));
    assert!(
        cluster.records[0].summary.ends_with("with node n2")
            && !format!("{:?}", cluster.records).contains("blog")
    );
    assert_eq!(events(&mut cluster), ["shop-1_web lost", "replicas fire"]);

    change(&mut cluster, AlertChange::RemoveReceiver("pager".into()));
    let sent = messages(&mut cluster, 90);
    assert!(matches!(&sent[..], [one] if one.starts_with("+node n2 is down")), "{sent:?}");
}

#[test]
fn a_silence_of_a_stack_mutes_no_other_and_needs_current_controllers() {
    let mut cluster = Cluster::new(1);
    cluster.create(in_stack("shop", 1, 5 << 30));
    cluster.create(in_stack("shop2", 1, 5 << 30));
    let silence =
        Silence { stack: "shop".into(), until: cluster.now.plus(seconds(999)), ..Silence::default() };
    let command = Command::ChangeAlerts { change: AlertChange::Silence(silence), at: cluster.now };
    assert_eq!(command.generation(), controller_core::generation::TEAMS);
    cluster.must(&command);
    let sent = messages(&mut cluster, 90);
    assert!(matches!(&sent[..], [one] if one.starts_with("+service shop2_web")), "{sent:?}");
}

#[test]
fn a_node_that_is_short_of_memory_or_cpu_is_a_finding() {
    let cluster = Cluster::new(3);
    let cores = cluster.node("n1").description.capacity.nano_cpus as f64 / 1e9;
    let of_nodes = |values: [f64; 3]| ["n1", "n2", "n3"].map(str::to_owned).into_iter().zip(values).collect();
    let observed = Observed {
        memory_percent: of_nodes([89.0, 91.0, 98.0]),
        busy_cores: of_nodes([0.95 * cores, 0.8 * cores, 0.0]),
        ..Observed::default()
    };
    assert_eq!(
        found_with(&cluster, &observed),
        ["critical node-memory n3", "warning node-memory n2", "warning node-cpu n1"]
    );
}

#[test]
fn a_scheduled_job_has_failed_until_a_run_succeeds() {
    let mut cluster = Cluster::new(1);
    let schedule = Some(Schedule { cron: "20".into(), time_zone: String::new() });
    let mut job = ServiceSpec { mode: Mode::ReplicatedJob, schedule, ..spec("nightly", 1, 0) };
    job.restart.condition = RestartCondition::Never;
    cluster.images.insert("good".into(), Behaviour::Crash);
    cluster.create(job);
    cluster.run(seconds(25));
    for _ in 0..400 {
        cluster.turn();
        assert_eq!(found(&cluster), ["warning job-failed nightly"]);
    }
    cluster.images.insert("good".into(), Behaviour::Finish);
    cluster.run(seconds(25));
    assert_eq!(found(&cluster), [""; 0]);
}

#[test]
fn disks_certificates_and_errors_are_found_the_worst_first() {
    let mut cluster = with_web(1);
    cluster.update("web", |spec| spec.routes.push("a.test=80".parse().unwrap()));
    let mut node = cluster.node("n1").clone();
    node.description.disk_percent = 90;
    cluster.must(&Command::RegisterNode { id: node.id, description: node.description, at: cluster.now });
    let issued = Issued {
        issuer: Issuer::Secret("own".into()),
        pair: KeyPair { chain: String::new(), key: Sealed("".into()) },
        renew_at: cluster.now,
        expires_at: cluster.now.plus(seconds(3 * 24 * 3600)),
        advised_at: None,
    };
    cluster.must(&Command::Routing(RoutingChange::Issued("a.test".into(), issued)));
    let traffic = |requests, errors| Observed {
        traffic: [("a.test".to_owned(), Traffic { requests, errors })].into(),
        ..Observed::default()
    };
    let expected = ["critical http-errors a.test", "warning disk n1", "warning certificate a.test"];
    assert_eq!(found_with(&cluster, &traffic(100.0, 60.0)), expected);
    assert_eq!(found_with(&cluster, &traffic(2.0, 2.0)), expected[1..]);
    assert_eq!(found_with(&cluster, &traffic(1000.0, 20.0)), expected[1..]);
}

#[test]
fn what_keeps_coming_back_fires_although_it_never_lasts() {
    let cluster = Cluster::new(1);
    let down = [Finding { severity: Severity::Critical, summary: "n2 is down".into(), ..Finding::default() }];
    let fires_at = |lasts: u64, every: u64| {
        let mut timers = Timers::default();
        (0..10_000).find(|second| {
            timers
                .step(
                    &cluster.state,
                    &down[..usize::from(second % every < lasts)],
                    seconds(*second),
                    cluster.now,
                )
                .is_some()
        })
    };
    assert_eq!(fires_at(34, 48), Some(96), "at its third time");
    assert_eq!(fires_at(5, 120), Some(12 * 120), "once it adds up to the delay");
    assert_eq!(fires_at(34, 3600), None);
}
