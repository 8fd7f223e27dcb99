//! Tuples that only pack unrelated values: `let (a, b) = (x, y);`, and tuples as parameters of functions. Closures may
//! take tuples, since iterators hand them out, and so may a type that wraps one, such as axum's `Path((a, b))`.

use crate::tree::{File, Violation};

/// A word, a lifetime, a literal or one punctuation mark.
struct Token<'a> {
    text: &'a str,
    line: usize,
}

/// Refuses packed `let`s and tuple parameters.
pub(crate) fn judge(file: &File) -> Vec<Violation> {
    let tokens = tokens(&file.text);
    let texts: Vec<&str> = tokens.iter().map(|token| token.text).collect();
    let mut found = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        match &texts[index..] {
            ["let", rest @ ..] if is_packed(rest) => {
                found.push(file.violation(token.line, "bind one value in each let"));
            }
            ["fn", name, rest @ ..] if *name != "(" && has_tuple_parameter(rest) => {
                let what = format!("{name} takes a tuple: use separate parameters or a named struct");
                found.push(file.violation(token.line, what));
            }
            _ => {}
        }
    }
    found
}

/// Whether what follows `let` is a tuple pattern, bound to nothing but a tuple that is written out.
fn is_packed(tokens: &[&str]) -> bool {
    let Some((_, rest)) = tuple(tokens) else { return false };
    let Some(equals) = rest.iter().position(|token| *token == "=") else { return false };
    let is_own = equals == 0
        || rest[0] == ":" && tuple(&rest[1..]).is_some_and(|(_, after)| after.starts_with(&["="]));
    is_own && tuple(&rest[equals + 1..]).is_some_and(|(_, after)| after.starts_with(&[";"]))
}

/// Whether what follows a function's name has a parameter whose pattern or type is a tuple, or a reference to one.
fn has_tuple_parameter(tokens: &[&str]) -> bool {
    let after_generics = match tokens.first() {
        Some(&"<") => outermost(tokens, true).nth(1).map_or(&[][..], |index| &tokens[index..]),
        _ => tokens,
    };
    let Some((parameters, _)) = parenthesized(after_generics) else { return false };
    let separators = outermost(parameters, true).filter(|index| matches!(parameters[*index], "," | ":"));
    separators.map(|index| index + 1).chain([0]).any(|start| {
        let is_reference = |token: &&&str| matches!(**token, "&" | "mut") || token.starts_with('\'');
        let skipped = parameters[start..].iter().take_while(is_reference).count();
        tuple(&parameters[start + skipped..]).is_some()
    })
}

