//! Paths of a client that runs on Windows. Everything in a cluster is Linux, where a backslash is part of a name.

use std::path::Path;

/// A path of this machine with `/` between its parts.
pub fn slashed(path: &Path) -> String {
    let text = path.to_string_lossy();
    if cfg!(windows) { text.replace('\\', "/") } else { text.into_owned() }
}

/// Whether a path begins with a drive letter, as `C:\data` does.
pub fn has_drive(text: &str) -> bool {
    matches!(text.as_bytes(), [letter, b':', ..] if letter.is_ascii_alphabetic())
}

/// Whether a path is an absolute one of Windows: on a drive, or on a network share.
pub fn is_absolute(text: &str) -> bool {
    has_drive(text) && text[2..].starts_with(['\\', '/']) || text.starts_with(r"\\")
}

/// Why Windows cannot have a file of this name, if it cannot.
pub fn check_name(name: &str) -> Result<(), &'static str> {
    let stem = name.split('.').next().unwrap_or(name).trim_end().to_ascii_uppercase();
    let port = ["COM", "LPT"].iter().find_map(|prefix| stem.strip_prefix(prefix));
    let is_port =
        port.is_some_and(|number| number.chars().count() == 1 && number.starts_with(char::is_numeric));
    if name.contains(|letter: char| letter < ' ' || r#"<>:"/\|?*"#.contains(letter)) {
        Err(r#"Windows allows none of < > : " \ | ? * in a name"#)
    } else if name.ends_with(['.', ' ']) {
        Err("Windows allows no dot or space at the end of a name")
    } else if is_port || ["CON", "PRN", "AUX", "NUL", "CONIN$", "CONOUT$"].contains(&stem.as_str()) {
        Err("on Windows that is the name of a device")
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_leads_out_of_its_directory_or_to_a_device() {
        for name in [
            r"..\x", r"C:\x", "C:x", "a:stream", "..", ".. ", "a.", "nul", "Con.txt", "com1", "LPT¹.a", "a\n",
        ] {
            assert!(check_name(name).is_err(), "{name}");
        }
        for name in [".env", "console", "com10", "a b", "größe.txt"] {
            assert_eq!(check_name(name), Ok(()), "{name}");
        }
    }

    #[test]
    fn a_volume_with_one_letter_is_no_drive_without_a_separator() {
        assert_eq!(
            [r"C:\a", "c:/a", r"\\host\share", "c:a", "/c"].map(is_absolute),
            [true, true, true, false, false]
        );
    }
}
