//! Graphs of usage: a small one in each row, and large ones for the selected row.

use ratatui::Frame;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Stylize};
use ratatui::text::Line;
use ratatui::widgets::{Paragraph, Sparkline};

use super::{ACCENT, panel};
use crate::rows::Row;
use crate::usage::{Metric, Usage};

/// The CPU usage of a row, in one line. No bar is full, so that those of two rows do not touch.
pub(super) fn inline(usage: &Usage, row: &Row, width: u16) -> String {
    let bars = Metric::Cpu.bars(&usage.graph(&row.usage_names, Metric::Cpu, width), 7);
    bars.into_iter().filter_map(|height| " ▁▂▃▄▅▆▇".chars().nth(usize::try_from(height).ok()?)).collect()
}

pub(super) fn draw(frame: &mut Frame<'_>, usage: &Usage, row: &Row, area: Rect) {
    let names = &row.usage_names;
    let traffic =
        if usage.now(names, Metric::Requests).is_some() { Metric::Requests } else { Metric::Network };
    let graphs = [(Metric::Cpu, ACCENT), (Metric::Memory, Color::Magenta), (traffic, Color::Blue)];
    let areas: [Rect; 3] = area.layout(&Layout::horizontal([Constraint::Fill(1); 3]));
    for ((metric, colour), area) in graphs.into_iter().zip(areas) {
        let title = match row.cells.first() {
            Some(name) if metric == Metric::Cpu => format!("CPU of {name}"),
            _ => metric.title().to_owned(),
        };
        let block = panel(&title, &metric.format(usage.now(names, metric)));
        let inner = block.inner(area);
        let values = usage.graph(names, metric, inner.width);
        let Some(peak) = values.iter().flatten().copied().chain(usage.now(names, metric)).reduce(f64::max)
        else {
            frame.render_widget(Paragraph::new("no samples".dim()).block(block), area);
            continue;
        };
        let legend = Line::from(format!(" 5m, peak {} ", metric.format(Some(peak)))).dim().right_aligned();
        let levels = inner.height * 8;
        frame.render_widget(block.title_bottom(legend), area);
        frame.render_widget(
            Sparkline::default().data(metric.bars(&values, levels)).max(levels.into()).fg(colour),
            inner,
        );
    }
}
