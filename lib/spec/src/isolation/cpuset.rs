//! Lists of processors and memory nodes, as the kernel writes them: `0-3,7`.

use std::collections::BTreeSet;

use crate::Invalid;

/// More than any machine has.
const MAX_CPUS: u32 = 65_536;

/// Reads a list; `None` when it is none.
pub fn parse(text: &str) -> Option<BTreeSet<u32>> {
    let number = |text: &str| -> Option<u32> {
        let plain = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse().ok().filter(|number| plain && *number < MAX_CPUS)
    };
    let mut set = BTreeSet::new();
    for run in text.split(',') {
        let (first, last) = run.split_once('-').unwrap_or((run, run));
        let first = number(first)?;
        let last = number(last)?;
        if first > last {
            return None;
        }
        set.extend(first..=last);
    }
    Some(set)
}

pub(super) fn validate(field: &'static str, list: &str) -> Result<(), Invalid> {
    if !list.is_empty() && parse(list).is_none() {
        return Err(Invalid::new(field, format!("{list:?} is not a list such as 0-3,7")));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn lists_are_numbers_and_runs() {
        assert_eq!(parse("0-2,7"), Some(BTreeSet::from([0, 1, 2, 7])));
        for bad in ["", ",", "1-", "-1", "2-1", "a", "1,,2", "+1", "0-99999999", "0 1"] {
            assert_eq!(parse(bad), None, "{bad:?}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_read_or_refused(text in "[0-9,-]{0,12}") {
            if let Some(set) = parse(&text) {
                prop_assert!(!set.is_empty());
            }
        }
    }
}
