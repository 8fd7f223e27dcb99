//! The user's terminal: raw mode for as long as a guard lives, its size, and
//! whether there is one.

#[cfg_attr(unix, path = "terminal/unix.rs")]
#[cfg_attr(windows, path = "terminal/windows.rs")]
mod mode;

use std::io::{BufRead, IsTerminal, Write};

pub use self::mode::{RawMode, size};
use crate::error::{CommandError, Kind};

/// Whether standard input is a terminal.
pub fn stdin_is_terminal() -> bool {
    std::io::stdin().is_terminal()
}

/// Whether somebody types the input and reads the output.
pub fn is_interactive() -> bool {
    stdin_is_terminal() && std::io::stdout().is_terminal()
}

/// Makes sure that there is a terminal if a program's terminal is to get what is typed here. One that only shows what it
/// writes needs none: many a program writes otherwise to a terminal, and is to do so where nobody sits before one.
pub fn needed_for(typing: bool) -> Result<(), CommandError> {
    if !typing || stdin_is_terminal() {
        return Ok(());
    }
    // Docker's words first: scripts look for them.
    Err(CommandError::new(Kind::Usage, "the input device is not a TTY: standard input is not a terminal")
        .hint("leave out --tty (-t) to send it a file or a pipe, or --interactive (-i) to send it nothing"))
}

/// Asks the user, who must answer y or yes.
pub fn confirm(question: &str) -> Result<bool, CommandError> {
    if !stdin_is_terminal() {
        return Err(CommandError::new(Kind::Usage, "cannot prompt: standard input is not a terminal")
            .hint("use --force (-f) to skip the confirmation"));
    }
    Ok(agrees(question, Enter::No))
}

/// What Enter alone answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Enter {
    /// For what the user has asked for.
    Yes,
    /// For what may be a mistake.
    No,
}

/// Asks a question whose answer is yes or no. Without a terminal it is no.
pub fn agrees(question: &str, enter: Enter) -> bool {
    let choices = if enter == Enter::Yes { "[Y/n]" } else { "[y/N]" };
    if prompt(&format!("{question} {choices} ")).is_err() {
        return false;
    }

    let mut answer = String::new();
    // Ctrl-D is not Enter.
    let is_answered = std::io::stdin().read_line(&mut answer).is_ok_and(|bytes| bytes > 0);
    match answer.trim().to_ascii_lowercase().as_str() {
        "y" | "yes" => true,
        "" => is_answered && enter == Enter::Yes,
        _ => false,
    }
}

/// Asks the user for a line.
pub fn ask(question: &str) -> Result<String, CommandError> {
    prompt(question)?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer).map_err(|_| nobody())?;
    Ok(answer.trim_end_matches(['\r', '\n']).to_owned())
}

/// Asks the user for a line that nobody else is to see.
pub fn ask_secretly(question: &str) -> Result<String, CommandError> {
    prompt(question)?;
    // In raw mode Ctrl-C is a character, so that the terminal is never left without an echo.
    let read = RawMode::enter().and_then(|_raw| secret_line(std::io::stdin().lock()));
    let _ = std::io::stderr().write_all(b"\r\n");
    read.map_err(|_| nobody())?.ok_or_else(|| CommandError::new(Kind::Usage, "given up"))
}

fn prompt(question: &str) -> Result<(), CommandError> {
    if !stdin_is_terminal() {
        return Err(nobody());
    }
    let mut stderr = std::io::stderr();
    // Without a question there is no answer either.
    let _ = write!(stderr, "{question}").and_then(|()| stderr.flush());
    Ok(())
}

fn nobody() -> CommandError {
    CommandError::new(Kind::Usage, "cannot prompt: standard input is not a terminal")
        .hint("give --username, and the password on standard input with --password-stdin")
}

/// Reads to the end of a line, with backspace and Ctrl-U as people know them; `None` for Ctrl-C, and for Ctrl-D at
/// its beginning.
fn secret_line(input: impl BufRead) -> std::io::Result<Option<String>> {
    let mut line = Vec::new();
    for byte in input.bytes() {
        match byte? {
            b'\r' | b'\n' => break,
            0x03 => return Ok(None),
            0x04 if line.is_empty() => return Ok(None),
            0x04 => break,
            0x15 => line.clear(),
            0x08 | 0x7f => {
                // Of a character of several bytes all go.
                while line.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {}
            }
            byte => line.push(byte),
        }
    }
    let line = String::from_utf8(line);
    line.map(Some).map_err(|_| std::io::Error::from(std::io::ErrorKind::InvalidData))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_line_is_edited_as_people_know_it() {
        let read = |text: &str| secret_line(text.as_bytes()).unwrap();
        assert_eq!(read("secret\rmore").as_deref(), Some("secret"));
        assert_eq!(read("wro\u{7f}\u{7f}\u{7f}right\n").as_deref(), Some("right"));
        assert_eq!(read("aß\u{8}b\r").as_deref(), Some("ab"));
        assert_eq!(read("all wrong\u{15}ok\r").as_deref(), Some("ok"));
        assert_eq!(read("half\u{3}"), None);
        assert_eq!(read("\u{4}"), None);
        assert_eq!(read("ended\u{4}x").as_deref(), Some("ended"));
    }
}
