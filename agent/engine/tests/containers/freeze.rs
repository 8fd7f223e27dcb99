//! The freeze for a snapshot: nothing writes meanwhile, and to users it is only a delay.

use std::future::pending;
use std::pin::pin;
use std::time::Duration;

use agent_engine::container::exec::ExecConfig;
use agent_engine::container::health::Healthcheck;
use agent_engine::container::mount::{Kind, Mount};
use agent_engine::{ContainerConfig, ContainerState, Engine};
use testkit::wait::eventually;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use crate::control::{COUNTS, actions, progress, state};
use crate::host::{NEVER, on_a_host, script, until_logged};
use crate::recovery::{crash, reopen};

/// A container with the volumes `one` and `two`.
fn writer(text: &str) -> ContainerConfig {
    let mount = |name: &str| Mount {
        kind: Kind::Volume,
        source: name.to_owned(),
        target: format!("/{name}"),
        ..Mount::default()
    };
    ContainerConfig { mounts: vec![mount("one"), mount("two")], ..script(text) }
}

async fn start(engine: &Engine, config: ContainerConfig) -> String {
    let id = engine.create(config).await.unwrap();
    engine.start(&id).await.unwrap();
    until_logged(engine, &id, 0).await;
    id
}

async fn while_frozen<T>(engine: &Engine, volume: &str, work: impl Future<Output = T>) -> Option<T> {
    engine.while_frozen(&[volume.to_owned()], work).await.unwrap()
}

/// Checks that a command waits for the end of a freeze, and returns its result.
async fn after_freeze<T>(engine: &Engine, command: impl Future<Output = T>) -> T {
    let mut command = Box::pin(command);
    let waits = async { timeout(Duration::from_millis(500), &mut command).await.is_err() };
    assert_eq!(while_frozen(engine, "one", waits).await, Some(true));
    command.await
}

/// Begins a freeze and drops it.
async fn abandon_freeze(engine: &Engine) {
    let frozen = Notify::new();
    let hang = async {
        frozen.notify_one();
        pending::<()>().await;
    };
    tokio::select! {
        _ = while_frozen(engine, "one", hang) => panic!("the work never ends"),
        () = frozen.notified() => {}
    }
}

#[test]
fn commands_wait_for_a_frozen_container_that_is_never_shown_as_paused() {
    on_a_host(async |host| {
        let engine = host.open().await;
        let id = start(&engine, writer(COUNTS)).await;
        let look = async {
            eventually("it stands still", async || progress(&engine, &id).await == 0).await;
            state(&engine, &id)
        };
        assert_eq!(while_frozen(&engine, "one", look).await, Some(ContainerState::Running));
        assert!(!actions(&engine).contains(&"pause".to_owned()));

        let config = ExecConfig { command: vec!["true".to_owned()], ..ExecConfig::default() };
        let (exec, _) = after_freeze(&engine, engine.exec(&id, config)).await.unwrap();
        assert_eq!(engine.exec_wait(&exec.id).await.unwrap().code, 0);

        let second = engine.create(writer("true")).await.unwrap();
        after_freeze(&engine, engine.start(&second)).await.unwrap();
        // The end of one freeze must not thaw the container under another.
        after_freeze(&engine, while_frozen(&engine, "two", async {})).await.unwrap();

        after_freeze(&engine, engine.pause(&id)).await.unwrap();
        while_frozen(&engine, "one", async {}).await.unwrap();
        eventually("it stays paused", async || progress(&engine, &id).await == 0).await;
        after_freeze(&engine, engine.unpause(&id)).await.unwrap();
        eventually("it counts again", async || progress(&engine, &id).await > 0).await;
        engine.shutdown(true).await.unwrap();
    });
}

#[test]
fn frozen_time_counts_neither_against_a_health_check_nor_against_a_stop() {
    const LIMIT: Duration = Duration::from_secs(10);
    on_a_host(async |host| {
        let engine = host.open().await;
        let health = Healthcheck {
            test: ["CMD", "true"].map(str::to_owned).to_vec(),
            interval: Some(Duration::from_millis(100)),
            timeout: Some(LIMIT),
            retries: Some(1),
            ..Healthcheck::default()
        };
        start(&engine, ContainerConfig { health: Some(health), ..writer(COUNTS) }).await;
        let reports = || actions(&engine).iter().filter(|action| action.starts_with("health_status")).count();
        eventually("it is healthy", async || reports() == 1).await;

        let slow = "trap 'echo stopping; sleep 3; exit 3' TERM; echo up; while :; do sleep 0.05; done";
        let slow = start(&engine, writer(slow)).await;
        let freeze = async {
            until_logged(&engine, &slow, 1).await;
            while_frozen(&engine, "one", sleep(LIMIT + Duration::from_secs(1))).await.unwrap();
        };
        let (exit, ()) = tokio::join!(engine.stop(&slow, Some(LIMIT)), freeze);
        assert_eq!(exit.unwrap().code, 3);
        assert_eq!(reports(), 1);
        engine.shutdown(true).await.unwrap();
    });
}

#[test]
fn a_stop_aborts_a_snapshot_that_hangs() {
    on_a_host(async |host| {
        let engine = host.open().await;
        let id = start(&engine, writer(&format!("trap 'exit 3' TERM; {COUNTS}"))).await;
        let mut stop = pin!(engine.stop(&id, Some(NEVER)));
        assert!(while_frozen(&engine, "one", &mut stop).await.is_none());
        assert_eq!(stop.await.unwrap().code, 3);
        engine.shutdown(true).await.unwrap();
    });
}

#[test]
fn a_container_is_thawed_when_the_caller_goes_away_or_the_engine_crashes() {
    on_a_host(async |host| {
        let engine = host.open().await;
        let id = start(&engine, writer(COUNTS)).await;
        abandon_freeze(&engine).await;
        eventually("it counts again", async || progress(&engine, &id).await > 0).await;

        // The task that would thaw it ends with this runtime.
        let doomed = engine.clone();
        let freeze = tokio::task::spawn_blocking(move || {
            tokio::runtime::Builder::new_current_thread().build().unwrap().block_on(abandon_freeze(&doomed));
        });
        freeze.await.unwrap();
        eventually("it stands still", async || progress(&engine, &id).await == 0).await;
        crash(engine).await;
        let engine = reopen(&host).await;
        assert_eq!(state(&engine, &id), ContainerState::Running);
        eventually("it counts again", async || progress(&engine, &id).await > 0).await;
        engine.shutdown(true).await.unwrap();
    });
}