/// If the tokens begin with a tuple: what is inside of it, and what follows it.
fn tuple<'a>(tokens: &'a [&'a str]) -> Option<(&'a [&'a str], &'a [&'a str])> {
    parenthesized(tokens).filter(|(inside, _)| outermost(inside, false).any(|index| inside[index] == ","))
}

/// If the tokens begin with a parenthesis: what is inside of it, and what follows it.
fn parenthesized<'a>(tokens: &'a [&'a str]) -> Option<(&'a [&'a str], &'a [&'a str])> {
    if tokens.first() != Some(&"(") {
        return None;
    }
    let end = outermost(tokens, false).nth(1).unwrap_or(tokens.len());
    match &tokens[..end] {
        ["(", inside @ .., ")"] => Some((inside, &tokens[end..])),
        _ => None,
    }
}

/// The indices of the tokens that are in no brackets, opening ones included. In types, `<` and `>` are brackets too.
fn outermost(tokens: &[&str], in_types: bool) -> impl Iterator<Item = usize> {
    let mut depth = 0_usize;
    (0..tokens.len()).filter(move |index| {
        let is_outside = depth == 0;
        match (tokens[*index], in_types) {
            ("(" | "[" | "{", _) | ("<", true) => depth += 1,
            (")" | "]" | "}", _) | (">", true) => depth = depth.saturating_sub(1),
            _ => {}
        }
        is_outside
    })
}

/// The tokens of Rust source, without comments.
fn tokens(source: &str) -> Vec<Token<'_>> {
    let mut tokens = Vec::new();
    let mut line = 1;
    let mut rest = source;
    while !rest.is_empty() {
        let (text, after) = rest.split_at(token_length(rest).unwrap_or(rest.len()));
        if !text.starts_with(char::is_whitespace) && !text.starts_with("//") && !text.starts_with("/*") {
            tokens.push(Token { text, line });
        }
        line += text.matches('\n').count();
        rest = after;
    }
    tokens
}

/// The length of the token, comment or white space that `text` begins with; `None` if it takes all of it.
fn token_length(text: &str) -> Option<usize> {
    let word = |text: &str| text.find(|c: char| !c.is_alphanumeric() && c != '_');
    let through = |start: usize, end: &str| Some(start + text[start..].find(end)? + end.len());
    if let Some(raw) = text.strip_prefix('r').or_else(|| text.strip_prefix("br"))
        && let Some(content) = raw.trim_start_matches('#').strip_prefix('"')
    {
        let hashes = &raw[..raw.len() - content.len() - 1];
        return through(text.len() - content.len(), &format!("\"{hashes}"));
    }
    let mut letters = text.chars();
    match (letters.next()?, letters.next(), letters.next()) {
        ('/', Some('/'), _) => text.find('\n'),
        ('/', Some('*'), _) => through(2, "*/"),
        ('-', Some('>'), _) => Some(2),
        ('"', ..) => {
            let mut is_escaped = false;
            let end = text.bytes().skip(1).position(|byte| {
                let is_end = byte == b'"' && !is_escaped;
                is_escaped = byte == b'\\' && !is_escaped;
                is_end
            });
            Some(end? + 2)
        }
        ('\'', Some('\\'), _) => through(3, "'"),
        ('\'', Some(letter), Some('\'')) => Some(letter.len_utf8() + 2),
        ('\'', ..) => Some(1 + word(&text[1..])?),
        (first, ..) if first.is_whitespace() => text.find(|c: char| !c.is_whitespace()),
        (first, ..) => Some(word(text)?.max(first.len_utf8())),
    }
}

#[test]
fn packed_lets_and_tuple_parameters_are_found() {
    for bad in [
        "let (a, b) = (x, y);",
        "let (mut a, _): (u8, Vec<u8>) =\n    (f(1, 2), // why\n vec![]);",
        "let (a, b) = (\n    ')',\n    \"\\\";\",\n);",
        "let (a, b) = (x < y, r#\")\"\"#);",
        "fn f((a, b): Pair) {}",
        "fn f(a: Map<K, V>, b: (u32, u32)) {}",
        "fn f<'a, F: Fn(u8) -> u8>(\n    &self,\n    pair: &'a mut (A, B),\n);",
    ] {
        assert_eq!(judge(&File::example("a.rs", bad)).len(), 1, "{bad}");
    }
    let found = judge(&File::example("a.rs", "f(\"\n\");\nlet (a, b) = (x, y);"));
    assert!(found[0].to_string().starts_with("a.rs:3:"), "{found:?}");
}

#[test]
fn other_tuples_are_allowed() {
    for good in [
        "let (a, b) = f(x, y);",
        "let pair = (x, y);",
        "let (a, b);\n(a, b) = (x, y);",
        "let (Some(a), Some(b)) = (x, y) else { return };",
        "if let (1, b) = (x, y) { f(); }",
        "let (a, b) = (x, y).into();",
        "let (a, b) = if c { (x, y) } else { (y, x) };",
        "// let (a, b) = (x, y);",
        "pairs.map(|(a, b): (u8, u8)| a + b);",
        "fn f(Path((a, b)): Path<(A, B)>) -> (A, B) {}",
        "fn f(a: &[(A, B)], b: Map<K, (A, B)>, c: &(dyn Fn(A, B) + Send), d: fn((A, B)), e: ()) {}",
    ] {
        assert_eq!(judge(&File::example("a.rs", good)), [], "{good}");
    }
}
