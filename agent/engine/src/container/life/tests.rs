//! The table of transitions, and what holds after any sequence of events.

use std::fmt::Write as _;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;

const PLAIN: Facts =
    Facts { policy: RestartPolicy::No, auto_remove: false, stop_signal: 15, closing: false, now_ms: 1_000 };
const ALWAYS: Facts = Facts { policy: RestartPolicy::Always, ..PLAIN };
const REMOVES: Facts = Facts { auto_remove: true, ..PLAIN };
const STOP: Event = Event::Stop(StopOptions { signal: None, grace: None });

fn exit(code: i32, at_ms: u64) -> Exit {
    Exit { code, signal: None, oom_killed: false, at_ms }
}

fn after(events: &[Event], facts: &Facts) -> Life {
    let mut life = Life::default();
    events.iter().for_each(|event| drop(life.step(event.clone(), facts).unwrap()));
    life
}

/// A variant's name, with a short argument if it has one.
fn name(value: &impl std::fmt::Debug) -> String {
    let text = format!("{value:?}");
    let text = text.split("(Exit {").next().unwrap().split("(StopOptions").next().unwrap();
    format!("{text}{}", ")".repeat(text.matches('(').count() - text.matches(')').count()))
}

#[test]
fn the_table_of_transitions() {
    let running = [Event::Made, Event::Start, Event::Launched(7)];
    let ended = [&running[..], &[Event::Exited(exit(1, 1_000))]].concat();
    let starts = [Event::Launched(7), Event::LaunchFailed("why".to_owned(), 127), STOP, Event::Kill(9)];
    let asked = [
        Event::Start,
        STOP,
        Event::Kill(1),
        Event::Kill(9),
        Event::Pause,
        Event::Unpause,
        Event::Remove { force: false },
        Event::Remove { force: true },
        Event::Discard,
        Event::Unhealthy,
        Event::Shutdown,
        Event::Exited(exit(1, 1_000)),
        Event::RestartDue(1_100),
        Event::Opened,
    ];
    let rows: [(&str, Facts, &[Event], &[Event]); 10] = [
        ("created", PLAIN, &running[..1], &asked),
        ("starting", PLAIN, &running[..2], &starts),
        ("starting, --rm", REMOVES, &running[..2], &starts),
        ("running", PLAIN, &running, &asked),
        ("running, --rm", REMOVES, &running, &asked[11..12]),
        ("running, --restart always", ALWAYS, &running, &asked),
        ("paused", PLAIN, &[&running[..], &[Event::Frozen(true)]].concat(), &asked),
        ("exited", PLAIN, &ended, &asked),
        ("restarting", ALWAYS, &ended, &asked),
        ("starting by its policy", ALWAYS, &[&ended[..], &[Event::RestartDue(1_100)]].concat(), &starts),
    ];
    let mut table = String::new();
    for (title, facts, past, events) in rows {
        writeln!(table, "{title}").unwrap();
        for event in events {
            let mut life = after(past, &facts);
            let outcome = match life.step(event.clone(), &facts) {
                Ok(actions) => format!(
                    "{:<10} {}",
                    life.state().to_string(),
                    actions.iter().map(name).collect::<Vec<_>>().join(", ")
                ),
                Err(refusal) => format!("refused    {refusal:?}"),
            };
            writeln!(table, "  {:<25} {}", name(event), outcome.trim_end()).unwrap();
        }
    }
    expect_test::expect_file!["transitions.txt"].assert_eq(&table);
}

#[test]
fn a_record_of_the_first_release_opens() {
    let text =
        r#"{"id":"a","phase":"exited","started_at_ms":5,"exit":null,"error":"x","restarts":{"count":2}}"#;
    let life: Life = serde_json::from_str(text).unwrap();
    assert_eq!((life.state(), life.restarts.count, life.started_at_ms), (ContainerState::Exited, 2, Some(5)));
}

/// What can happen to a container from outside.
#[derive(Debug, Clone)]
enum Outside {
    Ask(Event),
    Ends(i32),
    TimerRunsOut,
    LaunchesFail(bool),
}

/// The machine with a host that performs its actions.
#[derive(Debug)]
struct World {
    life: Life,
    facts: Facts,
    has_process: bool,
    /// Network, ports and cgroup.
    has_resources: bool,
    launches_fail: bool,
    timers: Vec<u64>,
    /// What a power cut would leave.
    synced: Life,
}

