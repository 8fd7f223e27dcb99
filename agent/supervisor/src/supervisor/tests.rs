//! The supervisor over a world in memory.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use parking_lot::Mutex;
use proto::v1::TaskStatus;

use super::*;
use agent_task::machine::{Ended, Health};
use agent_task::overlap::{Data, Writer};

/// Containers that do as they are told, with a record of it.
#[derive(Default)]
struct Memory {
    containers: Mutex<BTreeMap<String, Seen>>,
    done: Mutex<Vec<String>>,
    preparing: AtomicUsize,
    most_preparing: AtomicUsize,
    /// Preparations take this long.
    pull: Duration,
    /// How many removals still fail.
    stuck: AtomicUsize,
    /// All containers write to one volume.
    shares_volume: bool,
    /// Starts and stops take this long.
    delay: Duration,
    /// The port on which all containers listen.
    port: std::sync::atomic::AtomicU32,
    resumable: Mutex<BTreeSet<String>>,
    /// How many resumptions still fail.
    failing_resumes: AtomicUsize,
}

impl Memory {
    fn set(&self, id: &str, seen: Seen) {
        self.containers.lock().insert(id.to_owned(), seen);
    }

    fn note(&self, what: &str, id: &str) {
        self.done.lock().push(format!("{what} {id}"));
    }
}

impl World for Memory {
    fn see(&self, task_id: &str) -> Seen {
        self.containers.lock().get(task_id).cloned().unwrap_or(Seen::Absent)
    }

    fn tasks(&self) -> Vec<String> {
        self.containers.lock().keys().cloned().collect()
    }

    fn writers(&self) -> Vec<Writer> {
        let writer = |id: String| Writer {
            is_running: matches!(self.see(&id), Seen::Running { .. }),
            name: id.clone(),
            task: Some(id),
            compose_project: None,
            data: vec![Data::Volume("data".into())],
        };
        self.tasks().into_iter().filter(|_| self.shares_volume).map(writer).collect()
    }

    fn slot_volumes(&self, _: &TaskAssignment) -> Vec<String> {
        vec!["data".into()]
    }

    async fn adopt_volumes(&self, tasks: &[Arc<TaskAssignment>]) {
        tasks.iter().for_each(|task| self.note("adopt", &task.task_id));
    }

    async fn prepare(&self, task: Arc<TaskAssignment>, cancel: CancellationToken) -> Result<(), String> {
        let now = self.preparing.fetch_add(1, Ordering::SeqCst) + 1;
        self.most_preparing.fetch_max(now, Ordering::SeqCst);
        let cancelled = tokio::time::timeout(self.pull, cancel.cancelled()).await.is_ok();
        self.preparing.fetch_sub(1, Ordering::SeqCst);
        if cancelled {
            self.note("cancel", &task.task_id);
            return Err("not wanted any more".into());
        }
        assert!(task.service_name != "broken", "a defect in the engine");
        if task.container.as_ref().is_some_and(|spec| spec.image == "bad") {
            return Err("image bad not found".into());
        }
        self.note("prepare", &task.task_id);
        self.set(&task.task_id, Seen::Created);
        Ok(())
    }

    async fn start(&self, task: Arc<TaskAssignment>) -> Result<(), Failure> {
        tokio::time::sleep(self.delay).await;
        self.note("start", &task.task_id);
        self.set(&task.task_id, Seen::Running { address: None, pid: 9, health: Health::Good });
        Ok(())
    }

    fn set_resumable(&self, task_id: &str, may_resume: bool) {
        let mut resumable = self.resumable.lock();
        resumable.remove(task_id);
        if may_resume {
            resumable.insert(task_id.to_owned());
        }
    }

    fn tasks_to_resume(&self) -> Vec<String> {
        self.resumable.lock().iter().cloned().collect()
    }

    fn can_resume(&self, _: &str) -> bool {
        true
    }

    async fn resume(&self, task_id: &str) -> Result<(), Failure> {
        tokio::time::sleep(self.delay).await;
        self.note("resume", task_id);
        if self
            .failing_resumes
            .try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1))
            .is_ok()
        {
            return Err(String::from("the container whose network it joins does not run").into());
        }
        self.set(task_id, Seen::Running { address: None, pid: 9, health: Health::Good });
        Ok(())
    }

    async fn probe(&self, _: &TaskAssignment, ports: Vec<u32>) -> Probe {
        let (open, closed) = ports.into_iter().partition(|port| *port == self.port.load(Ordering::SeqCst));
        Probe { open, closed, started_at_ms: now_ms(), ..Probe::default() }
    }

    async fn stop(&self, task_id: &str) -> Result<(), String> {
        tokio::time::sleep(self.delay).await;
        self.note("stop", task_id);
        self.set(
            task_id,
            Seen::Exited(Ended {
                code: 143,
                out_of_memory: false,
                was_signalled: false,
                reason: None,
                taken_down: false,
                at_ms: 1,
            }),
        );
        Ok(())
    }

    async fn remove(&self, task_id: &str) -> Result<(), String> {
        if self.stuck.try_update(Ordering::SeqCst, Ordering::SeqCst, |left| left.checked_sub(1)).is_ok() {
            return Err("device or resource busy".into());
        }
        self.note("remove", task_id);
        self.containers.lock().remove(task_id);
        Ok(())
    }
}

