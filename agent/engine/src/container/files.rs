//! A container's state directory and the three files that it gets from there: `/etc/hosts`, `/etc/hostname` and
//! `/etc/resolv.conf`, as a layer (`etc_layer.rs`) or as bind mounts. Its root may change them.

use std::net::{IpAddr, Ipv4Addr};
use std::os::unix::fs::{DirBuilderExt, FileExt, PermissionsExt, fchown};
use std::path::Path;

use super::isolation::Names;
use crate::EngineError;
use crate::files::changes::BOUND;

/// Makes the state directory, which only root may enter.
pub(crate) fn make_dir(dir: &Path) -> Result<(), EngineError> {
    std::fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(dir)
        .map_err(|error| EngineError::file("create", dir, error))
}

/// Removes it with all that is in it; absent is fine.
pub(crate) fn remove_dir(dir: &Path) -> Result<(), EngineError> {
    match std::fs::remove_dir_all(dir) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(EngineError::file("remove", dir, error))
        }
        _ => Ok(()),
    }
}

/// What a container's files say.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Named<'a> {
    /// Its own name.
    pub(crate) hostname: &'a str,
    /// Further names of its own addresses.
    pub(crate) own_names: &'a [String],
    /// Its own addresses.
    pub(crate) addresses: &'a [IpAddr],
    /// Where it reaches this host.
    pub(crate) gateway: Option<IpAddr>,
    /// Who knows the names on its networks.
    pub(crate) resolver: Option<IpAddr>,
    /// Its network is the host's.
    pub(crate) shares_host: bool,
    /// What was asked for beyond that.
    pub(crate) names: &'a Names,
}

/// Writes the files anew, for the host's user and group `owner`.
pub(crate) fn write(dir: &Path, named: &Named<'_>, owner: u32) -> Result<(), EngineError> {
    for ((name, _), text) in BOUND.iter().zip(texts(named)) {
        let path = dir.join(name);
        overwrite(&path, &text, owner).map_err(|error| EngineError::file("write", &path, error))?;
    }
    Ok(())
}

fn overwrite(path: &Path, text: &str, owner: u32) -> std::io::Result<()> {
    // ext4 and XFS write a file to the disk when it is closed, if it was truncated to nothing.
    let file = std::fs::File::options().write(true).create(true).truncate(false).open(path)?;
    file.write_all_at(text.as_bytes(), 0)?;
    if file.metadata()?.len() > text.len() as u64 {
        file.set_len(text.len() as u64)?;
    }
    file.set_permissions(std::fs::Permissions::from_mode(0o644))?;
    fchown(&file, Some(owner), Some(owner))
}

/// Brings the files of a running container up to date, but for those that it has changed.
pub(crate) fn refresh(dir: &Path, before: &Named<'_>, after: &Named<'_>) -> Result<(), EngineError> {
    for ((name, _), (old, new)) in BOUND.iter().zip(texts(before).into_iter().zip(texts(after))) {
        let path = dir.join(name);
        let size = std::fs::metadata(&path).map(|found| found.len());
        // What is longer is not read: it is whatever the container wrote.
        let is_ours = size.is_ok_and(|size| size == old.len() as u64)
            && std::fs::read(&path).is_ok_and(|text| text == old.as_bytes());
        if is_ours && old != new {
            std::fs::write(&path, new).map_err(|error| EngineError::file("write", &path, error))?;
        }
    }
    Ok(())
}

fn texts(named: &Named<'_>) -> [String; 3] {
    let host = std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default();
    let Named { hostname, own_names, addresses, gateway, resolver, shares_host, names } = *named;
    let hosts = hosts(&names.own(hostname), addresses)
        + &names.hosts_lines(gateway)
        + &own_lines(own_names, addresses, names);
    // With the host's own network all of its name servers are in reach.
    let resolv = if shares_host { host } else { resolv_conf(&host) };
    let resolv = match resolver {
        Some(resolver) => names.asking(resolver, &resolv),
        None => names.resolv_conf(&resolv),
    };
    [hosts, format!("{hostname}\n"), resolv]
}

/// One without an address finds itself on its loopback interface.
fn hosts(hostname: &str, addresses: &[IpAddr]) -> String {
    let loopback = [Ipv4Addr::new(127, 0, 1, 1).into()];
    let own = if addresses.is_empty() { &loopback } else { addresses };
    let own: String = own.iter().map(|address| format!("{address}\t{hostname}\n")).collect();
    const EVERYWHERE: &str = "127.0.0.1\tlocalhost\n::1\tlocalhost ip6-localhost ip6-loopback\nfe00::\tip6-localnet\n\
        ff00::\tip6-mcastprefix\nff02::1\tip6-allnodes\nff02::2\tip6-allrouters\n";
    format!("{EVERYWHERE}{own}")
}

/// A name that `--add-host` gives another address is left out.
fn own_lines(own_names: &[String], addresses: &[IpAddr], names: &Names) -> String {
    let is_name =
        |name: &str| !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'#');
    let is_added = |name: &str| names.hosts.iter().any(|(added, _)| added == name);
    let own_names = own_names.iter().filter(|name| is_name(name) && !is_added(name));
    own_names.flat_map(|name| addresses.iter().map(move |address| format!("{address}\t{name}\n"))).collect()
}

/// The host's, without name servers that only the host itself can reach.
fn resolv_conf(host: &str) -> String {
    let is_useful = |line: &&str| {
        let mut words = line.split_ascii_whitespace();
        match (words.next(), words.next()) {
            (Some("nameserver"), Some(address)) => {
                address.parse::<std::net::IpAddr>().is_ok_and(|address| !address.is_loopback())
            }
            (Some(first), _) => !first.starts_with(['#', ';']),
            (None, _) => false,
        }
    };
    host.lines().filter(is_useful).take(64).map(|line| format!("{line}\n")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn name_servers_on_the_hosts_loopback_are_left_out() {
        let host =
            "# comment\nnameserver 127.0.0.53\nnameserver 10.0.0.1\n\nsearch example.org\nnameserver ::1\n";
        assert_eq!(resolv_conf(host), "nameserver 10.0.0.1\nsearch example.org\n");
    }

    #[test]
    fn own_names_give_way_to_added_hosts() {
        let names = Names { hosts: vec![("db".into(), "10.0.0.9".into())], ..Names::default() };
        let own = ["app", "db", "two words"].map(str::to_owned);
        assert_eq!(own_lines(&own, &["10.1.2.3".parse().unwrap()], &names), "10.1.2.3\tapp\n");
    }

    #[test]
    fn a_container_finds_itself_by_name() {
        assert!(hosts("web", &["10.1.2.3".parse().unwrap()]).contains("10.1.2.3\tweb\n"));
        assert!(hosts("web", &[]).contains("127.0.1.1\tweb\n"));
    }
}
