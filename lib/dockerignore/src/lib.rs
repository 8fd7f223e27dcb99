//! Which files of a context belong to a build: the patterns of `.dockerignore`, and those of `COPY --exclude`. Pure.
//!
//! The rules are Docker's. A pattern fits a path when it fits the path or a directory above it; the last pattern that fits decides;
//! one with a `!` in front takes back. `*` and `?` stand for characters of one name, `**` for any number of directories.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

/// Patterns in their order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Patterns(Vec<Pattern>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct Pattern {
    takes_back: bool,
    tokens: Vec<Token>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    Character(char),
    /// `?`
    One,
    /// `*`
    Some,
    /// `**` at the end.
    All,
    /// `**/`
    Directories,
    /// `[a-z]`, `[^a-z]`
    Class(bool, Vec<(char, char)>),
}

impl Patterns {
    /// Of the text of a file: a pattern a line, without comments and empty lines.
    pub fn parse(text: &str) -> Result<Self, PatternError> {
        Self::new(without_comments(text))
    }

    /// Of patterns one by one.
    pub fn new(patterns: impl IntoIterator<Item = impl AsRef<str>>) -> Result<Self, PatternError> {
        let mut all = Vec::new();
        for pattern in patterns {
            let whole = pattern.as_ref().trim();
            let (takes_back, text) = match whole.strip_prefix('!') {
                Some(rest) => (true, rest.trim()),
                None => (false, whole),
            };
            let clean = clean(text);
            match clean.as_str() {
                "" if takes_back => return Err("illegal exclusion pattern: \"!\"".into()),
                "" => {}
                clean => {
                    let tokens = tokens(clean).ok_or_else(|| format!("syntax error in pattern {whole:?}"))?;
                    all.push(Pattern { takes_back, tokens });
                }
            }
        }
        Ok(Self(all))
    }

    /// Whether a path is left out; it is relative, with slashes.
    #[must_use]
    pub fn exclude(&self, path: &str) -> bool {
        let mut excluded = false;
        for pattern in self.0.iter().filter(|pattern| !pattern.tokens.is_empty()) {
            if pattern.takes_back == excluded && fit(&pattern.tokens, path, true) {
                excluded = !pattern.takes_back;
            }
        }
        excluded
    }

