//! Variables in words: `$name`, `${name:-else}` and the other forms of Dockerfiles, quotes and escaped characters.

use dockerignore::fits;

/// How deep substitutions may nest, as in `${a:-${b:-c}}`.
const MAX_DEPTH: usize = 30;
/// The longest result of expanding one word.
const MAX_WORD_BYTES: usize = 1 << 20;

/// Looks up a variable; `None` if it is unset.
pub(crate) type Values<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Expands the variables of one word and removes its quotes.
pub(crate) fn expand(word: &str, escape: char, values: Values<'_>) -> Result<String, String> {
    let mut reader = Reader { letters: word.chars().collect(), at: 0, escape, values };
    let (text, _) = reader.read(None, 0)?;
    Ok(text)
}

/// Expands the variables of a heredoc. Quotes have no meaning in it.
///
/// # Errors
/// As [`expand`].
pub(crate) fn expand_text(text: &str, escape: char, values: Values<'_>) -> Result<String, String> {
    let mut reader = Reader { letters: text.chars().collect(), at: 0, escape, values };
    let mut text = String::new();
    while let Some(letter) = reader.next() {
        match (letter, reader.peek()) {
            _ if text.len() > super::lines::MAX_DOCKERFILE_BYTES => {
                return Err("a heredoc expands beyond the size limit of a Dockerfile".to_owned());
            }
            ('$', _) => text.push_str(&reader.variable(0)?),
            (_, Some(next)) if letter == escape && (next == '$' || next == escape) => {
                text.extend(reader.next());
            }
            _ => text.push(letter),
        }
    }
    Ok(text)
}

/// Expands text into words. As in a shell, the value of an unquoted variable is split too.
///
/// # Errors
/// As [`expand`].
pub(crate) fn expand_words(text: &str, escape: char, values: Values<'_>) -> Result<Vec<String>, String> {
    let mut words = Vec::new();
    for word in split_words(text, escape) {
        let expanded = expand(word, escape, values)?;
        if word.contains(['"', '\'']) || !word.contains('$') {
            words.push(expanded);
        } else {
            words.extend(expanded.split_whitespace().map(str::to_owned));
        }
    }
    Ok(words)
}

/// The words of a text as they are written, with their quotes and variables.
pub(super) fn split_words(text: &str, escape: char) -> Vec<&str> {
    let mut words = Vec::new();
    let mut rest = text.trim_start();
    while !rest.is_empty() {
        let end = super::lines::end_of_word(rest, escape);
        words.push(rest.get(..end).unwrap_or_default());
        rest = rest.get(end..).unwrap_or_default().trim_start();
    }
    words
}

/// The value of a boolean flag such as `--link=false`.
pub(super) fn boolean(name: &str, value: &str) -> Result<bool, String> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(format!("expecting boolean value for flag {name}, not: {value}")),
    }
}

struct Reader<'a> {
    letters: Vec<char>,
    at: usize,
    escape: char,
    values: Values<'a>,
}

