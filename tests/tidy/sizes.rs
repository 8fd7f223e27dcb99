//! How large a file may be. Functions are clippy's business (`too_many_lines`).

use crate::tree::{File, Violation};

const MAX_FILE_LINES: usize = 700;

/// Refuses files over 700 lines.
pub(crate) fn judge(file: &File) -> Vec<Violation> {
    let lines = file.text.lines().count();
    if lines <= MAX_FILE_LINES {
        return Vec::new();
    }
    vec![file.violation(1, format!("{lines} lines; the limit is {MAX_FILE_LINES}: split it by its jobs"))]
}

#[test]
fn long_files_are_found() {
    assert!(judge(&File::example("a.rs", &"// x\n".repeat(MAX_FILE_LINES))).is_empty());
    assert_eq!(judge(&File::example("a.rs", &"// x\n".repeat(MAX_FILE_LINES + 1))).len(), 1);
}
