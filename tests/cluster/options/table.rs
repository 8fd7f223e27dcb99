//! Reads `table.txt`, whose first lines explain it.

/// Options that one container has together.
pub(super) struct Group {
    pub(super) name: &'static str,
    pub(super) rows: Vec<Row>,
}

impl Group {
    /// Whether its containers can run on every host that runs the tests.
    pub(super) fn runs(&self) -> bool {
        self.name != "unstarted"
    }
}

/// One option.
pub(super) struct Row {
    /// Where it starts in the file.
    pub(super) line: usize,
    fields: Vec<(&'static str, &'static str)>,
}

impl Row {
    pub(super) fn get(&self, key: &str) -> Option<&'static str> {
        self.fields.iter().find(|(known, _)| *known == key).map(|(_, value)| *value)
    }

    /// A shell command, and what it must print.
    pub(super) fn kernel(&self) -> Option<(&'static str, &'static str)> {
        Some(self.get("kernel")?.split_once(" => ").expect("COMMAND => OUTPUT"))
    }
}

const KEYS: [&str; 10] =
    ["flags", "run", "service", "swarm", "compose", "config", "docker", "spec", "task", "kernel"];

pub(super) fn groups() -> Vec<Group> {
    let mut groups = Vec::new();
    let mut starts_row = true;
    for (index, line) in include_str!("table.txt").lines().enumerate() {
        if let Some(name) = line.strip_prefix("== ") {
            groups.push(Group { name, rows: Vec::new() });
        } else if line.is_empty() {
            starts_row = true;
        } else if !line.starts_with('#') {
            let rows = &mut groups.last_mut().expect("a group comes first").rows;
            if std::mem::take(&mut starts_row) {
                rows.push(Row { line: index + 1, fields: Vec::new() });
            }
            let (key, value) = line.split_once(' ').expect("KEY VALUE");
            assert!(KEYS.contains(&key), "table.txt:{}: unknown key {key}", index + 1);
            rows.last_mut().expect("a row was started").fields.push((key, value.trim()));
        }
    }
    groups
}
