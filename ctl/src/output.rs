//! The terminal. Data goes to stdout, everything else to stderr; colour only
//! where a terminal is, and never as the only carrier of a meaning.

pub mod build;
pub mod events;
pub(crate) mod flag;
pub mod progress;
pub mod shape;
pub mod transfer;

use std::io::{ErrorKind, IsTerminal, Write};
use std::sync::OnceLock;

use comfy_table::{Table, presets};
pub use ctl_client::view::{self as rows, Row, time};
use serde::Serialize;

use crate::error::{CommandError, Kind};

/// Why some of the data could not be written, as on a full disk.
static LOST: OnceLock<String> = OnceLock::new();

/// How data is printed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Format {
    /// Human-readable table
    Table,
    /// Machine-readable JSON
    Json,
}

/// Prints a list of objects.
pub fn list<R: Row>(format: Format, rows: &[R]) {
    match format {
        Format::Json => json(&rows),
        Format::Table => line(&table(rows)),
    }
}

/// A list of objects as columns, headings first, without a line feed at its end.
pub fn table<R: Row>(rows: &[R]) -> String {
    let mut table = Table::new();
    table.load_style(presets::NOTHING).set_header(R::headings());
    for column in table.column_iter_mut() {
        column.set_padding((0, 3));
    }
    for row in rows {
        table.add_row(row.cells().iter().map(|cell| rows::printable(cell)));
    }
    table.lines().map(|line| line.trim_end().to_owned()).collect::<Vec<_>>().join("\n")
}

/// Prints a value as JSON.
pub fn json<T: Serialize>(value: &T) {
    match serde_json::to_string_pretty(value) {
        Ok(text) => line(&escape_controls(&text)),
        Err(error) => note(&format!("cannot print as JSON: {error}")),
    }
}

/// The same JSON with the control characters escaped that JSON allows in strings, but terminals obey.
pub fn escape_controls(json: &str) -> String {
    let mut escaped = String::with_capacity(json.len());
    for letter in json.chars() {
        match letter {
            '\u{7f}'..='\u{9f}' => escaped.push_str(&format!("\\u{:04x}", u32::from(letter))),
            _ => escaped.push(letter),
        }
    }
    escaped
}

/// Prints the result of a change: a line of text, or a value as JSON.
pub fn result<T: Serialize>(format: Format, text: &str, value: &T) {
    match format {
        Format::Json => json(value),
        Format::Table => line(&rows::printable(text)),
    }
}

/// As [`result`], for a text of several lines. A line break within one of them is users' text, and is not obeyed.
pub fn result_lines<T: Serialize>(format: Format, lines: &[impl AsRef<str>], value: &T) {
    match format {
        Format::Json => json(value),
        Format::Table => {
            for text in lines {
                line(&rows::printable(text.as_ref()));
            }
        }
    }
}

/// Prints a line of data. That nobody reads on is no error of ours; whatever else keeps data back, [`lost`] tells.
pub fn line(text: &str) {
    // A failure is recorded for `lost`.
    let _ = record_failure(writeln!(std::io::stdout(), "{text}"));
}

/// The error of a command whose data did not all arrive.
pub fn lost() -> Option<CommandError> {
    let why = LOST.get()?;
    Some(CommandError::new(Kind::Environment, format!("cannot write all of the output: {why}")))
}

fn record_failure(outcome: std::io::Result<()>) -> std::io::Result<()> {
    outcome.inspect_err(|error| {
        if error.kind() != ErrorKind::BrokenPipe {
            // The first is the cause of the others.
            LOST.get_or_init(|| error.to_string());
        }
    })
}

/// Whether it is a terminal that can be drawn on, not only written to line by line.
pub fn is_drawable(stream: &impl IsTerminal) -> bool {
    stream.is_terminal() && std::env::var_os("TERM").is_none_or(|term| term != "dumb")
}

/// Whether it shows colours, and the user wants them: see no-color.org.
pub fn is_coloured(stream: &impl IsTerminal) -> bool {
    is_drawable(stream) && std::env::var_os("NO_COLOR").is_none_or(|wish| wish.is_empty())
}

/// The exit code of a program whose reader has gone: that of SIGPIPE, in a shell.
pub const READER_GONE: u8 = 141;

/// Writes bytes of data as they are.
pub fn bytes(data: &[u8], stderr: bool) -> std::io::Result<()> {
    let write = |out: &mut dyn Write| out.write_all(data).and_then(|()| out.flush());
    record_failure(if stderr { write(&mut std::io::stderr()) } else { write(&mut std::io::stdout()) })
}

/// Tells the user something that is not data.
pub fn note(text: &str) {
    let _ = writeln!(std::io::stderr(), "{text}");
}

/// Tells the user what was done otherwise than one may think.
pub fn warnings(warnings: &[String]) {
    warnings.iter().for_each(|warning| note(&format!("warning: {warning}")));
}

/// Reports a command line that makes no sense.
pub fn misread(error: &clap::Error) {
    let mut stderr = std::io::stderr();
    let text = error.render();
    let text = if is_coloured(&stderr) { text.ansi().to_string() } else { text.to_string() };
    // What the standard library says of a number.
    let text = text.replace("invalid digit found in string", "expected a whole number");
    let _ = write!(stderr, "{text}");
}

/// Reports a failed command: what failed, then what to do next.
pub fn fail(error: &CommandError) {
    let mut stderr = std::io::stderr();
    let label = if is_coloured(&stderr) { "\x1b[1;31merror:\x1b[0m" } else { "error:" };
    let _ = writeln!(stderr, "{label} {error}");
    for hint in &error.hints {
        let _ = writeln!(stderr, "  {hint}");
    }
}
