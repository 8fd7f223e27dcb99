//! Limits of processes, by the names of `ulimit`.

use oci_spec::runtime::{PosixRlimit, PosixRlimitBuilder, PosixRlimitType, Spec};

use super::Ulimit;
use crate::EngineError;

/// Refuses more than this host allows.
pub(super) fn check(ulimit: &Ulimit) -> Result<(), EngineError> {
    let limit = rlimit(ulimit)?;
    let (most, reason) = most(limit.typ());
    // An unlimited number of files has become the host's maximum, which the soft limit may exceed.
    let asked = limit.hard().max(limit.soft());
    if asked > most && asked != u64::MAX {
        let rule = format!("{}: {asked} is more than this host allows, {most} ({reason})", ulimit.name);
        return Err(EngineError::invalid("ulimit", rule));
    }
    Ok(())
}

fn rlimit(ulimit: &Ulimit) -> Result<PosixRlimit, EngineError> {
    let refuse = |rule: String| EngineError::invalid("ulimit", rule);
    let kind = kind(&ulimit.name).ok_or_else(|| refuse(format!("unknown limit {:?}", ulimit.name)))?;
    // Nobody may open files without end: "unlimited" is as many as this host allows.
    let unlimited = if kind == PosixRlimitType::RlimitNofile { most(kind).0 } else { u64::MAX };
    let number = |value: i64| u64::try_from(value).unwrap_or(unlimited);
    let limit = PosixRlimitBuilder::default().typ(kind).soft(number(ulimit.soft)).hard(number(ulimit.hard));
    limit.build().map_err(|error| refuse(error.to_string()))
}

/// Replaces limits of the specification; a later one of the same name wins.
pub(super) fn apply(ulimits: &[Ulimit], oci: &mut Spec) -> Result<(), EngineError> {
    let Some(process) = oci.process_mut() else { return Ok(()) };
    let mut limits = process.rlimits().clone().unwrap_or_default();
    for ulimit in ulimits {
        let limit = rlimit(ulimit)?;
        limits.retain(|known| known.typ() != limit.typ());
        limits.push(limit);
    }
    process.set_rlimits(Some(limits));
    Ok(())
}

/// The largest limit that a container can have on this host, and what sets it.
fn most(kind: PosixRlimitType) -> (u64, &'static str) {
    use rustix::process::{Resource, getrlimit};
    use rustix::thread::{CapabilitySet, capabilities};
    let may_raise = capabilities(None).is_ok_and(|sets| sets.effective.contains(CapabilitySet::SYS_RESOURCE));
    let own = match kind {
        _ if may_raise => None,
        PosixRlimitType::RlimitNofile => getrlimit(Resource::Nofile).maximum,
        PosixRlimitType::RlimitNproc => getrlimit(Resource::Nproc).maximum,
        PosixRlimitType::RlimitMemlock => getrlimit(Resource::Memlock).maximum,
        PosixRlimitType::RlimitCore => getrlimit(Resource::Core).maximum,
        PosixRlimitType::RlimitStack => getrlimit(Resource::Stack).maximum,
        _ => None,
    };
    let open = || std::fs::read_to_string("/proc/sys/fs/nr_open").ok()?.trim().parse().ok();
    let of_host = if kind == PosixRlimitType::RlimitNofile { open() } else { None };
    let own = own.unwrap_or(u64::MAX);
    let of_host = of_host.unwrap_or(u64::MAX);
    match own < of_host {
        true => (own, "the agent's own limit, which it may not raise"),
        false => (of_host, "fs.nr_open"),
    }
}

const NAMES: [(&str, PosixRlimitType); 15] = [
    ("core", PosixRlimitType::RlimitCore),
    ("cpu", PosixRlimitType::RlimitCpu),
    ("data", PosixRlimitType::RlimitData),
    ("fsize", PosixRlimitType::RlimitFsize),
    ("locks", PosixRlimitType::RlimitLocks),
    ("memlock", PosixRlimitType::RlimitMemlock),
    ("msgqueue", PosixRlimitType::RlimitMsgqueue),
    ("nice", PosixRlimitType::RlimitNice),
    ("nofile", PosixRlimitType::RlimitNofile),
    ("nproc", PosixRlimitType::RlimitNproc),
    ("rss", PosixRlimitType::RlimitRss),
    ("rtprio", PosixRlimitType::RlimitRtprio),
    ("rttime", PosixRlimitType::RlimitRttime),
    ("sigpending", PosixRlimitType::RlimitSigpending),
    ("stack", PosixRlimitType::RlimitStack),
];

fn kind(name: &str) -> Option<PosixRlimitType> {
    NAMES.iter().find(|(known, _)| *known == name).map(|(_, kind)| *kind)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ulimit(name: &str, soft: i64, hard: i64) -> Ulimit {
        Ulimit { name: name.to_owned(), soft, hard }
    }

    #[test]
    fn a_given_limit_takes_the_place_of_the_default() {
        let mut oci = agent_runtime::defaults::spec(None);
        apply(&[ulimit("nofile", 10, 20), ulimit("core", -1, -1), ulimit("nofile", 30, 40)], &mut oci)
            .expect("limits");
        let limits = oci.process().as_ref().and_then(|process| process.rlimits().clone()).expect("limits");
        let shown: Vec<_> = limits.iter().map(|limit| (limit.typ(), limit.soft(), limit.hard())).collect();
        assert_eq!(
            shown,
            [(PosixRlimitType::RlimitCore, u64::MAX, u64::MAX), (PosixRlimitType::RlimitNofile, 30, 40),]
        );
    }

    #[test]
    fn every_limit_that_is_accepted_can_be_set() {
        assert_eq!(NAMES.map(|(name, _)| name), Ulimit::NAMES);
    }

    #[test]
    fn more_files_than_the_host_allows_are_refused_and_unlimited_is_all_of_them() {
        let most = i64::try_from(most(PosixRlimitType::RlimitNofile).0).expect("a limit");
        check(&ulimit("nofile", 5, most)).expect("as many as there may be");
        let said = check(&ulimit("nofile", 5, most + 1)).unwrap_err().to_string();
        assert!(said.contains(&most.to_string()), "{said}");
        let mut oci = agent_runtime::defaults::spec(None);
        apply(&[ulimit("nofile", -1, -1)], &mut oci).expect("limits");
        let limits = oci.process().as_ref().and_then(|process| process.rlimits().clone()).expect("limits");
        assert_eq!(limits[0].soft().cast_signed(), most);
    }
}
