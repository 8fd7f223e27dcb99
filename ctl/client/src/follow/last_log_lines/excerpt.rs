//! Shortens the end of a log so that its error stays: stack frames are folded, and empty lines dropped.

use crate::view::printable;

const MAX_LINE_CHARS: usize = 500;
/// So many frames in a row are shown as they are.
const UNFOLDED_FRAMES: usize = 3;

/// At most `most` lines, safe for a terminal.
pub(super) fn of(lines: &[String], most: usize) -> Vec<String> {
    let mut folded = fold(lines);
    let cut: Vec<String> = folded.drain(..folded.len().saturating_sub(most)).collect();

    // A program may print pages of details after its error.
    if let Some(error) = cut.into_iter().rfind(|line| is_error(line))
        && !folded.iter().any(|line| is_error(line))
    {
        folded.splice(..folded.len().min(2), [error, "...".to_owned()]);
    }
    folded
}

/// Whether two logs end with the same words, whatever their times and process IDs.
pub(super) fn end_alike(one: &[String], other: &[String]) -> bool {
    let ending = |lines: &[String]| -> String {
        let last = fold(lines).into_iter().rfind(|line| !is_frame(line)).unwrap_or_default();
        last.chars().filter(|letter| !letter.is_ascii_hexdigit()).collect()
    };
    ending(one) == ending(other)
}

fn fold(lines: &[String]) -> Vec<String> {
    let mut shown = Vec::new();
    let mut frames: Vec<String> = Vec::new();

    for line in lines.iter().map(|line| format!("{:.MAX_LINE_CHARS$}", printable(line).trim_end())) {
        // Python prints each frame's source below it.
        let is_source =
            line.starts_with("    ") && frames.last().is_some_and(|frame| frame.starts_with("  File \""));
        if is_frame(&line) {
            frames.push(line);
        } else if !line.is_empty() && !is_source {
            shown.extend(fold_frames(std::mem::take(&mut frames)));
            shown.push(line);
        }
    }
    shown.extend(fold_frames(frames));
    shown
}

/// Keeps both ends, since languages differ in which of them is the innermost.
fn fold_frames(mut frames: Vec<String>) -> Vec<String> {
    let count = frames.len();
    if count > UNFOLDED_FRAMES {
        frames.splice(1..count - 1, [format!("    ... {} more frames", count - 2)]);
    }
    frames
}

/// As JavaScript, Java, .NET, Python, Ruby and PHP print them.
fn is_frame(line: &str) -> bool {
    let text = line.trim_start();
    let is_indented = text.len() < line.len();
    let is_numbered = text
        .strip_prefix('#')
        .and_then(|rest| rest.split_once(' '))
        .is_some_and(|(number, _)| number.parse::<u32>().is_ok());

    is_numbered
        || is_indented && ["at ", "File \"", "from ", "... "].iter().any(|start| text.starts_with(start))
}

fn is_error(line: &str) -> bool {
    let line = line.to_ascii_lowercase();
    !is_frame(&line) && ["error", "exception", "fatal", "panic"].iter().any(|word| line.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(text: &str) -> Vec<String> {
        text.lines().map(str::to_owned).collect()
    }

    #[test]
    fn the_error_stays_above_its_frames() {
        let log =
            format!("column \"email\" already exists\n{}", "    at Parser.parse (pg.js:1)\n".repeat(300));
        let frame = "    at Parser.parse (pg.js:1)";

        assert_eq!(
            of(&lines(&log), 40),
            ["column \"email\" already exists", frame, "    ... 298 more frames", frame]
        );
    }

    #[test]
    fn a_python_traceback_loses_its_source_lines() {
        let frames = "  File \"app.py\", line 1, in main\n    main()\n    ~~~~^^\n".repeat(20);
        let shown = of(&lines(&format!("Traceback (most recent call last):\n{frames}KeyError: 'DB'")), 40);

        assert_eq!(shown.len(), 5);
        assert_eq!(shown[4], "KeyError: 'DB'");
    }

    #[test]
    fn an_error_above_pages_of_details_is_kept() {
        let log = format!("\x1b[31mError: no password\x1b[0m\n{}", "  key: value,\n".repeat(100));
        let shown = of(&lines(&log), 40);

        assert_eq!((shown.len(), &*shown[0], &*shown[1]), (40, "Error: no password", "..."));
    }

    #[test]
    fn times_make_no_difference_between_two_crashes() {
        assert!(end_alike(&lines("10:01 [7] no password"), &lines("10:02 [19] no password")));
        assert!(!end_alike(&lines("no password"), &lines("the directory is not empty")));
    }
}
