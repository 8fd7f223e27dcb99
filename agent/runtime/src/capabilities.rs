//! Capability sets as bits, and how a process lowers its own.
//!
//! The inheritable and ambient sets of the engine's containers are always empty; only the OCI command line, whose
//! callers may ask for anything, fills them ([`set_all`]).

use std::collections::HashSet;
use std::str::FromStr;
use std::{fmt, io};

use oci_spec::runtime::Capability;
use rustix::thread::{CapabilitySet, CapabilitySets};
use serde::{Deserialize, Serialize};

/// How many capabilities are known here. Their names are those of [`CapabilitySet`].
const COUNT: usize = 41;

/// A set of capabilities; bit n is capability number n.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CapSet(pub u64);

impl CapSet {
    /// All that are known.
    pub const ALL: CapSet = CapSet((1 << COUNT) - 1);

    /// The set of what an OCI specification lists.
    pub fn from_oci<'a>(listed: impl IntoIterator<Item = &'a Capability>) -> CapSet {
        let mut bits = 0;
        for capability in listed {
            // Displayed without `CAP_`, in the kernel's spelling.
            bits |= CapSet::named(&capability.to_string()).0;
        }
        CapSet(bits)
    }

    /// The set as an OCI specification lists it.
    pub fn to_oci(self) -> HashSet<Capability> {
        self.names().filter_map(|name| Capability::from_str(name).ok()).collect()
    }

    /// Without `CAP_`, in the order of their numbers.
    fn names(self) -> impl Iterator<Item = &'static str> {
        CapabilitySet::from_bits_retain(self.0).iter_names().map(|(name, _)| name)
    }

    /// The capability called `name`, with or without `CAP_`; empty when there is none.
    pub fn named(name: &str) -> CapSet {
        let name = name.strip_prefix("CAP_").unwrap_or(name);
        CapSet(CapabilitySet::from_name(name).map_or(0, |set| set.bits()))
    }

    /// Whether every capability of `other` is in this set; the empty set is in every other.
    pub fn contains(self, other: CapSet) -> bool {
        self.0 & other.0 == other.0
    }
}

impl fmt::Display for CapSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 == 0 {
            return f.write_str("none");
        }
        f.write_str(&self.names().collect::<Vec<_>>().join(","))
    }
}

/// Drops every capability outside `keep` from the calling thread's bounding set, those newer than this code
/// included.
pub(crate) fn limit_bounding(keep: CapSet) -> io::Result<()> {
    for number in 0..64 {
        if keep.0 >> number & 1 == 1 {
            continue;
        }
        match rustix::thread::remove_capability_from_bounding_set(CapabilitySet::from_bits_retain(
            1 << number,
        )) {
            // The first number the kernel does not know: there are no more.
            Err(rustix::io::Errno::INVAL) if number >= COUNT => break,
            // A kernel older than this table.
            Err(rustix::io::Errno::INVAL) => {}
            other => other?,
        }
    }
    Ok(())
}

/// Sets the calling thread's permitted and effective sets and empties the inheritable one, which empties the
/// ambient one too.
pub(crate) fn set(permitted: CapSet, effective: CapSet) -> io::Result<()> {
    let sets = CapabilitySets {
        effective: CapabilitySet::from_bits_retain(effective.0 & permitted.0),
        permitted: CapabilitySet::from_bits_retain(permitted.0),
        inheritable: CapabilitySet::empty(),
    };
    rustix::thread::set_capabilities(None, sets).map_err(io::Error::from)
}

/// Sets the calling thread's permitted, effective and inheritable sets, then the ambient one.
pub(crate) fn set_all(
    Capabilities { permitted, effective, inheritable, ambient, .. }: Capabilities,
) -> io::Result<()> {
    let bits = |set: CapSet| CapabilitySet::from_bits_retain(set.0);
    let sets = CapabilitySets {
        effective: bits(effective),
        permitted: bits(permitted),
        inheritable: bits(inheritable),
    };
    rustix::thread::set_capabilities(None, sets)?;
    // The ambient set is a part of the inheritable one.
    if inheritable.0 != 0 {
        rustix::thread::clear_ambient_capability_set()?;
    }
    for number in (0..64).filter(|number| ambient.0 >> number & 1 == 1) {
        rustix::thread::configure_capability_in_ambient_set(bits(CapSet(1 << number)), true)?;
    }
    Ok(())
}

/// The five capability sets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Capabilities {
    /// What can ever be had.
    pub bounding: CapSet,
    /// What is had.
    pub permitted: CapSet,
    /// What counts.
    pub effective: CapSet,
    /// What programs with file capabilities keep.
    pub inheritable: CapSet,
    /// What any program keeps.
    pub ambient: CapSet,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_capability_the_oci_specification_knows_has_a_number() {
        let all = [Capability::Chown, Capability::SysAdmin, Capability::CheckpointRestore, Capability::Mknod];
        assert_eq!(CapSet::from_oci(&all).0, 1 | 1 << 21 | 1 << 40 | 1 << 27);
    }

    #[test]
    fn an_unknown_name_is_the_empty_set() {
        assert_eq!(CapSet::named("CAP_NO_SUCH"), CapSet(0));
    }

    #[test]
    fn names_round_trip_through_display() {
        assert_eq!(CapSet(1 << 21 | 1).to_string(), "CHOWN,SYS_ADMIN");
        assert_eq!(CapSet::from_oci(&CapSet::ALL.to_oci()), CapSet::ALL);
    }
}