struct Bench {
    world: Arc<Memory>,
    reports: Reports,
    handle: Handle,
    known: BTreeMap<String, TaskStatus>,
    _stop: tokio_util::sync::DropGuard,
}

impl Bench {
    fn new(world: Memory) -> Self {
        let world = Arc::new(world);
        let reports = Reports::default();
        let stop = CancellationToken::new();
        let handle = start(Arc::clone(&world), reports.clone(), stop.clone());
        Self { world, reports, handle, known: BTreeMap::new(), _stop: stop.drop_guard() }
    }

    async fn whole(&self, tasks: Vec<TaskAssignment>) {
        self.handle.assign(Change::Whole(tasks)).await;
    }

    /// Until task `id` was reported to be in `state`.
    async fn reported(&mut self, id: &str, state: TaskState) -> TaskStatus {
        let wait = async {
            loop {
                if let Some(status) = self.known.get(id).filter(|status| status.state() == state) {
                    return status.clone();
                }
                for status in self.reports.batch().await {
                    self.known.insert(status.task_id.clone(), status);
                }
            }
        };
        tokio::time::timeout(Duration::from_secs(120), wait).await.expect("reported in time")
    }

    async fn until(&self, holds: impl Fn(&Memory) -> bool) {
        testkit::wait::eventually("the containers are as expected", async || holds(&self.world)).await;
    }
}

fn task(id: &str, desired: TaskState, state: TaskState) -> TaskAssignment {
    TaskAssignment {
        task_id: id.into(),
        desired_state: desired.into(),
        state: state.into(),
        ..TaskAssignment::default()
    }
}

fn wanted(id: &str) -> TaskAssignment {
    task(id, TaskState::Running, TaskState::Assigned)
}

#[tokio::test(start_paused = true)]
async fn a_task_runs_and_its_exit_is_reported() {
    let mut bench = Bench::new(Memory::default());
    bench.whole(vec![wanted("a")]).await;
    assert_eq!(bench.reported("a", TaskState::Running).await.pid, 9);
    bench.world.set(
        "a",
        Seen::Exited(Ended {
            code: 3,
            out_of_memory: false,
            was_signalled: false,
            reason: None,
            taken_down: false,
            at_ms: 77,
        }),
    );
    bench.handle.touch("a".into()).await;
    let status = bench.reported("a", TaskState::Failed).await;
    assert_eq!((status.exit_code, status.at_ms, status.error.as_str()), (Some(3), 77, "exited with code 3"));
}

#[tokio::test(start_paused = true)]
async fn a_task_with_a_route_says_at_once_that_its_port_is_closed_and_later_that_it_is_open() {
    let mut bench = Bench::new(Memory::default());
    bench
        .whole(vec![TaskAssignment { route_ports: vec![80], port_timeout_ms: u64::MAX, ..wanted("a") }])
        .await;
    let first = bench.reported("a", TaskState::Running).await;
    assert_eq!(first.message, "connection refused on port 80");
    assert_eq!(first.route_ports.unwrap().closed, [80]);
    bench.known.clear();
    bench.world.port.store(80, Ordering::SeqCst);
    let second = bench.reported("a", TaskState::Running).await;
    assert_eq!(second.message, "running");
    assert_eq!(second.route_ports.unwrap().open, [80]);
}

#[tokio::test(start_paused = true)]
async fn a_rejection_says_why() {
    let mut bench = Bench::new(Memory::default());
    let mut bad = wanted("a");
    bad.container = Some(proto::v1::ContainerSpec { image: "bad".into(), ..Default::default() });
    bench.whole(vec![bad]).await;
    assert_eq!(bench.reported("a", TaskState::Rejected).await.error, "image bad not found");
}

#[tokio::test(start_paused = true)]
async fn a_defect_in_one_preparation_rejects_that_task_alone() {
    let mut bench = Bench::new(Memory::default());
    let broken = TaskAssignment { service_name: "broken".into(), ..wanted("a") };
    bench.whole(vec![broken, wanted("b")]).await;
    assert!(bench.reported("a", TaskState::Rejected).await.error.contains("abnormally"));
    bench.reported("b", TaskState::Running).await;
}

