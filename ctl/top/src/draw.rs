//! The screen: header, tabs, a table or the pager, and the keys. Colours are the terminal's own, so that they suit light
//! and dark themes, and never carry a meaning alone.

mod graphs;
mod table;

use std::time::Instant;

use ctl_client::view::{printable, status};
use proto::v1::Finding;
use ratatui::Frame;
use ratatui::layout::Constraint::{Fill, Length};
use ratatui::layout::{Layout, Margin, Rect};
use ratatui::style::{Color, Style, Stylize};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, BorderType, Padding, Paragraph, Wrap};

use crate::app::{App, Prompt};
use crate::pager::Pager;
use crate::rows::{Health, Object, Tab};

const ACCENT: Color = Color::Cyan;

pub(crate) fn screen(frame: &mut Frame<'_>, app: &mut App, now: Instant) {
    let area = frame.area();
    if area.width < 20 || area.height < 7 {
        return frame
            .render_widget(Paragraph::new("Terminal too small; q quits").wrap(Wrap { trim: true }), area);
    }
    let is_table = app.pager.is_none();
    let has_graphs = is_table && app.view.tab != Tab::Findings && area.height >= 22 && area.width >= 60;
    let finding_height = match app.view.tab {
        _ if !is_table || area.height < 14 => 0,
        Tab::Findings => 4,
        _ => 2,
    };
    let gap = Length(u16::from(area.height >= 28));
    let [top, _, bar, _, body, charts, note, _, bottom] = area.layout(&Layout::vertical([
        Length(1),
        gap,
        Length(1),
        gap,
        Fill(1),
        Length(if has_graphs { (area.height / 4).min(10) } else { 0 }),
        Length(finding_height),
        gap,
        Length(1),
    ]));
    frame.render_widget(header(app, now, area.width), top);
    frame.render_widget(tabs(app, area.width), bar);
    match &app.pager {
        Some(pager) => app.page_height = text(frame, pager, body),
        None => table::draw(frame, app, body),
    }
    if let Some(row) = app.selected().filter(|_| has_graphs) {
        graphs::draw(frame, &app.usage, row, charts);
    }
    if let Some(worst) =
        app.selected().and_then(|row| row.finding.as_ref()).or(app.cluster.status.findings.first())
    {
        frame.render_widget(finding(worst), note.inner(Margin::new(2, 0)));
    }
    frame.render_widget(footer(app, area.width), bottom);
}

impl Health {
    fn style(self) -> Style {
        match self {
            Self::Idle => Style::new().dim(),
            Self::Good => Style::new().green(),
            Self::Warning => Style::new().yellow(),
            Self::Critical => Style::new().red(),
        }
    }

    fn mark(self) -> Span<'static> {
        Span::styled(["○ ", "● ", "▲ ", "✗ "][self as usize], self.style())
    }
}

fn panel(title: &str, detail: &str) -> Block<'static> {
    let mut spans = vec![format!(" {} ", printable(title)).bold()];
    spans.extend((!detail.is_empty()).then(|| format!("{} ", printable(detail.trim())).fg(ACCENT)));
    let block = Block::bordered().border_type(BorderType::Rounded).border_style(Style::new().dark_gray());
    block.title(spans).title_style(Color::Reset).padding(Padding::horizontal(1))
}

/// Appends as many of the items as fit whole.
fn fill(line: &mut Line<'static>, items: impl IntoIterator<Item = [Span<'static>; 2]>, width: u16) {
    for item in items {
        if line.width() + item.iter().map(Span::width).sum::<usize>() <= width.into() {
            line.spans.extend(item);
        }
    }
}

fn header(app: &App, now: Instant, width: u16) -> Line<'static> {
    let status = &app.cluster.status;
    let mut line = Line::default();
    line.spans.extend((width >= 100).then(|| "  Roadstead".fg(ACCENT).bold()));
    line.push_span(format!("  {}  ", printable(&app.context)).bold());
    line.spans.extend(app.is_read_only.then(|| "read-only  ".magenta()));
    if let Some(reason) = app.staleness(now) {
        line.spans.extend([" STALE ".red().reversed().bold(), format!(" {}", printable(&reason)).red()]);
        return line;
    }
    let health = Health::from(status::worst(status));
    line.spans.extend([health.mark(), Span::styled(status::health(status), health.style().bold())]);
    let tallies = status::tallies(status).map(|(kind, tally)| {
        let count = Span::raw(format!("{}/{}", tally.healthy, tally.total));
        [format!("   {kind} ").dim(), if tally.healthy < tally.total { count.yellow() } else { count }]
    });
    fill(&mut line, tallies, width);
    line
}

