//! Names with a wildcard, as in users' stacks, services and rules.

/// Whether a pattern is this name, or its prefix followed by `*`.
pub fn matches(pattern: &str, name: &str) -> bool {
    pattern.strip_suffix('*').map_or(pattern == name, |prefix| name.starts_with(prefix))
}

/// The value of the most specific pattern that matches: the name itself, or else the longest prefix.
pub fn best<'a, T>(entries: impl IntoIterator<Item = (&'a String, T)>, name: &str) -> Option<T> {
    let matching = entries.into_iter().filter(|(pattern, _)| matches(pattern, name));
    matching.max_by_key(|(pattern, _)| (!pattern.ends_with('*'), pattern.len())).map(|(_, value)| value)
}

/// Whether it consists of the characters of names, with at most a `*` at its end.
pub fn is_valid(pattern: &str) -> bool {
    let prefix = pattern.strip_suffix('*').unwrap_or(pattern);
    !pattern.is_empty() && prefix.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn the_most_specific_pattern_wins() {
        let entries: BTreeMap<_, _> = ["s*", "shop*", "shop"].map(|it| (it.to_owned(), it)).into();
        let found = ["shop", "shop-1", "site", "blog"].map(|name| best(&entries, name).copied());
        assert_eq!(found, [Some("shop"), Some("shop*"), Some("s*"), None]);
    }
}