    /// Whether something below a directory that is left out may belong to the build all the same.
    #[must_use]
    pub fn have_exceptions(&self) -> bool {
        self.0.iter().any(|pattern| pattern.takes_back)
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// The patterns of a file as they are passed on to whoever has the context: without comments and needless parts.
#[must_use]
pub fn lines(text: &str) -> Vec<String> {
    let cleaned = without_comments(text).map(str::trim).map(|line| match line.strip_prefix('!') {
        Some(rest) => format!("!{}", clean(rest.trim())),
        None => clean(line),
    });
    cleaned.filter(|line| !matches!(line.as_str(), "" | "!")).collect()
}

/// A line ends with LF, CR or both. Any may begin with a byte order mark, because files are concatenated.
fn without_comments(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.split(['\n', '\r']).map(|line| line.trim_start_matches('\u{feff}'));
    lines.filter(|line| !line.starts_with('#'))
}

/// Whether a path fits a single pattern as names in `COPY` do: as a whole.
#[must_use]
pub fn fits(pattern: &str, path: &str) -> bool {
    tokens(pattern).is_some_and(|tokens| fit(&tokens, path, false))
}

/// Without needless parts, and relative.
fn clean(text: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in text.split('/') {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => _ = parts.pop(),
            ".." if text.starts_with('/') => {}
            part => parts.push(part),
        }
    }
    parts.join("/")
}

fn tokens(pattern: &str) -> Option<Vec<Token>> {
    let mut tokens = Vec::new();
    let mut letters = pattern.chars().peekable();
    while let Some(letter) = letters.next() {
        tokens.push(match letter {
            '*' if letters.peek() == Some(&'*') => {
                while letters.next_if_eq(&'*').is_some() {}
                if letters.next_if_eq(&'/').is_some() { Token::Directories } else { Token::All }
            }
            '*' => Token::Some,
            '?' => Token::One,
            '\\' => Token::Character(letters.next()?),
            '[' => class(&mut letters)?,
            other => Token::Character(other),
        });
    }
    Some(tokens)
}

fn class(letters: &mut std::iter::Peekable<std::str::Chars<'_>>) -> Option<Token> {
    let is_negated = letters.next_if_eq(&'^').is_some();
    let mut ranges = Vec::new();
    loop {
        let mut one = || match letters.next()? {
            '\\' => letters.next().map(|letter| (letter, true)),
            letter => Some((letter, false)),
        };
        let first = match one()? {
            (']', false) if !ranges.is_empty() => return Some(Token::Class(is_negated, ranges)),
            (']' | '-', false) => return None,
            (first, _) => first,
        };
        let mut last = first;
        if letters.next_if_eq(&'-').is_some() {
            last = match letters.next()? {
                '\\' => letters.next()?,
                ']' | '-' => return None,
                letter => letter,
            };
        }
        ranges.push((first, last));
    }
}

/// All places in the pattern that a text so far can be at, letter by letter: time grows with the product of both lengths.
/// With `or_above` a directory above the path is enough.
fn fit(tokens: &[Token], text: &str, or_above: bool) -> bool {
    let mut places = vec![false; tokens.len() + 1];
    places[0] = true;
    go_on(tokens, &mut places, true);
    for letter in text.chars() {
        if or_above && letter == '/' && places[tokens.len()] {
            return true;
        }
        let mut next = vec![false; places.len()];
        for (place, token) in tokens.iter().enumerate().filter(|(place, _)| places[*place]) {
            match token {
                Token::Character(wanted) => next[place + 1] |= *wanted == letter,
                Token::One => next[place + 1] |= letter != '/',
                Token::Some => next[place] |= letter != '/',
                Token::All | Token::Directories => next[place] = true,
                Token::Class(is_negated, ranges) => {
                    let is_in = ranges.iter().any(|(first, last)| (*first..=*last).contains(&letter));
                    next[place + 1] |= letter != '/' && is_in != *is_negated;
                }
            }
        }
        places = next;
        go_on(tokens, &mut places, letter == '/');
    }
    places[tokens.len()]
}

/// What may stand for nothing is passed over; directories only where a name begins.
fn go_on(tokens: &[Token], places: &mut [bool], at_name: bool) {
    for (place, token) in tokens.iter().enumerate() {
        let may_end = match token {
            Token::Some | Token::All => true,
            Token::Directories => at_name,
            _ => false,
        };
        if places[place] && may_end {
            places[place + 1] = true;
        }
    }
}

safe_text::message_error! {
    /// A pattern that is malformed.
    PatternError
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_fit_as_the_reference_of_dockerfiles_says() {
        for (patterns, path, excluded) in [
            ("*/temp*", "somedir/temporary.txt", true),
            ("*/temp*", "somedir/subdir/temporary.txt", false),
            ("*/*/temp*", "somedir/subdir/temporary.txt", true),
            ("temp?", "tempa", true),
            ("temp?", "temp", false),
            ("**/*.go", "a.go", true),
            ("**/*.go", "a/b/c.go", true),
            ("**/*.go", "a/b/c.gob", false),
            ("foo/bar", "foo/bar/deep/file", true),
            ("/foo/bar", "foo/bar", true),
            ("foo/", "foo/x", true),
            ("*.md\n!README.md", "README.md", false),
            ("*.md\n!README.md", "NEWS.md", true),
            ("*.md\n!README*.md\nREADME-secret.md", "README-secret.md", true),
            ("*\n!src\n", "src/a/b", false),
            ("*\n!src\n", "target", true),
            ("# a comment\n\n  vendor  \n", "vendor/x", true),
            ("a/**", "a/b/c", true),
            ("a/**", "a", false),
            ("**/node_modules", "x/y/node_modules/z", true),
            ("a/**/b", "a/b", true),
            ("a/**/b", "a/x/y/b", true),
            ("a/**/b", "a/xb", false),
            ("[a-c]?[^x]", "bzy", true),
            ("[a-c]?[^x]", "bzx", false),
            (r"\*", "*", true),
            (r"\*", "a", false),
            ("./a/../b", "b", true),
            ("# why\ra\rb\r", "a", true),
            ("a\n\u{feff}b\n", "b", true),
            ("\u{feff}a\r\nb\r\n", "b", true),
        ] {
            assert_eq!(Patterns::parse(patterns).unwrap().exclude(path), excluded, "{patterns:?} {path}");
        }
    }

    #[test]
    fn patterns_are_passed_on_cleaned() {
        assert_eq!(lines("# why\n/a/./b/\n\n ! c \r\n"), ["a/b", "!c"]);
    }

    #[test]
    fn what_is_no_pattern_is_named() {
        for bad in ["[", "[a", "[]", "a\\", "!", "[-a]"] {
            assert!(Patterns::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn a_hostile_pattern_takes_no_longer_than_others() {
        let patterns = Patterns::parse(&format!("{}b", "**/*a".repeat(200))).unwrap();
        assert!(!patterns.exclude(&"a/".repeat(2000)));
    }
}
