//! `--generic-resource`: what this node has that only its people know how to count.

use std::str::FromStr;

use proto::v1::GenericResource;

/// One `kind=count`, or `kind=name,name`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stock(GenericResource);

impl FromStr for Stock {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_kind = |kind: &str| {
            !kind.is_empty() && kind.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        };
        let (kind, units) = text
            .split_once('=')
            .filter(|(kind, units)| is_kind(kind) && units.split(',').all(|unit| !unit.is_empty()))
            .ok_or("expected KIND=NUMBER or KIND=NAME,NAME, for instance gpu=/dev/card0,/dev/card1")?;
        let kind = kind.to_owned();
        Ok(Self(match units.parse() {
            Ok(count) => GenericResource { kind, count, names: Vec::new() },
            Err(_) => {
                GenericResource { kind, count: 0, names: units.split(',').map(str::to_owned).collect() }
            }
        }))
    }
}

/// All of them, each kind once: Docker names one unit at a time.
pub(super) fn sum(given: &[Stock]) -> Vec<GenericResource> {
    let mut sum: Vec<GenericResource> = Vec::new();
    for Stock(one) in given {
        match sum.iter_mut().find(|known| known.kind == one.kind) {
            Some(known) => {
                known.count = known.count.saturating_add(one.count);
                known.names.extend(one.names.iter().cloned());
            }
            None => sum.push(one.clone()),
        }
    }
    sum
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn units_of_one_kind_are_added_up() {
        let given = ["gpu=nvidia.com/gpu=0", "ssd=2", "gpu=a,b", "ssd=1"].map(|text| text.parse().unwrap());
        let [gpu, ssd] = sum(&given).try_into().unwrap();
        assert_eq!(gpu.names, ["nvidia.com/gpu=0", "a", "b"]);
        assert_eq!((ssd.kind.as_str(), ssd.count), ("ssd", 3));
        for bad in ["gpu", "gpu=", "=1", "g u=1", "gpu=a,"] {
            assert!(bad.parse::<Stock>().is_err(), "{bad}");
        }
    }
}
