//! The output of an interactive program, read as it comes, so that a test can wait for it before it types.

use std::io::{Read, Write};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread::JoinHandle;

use parking_lot::Mutex;

use crate::wait::{self, SOON};

/// What a child has written to its standard output so far.
#[derive(Debug)]
pub struct Screen {
    shown: Arc<Mutex<Vec<u8>>>,
    reader: JoinHandle<()>,
}

impl Screen {
    /// Takes the child's standard output.
    ///
    /// # Panics
    /// When that is not piped.
    pub fn of(child: &mut Child) -> Self {
        let mut stdout = child.stdout.take().expect("stdout is piped");
        let shown = Arc::new(Mutex::new(Vec::new()));
        let for_reader = Arc::clone(&shown);
        let reader = std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(count @ 1..) = stdout.read(&mut buffer) {
                for_reader.lock().extend_from_slice(&buffer[..count]);
            }
        });
        Self { shown, reader }
    }

    /// Whether `text` is among the bytes from the offset `from` on; returns the offset of their end.
    ///
    /// # Errors
    /// With all output so far.
    pub fn shows(&self, text: &str, from: usize) -> Result<usize, String> {
        let shown = self.shown.lock();
        if String::from_utf8_lossy(&shown[from..]).contains(text) {
            Ok(shown.len())
        } else {
            Err(String::from_utf8_lossy(&shown).into_owned())
        }
    }

    /// Waits for the end of the output and returns all of it.
    ///
    /// # Panics
    /// When reading has panicked.
    pub fn end(self) -> String {
        self.reader.join().expect("reading does not panic");
        String::from_utf8_lossy(&self.shown.lock()).into_owned()
    }
}

/// Runs a command; for each step, waits for its text and then types its keys. Returns the exit code and all output.
///
/// # Panics
/// When the command cannot be started, or a text does not appear.
#[track_caller]
pub fn converse(command: &mut Command, steps: &[(&str, &[u8])]) -> (i32, String) {
    let spawned = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
    let mut child = spawned.unwrap_or_else(|error| panic!("cannot start {command:?}: {error}"));
    let mut stdin = child.stdin.take().expect("stdin is piped");
    let screen = Screen::of(&mut child);
    let mut from = 0;
    for (text, keys) in steps {
        if !text.is_empty() {
            from = wait::until(&format!("{text:?} appears"), SOON, || screen.shows(text, from));
        }
        stdin.write_all(keys).expect("it reads its input");
    }
    let status = child.wait().expect("it is our child");
    drop(stdin);
    (status.code().unwrap_or(-1), screen.end())
}
