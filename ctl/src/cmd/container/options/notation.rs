//! The values of options. The notation is [`container_spec`]'s, but for what only a command line has: files of variables
//! and labels, and this process's environment.

use std::io::Read;

use container_spec::Invalid;
pub(in crate::cmd) use container_spec::notation::{duration, fields, size_or_unlimited};

use crate::error::{CommandError, Kind};

/// The error that an agent or controller would answer for the same value.
pub(in crate::cmd) fn invalid(error: &Invalid) -> CommandError {
    CommandError::new(Kind::Invalid, error.to_string())
}

/// Reads seconds or a duration; -1 is more than anybody waits for.
pub(super) fn grace(text: &str) -> Result<u32, String> {
    match text {
        "-1" => Ok(u32::MAX),
        _ => container_spec::notation::seconds(text).map_err(|why| format!("{why}; -1 never kills")),
    }
}

/// Reads `size=SIZE`, the only option of storage there is.
pub(super) fn storage(text: &str) -> Result<u64, String> {
    match text.split_once('=') {
        Some(("size", size)) => container_spec::notation::size(size).map_err(Into::into),
        _ => Err(format!("{text:?} is not known; only size=SIZE is, for example size=2g")),
    }
}

/// The lines of a file of variables or labels: blank ones and those that start with `#` are left out. Quotes and blanks at
/// the end belong to a value, as with Docker.
pub(super) fn lines_of(path: &std::path::Path) -> Result<Vec<String>, String> {
    const MAX_FILE_BYTES: u64 = 4 << 20;
    let shown = path.display();
    let mut bytes = Vec::new();
    let read =
        std::fs::File::open(path).and_then(|file| file.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes));
    if read.map_err(|error| format!("cannot read {shown}: {error}"))? as u64 > MAX_FILE_BYTES {
        return Err(format!("{shown} has more than {MAX_FILE_BYTES} bytes"));
    }
    if bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff") {
        return Err(format!("{shown} is written in UTF-16: save it as UTF-8"));
    }
    let text = String::from_utf8(bytes).map_err(|error| {
        let (whole, _) = error.as_bytes().split_at(error.utf8_error().valid_up_to());
        let line = whole.iter().filter(|byte| **byte == b'\n').count() + 1;
        format!("{shown} is not valid UTF-8: see line {line}")
    })?;
    let text = text.strip_prefix('\u{feff}').unwrap_or(&text);
    // Some programs end lines with carriage returns alone; Windows' last one may be cut in half.
    let end = if text.contains('\n') { '\n' } else { '\r' };
    let lines = text.split(end).map(|line| line.strip_suffix('\r').unwrap_or(line).trim_start());
    Ok(lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned).collect())
}

/// The name in a line of such a file.
pub(super) fn name_in(line: &str) -> Result<&str, String> {
    let name = line.split('=').next().unwrap_or_default();
    if let Some(rest) = line.strip_prefix("export ") {
        return Err(format!("{line:?} is for a shell; expected {:?}", rest.trim_start()));
    }
    if name.is_empty() || name.contains(char::is_whitespace) {
        return Err(format!("{line:?} has no name without blanks; expected NAME=VALUE"));
    }
    Ok(name)
}

/// Reads `NAME=VALUE`, or `NAME` alone, which takes its value from here. Where it has none, the name goes on alone: the
/// container does not have it then, whatever its image says.
pub(in crate::cmd) fn env(text: &str) -> Result<String, String> {
    match (text.split_once('='), std::env::var(text)) {
        (Some(("", _)), _) => Err(format!("{text:?} has no name; expected NAME=VALUE")),
        (None, Ok(value)) => Ok(format!("{text}={value}")),
        (None, Err(_)) if text.is_empty() => Err("it is empty; expected NAME=VALUE".to_owned()),
        _ => Ok(text.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_without_a_value_takes_it_from_here_or_is_taken_away() {
        assert_eq!(env("A=b=c"), Ok("A=b=c".to_owned()));
        assert!(env("PATH").is_ok_and(|entry| entry.starts_with("PATH=/")));
        assert_eq!(env("NO_SUCH_VARIABLE_HERE"), Ok("NO_SUCH_VARIABLE_HERE".to_owned()));
        assert!(env("=x").is_err() && env("").is_err());
    }

    #[test]
    fn storage_has_a_size_and_nothing_else() {
        assert_eq!(storage("size=2g"), Ok(2 << 30));
        assert!(storage("size=").is_err() && storage("dm.basesize=1g").is_err() && storage("2g").is_err());
    }

    #[test]
    fn a_grace_period_may_have_no_end() {
        assert_eq!((grace("7"), grace("-1")), (Ok(7), Ok(u32::MAX)));
        assert!(grace("-2").is_err() && grace("").is_err() && grace("1x").is_err());
    }

    #[test]
    fn files_are_read_as_people_and_windows_save_them() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |bytes: &[u8]| {
            std::fs::write(file.path(), bytes).unwrap();
            lines_of(file.path())
        };
        let expected = Ok(vec!["A=1".to_owned(), "B=x y ".to_owned(), "C=\"q\"".to_owned()]);
        let text = "\u{feff}# comment\nA=1\n\n  B=x y \nC=\"q\"";
        assert_eq!(read(text.as_bytes()), expected);
        assert_eq!(read(text.replace('\n', "\r\n").as_bytes()), expected);
        assert_eq!(read(format!("{text}\r").as_bytes()), expected);
        assert_eq!(read(text.replace('\n', "\r").as_bytes()), expected);
        assert!(read(b"\xff\xfeA\0=\x001\0").unwrap_err().contains("UTF-16"));
        assert!(read(b"A=1\nB=\xe4\n").unwrap_err().contains("line 2"));
        assert!(lines_of(std::path::Path::new("/no/such/file")).is_err());
    }

    #[test]
    fn a_line_of_a_file_has_a_name_without_blanks() {
        assert_eq!((name_in("A=b c"), name_in("A")), (Ok("A"), Ok("A")));
        assert!(name_in("export A=b").unwrap_err().ends_with("expected \"A=b\""));
        assert!(name_in("a b=c").is_err() && name_in("=c").is_err() && name_in("a = b").is_err());
    }
}
