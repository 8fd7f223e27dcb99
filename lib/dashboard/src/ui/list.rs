//! Tables, and the forms and pages that keep them short.

use maud::{Html, html};
use proto::v1::UsageFigures;

use crate::url::Url;

const PAGE_ROWS: usize = 50;

/// The items that the parameters `q` and `page` select.
pub(crate) struct Listing<T> {
    pub(crate) items: Vec<T>,
    url: Url,
    page: usize,
    matches: usize,
}

impl<T> Listing<T> {
    /// An item matches if its `text` contains all words of the filter.
    pub(crate) fn new(url: &Url, mut items: Vec<T>, text: impl Fn(&T) -> String) -> Self {
        let filter = url.get("q").to_lowercase();
        items.retain(|item| filter.split_whitespace().all(|word| text(item).to_lowercase().contains(word)));
        let matches = items.len();
        let page = url.get("page").parse().unwrap_or(1).clamp(1, matches.div_ceil(PAGE_ROWS).max(1));
        let items = items.into_iter().skip((page - 1) * PAGE_ROWS).take(PAGE_ROWS).collect();
        Self { items, url: url.clone(), page, matches }
    }

    /// The table of these items with links to the other pages, or what to show instead if there are none.
    pub(crate) fn show(&self, table: &Html, empty: &Html) -> Html {
        let before = (self.page - 1) * PAGE_ROWS;
        let last = before + self.items.len();
        html! {
            @if self.matches > 0 { (table) }
            @else if self.url.get("q").is_empty() { (empty) }
            @else { (super::empty(&format!("Nothing matches “{}”.", self.url.get("q")), "")) }
            @if self.matches > PAGE_ROWS {
                footer {
                    span.muted { (before + 1) "–" (last) " of " (self.matches) }
                    @if before > 0 { a.button href=(self.url.with("page", self.page - 1)) { "Previous" } }
                    @if last < self.matches { a.button href=(self.url.with("page", self.page + 1)) { "Next" } }
                }
            }
        }
    }

    /// The same in a box of its own.
    pub(crate) fn panel(&self, table: &Html, empty: &Html) -> Html {
        html! { .panel { (self.show(table, empty)) } }
    }
}

/// A table. Cells of the class `wide` are left out on narrow screens, and those of `num` are aligned to the right.
pub(crate) fn table<T>(headings: &Html, items: &[T], cells: impl Fn(&T) -> Html) -> Html {
    html! { .scroll { table { thead { tr { (headings) } } tbody { @for item in items { tr { (cells(item)) } } } } } }
}

/// The headings CPU and Memory, which set the parameter `sort`.
pub(crate) fn usage_headings(url: &Url) -> Html {
    html! {
        @for (key, label) in [("cpu", "CPU"), ("memory", "Memory")] {
            @let is_chosen = url.get("sort") == key;
            th.num.wide aria-sort=[is_chosen.then_some("descending")] {
                a data-in-place href=(url.with("page", "").with("sort", if is_chosen { "" } else { key })) { (label) }
            }
        }
    }
}

/// Sorts by the figure that the parameter `sort` names, if any, the largest first.
pub(crate) fn sort_by_usage<T>(url: &Url, items: &mut [T], figures: impl Fn(&T) -> UsageFigures) {
    let figure: fn(UsageFigures) -> Option<f64> = match url.get("sort") {
        "cpu" => |it| it.cpu_cores,
        "memory" => |it| it.memory_bytes,
        _ => return,
    };
    let value = |item: &T| figure(figures(item)).unwrap_or(-1.0);
    items.sort_by(|a, b| value(b).total_cmp(&value(a)));
}

/// A field that sets a parameter of the page's address as the user types.
pub(crate) fn search(url: &Url, name: &str, label: &str) -> Html {
    html! {
        input type="search" data-parameter name=(name) value=(url.get(name)) placeholder=(label) aria-label=(label)
            maxlength="500" autocomplete="off" spellcheck="false";
    }
}

pub(crate) fn filter(url: &Url) -> Html {
    search(url, "q", "Filter")
}

/// A menu that sets a parameter of the page's address.
pub(crate) fn select(name: &str, label: &str, options: &Html) -> Html {
    html! { select data-parameter name=(name) aria-label=(label) { (options) } }
}

pub(crate) fn option(value: &str, label: &str, chosen: &str) -> Html {
    html! { option value=(value) selected[value == chosen] { (label) } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_page_of_a_long_list_is_short_and_not_empty() {
        let list =
            |url: &Url| Listing::new(url, (0..1010).collect(), |slot: &u32| format!("Web.{slot}")).items;
        let url = Url::default();
        assert_eq!(list(&url.with("page", 0)), Vec::from_iter(0..50));
        assert_eq!(list(&url.with("page", usize::MAX)), Vec::from_iter(1000..1010));
        assert_eq!(list(&url.with("page", 3).with("q", "999 wEB")), [999]);
    }
}