impl World {
    fn tell(&mut self, event: Event) {
        self.facts.now_ms += 1;
        let before = self.life.clone();
        match self.life.step(event, &self.facts) {
            Ok(actions) => actions.iter().for_each(|action| self.perform(action)),
            Err(_) => assert_eq!(self.life, before, "a refusal changes nothing"),
        }
    }

    fn end(&mut self, code: i32) {
        if std::mem::take(&mut self.has_process) {
            let exit = exit(code, self.facts.now_ms);
            self.tell(Event::Exited(exit.clone()));
            assert_eq!(
                self.life.step(Event::Exited(exit), &self.facts),
                Ok(Vec::new()),
                "an end counts once"
            );
        }
    }

    fn perform(&mut self, action: &Action) {
        match action {
            Action::Launch => {
                assert!(
                    !self.has_process && !self.has_resources && !self.life.removed,
                    "it never runs twice"
                );
                (self.has_resources, self.has_process) = (true, !self.launches_fail);
                self.tell(if self.launches_fail {
                    Event::LaunchFailed(String::new(), 127)
                } else {
                    Event::Launched(7)
                });
            }
            Action::Terminate(_) => self.end(0),
            Action::KillAndWait => self.end(137),
            Action::Freeze(frozen) => self.tell(Event::Frozen(*frozen)),
            Action::TearDown { .. } => {
                assert!(!self.has_process, "nothing is taken from a running container");
                self.has_resources = false;
            }
            Action::Erase => {
                assert!(!self.has_resources, "it is torn down first");
                self.tell(Event::Erasing);
                self.tell(Event::Erased);
            }
            Action::Schedule(due) => self.timers.push(*due),
            Action::Save(Durability::Synced) => self.synced = self.life.clone(),
            Action::Retry(event) => panic!("no start is under way at {event:?}"),
            _ => {}
        }
    }
}

fn facts() -> impl Strategy<Value = Facts> {
    let limited = RestartPolicy::OnFailure { max: std::num::NonZeroU32::new(2) };
    let with = |policy| Facts { policy, ..PLAIN };
    prop::sample::select(vec![PLAIN, REMOVES, ALWAYS, with(RestartPolicy::UnlessStopped), with(limited)])
}

fn outside() -> impl Strategy<Value = Outside> {
    let asked =
        [Event::Start, STOP, Event::Kill(1), Event::Kill(9), Event::Pause, Event::Unpause, Event::Unhealthy];
    prop_oneof![
        12 => prop::sample::select(asked.to_vec()).prop_map(Outside::Ask),
        1 => prop::sample::select(vec![Event::Remove { force: true }, Event::Discard]).prop_map(Outside::Ask),
        4 => (0..2).prop_map(Outside::Ends),
        4 => Just(Outside::TimerRunsOut),
        2 => any::<bool>().prop_map(Outside::LaunchesFail),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(18), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_state_tells_the_truth_whatever_happens(facts in facts(), happenings in prop::collection::vec(outside(), 0..60)) {
        let life = after(&[Event::Made], &facts);
        let synced = life.clone();
        let mut world = World { life, facts, has_process: false, has_resources: false, launches_fail: false, timers: Vec::new(), synced };
        let mut is_stopped_by_user = false;
        for happening in happenings {
            let had_started = world.life.state() != ContainerState::Created;
            match &happening {
                Outside::Ask(event) => world.tell(event.clone()),
                Outside::Ends(code) => world.end(*code),
                Outside::TimerRunsOut => std::mem::take(&mut world.timers).into_iter().for_each(|due| world.tell(Event::RestartDue(due))),
                Outside::LaunchesFail(fail) => world.launches_fail = *fail,
            }
            match happening {
                Outside::Ask(Event::Start) => is_stopped_by_user = false,
                Outside::Ask(Event::Stop(_)) => is_stopped_by_user |= had_started,
                _ => {}
            }
            let life = &world.life;
            let state = world.life.state();
            prop_assert_eq!([state.is_alive(), life.pid.is_some(), world.has_resources], [world.has_process; 3]);
            prop_assert!(!life.is_starting());
            if let Some(due) = life.restarts.due_at_ms {
                prop_assert!(world.timers.contains(&due), "a restart that is due has its timer");
                prop_assert_eq!(world.synced.restarts.due_at_ms, Some(due), "and survives a power cut");
            }
            if is_stopped_by_user {
                prop_assert_eq!(state, ContainerState::Exited, "it stays stopped");
            }
            if let RestartPolicy::OnFailure { max: Some(max) } = facts.policy {
                prop_assert!(life.restarts.count <= max.get());
            }
            prop_assert!(!facts.auto_remove || !state.has_ended() || life.removed, "--rm leaves nothing");
        }
    }
}