fn tabs(app: &App, width: u16) -> Line<'static> {
    let mut line = Line::from(" ");
    for (tab, key) in Tab::ALL.into_iter().zip(1..) {
        let title = match app.cluster.status.findings.len() {
            count @ 1.. if tab == Tab::Findings => format!("Findings ({count})"),
            _ => tab.title().to_owned(),
        };
        if tab == app.view.tab {
            line.push_span(format!(" {key} {title} ").fg(ACCENT).reversed().bold());
        } else {
            line.push_span(format!(" {key} ").fg(ACCENT));
            line.spans.extend((width >= 64).then(|| format!("{title} ").into()));
        }
        line.push_span(" ");
    }
    line
}

fn filter_label(filter: &str) -> String {
    if filter.is_empty() { String::new() } else { format!(" /{filter}") }
}

/// Draws the pager, and returns how many lines it has room for.
fn text(frame: &mut Frame<'_>, pager: &Pager, area: Rect) -> usize {
    const COLOURS: [Color; 5] = [Color::Cyan, Color::Magenta, Color::Green, Color::Blue, Color::Yellow];
    let state = match pager.top {
        _ if !pager.is_log => "",
        Some(_) => "paused; End follows",
        None => "following",
    };
    let block = panel(&pager.title, &format!("{state}{}", filter_label(&pager.filter)));
    let height = block.inner(area).height.into();
    let page = pager.page(height);
    let width = page.iter().map(|entry| entry.source.len()).max().unwrap_or(0);
    let lines = page.iter().map(|entry| {
        let colour = COLOURS[entry.source.bytes().map(usize::from).sum::<usize>() % COLOURS.len()];
        let source = (!entry.source.is_empty()).then(|| format!("{:width$}  ", entry.source).fg(colour));
        source.into_iter().chain([Span::raw(&entry.text)]).collect()
    });
    let mut lines: Vec<Line<'_>> = lines.collect();
    lines.extend(page.is_empty().then(|| "No lines yet.".dim().into()));
    frame.render_widget(Paragraph::new(lines).scroll((0, pager.left)).block(block), area);
    height
}

fn finding(finding: &Finding) -> Paragraph<'static> {
    let summary =
        Line::from(vec![Health::from(finding.severity()).mark(), printable(&finding.summary).into()]);
    let command = Line::from(format!("  {}", printable(&finding.command))).dim();
    Paragraph::new(vec![summary, command]).wrap(Wrap { trim: false })
}

fn footer(app: &App, width: u16) -> Line<'static> {
    let mut line = Line::default();
    let keys = match (&app.prompt, &app.message) {
        (Some(Prompt::Filter), _) => {
            line.spans = vec!["  /".fg(ACCENT), printable(app.filter()).into(), " ".reversed()];
            vec![("Enter", "keep"), ("Esc", "clear")]
        }
        (Some(Prompt::Scale { service, current, typed }), _) => {
            line.spans = vec![
                printable(&format!("  Scale {service} from {current} to {typed}")).bold(),
                " ".reversed(),
            ];
            vec![("Enter", "apply"), ("Esc", "cancel")]
        }
        (None, Some((health, text))) => {
            return Line::styled(format!("  {}", printable(text)), health.style());
        }
        (None, None) if app.pager.is_some() => {
            vec![("Esc", "back"), ("/", "filter"), ("↑↓←→", "scroll"), ("q", "quit")]
        }
        (None, None) => table_keys(app),
    };
    let keys = keys.into_iter().map(|(key, verb)| [format!("  {key} ").fg(ACCENT).bold(), verb.dim()]);
    fill(&mut line, keys, width);
    line
}

/// The keys that do something on the selected row.
fn table_keys(app: &App) -> Vec<(&'static str, &'static str)> {
    let object = app.selected().map_or(&Object::Cluster, |row| &row.object);
    let mut keys = vec![("?", "help")];
    keys.extend((app.view.scope != Object::Cluster).then_some(("Esc", "back")));
    match object {
        Object::Cluster => {}
        Object::Node(_) => keys.push(("Enter", "tasks")),
        Object::Stack(_) => keys.extend([("Enter", "services"), ("l", "logs")]),
        Object::Service(_) => keys.extend([("Enter", "tasks"), ("l", "logs"), ("e", "explain")]),
        Object::Task { .. } => keys.extend([("l", "logs"), ("e", "explain")]),
    }
    if object.service().is_some() && !app.is_read_only {
        keys.extend([("s", "scale"), ("x", "shell")]);
    }
    keys.extend([("/", "filter"), ("q", "quit")]);
    keys
}
