//! Text to instructions: directives, comments, continued lines, flags and heredocs.

use super::ParseError;

/// Longest Dockerfile, in bytes.
pub(crate) const MAX_DOCKERFILE_BYTES: usize = 4 << 20;

/// The name of an instruction.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Keyword {
    Add,
    Arg,
    Cmd,
    Copy,
    Entrypoint,
    Env,
    Expose,
    From,
    Healthcheck,
    Label,
    Maintainer,
    Onbuild,
    Run,
    Shell,
    Stopsignal,
    User,
    Volume,
    Workdir,
}

const KEYWORDS: [(&str, Keyword); 18] = [
    ("ADD", Keyword::Add),
    ("ARG", Keyword::Arg),
    ("CMD", Keyword::Cmd),
    ("COPY", Keyword::Copy),
    ("ENTRYPOINT", Keyword::Entrypoint),
    ("ENV", Keyword::Env),
    ("EXPOSE", Keyword::Expose),
    ("FROM", Keyword::From),
    ("HEALTHCHECK", Keyword::Healthcheck),
    ("LABEL", Keyword::Label),
    ("MAINTAINER", Keyword::Maintainer),
    ("ONBUILD", Keyword::Onbuild),
    ("RUN", Keyword::Run),
    ("SHELL", Keyword::Shell),
    ("STOPSIGNAL", Keyword::Stopsignal),
    ("USER", Keyword::User),
    ("VOLUME", Keyword::Volume),
    ("WORKDIR", Keyword::Workdir),
];

impl Keyword {
    pub(crate) fn name(self) -> &'static str {
        KEYWORDS.iter().find(|(_, keyword)| *keyword == self).map_or("", |(name, _)| name)
    }
}

/// A here-document: the lines after an instruction, up to a line that has only the delimiter.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Heredoc {
    /// The delimiter, without quotes.
    pub(crate) name: String,
    /// Whether variables are expanded, which they are unless the delimiter is quoted.
    pub(crate) expand: bool,
    pub(crate) content: String,
}

/// A line with the heredocs that follow it, as it stood in the file.
pub(crate) fn with_heredocs(line: &str, heredocs: &[Heredoc]) -> String {
    heredocs.iter().fold(line.to_owned(), |text, doc| format!("{text}\n{}{}", doc.content, doc.name))
}

/// One instruction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Instruction {
    pub(crate) keyword: Keyword,
    /// `--name=value`, in order; without a value, `true`.
    pub(crate) flags: Vec<(String, String)>,
    /// The arguments after the flags.
    pub(crate) text: String,
    pub(crate) heredocs: Vec<Heredoc>,
    /// The line it begins on, from 1.
    pub(crate) line: usize,
    /// The line it ends on, without its heredocs.
    pub(crate) last_line: usize,
    /// The whole instruction with its continuation lines joined, for the progress display and the history.
    pub(crate) original: String,
}

/// A parsed Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Dockerfile {
    /// The escape character: a backslash, or a backtick after ``# escape=` ``.
    pub(crate) escape: char,
    pub(crate) instructions: Vec<Instruction>,
}

/// Reads a Dockerfile.
pub(crate) fn parse(text: &str) -> Result<Dockerfile, ParseError> {
    if text.len() > MAX_DOCKERFILE_BYTES {
        return Err(ParseError::new(
            1,
            format!("the file has {} bytes, the limit is {MAX_DOCKERFILE_BYTES}", text.len()),
        ));
    }
    let text = text.trim_start_matches('\u{feff}');
    let lines: Vec<&str> = text.split('\n').map(|line| line.strip_suffix('\r').unwrap_or(line)).collect();
    let escape = escape(text)?;
    let mut reader = Lines { lines: &lines, next: 0, escape };
    let mut instructions = Vec::new();
    while let Some((line, logical)) = reader.logical() {
        let mut instruction = instruction(&logical, line, escape)?;
        instruction.last_line = reader.next;
        if matches!(instruction.keyword, Keyword::Add | Keyword::Copy | Keyword::Run | Keyword::Onbuild) {
            for (name, expand, chomp) in heredoc_words(&instruction.text, escape) {
                let content = reader.heredoc(&name, chomp).ok_or_else(|| {
                    ParseError::new(line, format!("unterminated heredoc: a line with {name} alone ends it"))
                })?;
                instruction.heredocs.push(Heredoc { name, expand, content });
            }
        }
        instructions.push(instruction);
    }
    match instructions.is_empty() {
        true => Err(ParseError::new(1, "file with no instructions")),
        false => Ok(Dockerfile { escape, instructions }),
    }
}

