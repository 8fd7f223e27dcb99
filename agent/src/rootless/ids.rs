//! The user namespace: root is the user, and the IDs from 1 on are the user's subordinate ones.

use std::io::Write;
use std::process::{Command, Stdio};

use agent_engine::new_namespaces;
use rustix::thread::ThreadNameSpaceType as Namespaces;

use super::{Error, is_installed};

/// Images use IDs up to that of `nobody`.
const MIN_IDS: u64 = 65_534;

/// A line of `/etc/subuid` or `/etc/subgid`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Range {
    first: u32,
    count: u32,
}

/// The subordinate IDs of this process's user.
#[derive(Debug)]
pub(super) struct Ids {
    user: String,
    uids: Vec<Range>,
    gids: Vec<Range>,
}

impl Ids {
    pub(super) fn read() -> Self {
        let uid = rustix::process::geteuid().as_raw().to_string();
        // A static program cannot look up users in LDAP itself.
        let name = Command::new("id").arg("-un").output().map(|output| output.stdout).unwrap_or_default();
        let user = String::from_utf8_lossy(&name).trim().to_owned();
        let of = |path: &str| ranges(&std::fs::read_to_string(path).unwrap_or_default(), [&user, &uid]);
        Self { uids: of("/etc/subuid"), gids: of("/etc/subgid"), user }
    }

    /// The setup steps that an administrator still has to take.
    pub(super) fn lacks(&self) -> Vec<String> {
        let mut lacks = Vec::new();
        if !is_installed("newuidmap") {
            lacks.push("install newuidmap (Debian's package uidmap)".to_owned());
        }
        let count = |ranges: &[Range]| ranges.iter().map(|range| u64::from(range.count)).sum::<u64>();
        if count(&self.uids).min(count(&self.gids)) < MIN_IDS {
            lacks.push(format!("give {} 65536 subordinate IDs in /etc/subuid and /etc/subgid", self.user));
        }
        lacks
    }

    /// The first of each kind, as `UID:GID`.
    pub(super) fn first(&self) -> String {
        [&self.uids, &self.gids]
            .map(|ranges| ranges.first().map_or(0, |range| range.first).to_string())
            .join(":")
    }

    /// Moves this process, which must have one thread, into new user and mount namespaces.
    pub(super) fn become_root(&self) -> Result<(), Error> {
        let pid = std::process::id();
        let uids = map(rustix::process::geteuid().as_raw(), &self.uids);
        let gids = map(rustix::process::getegid().as_raw(), &self.gids);
        // They are setuid programs, and so must run outside.
        let script = format!("read -r _ && newuidmap {pid} {uids} && newgidmap {pid} {gids}");
        let mapper =
            Command::new("sh").args(["-c", &script]).stdin(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut mapper = mapper.map_err(Error::cannot("start sh"))?;
        // Apart, because Ubuntu allows the first and then withholds the rights that come with it.
        new_namespaces(Namespaces::USER).and_then(|()| new_namespaces(Namespaces::MOUNT)).map_err(|error| {
            Error(format!(
                "this host allows you no user namespace: {error}; see \"Without root\" in the guide, or use sudo"
            ))
        })?;
        let told = mapper.stdin.take().map_or(Ok(()), |mut input| input.write_all(b"\n"));
        let mapped = told.and_then(|()| mapper.wait_with_output()).map_err(Error::cannot("run newuidmap"))?;
        match mapped.status.success() {
            true => Ok(()),
            false => Err(Error(String::from_utf8_lossy(&mapped.stderr).trim().to_owned())),
        }
    }
}

/// A user may be listed by name, by number, or by both with the same range.
fn ranges(file: &str, names: [&str; 2]) -> Vec<Range> {
    let mut found = Vec::new();
    for line in file.lines() {
        if let [name, first, count] = line.trim().split(':').collect::<Vec<_>>()[..]
            && names.contains(&name)
            && let (Ok(first), Ok(count @ 1..)) = (first.parse(), count.parse())
            && !found.contains(&Range { first, count })
        {
            found.push(Range { first, count });
        }
    }
    found
}

/// The arguments of `newuidmap`.
fn map(own: u32, ranges: &[Range]) -> String {
    let mut triples = vec![format!("0 {own} 1")];
    let mut inside: u64 = 1;
    for range in ranges {
        triples.push(format!("{inside} {} {}", range.first, range.count));
        inside += u64::from(range.count);
    }
    triples.join(" ")
}

#[cfg(test)]
mod tests {
    #[test]
    fn all_ranges_of_the_user_follow_each_other() {
        let file =
            "# users\nadam:1:9\ndora:100000:65536\r\n1000:100000:65536\n\ndora:x:1\ndora:5:0\n1000:300000:10";
        let ranges = super::ranges(file, ["dora", "1000"]);
        assert_eq!(super::map(1000, &ranges), "0 1000 1 1 100000 65536 65537 300000 10");
    }
}
