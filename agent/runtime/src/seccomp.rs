//! Which system calls a container may make: the default list as data, and its compiler.
//!
//! A profile (`default.txt`) is resolved for a set of capabilities into one decision per system call number
//! ([`profile`]), neighbouring numbers with the same decision become ranges, and the ranges become a binary
//! search tree of classic BPF ([`compile`]): about seven comparisons per call, and a program short enough to
//! load in microseconds. Filters are cached per capability set, because a host starts thousands of containers
//! with the same one.
//!
//! 32-bit programs (i386 on x86-64, arm on arm64) have a [`table`] of their own, with other numbers for the same names, and a tree of their own
//! behind that of 64-bit calls, which take no step more for it. The x32 numbers do not exist. Profiles of users (`linux.seccomp`) take the same way, with conditions on whole arguments ([`custom`]).

mod compile;
pub(crate) mod custom;
#[cfg(test)]
mod machine;
mod profile;
mod table;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use oci_spec::runtime::Arch;

use crate::capabilities::CapSet;
use table::Table;

pub use compile::Instruction;
pub use profile::ProfileError;

safe_text::message_error! {
    /// A user's seccomp profile that cannot be compiled.
    InvalidProfile
}

/// What profiles call this host's architecture.
pub const NATIVE: Arch = Table::NATIVE.arch();
/// What they call that of its 32-bit programs.
pub const COMPAT: Arch = Table::COMPAT.arch();

/// The default filter for a container with the bounding set `capabilities`.
pub fn default_filter(capabilities: CapSet) -> Result<Vec<Instruction>, ProfileError> {
    let resolved = |table| profile::resolve(capabilities, table);
    Ok(compile::compile(&resolved(Table::NATIVE)?, Some(&resolved(Table::COMPAT)?)))
}

/// Whether a filter of the specification can be made.
pub fn check(profile: &oci_spec::runtime::LinuxSeccomp) -> Result<(), InvalidProfile> {
    custom::filter(profile).map(drop).map_err(Into::into)
}

/// Compiled filters by capability set.
#[derive(Debug, Default)]
pub(crate) struct FilterCache {
    filters: RefCell<BTreeMap<CapSet, Rc<[Instruction]>>>,
}

/// Most sets kept; a host uses a handful, and a stranger must not be able to fill the keeper's memory.
const CACHED: usize = 32;

impl FilterCache {
    /// The default filter for `capabilities`, compiled when it is asked for the first time.
    pub(crate) fn get(&self, capabilities: CapSet) -> Result<Rc<[Instruction]>, ProfileError> {
        if let Some(filter) = self.filters.borrow().get(&capabilities) {
            return Ok(Rc::clone(filter));
        }
        let filter: Rc<[Instruction]> = default_filter(capabilities)?.into();
        let mut filters = self.filters.borrow_mut();
        if filters.len() >= CACHED {
            filters.pop_first();
        }
        filters.insert(capabilities, Rc::clone(&filter));
        Ok(filter)
    }
}

/// The numbers of this host's system calls by their names, for 64-bit or for 32-bit programs.
pub fn system_calls(is_32_bit: bool) -> BTreeMap<&'static str, u32> {
    let table = if is_32_bit { Table::COMPAT } else { Table::NATIVE };
    table.numbers()
}
