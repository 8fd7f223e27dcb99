//! The table of objects, with as many columns as fit.

use ratatui::Frame;
use ratatui::layout::Rect;
use ratatui::style::{Color, Style, Stylize};
use ratatui::text::{Line, Span};
use ratatui::widgets::{self, Paragraph, Table};

use super::{ACCENT, filter_label, graphs, panel};
use crate::app::{App, View};
use crate::rows::{Health, Object, Row, Tab};
use crate::usage::Metric;

/// So many columns come before those of usage.
const LEADING_COLUMNS: usize = 3;
const GRAPH_WIDTH: u16 = 10;
const SPACING: u16 = 2;
/// Only the first and the last column may be wider.
const MAX_COLUMN_WIDTH: u16 = 40;
/// A column that would be cut to less is left out.
const MIN_CUT_WIDTH: u16 = 16;

pub(super) fn draw(frame: &mut Frame<'_>, app: &mut App, area: Rect) {
    let view = &mut app.view;
    let title = match &view.scope {
        Object::Service(name) | Object::Stack(name) => format!("{} of {name}", view.tab.title()),
        Object::Node(name) => format!("Tasks on {name}"),
        _ => view.tab.title().to_owned(),
    };
    let mut block = panel(&title, &format!("{}{}", view.rows.len(), filter_label(&view.filter)));
    if view.rows.is_empty() {
        return frame.render_widget(Paragraph::new(why_empty(view).dim()).block(block), area);
    }
    let inner = block.inner(area);
    let height = usize::from(inner.height.saturating_sub(1)).max(1);
    app.page_height = height;
    view.top = view
        .top
        .min(view.rows.len().saturating_sub(height))
        .clamp(view.cursor.saturating_sub(height - 1), view.cursor);
    if view.rows.len() > height {
        block = block.title_bottom(
            Line::from(format!(" {} of {} ", view.cursor + 1, view.rows.len())).dim().right_aligned(),
        );
    }
    let selected = view.cursor - view.top;
    let headings = headings(view.tab);
    let lines: Vec<_> =
        app.visible_rows().enumerate().map(|(line, row)| cells(app, row, line == selected)).collect();
    app.view.widths.resize(headings.len(), 0);
    for cells in lines.iter().chain([&headings]) {
        app.view.widths.iter_mut().zip(cells).for_each(|(width, cell)| *width = cell.width().max(*width));
    }
    let rows = lines.into_iter().map(widgets::Row::new);
    let table = Table::new(rows, fit(&app.view.widths, inner.width)).column_spacing(SPACING);
    frame.render_widget(table.header(widgets::Row::new(headings).dim()).block(block), area);
}

fn why_empty(view: &View) -> &'static str {
    match view.tab {
        _ if !view.filter.is_empty() => "Nothing matches the filter. Esc clears it.",
        Tab::Services => "No services. Create one:  ctl service create IMAGE",
        Tab::Tasks => "No tasks.",
        Tab::Stacks => "No stacks. Deploy a Compose file:  ctl deploy",
        Tab::Nodes => "No nodes. Add one:  ctl node add --help",
        Tab::Findings => "Nothing is wrong.",
    }
}

/// The widths of the columns that there is room for.
fn fit(wanted: &[usize], mut room: u16) -> Vec<u16> {
    let widths = wanted.iter().enumerate().map_while(|(column, width)| {
        let limit = if column == 0 || column + 1 == wanted.len() { u16::MAX } else { MAX_COLUMN_WIDTH };
        let width = u16::try_from(*width).unwrap_or(limit).min(limit);
        let given = (room >= width.min(MIN_CUT_WIDTH)).then_some(width.min(room))?;
        room = (room - given).saturating_sub(SPACING);
        Some(given)
    });
    widths.collect()
}

fn headings(tab: Tab) -> Vec<Line<'static>> {
    let mut headings: Vec<Line<'_>> = tab.headings().iter().copied().map(Line::from).collect();
    headings[0].spans.insert(0, "   ".into());
    if tab.usage_kind().is_some() {
        let usage = ["   CPU", "", "    MEMORY"].map(|heading| Line::from(heading).right_aligned());
        headings.splice(LEADING_COLUMNS..LEADING_COLUMNS, usage);
    }
    headings
}

fn cells(app: &App, row: &Row, is_selected: bool) -> Vec<Line<'static>> {
    let cell = |(column, text): (usize, &String)| match column {
        0 => {
            let name = Span::raw(format!(" {text} "));
            Line::from(vec![row.health.mark(), if is_selected { name.fg(ACCENT).reversed() } else { name }])
        }
        1..LEADING_COLUMNS if row.health != Health::Good => Line::styled(text.clone(), row.health.style()),
        _ => Line::from(text.clone()),
    };
    let mut cells: Vec<_> = row.cells.iter().enumerate().map(cell).collect();
    if app.view.tab.usage_kind().is_some() {
        let figure = |metric: Metric| {
            Line::from(metric.format(app.usage.now(&row.usage_names, metric))).right_aligned()
        };
        let graph = Line::styled(
            graphs::inline(&app.usage, row, GRAPH_WIDTH),
            if is_selected { ACCENT } else { Color::Blue },
        );
        cells.splice(LEADING_COLUMNS..LEADING_COLUMNS, [figure(Metric::Cpu), graph, figure(Metric::Memory)]);
    }
    let emphasis = if is_selected { Style::new().bold() } else { Style::new() };
    cells.into_iter().map(|cell| cell.patch_style(emphasis)).collect()
}
