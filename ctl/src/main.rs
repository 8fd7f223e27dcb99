//! `ctl`, the client of Roadstead: parse, run, report, exit. Everything else is
//! in the library beside this file.

use std::io::Write as _;
use std::process::ExitCode;

fn main() -> ExitCode {
    // Answered here and not by the grammar, so that a new commit does not recompile the library.
    if std::env::args_os().nth(1).is_some_and(|argument| argument == "--version") {
        let written = writeln!(std::io::stdout(), "ctl {}", version::with_commit!());
        return if written.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE };
    }
    ctl::run()
}
