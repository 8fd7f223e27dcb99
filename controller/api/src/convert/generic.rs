//! Generic resources, both ways.

use std::collections::BTreeSet;

use controller_core::{GenericResources, SpecError, Units, spec::is_kind};
use proto::v1;

use super::broken;

/// Most kinds that a node has, and most units of one that have names.
const MAX_RESOURCES: usize = 256;
/// Longest name of a unit, in bytes.
const MAX_NAME_LEN: usize = 256;

/// What a node says it has.
///
/// # Errors
/// The rule that it breaks.
pub(super) fn from_wire(
    field: &str,
    resources: Vec<v1::GenericResource>,
) -> Result<GenericResources, SpecError> {
    if resources.len() > MAX_RESOURCES {
        return Err(broken(
            field,
            format!("at most {MAX_RESOURCES} kinds are allowed, not {}", resources.len()),
        ));
    }
    let mut read = GenericResources::new();
    for v1::GenericResource { kind, count, names } in resources {
        let is_name = |name: &String| {
            (1..=MAX_NAME_LEN).contains(&name.len())
                && !name.contains(',')
                && !name.chars().any(char::is_control)
        };
        let different: BTreeSet<&String> = names.iter().filter(|name| is_name(name)).collect();
        if !is_kind(&kind)
            || names.len() > MAX_RESOURCES
            || different.len() < names.len()
            || read.contains_key(&kind)
        {
            let rule = "each kind must have a plain name, and at most 256 units with different names";
            return Err(broken(field, rule));
        }
        read.insert(kind, if names.is_empty() { Units::Count(count) } else { Units::Named(names) });
    }
    Ok(read)
}

pub(super) fn to_wire(resources: &GenericResources) -> Vec<v1::GenericResource> {
    let one = |(kind, units): (&String, &Units)| {
        let kind = kind.clone();
        match units.clone() {
            Units::Count(count) => v1::GenericResource { kind, count, names: Vec::new() },
            Units::Named(names) => v1::GenericResource { kind, count: 0, names },
        }
    };
    resources.iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn some(kind: &str, count: u32, names: &[&str]) -> v1::GenericResource {
        let names = names.iter().map(ToString::to_string).collect();
        v1::GenericResource { kind: kind.into(), count, names }
    }

    #[test]
    fn what_is_read_can_be_written_again() {
        let given = vec![some("gpu", 0, &["a", "b"]), some("ssd", 3, &[])];
        assert_eq!(to_wire(&from_wire("x", given.clone()).unwrap()), given);
    }

    #[test]
    fn units_that_cannot_be_told_apart_are_refused() {
        let twice = vec![some("gpu", 1, &[]), some("gpu", 2, &[])];
        for bad in
            [vec![some("", 1, &[])], vec![some("gpu", 0, &["a", "a"])], vec![some("gpu", 0, &["a,b"])], twice]
        {
            assert_eq!(from_wire("x", bad).unwrap_err().field, "x");
        }
    }
}