#[tokio::test(start_paused = true)]
async fn adopted_containers_are_left_alone_until_the_controller_was_heard() {
    let world = Memory::default();
    world.set("a", Seen::Running { address: None, pid: 1, health: Health::Good });
    world.set(
        "b",
        Seen::Exited(Ended {
            code: 7,
            out_of_memory: false,
            was_signalled: false,
            reason: None,
            taken_down: false,
            at_ms: 5,
        }),
    );
    world.set("stranger", Seen::Running { address: None, pid: 2, health: Health::Good });
    let mut bench = Bench::new(world);
    bench.handle.touch("a".into()).await;
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert!(bench.world.done.lock().is_empty());
    let running = |id| task(id, TaskState::Running, TaskState::Running);
    bench.whole(vec![running("a"), running("b")]).await;
    let status = bench.reported("b", TaskState::Failed).await;
    assert_eq!((status.exit_code, status.at_ms), (Some(7), 5));
    bench.until(|world| world.see("stranger") == Seen::Absent).await;
    assert_eq!(*bench.world.done.lock(), ["stop stranger", "remove stranger"]);
    assert_eq!(bench.world.see("a"), Seen::Running { address: None, pid: 1, health: Health::Good });
}

#[tokio::test(start_paused = true)]
async fn what_the_controller_has_not_heard_is_reported_again() {
    let mut bench = Bench::new(Memory::default());
    bench.whole(vec![wanted("a")]).await;
    bench.reported("a", TaskState::Running).await;
    // A new session, whose controller never got that report.
    bench.known.clear();
    bench.whole(vec![wanted("a")]).await;
    bench.reported("a", TaskState::Running).await;
    // And one that did: nothing is said again.
    bench.whole(vec![task("a", TaskState::Running, TaskState::Running)]).await;
    let silence = tokio::time::timeout(Duration::from_millis(200), bench.reports.batch()).await;
    assert!(silence.is_err(), "{silence:?}");
}

#[tokio::test(start_paused = true)]
async fn a_pull_that_is_not_wanted_any_more_is_given_up() {
    let mut bench = Bench::new(Memory { pull: Duration::from_secs(3600), ..Memory::default() });
    bench.whole(vec![wanted("a")]).await;
    bench.until(|world| world.preparing.load(Ordering::SeqCst) == 1).await;
    bench.whole(vec![task("a", TaskState::Remove, TaskState::Preparing)]).await;
    bench.reported("a", TaskState::Shutdown).await;
    assert_eq!(*bench.world.done.lock(), ["cancel a"]);
}

#[tokio::test(start_paused = true)]
async fn a_removal_that_fails_is_tried_again_before_it_is_reported() {
    let world = Memory { stuck: AtomicUsize::new(1), ..Memory::default() };
    world.set("a", Seen::Running { address: None, pid: 1, health: Health::Good });
    let mut bench = Bench::new(world);
    bench.whole(vec![task("a", TaskState::Remove, TaskState::Running)]).await;
    bench.reported("a", TaskState::Shutdown).await;
    assert_eq!(*bench.world.done.lock(), ["stop a", "remove a"]);
}

#[tokio::test(start_paused = true)]
async fn preparations_are_bounded() {
    let world = Memory { pull: Duration::from_millis(20), ..Memory::default() };
    let mut bench = Bench::new(world);
    let tasks: Vec<_> = (0..60).map(|number| wanted(&format!("t{number}"))).collect();
    bench.whole(tasks).await;
    for number in 0..60 {
        bench.reported(&format!("t{number}"), TaskState::Running).await;
    }
    let most = bench.world.most_preparing.load(Ordering::SeqCst);
    assert!(most > 1 && most <= 12, "{most}");
}

#[tokio::test(start_paused = true)]
async fn a_removed_assignment_leaves_nothing() {
    let mut bench = Bench::new(Memory::default());
    bench.whole(vec![wanted("a"), wanted("b")]).await;
    bench.reported("a", TaskState::Running).await;
    bench.reported("b", TaskState::Running).await;
    bench.handle.assign(Change::Part { update: vec![], remove: vec!["a".into(), "unknown".into()] }).await;
    bench.until(|world| world.see("a") == Seen::Absent).await;
    assert!(matches!(bench.world.see("b"), Seen::Running { .. }));
}

