//! The value of `--chmod`: octal like `755`, or symbolic like `u=rwX,go=rX` as POSIX defines it for chmod.

const OPERATORS: [char; 3] = ['+', '-', '='];

/// Whether the text is a valid mode.
pub(crate) fn is_mode(text: &str) -> bool {
    evaluate(text, 0, false).is_some()
}

/// The new permissions of a file that had `mode`. Invalid text changes nothing.
pub(crate) fn apply(text: &str, mode: u32, is_directory: bool) -> u32 {
    evaluate(text, mode, is_directory).unwrap_or(mode)
}

fn evaluate(text: &str, mode: u32, is_directory: bool) -> Option<u32> {
    if text.starts_with(|first: char| first.is_ascii_digit()) {
        return u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o7777);
    }
    text.split(',').try_fold(mode, |mode, clause| apply_clause(clause, mode, is_directory))
}

/// One clause, such as `go=u-w`: the classes of users, then one or more operators with their permissions.
fn apply_clause(clause: &str, mut mode: u32, is_directory: bool) -> Option<u32> {
    let (classes, actions) = clause.split_at(clause.find(OPERATORS)?);
    // The bits that the clause may change. Each class has one special bit: setuid, setgid, sticky.
    let mut mask = if classes.is_empty() { 0o7777 } else { 0 };
    for class in classes.chars() {
        mask |= match class {
            'u' => 0o4700,
            'g' => 0o2070,
            'o' => 0o1007,
            'a' => 0o7777,
            _ => return None,
        };
    }
    for (operator, permissions) in actions.matches(OPERATORS).zip(actions.split(OPERATORS).skip(1)) {
        let bits = permission_bits(permissions, mode, is_directory)? & mask;
        mode = match operator {
            "+" => mode | bits,
            "-" => mode & !bits,
            _ => mode & !mask | bits,
        };
    }
    Some(mode)
}

/// The bits that letters like `rwX` stand for, in all classes. `u`, `g` or `o` copies that class's current permissions.
fn permission_bits(permissions: &str, mode: u32, is_directory: bool) -> Option<u32> {
    let copy = |shift: u32| Some(((mode >> shift) & 7) * 0o111);
    match permissions {
        "u" => copy(6),
        "g" => copy(3),
        "o" => copy(0),
        letters => letters.chars().try_fold(0, |bits, letter| match letter {
            'r' => Some(bits | 0o444),
            'w' => Some(bits | 0o222),
            'x' => Some(bits | 0o111),
            'X' if is_directory || mode & 0o111 != 0 => Some(bits | 0o111),
            'X' => Some(bits),
            's' => Some(bits | 0o6000),
            't' => Some(bits | 0o1000),
            _ => None,
        }),
    }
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

    #[test]
    fn an_octal_mode_may_be_short() {
        assert_eq!(
            ["0", "44", "000644"].map(|text| (is_mode(text), apply(text, 0o777, false))),
            [(true, 0), (true, 0o44), (true, 0o644)]
        );
    }

    #[test]
    fn symbolic_modes_are_those_of_chmod() {
        for (text, before, after) in [
            ("+x", 0o644, 0o755),
            ("go=", 0o755, 0o700),
            ("a+X", 0o644, 0o644),
            ("a+X", 0o744, 0o755),
            ("g=u", 0o640, 0o660),
            ("u=rwX,go=u-w", 0o700, 0o755),
            ("u-w+x", 0o644, 0o544),
            ("u=rwx", 0o6755, 0o2755),
            ("au+s", 0o755, 0o6755),
            ("+t", 0o777, 0o1777),
            ("u+t", 0o777, 0o777),
        ] {
            assert!(is_mode(text), "{text}");
            assert_eq!(format!("{:o}", apply(text, before, false)), format!("{after:o}"), "{text}");
        }
    }
}