impl Reader<'_> {
    fn next(&mut self) -> Option<char> {
        let letter = self.letters.get(self.at).copied();
        self.at += usize::from(letter.is_some());
        letter
    }

    fn peek(&self) -> Option<char> {
        self.letters.get(self.at).copied()
    }

    /// Expands up to `stop` or the end. Returns the text, and the same as a glob in which quoted parts are escaped.
    fn read(&mut self, stop: Option<char>, depth: usize) -> Result<(String, String), String> {
        if depth > MAX_DEPTH {
            return Err(format!("variables are nested more than {MAX_DEPTH} deep"));
        }
        let mut text = String::new();
        let mut pattern = String::new();
        while let Some(letter) = self.next() {
            if text.len() > MAX_WORD_BYTES {
                return Err(format!("a word expands to more than {MAX_WORD_BYTES} bytes"));
            }
            match letter {
                letter if Some(letter) == stop => return Ok((text, pattern)),
                '\'' => {
                    let quoted = self.single()?;
                    pattern.push_str(&literal(&quoted));
                    text.push_str(&quoted);
                }
                '"' => {
                    let quoted = self.double(depth)?;
                    pattern.push_str(&literal(&quoted));
                    text.push_str(&quoted);
                }
                '$' => {
                    let value = self.variable(depth)?;
                    text.push_str(&value);
                    pattern.push_str(&value);
                }
                letter if letter == self.escape => {
                    if let Some(next) = self.next() {
                        text.push(next);
                        pattern.extend(['\\', next]);
                    }
                }
                letter => {
                    text.push(letter);
                    pattern.push(letter);
                }
            }
        }
        match stop {
            None => Ok((text, pattern)),
            Some(stop) => Err(format!("unexpected end of statement while looking for matching '{stop}'")),
        }
    }

    /// Reads to the closing single quote; nothing inside is special.
    fn single(&mut self) -> Result<String, String> {
        let mut text = String::new();
        while let Some(letter) = self.next() {
            if letter == '\'' {
                return Ok(text);
            }
            text.push(letter);
        }
        Err("unexpected end of statement while looking for matching single-quote".to_owned())
    }

    /// Reads to the closing double quote, expanding variables.
    fn double(&mut self, depth: usize) -> Result<String, String> {
        let mut text = String::new();
        while let Some(letter) = self.next() {
            match letter {
                '"' => return Ok(text),
                '$' => text.push_str(&self.variable(depth)?),
                letter if letter == self.escape => match self.next() {
                    Some(next) if next == '"' || next == '$' || next == self.escape => text.push(next),
                    Some(next) => text.extend([letter, next]),
                    None => break,
                },
                letter => text.push(letter),
            }
        }
        Err("unexpected end of statement while looking for matching double-quote".to_owned())
    }

    /// Expands the substitution after a `$`.
    fn variable(&mut self, depth: usize) -> Result<String, String> {
        if self.peek() != Some('{') {
            let name = self.name();
            return Ok(if name.is_empty() {
                "$".to_owned()
            } else {
                (self.values)(&name).unwrap_or_default()
            });
        }
        self.at += 1;
        let name = self.name();
        if name.is_empty() {
            return Err("bad substitution: a variable has no name".to_owned());
        }
        let value = (self.values)(&name);
        match self.next() {
            Some('}') => Ok(value.unwrap_or_default()),
            Some(':') => {
                let operator = self.next();
                let (word, _) = self.read(Some('}'), depth + 1)?;
                choose(&name, value.filter(|value| !value.is_empty()), operator, word, true)
            }
            Some(operator @ ('+' | '-' | '?')) => {
                let (word, _) = self.read(Some('}'), depth + 1)?;
                choose(&name, value, Some(operator), word, false)
            }
            Some(side @ ('#' | '%')) => {
                let is_greedy = self.peek() == Some(side);
                self.at += usize::from(is_greedy);
                let (_, pattern) = self.read(Some('}'), depth + 1)?;
                Ok(trim(&value.unwrap_or_default(), &pattern, side == '#', is_greedy))
            }
            Some('/') => {
                let everywhere = self.peek() == Some('/');
                self.at += usize::from(everywhere);
                let (_, pattern) = self.read(Some('/'), depth + 1)?;
                let (with, _) = self.read(Some('}'), depth + 1)?;
                Ok(replace(&value.unwrap_or_default(), &pattern, &with, everywhere))
            }
            Some(other) => Err(format!("unsupported modifier ({other}) in substitution")),
            None => Err("syntax error: missing '}'".to_owned()),
        }
    }

    fn name(&mut self) -> String {
        let mut name = String::new();
        match self.peek() {
            Some(first) if first.is_ascii_digit() => {
                while let Some(digit) = self.peek().filter(char::is_ascii_digit) {
                    name.push(digit);
                    self.at += 1;
                }
            }
            Some(special @ ('@' | '*' | '#')) => {
                name.push(special);
                self.at += 1;
            }
            _ => {
                while let Some(letter) =
                    self.peek().filter(|letter| letter.is_ascii_alphanumeric() || *letter == '_')
                {
                    name.push(letter);
                    self.at += 1;
                }
            }
        }
        name
    }
}

/// Escapes text so that a glob matches it literally.
fn literal(text: &str) -> String {
    text.chars().flat_map(|letter| ['\\', letter]).collect()
}

/// `${a-x}`, `${a+x}` and `${a?x}`. With a colon the caller passes an empty value as unset.
fn choose(
    name: &str,
    value: Option<String>,
    operator: Option<char>,
    word: String,
    has_colon: bool,
) -> Result<String, String> {
    match (operator, value) {
        (Some('-'), value) => Ok(value.unwrap_or(word)),
        (Some('+'), value) => Ok(value.map(|_| word).unwrap_or_default()),
        (Some('?'), Some(value)) => Ok(value),
        (Some('?'), None) if !word.is_empty() => Err(format!("{name}: {word}")),
        (Some('?'), None) if has_colon => Err(format!("{name}: not allowed to be unset or empty")),
        (Some('?'), None) => Err(format!("{name}: not allowed to be unset")),
        (other, _) => Err(format!("unsupported modifier ({}) in substitution", other.unwrap_or(' '))),
    }
}

/// The offsets of all character boundaries, the end included.
fn boundaries(text: &str) -> Vec<usize> {
    text.char_indices().map(|(at, _)| at).chain([text.len()]).collect()
}