/// Containers on one volume: `old` runs, `new` is prepared.
fn handover() -> Memory {
    let world = Memory { shares_volume: true, delay: Duration::from_millis(100), ..Memory::default() };
    world.set("old", Seen::Running { address: None, pid: 1, health: Health::Good });
    world.set("new", Seen::Created);
    world
}

#[tokio::test(start_paused = true)]
async fn a_renamed_service_starts_after_the_old_one_whatever_the_order_in_the_message() {
    let new = |desired| TaskAssignment {
        service_name: "postgres".into(),
        ..task("new", desired, TaskState::Ready)
    };
    let old = |desired| task("old", desired, TaskState::Running);
    for is_old_named in [true, false] {
        let mut bench = Bench::new(handover());
        bench.whole(vec![new(TaskState::Ready), old(TaskState::Running)]).await;
        let stopped = is_old_named.then(|| old(TaskState::Shutdown));
        bench.whole([new(TaskState::Running)].into_iter().chain(stopped).collect()).await;
        bench.reported("new", TaskState::Running).await;
        assert_eq!(bench.world.done.lock()[0], "stop old");
    }
}

#[tokio::test(start_paused = true)]
async fn of_two_prepared_tasks_of_a_slot_one_starts_and_the_other_says_what_it_waits_for() {
    let world = handover();
    world.set("old", Seen::Created);
    let mut bench = Bench::new(world);
    let ready = |id| task(id, TaskState::Running, TaskState::Ready);
    bench.whole(vec![ready("old"), ready("new")]).await;
    bench.reported("old", TaskState::Running).await;
    let message = bench.reported("new", TaskState::Ready).await.message;
    assert_eq!(message, "waiting for task old to stop: it still writes to volume data");
    bench.whole(vec![ready("new")]).await;
    bench.reported("new", TaskState::Running).await;
    assert_eq!(bench.world.done.lock()[..2], ["start old", "stop old"]);
}

#[tokio::test(start_paused = true)]
async fn volumes_are_adopted_before_anything_is_removed_and_reported_for_a_running_task() {
    let mut bench = Bench::new(handover());
    let old = TaskAssignment {
        stack: Some(Default::default()),
        ..task("old", TaskState::Running, TaskState::Running)
    };
    bench.whole(vec![old.clone()]).await;
    assert_eq!(bench.reported("old", TaskState::Running).await.slot_volumes, ["data"]);
    // The report may have been lost with its session.
    bench.known.clear();
    bench.whole(vec![old]).await;
    assert_eq!(bench.reported("old", TaskState::Running).await.slot_volumes, ["data"]);
    assert_eq!(*bench.world.done.lock(), ["adopt old", "remove new"]);
}

/// A host that has booted, and had the task `a`.
fn booted(world: Memory) -> Bench {
    world.set(
        "a",
        Seen::Exited(Ended {
            code: 255,
            out_of_memory: false,
            was_signalled: false,
            reason: None,
            taken_down: true,
            at_ms: 1,
        }),
    );
    world.set_resumable("a", true);
    Bench::new(world)
}

#[tokio::test(start_paused = true)]
async fn without_a_controller_a_task_is_resumed_until_it_runs_and_is_then_adopted() {
    let bench = booted(Memory { failing_resumes: 2.into(), ..Memory::default() });
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(*bench.world.done.lock(), ["resume a"; 3]);

    let marked = TaskAssignment { may_resume: true, ..task("a", TaskState::Running, TaskState::Running) };
    bench.whole(vec![marked.clone()]).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_eq!(bench.world.done.lock().len(), 3);
    assert_eq!(bench.world.tasks_to_resume(), ["a"]);

    bench.whole(vec![TaskAssignment { desired_state: TaskState::Shutdown.into(), ..marked }]).await;
    bench.until(|world| world.tasks_to_resume().is_empty()).await;
}

#[tokio::test(start_paused = true)]
async fn nothing_is_resumed_once_a_controller_has_answered() {
    let mut bench = booted(Memory::default());
    bench
        .whole(vec![TaskAssignment { may_resume: true, ..task("a", TaskState::Running, TaskState::Running) }])
        .await;

    bench.reported("a", TaskState::Shutdown).await;
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert!(bench.world.done.lock().is_empty());
}

#[tokio::test(start_paused = true)]
async fn assignments_wait_for_a_resumption_that_is_under_way() {
    let mut bench = booted(Memory { delay: Duration::from_secs(5), ..Memory::default() });
    tokio::time::sleep(Duration::from_secs(12)).await;
    bench.whole(vec![task("a", TaskState::Shutdown, TaskState::Running)]).await;

    bench.reported("a", TaskState::Shutdown).await;
    assert_eq!(*bench.world.done.lock(), ["resume a", "stop a"]);
}
