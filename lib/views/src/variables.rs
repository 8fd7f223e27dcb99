//! Changes of a stack's variables as users see them.

/// At most so many names of one kind of change are listed.
const MAX_NAMES: usize = 8;

/// `+A`, `~B` and `-C` in words.
pub fn in_words(changes: &[String]) -> String {
    let mut parts = Vec::new();

    for (mark, verb) in [('+', "added"), ('~', "changed"), ('-', "removed")] {
        let names: Vec<&str> = changes.iter().filter_map(|change| change.strip_prefix(mark)).collect();
        match names.split_at_checked(MAX_NAMES) {
            Some((listed, more)) if !more.is_empty() => {
                parts.push(format!("{verb} {} and {} more", listed.join(", "), more.len()));
            }
            _ if names.is_empty() => {}
            _ => parts.push(format!("{verb} {}", names.join(", "))),
        }
    }
    parts.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_grouped_and_a_long_list_is_cut() {
        assert_eq!(
            in_words(&["~B", "+A", "-db.env:C", "+D"].map(str::to_owned)),
            "added A, D; changed B; removed db.env:C"
        );

        let many: Vec<String> = (1..=10).map(|number| format!("+V{number}")).collect();
        assert_eq!(in_words(&many), "added V1, V2, V3, V4, V5, V6, V7, V8 and 2 more");
    }
}
