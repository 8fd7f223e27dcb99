//! What is on the screen, and how keys and updates change it. It does no IO: a key may return an [`Action`] instead.

use std::time::{Duration, Instant};

use proto::v1::service_spec::Mode;
use proto::v1::{ServiceLogsRequest, TaskState};
use ratatui::crossterm::event::{KeyCode, KeyEvent, KeyModifiers};

use crate::feed::{Snapshot, Update};
use crate::pager::{self, Pager};
use crate::rows::{self, Health, Object, Row, Tab};
use crate::usage::{Query, Usage};

/// Two refreshes are overdue by then.
const STALE_AFTER: Duration = Duration::from_secs(8);
const MAX_FILTER_BYTES: usize = 100;
const MAX_REPLICAS_DIGITS: usize = 6;
const LOG_TAIL: u32 = 200;

const HELP: &str = "\
1 to 5, Tab      services, tasks, stacks, nodes, findings
↑ ↓, k j         move; also PgUp, PgDn, Home (g) and End (G)
← →              previous and next tab; in text, scroll sideways
Enter            open a stack's services, the tasks of a service or node, a task's logs
Esc              clear the filter, or go back
/                filter rows or lines
l                logs of a stack, service or task
e                explain why a service's tasks run or wait
s                scale a service
x                shell in a task, or in the first running task of a service
q, Ctrl-C        quit

Graphs show the last 5 minutes. 100% of CPU is one core.";

/// What a key asks of the world outside.
#[derive(Debug, PartialEq)]
pub(crate) enum Action {
    Quit,
    Logs(ServiceLogsRequest),
    Explain(String),
    Scale { service: String, replicas: u32 },
    Shell { task: String, name: String },
}

/// A table, and the place in it.
#[derive(Debug, Default)]
pub(crate) struct View {
    pub(crate) tab: Tab,
    pub(crate) scope: Object,
    pub(crate) filter: String,
    pub(crate) rows: Vec<Row>,
    pub(crate) cursor: usize,
    /// The first row on the screen.
    pub(crate) top: usize,
    /// Of the columns. They only grow, so that a changing cell does not shake the table.
    pub(crate) widths: Vec<usize>,
}

/// What is being typed.
#[derive(Debug)]
pub(crate) enum Prompt {
    Filter,
    Scale { service: String, current: u32, typed: String },
}

#[derive(Debug)]
pub(crate) struct App {
    pub(crate) context: String,
    pub(crate) is_read_only: bool,
    pub(crate) cluster: Snapshot,
    pub(crate) usage: Usage,
    pub(crate) view: View,
    pub(crate) pager: Option<Pager>,
    pub(crate) prompt: Option<Prompt>,
    /// Shown until the next key.
    pub(crate) message: Option<(Health, String)>,
    /// How many rows or lines the screen has room for.
    pub(crate) page_height: usize,
    /// Whether anything has changed since the screen was drawn.
    pub(crate) is_dirty: bool,
    /// The views that Esc returns to.
    parents: Vec<View>,
    updated_at: Instant,
    connection_error: Option<String>,
}

impl App {
    pub(crate) fn new(context: String, is_read_only: bool, cluster: Snapshot) -> Self {
        Self {
            context,
            is_read_only,
            view: View { rows: rows::of(&cluster, Tab::Services, &Object::Cluster), ..View::default() },
            cluster,
            usage: Usage::default(),
            pager: None,
            prompt: None,
            message: None,
            page_height: 1,
            is_dirty: true,
            parents: Vec::new(),
            updated_at: Instant::now(),
            connection_error: None,
        }
    }

    pub(crate) fn selected(&self) -> Option<&Row> {
        self.view.rows.get(self.view.cursor)
    }

    pub(crate) fn visible_rows(&self) -> impl Iterator<Item = &Row> {
        self.view.rows.iter().skip(self.view.top).take(self.page_height)
    }

    pub(crate) fn usage_query(&self) -> Query {
        let names = self.visible_rows().flat_map(|row| row.usage_names.clone()).collect();
        Query { kind: self.view.tab.usage_kind().unwrap_or_default(), names }
    }

    /// Why the screen may not show the present, if that is so.
    pub(crate) fn staleness(&self, now: Instant) -> Option<String> {
        let age = now.saturating_duration_since(self.updated_at);
        let overdue = (age > STALE_AFTER).then_some("waiting for a controller");
        match self.connection_error.as_deref().or(overdue) {
            Some(reason) => Some(format!("last update {}s ago: {reason}", age.as_secs())),
            None => self.cluster.status.is_stale.then(|| "the cluster has no leader".to_owned()),
        }
    }

