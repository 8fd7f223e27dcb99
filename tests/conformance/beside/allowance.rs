//! What may differ from Docker: a table of the guide, so that users read the same list that the tests enforce.

use std::path::Path;

use super::shape::Difference;

/// A row of the table: requests, places in their answers, and why. A star stands for anything.
struct Row {
    requests: Vec<String>,
    places: Vec<String>,
    is_used: bool,
}

/// The rows of a table, and the differences that none of them covers.
pub(crate) struct Allowance {
    rows: Vec<Row>,
    unexplained: Vec<String>,
}

impl Allowance {
    pub(crate) fn read(page: &str) -> Self {
        let text = std::fs::read_to_string(
            Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/reference").join(page),
        );
        let text = text.expect("the guide's page is there");
        let quoted = |cell: &str| cell.split('`').skip(1).step_by(2).map(str::to_owned).collect::<Vec<_>>();
        let row = |line: &str| {
            let cells: Vec<&str> = line.trim_matches('|').split(" | ").collect();
            let [requests, places, why] = cells[..] else { panic!("three cells are needed: {line}") };
            assert!(!why.trim().is_empty(), "no reason: {line}");
            Row { requests: quoted(requests), places: quoted(places), is_used: false }
        };
        Self {
            rows: text.lines().filter(|line| line.starts_with("| `")).map(row).collect(),
            unexplained: Vec::new(),
        }
    }

    pub(crate) fn judge(&mut self, asked: &str, differences: &[Difference]) {
        let any = |patterns: &[String], text: &str| patterns.iter().any(|pattern| fits(pattern, text));
        for difference in differences {
            let line = format!("{asked}\n    {difference}");
            match self
                .rows
                .iter_mut()
                .find(|row| any(&row.requests, asked) && any(&row.places, &difference.at))
            {
                Some(row) => {
                    row.is_used = true;
                    if std::env::var("ROADSTEAD_BESIDE").is_ok_and(|what| what == "all") {
                        println!("allowed: {line}");
                    }
                }
                None => self.unexplained.push(line),
            }
        }
    }

    /// Fails if a difference has no row, or a row no difference.
    #[track_caller]
    pub(crate) fn settle(self) {
        assert!(self.unexplained.is_empty(), "{}", self.unexplained.join("\n"));
        let idle = self.rows.iter().filter(|row| !row.is_used);
        let idle: Vec<_> =
            idle.map(|row| format!("{} | {}", row.requests.join(", "), row.places.join(", "))).collect();
        assert!(idle.is_empty(), "these differences are no more:\n{}", idle.join("\n"));
    }
}

fn fits(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = text.strip_prefix(first) else { return false };
    let parts: Vec<&str> = parts.collect();
    let Some((last, middle)) = parts.split_last() else { return rest.is_empty() };
    for part in middle {
        let Some(at) = rest.find(part) else { return false };
        rest = &rest[at + part.len()..];
    }
    rest.ends_with(last)
}