/// The parser directives (`# name=value`) at the top of the file. The first other line ends them.
fn directives(text: &str) -> impl Iterator<Item = (&'static str, &str)> {
    let lines = text.trim_start_matches('\u{feff}').lines().skip_while(|line| line.starts_with("#!"));
    lines.map_while(|line| {
        let (name, value) = line.trim_start().strip_prefix('#')?.split_once('=')?;
        let name = ["syntax", "escape", "check"]
            .into_iter()
            .find(|known| name.trim().eq_ignore_ascii_case(known))?;
        Some((name, value.trim()))
    })
}

/// The value of a directive. The rest of the file need not be a Dockerfile.
pub(crate) fn directive<'t>(text: &'t str, name: &str) -> Option<&'t str> {
    directives(text).find(|(known, _)| *known == name).map(|(_, value)| value)
}

/// The escape character that the `escape` directive selects.
fn escape(text: &str) -> Result<char, ParseError> {
    let mut all = (1..).zip(directives(text)).filter(|(_, (name, _))| *name == "escape").fuse();
    match (all.next(), all.next()) {
        (_, Some((line, _))) => Err(ParseError::new(line, "only one escape parser directive can be used")),
        (None | Some((_, (_, "\\"))), _) => Ok('\\'),
        (Some((_, (_, "`"))), _) => Ok('`'),
        (Some((line, (_, value))), _) => {
            Err(ParseError::new(line, format!("invalid escape token '{value}' does not match ` or \\"))
                .near(value))
        }
    }
}

struct Lines<'t> {
    lines: &'t [&'t str],
    next: usize,
    escape: char,
}

impl Lines<'_> {
    fn take(&mut self) -> Option<&str> {
        let line = self.lines.get(self.next)?;
        self.next += 1;
        Some(line)
    }

    /// The next instruction with its continuation lines joined, and the number of its first line.
    fn logical(&mut self) -> Option<(usize, String)> {
        let escape = self.escape;
        let is_nothing = |line: &str| {
            let line = line.trim_start();
            line.is_empty() || line.starts_with('#')
        };
        loop {
            let line = self.take()?;
            if is_nothing(line) {
                continue;
            }
            let (mut logical, mut more) = continued(line.trim_start(), escape);
            let number = self.next;
            while more {
                let Some(line) = self.take() else { break };
                if !is_nothing(line) {
                    let (part, goes_on) = continued(line, escape);
                    logical.push_str(&part);
                    more = goes_on;
                }
            }
            if !logical.trim().is_empty() {
                return Some((number, logical));
            }
        }
    }

    /// Reads up to the delimiter `name`; `None` if it never comes. `chomp` strips leading tabs, for `<<-`.
    fn heredoc(&mut self, name: &str, chomp: bool) -> Option<String> {
        let mut content = String::new();
        loop {
            let line = self.take()?;
            let line = if chomp { line.trim_start_matches('\t') } else { line };
            if line == name {
                return Some(content);
            }
            content.push_str(line);
            content.push('\n');
        }
    }
}

/// A line without its trailing escape character, and whether it had one. A doubled one continues nothing.
fn continued(line: &str, escape: char) -> (String, bool) {
    match line.trim_end_matches([' ', '\t']).strip_suffix(escape) {
        Some(rest) if !rest.ends_with(escape) => (rest.to_owned(), true),
        _ => (line.to_owned(), false),
    }
}

/// Parses one joined line, without its heredocs.
fn instruction(logical: &str, line: usize, escape: char) -> Result<Instruction, ParseError> {
    let logical = logical.trim();
    let (word, rest) = logical.split_once(char::is_whitespace).unwrap_or((logical, ""));
    let upper = word.to_ascii_uppercase();
    let Some((_, keyword)) = KEYWORDS.iter().find(|(name, _)| *name == upper) else {
        let near = KEYWORDS.iter().map(|(name, _)| (distance(name, &upper), *name)).min();
        let hint =
            near.filter(|(distance, _)| *distance <= 2).map(|(_, name)| format!(" (did you mean {name}?)"));
        return Err(ParseError::new(
            line,
            format!("unknown instruction: {word}{}", hint.unwrap_or_default()),
        )
        .near(word));
    };
    let (flags, text) = flags(rest.trim(), escape);
    if text.is_empty() && !matches!(keyword, Keyword::Cmd | Keyword::Entrypoint) {
        let error = match keyword {
            Keyword::From | Keyword::Maintainer | Keyword::Workdir | Keyword::User | Keyword::Stopsignal => {
                format!("{upper} requires exactly one argument")
            }
            _ => format!("{upper} requires at least one argument"),
        };
        return Err(ParseError::new(line, error));
    }
    let original = format!("{upper} {}", rest.trim());
    Ok(Instruction {
        keyword: *keyword,
        flags,
        text,
        heredocs: Vec::new(),
        line,
        last_line: line,
        original: original.trim().to_owned(),
    })
}