    pub(crate) fn update(&mut self, update: Update) {
        self.is_dirty = true;
        match update {
            Update::Snapshot(cluster) => {
                self.cluster = cluster;
                self.updated_at = Instant::now();
                self.connection_error = None;
                self.refresh_rows();
            }
            Update::Disconnected(reason) => self.connection_error = Some(reason),
            Update::Usage(kind, usage) if Some(kind) == self.view.tab.usage_kind() => self.usage = usage,
            Update::Usage(..) => {}
            Update::Line { source, text } => {
                self.pager.iter_mut().for_each(|pager| pager.push(&source, &text));
            }
            Update::Done(Ok(text)) => self.message = Some((Health::Good, text)),
            Update::Done(Err(error)) => self.message = Some((Health::Critical, error.message)),
        }
    }

    /// The cursor stays on its object, and if possible on its line of the screen.
    fn refresh_rows(&mut self) {
        let key = self.selected().map(|row| row.key.clone());
        let view = &mut self.view;
        let line = view.cursor.saturating_sub(view.top);
        view.rows = rows::of(&self.cluster, view.tab, &view.scope);
        view.rows.retain(|row| row.cells.iter().any(|cell| pager::matches(cell, &view.filter)));
        let found = view.rows.iter().position(|row| Some(&row.key) == key.as_ref());
        view.cursor = found.unwrap_or(view.cursor.min(view.rows.len().saturating_sub(1)));
        view.top = view.cursor.saturating_sub(line);
    }

    /// Shows another table, and returns the one before.
    fn show(&mut self, view: View) -> View {
        if view.tab.usage_kind() != self.view.tab.usage_kind() {
            self.usage = Usage::default();
        }
        let before = std::mem::replace(&mut self.view, view);
        self.refresh_rows();
        before
    }

    pub(crate) fn press(&mut self, key: KeyEvent) -> Option<Action> {
        self.message = None;
        if key.modifiers.contains(KeyModifiers::CONTROL) {
            return (key.code == KeyCode::Char('c')).then_some(Action::Quit);
        }
        if self.prompt.is_some() {
            return self.edit(key.code);
        }
        let page = isize::try_from(self.page_height).unwrap_or(1);
        let tab = self.view.tab as usize;
        match (key.code, &mut self.pager) {
            (KeyCode::Char('q'), _) => return Some(Action::Quit),
            (KeyCode::Char('/'), _) => self.prompt = Some(Prompt::Filter),
            (KeyCode::Esc, _) => self.back(),
            (KeyCode::Up | KeyCode::Char('k'), _) => self.scroll(-1),
            (KeyCode::Down | KeyCode::Char('j'), _) => self.scroll(1),
            (KeyCode::PageUp, _) => self.scroll(-page),
            (KeyCode::PageDown, _) => self.scroll(page),
            (KeyCode::Home | KeyCode::Char('g'), _) => self.scroll(isize::MIN),
            (KeyCode::End | KeyCode::Char('G'), _) => self.scroll(isize::MAX),
            (KeyCode::Left, Some(pager)) => pager.left = pager.left.saturating_sub(20),
            (KeyCode::Right, Some(pager)) => pager.left = pager.left.saturating_add(20),
            (KeyCode::Char(digit @ '1'..='5'), _) => self.switch_tab(digit as usize - '1' as usize),
            (KeyCode::Tab | KeyCode::Right, _) => self.switch_tab(tab + 1),
            (KeyCode::BackTab | KeyCode::Left, _) => self.switch_tab(tab + Tab::ALL.len() - 1),
            (_, Some(_)) => {}
            (KeyCode::Char('?'), _) => self.pager = Some(Pager::text("Keys".to_owned(), HELP)),
            (KeyCode::Char('s' | 'x'), _) if self.is_read_only => {
                return self.refuse("scale and shell are disabled by --read-only");
            }
            (KeyCode::Enter, _) => return self.descend(),
            (KeyCode::Char('l'), _) => return self.logs(),
            (KeyCode::Char('e'), _) => return self.explain(),
            (KeyCode::Char('s'), _) => return self.ask_for_replicas(),
            (KeyCode::Char('x'), _) => return self.shell(),
            _ => {}
        }
        None
    }

    fn refuse(&mut self, reason: &str) -> Option<Action> {
        self.message = Some((Health::Warning, reason.to_owned()));
        None
    }

    pub(crate) fn filter(&self) -> &str {
        self.pager.as_ref().map_or(&self.view.filter, |pager| &pager.filter)
    }

