//! Placeholders in a service's specification, which stand for something else in each task: `{{.Task.Slot}}`. Unknown ones
//! are left as they are, since programs have braces of their own.

/// The placeholders there are.
pub const NAMES: [&str; 7] =
    [".Service.ID", ".Service.Name", ".Node.ID", ".Node.Hostname", ".Task.ID", ".Task.Name", ".Task.Slot"];

/// Replaces the placeholders in `text` by their `values`.
pub fn fill(text: &mut String, values: &[(&str, String)]) {
    let mut from = 0;
    while let Some(begin) = text[from..].find("{{").map(|at| from + at) {
        let Some(length) = text[begin..].find("}}") else { return };
        let end = begin + length + 2;
        let name = text[begin + 2..end - 2].trim();
        from = match values.iter().find(|(known, _)| *known == name) {
            Some((_, value)) => {
                text.replace_range(begin..end, value);
                begin + value.len()
            }
            None => begin + 2,
        };
    }
}