/// Splits leading `--flags` from the arguments. `--` ends the flags.
fn flags(text: &str, escape: char) -> (Vec<(String, String)>, String) {
    let mut flags = Vec::new();
    let mut rest = text;
    while let Some(behind) = rest.strip_prefix("--") {
        if behind.is_empty() || behind.starts_with(char::is_whitespace) {
            rest = behind.trim_start();
            break;
        }
        let end = end_of_word(rest, escape);
        let flag = unquoted(rest.get(2..end).unwrap_or_default(), escape);
        let (name, value) = flag.split_once('=').unwrap_or((&flag, "true"));
        flags.push((name.to_owned(), value.to_owned()));
        rest = rest.get(end..).unwrap_or_default().trim_start();
    }
    (flags, rest.to_owned())
}

/// Where the first word ends: at white space that is neither in quotes nor escaped.
pub(crate) fn end_of_word(text: &str, escape: char) -> usize {
    let mut quote = None;
    let mut is_escaped = false;
    for (at, letter) in text.char_indices() {
        match (quote, letter) {
            _ if is_escaped => is_escaped = false,
            (Some('\''), '\'') => quote = None,
            (Some('\''), _) => {}
            (_, letter) if letter == escape => is_escaped = true,
            (Some(open), letter) if letter == open => quote = None,
            (None, '"' | '\'') => quote = Some(letter),
            (None, letter) if letter.is_whitespace() => return at,
            _ => {}
        }
    }
    text.len()
}

/// Removes quotes and escape characters, without expanding variables.
fn unquoted(word: &str, escape: char) -> String {
    let mut plain = String::new();
    let mut quote = None;
    let mut letters = word.chars();
    while let Some(letter) = letters.next() {
        match (quote, letter) {
            (Some(open), letter) if letter == open => quote = None,
            (None, '"' | '\'') => quote = Some(letter),
            (None | Some('"'), letter) if letter == escape => plain.extend(letters.next()),
            _ => plain.push(letter),
        }
    }
    plain
}

/// Each `<<NAME` of a line: its delimiter, whether variables are expanded, and whether leading tabs are stripped.
fn heredoc_words(text: &str, escape: char) -> Vec<(String, bool, bool)> {
    let mut found = Vec::new();
    let mut rest = text;
    while !rest.is_empty() {
        let end = end_of_word(rest, escape);
        let word = rest.get(..end).unwrap_or_default();
        rest = rest.get(end..).unwrap_or_default().trim_start();
        let Some(name) = word.trim_start_matches('0').strip_prefix("<<") else { continue };
        let (name, chomp) = name.strip_prefix('-').map_or((name, false), |name| (name, true));
        let plain = unquoted(name, escape);
        if !plain.is_empty() && !name.contains('<') {
            found.push((plain.clone(), plain == name, chomp));
        }
    }
    found
}

