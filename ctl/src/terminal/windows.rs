//! The size and the raw mode of a console on Windows.

use crossterm_winapi::{ConsoleMode, Handle, ScreenBuffer};

/// The console handles Ctrl-C, collects whole lines, and shows what is typed.
const COOKED_INPUT: u32 = 0x1 | 0x2 | 0x4;
/// Keys such as the arrows arrive as escape sequences.
const VIRTUAL_TERMINAL_INPUT: u32 = 0x200;
/// Escape sequences in the output are obeyed, and a line feed does not return the cursor.
const VIRTUAL_TERMINAL_OUTPUT: u32 = 0x4 | 0x8;

/// Rows and columns of the console's window, if there is one.
pub fn size() -> Option<(u16, u16)> {
    let window = ScreenBuffer::current().and_then(|screen| screen.info()).ok()?.terminal_window();
    let length = |first: i16, last: i16| u16::try_from(last - first + 1).ok();
    length(window.top, window.bottom).zip(length(window.left, window.right))
}

/// Raw mode of the console; dropping it restores what was there.
#[derive(Debug)]
pub struct RawMode {
    input_before: u32,
    output_before: u32,
}

fn input() -> std::io::Result<ConsoleMode> {
    Handle::current_in_handle().map(ConsoleMode::from)
}

impl RawMode {
    /// Switches to raw mode.
    pub fn enter() -> std::io::Result<Self> {
        let output = ConsoleMode::new()?;
        let raw = Self { input_before: input()?.mode()?, output_before: output.mode()? };
        input()?.set_mode(raw.input_before & !COOKED_INPUT | VIRTUAL_TERMINAL_INPUT)?;
        output.set_mode(raw.output_before | VIRTUAL_TERMINAL_OUTPUT)?;
        Ok(raw)
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        // Nothing is left to do when the console has gone away.
        let _ = input().and_then(|input| input.set_mode(self.input_before));
        let _ = ConsoleMode::new().and_then(|output| output.set_mode(self.output_before));
    }
}