    fn change_filter(&mut self, change: impl FnOnce(&mut String)) {
        change(self.pager.as_mut().map_or(&mut self.view.filter, |pager| &mut pager.filter));
        self.refresh_rows();
    }

    fn edit(&mut self, key: KeyCode) -> Option<Action> {
        let mut prompt = self.prompt.take()?;
        match (&mut prompt, key) {
            (Prompt::Filter, KeyCode::Char(letter)) if self.filter().len() < MAX_FILTER_BYTES => {
                self.change_filter(|filter| filter.push(letter));
            }
            (Prompt::Filter, KeyCode::Backspace) => self.change_filter(|filter| _ = filter.pop()),
            (Prompt::Filter, KeyCode::Esc) => self.change_filter(String::clear),
            (Prompt::Scale { typed, .. }, KeyCode::Char(digit @ '0'..='9'))
                if typed.len() < MAX_REPLICAS_DIGITS =>
            {
                typed.push(digit);
            }
            (Prompt::Scale { typed, .. }, KeyCode::Backspace) => _ = typed.pop(),
            (Prompt::Scale { service, typed, .. }, KeyCode::Enter) => {
                let replicas = typed.parse().ok()?;
                self.message = Some((Health::Idle, format!("scaling {service} to {replicas}")));
                return Some(Action::Scale { service: service.clone(), replicas });
            }
            _ => {}
        }
        self.prompt = (!matches!(key, KeyCode::Enter | KeyCode::Esc)).then_some(prompt);
        None
    }

    fn scroll(&mut self, lines: isize) {
        let view = &mut self.view;
        match &mut self.pager {
            Some(pager) => pager.scroll(lines, self.page_height),
            None => {
                view.cursor = view.cursor.saturating_add_signed(lines).min(view.rows.len().saturating_sub(1));
            }
        }
    }

    fn switch_tab(&mut self, index: usize) {
        self.pager = None;
        self.parents.clear();
        self.show(View { tab: Tab::ALL[index % Tab::ALL.len()], ..View::default() });
    }

    fn back(&mut self) {
        if !self.filter().is_empty() {
            self.change_filter(String::clear);
        } else if self.pager.take().is_none()
            && let Some(parent) = self.parents.pop()
        {
            self.show(parent);
        }
    }

    fn descend(&mut self) -> Option<Action> {
        let scope = self.selected()?.object.clone();
        let tab = match scope {
            Object::Cluster => return None,
            Object::Task { .. } => return self.logs(),
            Object::Stack(_) => Tab::Services,
            Object::Service(_) | Object::Node(_) => Tab::Tasks,
        };
        let parent = self.show(View { tab, scope, ..View::default() });
        self.parents.push(parent);
        None
    }

    fn logs(&mut self) -> Option<Action> {
        let row = self.selected()?;
        let common =
            ServiceLogsRequest { follow: true, tail: Some(LOG_TAIL), notices: true, ..Default::default() };
        let request = match row.object.clone() {
            Object::Service(service) => ServiceLogsRequest { service, ..common },
            Object::Task { id, service } => ServiceLogsRequest { service, task: id, ..common },
            Object::Stack(stack) => ServiceLogsRequest { stack, ..common },
            Object::Node(_) | Object::Cluster => return None,
        };
        self.pager = Some(Pager::log(format!("Logs of {}", row.cells.first()?)));
        Some(Action::Logs(request))
    }

    fn explain(&mut self) -> Option<Action> {
        let service = self.selected()?.object.service()?.to_owned();
        self.pager = Some(Pager::text(format!("Explanation of {service}"), ""));
        Some(Action::Explain(service))
    }

    fn ask_for_replicas(&mut self) -> Option<Action> {
        let name = self.selected()?.object.service()?;
        let spec =
            self.cluster.services.iter().flat_map(|service| &service.spec).find(|spec| spec.name == name)?;
        if matches!(spec.mode(), Mode::Global | Mode::GlobalJob) {
            return self.refuse("a global service has one task on each node, and cannot be scaled");
        }
        self.prompt =
            Some(Prompt::Scale { service: spec.name.clone(), current: spec.replicas, typed: String::new() });
        None
    }

    fn shell(&mut self) -> Option<Action> {
        let object = &self.selected()?.object;
        let service = object.service()?;
        let running = self
            .cluster
            .tasks
            .iter()
            .filter(|task| object.has_task(task) && task.state() == TaskState::Running);
        match running.min_by_key(|task| (task.desired_state, task.slot)) {
            Some(task) => {
                Some(Action::Shell { task: task.id.clone(), name: format!("{service}.{}", task.slot) })
            }
            None => self.refuse("a shell needs a running task"),
        }
    }
}
