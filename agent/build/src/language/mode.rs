//! Permissions as `--chmod` has them: `755`, or `u=rwX,go=rX` as chmod takes it.

/// Whether the text is one.
pub(crate) fn is_mode(text: &str) -> bool {
    number(text).is_some()
        || (!text.is_empty() && text.split(',').all(|clause| change(clause, 0, false).is_some()))
}

/// The permissions of something that had `mode`.
pub(crate) fn apply(text: &str, mode: u32, is_directory: bool) -> u32 {
    let clauses =
        || text.split(',').fold(mode, |mode, clause| change(clause, mode, is_directory).unwrap_or(mode));
    number(text).unwrap_or_else(clauses)
}

fn number(text: &str) -> Option<u32> {
    let is_octal = (3..=5).contains(&text.len()) && text.bytes().all(|byte| matches!(byte, b'0'..=b'7'));
    is_octal.then(|| u32::from_str_radix(text, 8).ok()).flatten().filter(|mode| *mode <= 0o7777)
}

/// One clause: `go-w`.
fn change(clause: &str, mode: u32, is_directory: bool) -> Option<u32> {
    let operator = clause.find(['+', '-', '='])?;
    let (who, rest) = clause.split_at(operator);
    let mut shifts = Vec::new();
    for letter in who.chars() {
        match letter {
            'u' => shifts.push(6),
            'g' => shifts.push(3),
            'o' => shifts.push(0),
            'a' => shifts.extend([6, 3, 0]),
            _ => return None,
        }
    }
    if shifts.is_empty() {
        shifts.extend([6, 3, 0]);
    }
    let mut bits = 0;
    let mut special = 0;
    let mut letters = rest.chars();
    let operator = letters.next()?;
    for letter in letters {
        match letter {
            'r' => bits |= 4,
            'w' => bits |= 2,
            'x' => bits |= 1,
            'X' if is_directory || mode & 0o111 != 0 => bits |= 1,
            'X' => {}
            's' => {
                special |= shifts
                    .iter()
                    .map(|shift| match shift {
                        6 => 0o4000,
                        3 => 0o2000,
                        _ => 0,
                    })
                    .sum::<u32>();
            }
            't' => special |= 0o1000,
            _ => return None,
        }
    }
    let spread = |bits: u32| shifts.iter().fold(0, |all, shift| all | bits << shift);
    Some(match operator {
        '+' => mode | spread(bits) | special,
        '-' => mode & !(spread(bits) | special),
        _ => mode & !spread(7) | spread(bits) | special,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_letters() {
        assert_eq!(apply("0755", 0o600, false), 0o755);
        assert_eq!(apply("u=rwX,go=rX", 0o600, false), 0o644);
        assert_eq!(apply("u=rwX,go=rX", 0o600, true), 0o755);
        assert_eq!(apply("a+x,o-r", 0o644, false), 0o751);
        assert_eq!(apply("u+s", 0o755, false), 0o4755);
        for bad in ["", "9", "888", "rw", "u=q", "b+x", "77777"] {
            assert!(!is_mode(bad), "{bad}");
        }
    }
}