/// The Levenshtein distance, for suggestions.
fn distance(one: &str, other: &str) -> usize {
    let other: Vec<char> = other.chars().take(20).collect();
    let mut row: Vec<usize> = (0..=other.len()).collect();
    for (index, letter) in one.chars().enumerate() {
        let mut left = index + 1;
        let mut corner = std::mem::replace(&mut row[0], left);
        for (place, wanted) in other.iter().enumerate() {
            let above = row[place + 1];
            left = (corner + usize::from(letter != *wanted)).min(left + 1).min(above + 1);
            corner = std::mem::replace(&mut row[place + 1], left);
        }
    }
    row[other.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one(text: &str) -> Instruction {
        parse(text).unwrap().instructions.remove(0)
    }

    #[test]
    fn lines_are_joined_over_comments_and_blank_lines() {
        let read = one("RUN a && \\  \n# why\n\n  b \\\n\tc\r\n");
        assert_eq!((read.text.as_str(), read.line), ("a &&   b \tc", 1));
        assert_eq!(parse("FROM a\nRUN b \\\\\nRUN c").unwrap().instructions.len(), 3, "two marks are none");
        assert_eq!(one("\u{feff}FROM a\r\n").text, "a");
    }

    #[test]
    fn directives_stand_before_everything_else() {
        let text = "# syntax = docker/dockerfile:1\n# Escape=`\nFROM a\nRUN b `\n c\\\n";
        let read = parse(text).unwrap();
        assert_eq!((directive(text, "syntax"), read.escape), (Some("docker/dockerfile:1"), '`'));
        assert_eq!(read.instructions[1].text, "b  c\\");
        assert_eq!(parse("# a comment\n# escape=`\nFROM a").unwrap().escape, '\\');
        assert!(parse("# escape=x\nFROM a").is_err());
    }

    #[test]
    fn flags_come_first_and_may_have_quotes() {
        let read = one("copy --from=build --link --chown=\"a b\" -- --odd /b");
        let flags: Vec<_> = read.flags.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();
        assert_eq!(flags, [("from", "build"), ("link", "true"), ("chown", "a b")]);
        assert_eq!(read.text, "--odd /b");
    }

    #[test]
    fn heredocs_are_read_to_their_word() {
        let text = "FROM a\nCOPY <<-one <<'two' /x/\n\ta $b\n\tone\nc\ntwo\nRUN <<EOF cat\nx\nEOF\nRUN echo \"<<EOF\" 1<<<2\n";
        let read = parse(text).unwrap().instructions;
        let content: Vec<_> = read[1].heredocs.iter().map(|doc| (doc.content.as_str(), doc.expand)).collect();
        assert_eq!(content, [("a $b\n", true), ("c\n", false)]);
        assert_eq!((read[2].heredocs[0].content.as_str(), read[3].line), ("x\n", 10));
        assert!(read[3].heredocs.is_empty());
        assert!(parse("FROM a\nRUN <<EOF\nx\n").unwrap_err().reason.contains("EOF"));
    }

    #[test]
    fn errors_name_the_line_and_what_was_meant() {
        let error = parse("FROM a\n\nRUNN b\n").unwrap_err();
        assert_eq!((error.line, error.reason.as_str()), (3, "unknown instruction: RUNN (did you mean RUN?)"));
        assert!(parse("FROM\n").unwrap_err().reason.contains("exactly one argument"));
        assert!(parse("# nothing\n").is_err());
    }

    #[test]
    fn no_text_makes_it_panic() {
        let alphabet = [
            "FROM", "RUN", "COPY", " ", "\n", "\\", "#", "--", "=", "[", "\"", "'", "é", "<<", "-", "EOF",
            "$", "{",
        ];
        let mut seed: u64 = 1;
        for _ in 0..20_000 {
            let mut text = String::new();
            for _ in 0..14 {
                seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                text.push_str(alphabet[usize::try_from(seed >> 33).unwrap_or(0) % alphabet.len()]);
            }
            let _ = parse(&text);
        }
    }

    #[test]
    fn a_hash_begins_a_comment_only_at_the_start_of_a_line() {
        assert_eq!(one("  # comment \\\nRUN echo # argument").text, "echo # argument");
    }

    #[test]
    fn an_unknown_directive_or_an_empty_line_ends_the_directives() {
        assert_eq!(directive("# unknown=1\n# syntax=a\nFROM b", "syntax"), None);
        assert_eq!(directive("\n# syntax=a\nFROM b", "syntax"), None);
        assert_eq!(directive("#!/usr/bin/env builder\n#syntax=a\nFROM b", "syntax"), Some("a"));
        assert_eq!(parse("# escape=`\n# escape=`\nFROM a").unwrap_err().line, 2);
    }

    #[test]
    fn a_heredoc_keeps_comments_blank_lines_and_continuations() {
        let script = "# comment\n\n  a \\\n EOF\nFROM b\n";
        assert_eq!(one(&format!("RUN <<EOF\n{script}EOF")).heredocs[0].content, script);
    }

    #[test]
    fn only_run_copy_add_and_onbuild_have_heredocs() {
        assert!(one("CMD cat <<EOF").heredocs.is_empty());
        assert!(one("RUN [\"cat\", \"<<EOF\"]").heredocs.is_empty());
    }
}