/// `${a#x}`, `${a##x}`, `${a%x}` and `${a%%x}`: removes the shortest or longest matching prefix or suffix.
fn trim(value: &str, pattern: &str, at_start: bool, is_greedy: bool) -> String {
    let mut cuts = boundaries(value);
    if at_start == is_greedy {
        cuts.reverse();
    }
    let cut = cuts.into_iter().find(|cut| {
        let (first, last) = value.split_at(*cut);
        matches_glob(pattern, if at_start { first } else { last })
    });
    match cut.map(|cut| value.split_at(cut)) {
        Some((first, last)) => (if at_start { last } else { first }).to_owned(),
        None => value.to_owned(),
    }
}

/// `${a/x/y}` and `${a//x/y}`: replaces the first match or all, each as long as possible.
fn replace(value: &str, pattern: &str, with: &str, everywhere: bool) -> String {
    let mut done = String::new();
    let mut rest = value;
    'parts: while !rest.is_empty() {
        for start in boundaries(rest) {
            let tail = rest.get(start..).unwrap_or_default();
            let end = boundaries(tail)
                .into_iter()
                .rev()
                .find(|end| *end > 0 && matches_glob(pattern, &tail[..*end]));
            if let Some(end) = end {
                done.push_str(&rest[..start]);
                done.push_str(with);
                rest = &tail[end..];
                if everywhere {
                    continue 'parts;
                }
                break 'parts;
            }
        }
        break;
    }
    done + rest
}

fn matches_glob(pattern: &str, text: &str) -> bool {
    // In a shell pattern `*` matches slashes too, so they are hidden from the path matcher.
    let plain = |text: &str| text.replace('/', "\u{0}");
    fits(&plain(pattern), &plain(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(name: &str) -> Option<String> {
        let known = [("a", "one"), ("empty", ""), ("path", "/usr/lib/x.tar.gz"), ("two", "x y"), ("_1", "u")];
        known.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
    }

    #[test]
    fn every_form_of_the_reference() {
        for (word, expected) in [
            ("$a-${a}", "one-one"),
            ("$unset.", "."),
            ("${unset:-x}${empty:-y}${empty-z}", "xy"),
            ("${a:+x}${empty:+y}${empty+z}", "xz"),
            ("${unset:-${a:+in$a}}", "inone"),
            ("'$a'\"$a\"\\$a", "$aone$a"),
            ("\"a\\\"b\\c\"", "a\"b\\c"),
            ("$", "$"),
            ("$_1 cent", "u cent"),
            ("${path##*/}", "x.tar.gz"),
            ("${path#*/}", "usr/lib/x.tar.gz"),
            ("${path%.*}", "/usr/lib/x.tar"),
            ("${path%%.*}", "/usr/lib/x"),
            ("${path/lib/bin}", "/usr/bin/x.tar.gz"),
            ("${path//[.\\/]/-}", "-usr-lib-x-tar-gz"),
            ("${a?must}", "one"),
        ] {
            assert_eq!(expand(word, '\\', &value).as_deref(), Ok(expected), "{word}");
        }
        assert_eq!(expand("C:`$a\\$a", '`', &value).as_deref(), Ok("C:$a\\one"));
    }

    #[test]
    fn what_is_open_or_has_to_be_set_is_told() {
        for (word, reason) in [
            ("'a", "single-quote"),
            ("\"a", "double-quote"),
            ("${a", "missing '}'"),
            ("${a:-b", "'}'"),
            ("${}", "no name"),
            ("${unset:?say it}", "unset: say it"),
            ("${empty:?}", "empty: not allowed"),
            ("${a!b}", "modifier"),
        ] {
            let error = expand(word, '\\', &value).unwrap_err();
            assert!(error.contains(reason), "{word}: {error}");
        }
        assert!(expand(&"${a:+".repeat(100), '\\', &value).is_err());
    }

    #[test]
    fn values_are_split_unless_they_are_quoted() {
        let words = |text| expand_words(text, '\\', &value).unwrap();
        assert_eq!(words(" $two \"$two\" a\\ b "), ["x", "y", "x y", "a b"]);
        assert!(words("$unset").is_empty());
    }

    #[test]
    fn a_value_is_not_expanded_or_unquoted_again() {
        let values = |_: &str| Some("'$b' \\n".to_owned());
        assert_eq!(expand("$a", '\\', &values).unwrap(), "'$b' \\n");
    }

    #[test]
    fn a_quoted_pattern_matches_literally() {
        assert_eq!(expand("${path#'*'/}", '\\', &value).unwrap(), "/usr/lib/x.tar.gz");
    }

    #[test]
    fn a_heredoc_keeps_its_quotes_and_backslashes() {
        let text = "say \"$a\" '${a}' \\$a \\n\n";
        assert_eq!(expand_text(text, '\\', &value).unwrap(), "say \"one\" 'one' $a \\n\n");
    }
}
