//! Keys and updates in, screens out.

use std::time::{Duration, Instant};

use proto::v1;
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::crossterm::event::KeyCode;

use crate::app::{Action, App};
use crate::feed::{Snapshot, Update};
use crate::usage::{Metric, Usage, WINDOW_MS};

/// A node, and a stack whose services have one task each.
fn cluster(names: &[&str]) -> Snapshot {
    let mut cluster = Snapshot::default();
    for name in names.iter().copied() {
        let spec = Some(v1::ServiceSpec { name: name.into(), replicas: 1, ..Default::default() });
        cluster.services.push(v1::Service {
            id: name.into(),
            spec,
            running: 1,
            wanted: 1,
            ..Default::default()
        });
        cluster.tasks.push(v1::Task {
            id: format!("id-{name}"),
            service_name: name.into(),
            slot: 1,
            node_name: "n1".into(),
            state: v1::TaskState::Running.into(),
            ..Default::default()
        });
    }
    cluster.nodes.push(v1::Node { name: "n1".into(), ..Default::default() });
    cluster.stacks.push(v1::Stack {
        name: "shop".into(),
        services: cluster.services.clone(),
        ..Default::default()
    });
    cluster
}

fn app() -> App {
    App::new("prod".into(), false, cluster(&["web", "db"]))
}

/// `<` stands for Esc.
fn press(app: &mut App, keys: &str) -> Vec<Action> {
    let code = |key| match key {
        '\n' => KeyCode::Enter,
        '<' => KeyCode::Esc,
        _ => KeyCode::Char(key),
    };
    keys.chars().filter_map(|key| app.press(code(key).into())).collect()
}

fn screen(app: &mut App, width: u16, height: u16) -> String {
    let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
    terminal.draw(|frame| crate::draw::screen(frame, app, Instant::now())).unwrap();
    terminal.backend().buffer().content.iter().map(|cell| cell.symbol()).collect()
}

#[track_caller]
fn assert_shows(app: &mut App, text: &str) {
    let screen = screen(app, 120, 24);
    assert!(screen.contains(text), "no {text:?} in {screen}");
}

fn log(app: &mut App, text: &str) {
    app.update(Update::Line { source: "web.1".into(), text: text.into() });
}

/// Both services used a quarter of a core in the first and the last third of the window.
fn usage() -> Usage {
    let step_ms = WINDOW_MS / 3;
    let figures = v1::UsageFigures { cpu_cores: Some(0.25), ..Default::default() };
    let points = [0, 2 * step_ms].map(|at_ms| v1::UsagePoint { at_ms, mean: Some(figures), max: None });
    let series =
        ["web", "db"].map(|name| v1::UsageSeries { name: name.into(), points: points.into() }).into();
    let history = v1::GetUsageHistoryResponse { series, step_ms, now_ms: WINDOW_MS + step_ms };
    Usage { latest: ["web", "db"].map(|name| (name.into(), figures)).into(), history }
}

#[test]
fn enter_descends_and_esc_returns() {
    let mut app = app();
    for (keys, title) in [
        ("3\n", "Services of shop 2"),
        ("j\n", "Tasks of web 1"),
        ("\n", "Logs of web.1"),
        ("<<\n", "Tasks of web 1"),
        ("4\n/WE\n", "Tasks on n1 1 /WE"),
        ("/q", "Nothing matches"),
        ("<", "Tasks on n1 2"),
        ("5", "Nothing is wrong"),
    ] {
        press(&mut app, keys);
        assert_shows(&mut app, title);
    }
}

#[test]
fn actions_go_to_the_selected_object_while_rows_come_and_go() {
    let mut app = app();
    press(&mut app, "j");
    app.update(Update::Snapshot(cluster(&["api", "web", "db", "worker"])));
    assert_eq!(press(&mut app, "xs1"), [Action::Shell { task: "id-web".into(), name: "web.1".into() }]);
    app.update(Update::Snapshot(cluster(&["db"])));
    assert_shows(&mut app, "Scale web from 1 to 1");
    assert_eq!(press(&mut app, "2\n"), [Action::Scale { service: "web".into(), replicas: 12 }]);
    assert_eq!(press(&mut app, "s\ns0<"), []);
}

#[test]
fn read_only_has_no_scale_and_no_shell() {
    let mut app = App::new("prod".into(), true, cluster(&["web"]));
    assert!(!screen(&mut app, 120, 24).contains("scale"));
    assert_eq!(press(&mut app, "s0\nx"), []);
    assert_shows(&mut app, "disabled by --read-only");
}

#[test]
fn old_data_stays_and_is_called_stale() {
    let start = Instant::now();
    let mut app = app();
    assert!(app.staleness(Instant::now() + Duration::from_secs(9)).is_some());
    app.update(Update::Disconnected("connection refused".into()));
    ["STALE", "connection refused", "web"].iter().for_each(|text| assert_shows(&mut app, text));
    app.update(Update::Snapshot(cluster(&[])));
    assert_eq!(app.staleness(start), None);
    app.cluster.status.is_stale = true;
    assert_eq!(app.staleness(start).unwrap(), "the cluster has no leader");
}

#[test]
fn scrolling_pauses_a_log_also_while_old_lines_are_dropped() {
    let mut app = app();
    press(&mut app, "l");
    (0..5000).for_each(|number| log(&mut app, &format!("line {number} ")));
    assert_shows(&mut app, "line 4999");
    press(&mut app, "k");
    (0..100).for_each(|_| log(&mut app, "later"));
    assert_shows(&mut app, "line 4998");
    assert!(!screen(&mut app, 120, 24).contains("later"));
    press(&mut app, "g");
    assert_shows(&mut app, "line 100 ");
    press(&mut app, "G");
    assert_shows(&mut app, "later");
}

#[test]
fn a_stack_sums_its_services_and_a_gap_stays_a_gap() {
    assert_eq!(usage().graph(&["web".into(), "db".into()], Metric::Cpu, 3), [Some(0.5), None, Some(0.5)]);
    let mut app = app();
    press(&mut app, "3");
    app.update(Update::Usage(v1::UsageKind::Service, usage()));
    assert_shows(&mut app, "50.0%  ▆▆▆▆  ▆▆▆▆");
}

#[test]
fn every_view_fits_every_size_and_passes_no_escape() {
    let text = format!("\x1b[31m\x1b]0;title\x07\u{9b}{}", "日本".repeat(60));
    let mut cluster = cluster(&["web", &text]);
    cluster.status.findings.push(v1::Finding {
        summary: text.clone(),
        command: text.clone(),
        ..Default::default()
    });
    for keys in ["", "j", "2", "3", "4", "5", "l", "s", "?", "/x"] {
        let mut app = App::new(text.clone(), false, cluster.clone());
        press(&mut app, keys);
        log(&mut app, &text);
        app.usage = usage();
        for width in [0, 19, 20, 60, 140] {
            for height in [0, 7, 14, 28] {
                let screen = screen(&mut app, width, height);
                assert!(!screen.contains(char::is_control) && !screen.contains("[31m"), "{keys}: {screen}");
            }
        }
    }
}
