//! The host's resolvers, from `/etc/resolv.conf`. The file changes when a laptop moves or a VPN comes up, so its state is
//! looked at again at most once a second, and only when somebody asks.

use std::{
    fs::Metadata,
    net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV6},
    os::unix::fs::MetadataExt,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant},
};

use super::PORT;

/// As many as the C library asks (resolv.conf(5)).
pub(super) const MAX_NAMESERVERS: usize = 3;
const LOOK_AGAIN: Duration = Duration::from_secs(1);

/// What the file said last.
#[derive(Debug)]
pub(super) struct Resolvers {
    path: PathBuf,
    looked: Option<Instant>,
    /// Device, inode, size and time of change.
    state: Option<(u64, u64, u64, i64, i64)>,
    servers: Arc<[SocketAddr]>,
    search: Arc<[String]>,
}

impl Resolvers {
    pub(super) fn new(path: PathBuf) -> Self {
        Self { path, looked: None, state: None, servers: parse(""), search: [].into() }
    }

    /// The servers as they are now. A file that cannot be read is an empty one, as for the C library.
    pub(super) fn now(&mut self) -> Arc<[SocketAddr]> {
        self.look();
        Arc::clone(&self.servers)
    }

    /// The domains in which the host looks for names of one word.
    pub(super) fn search(&mut self) -> Arc<[String]> {
        self.look();
        Arc::clone(&self.search)
    }

    fn look(&mut self) {
        if self.looked.is_none_or(|looked| looked.elapsed() >= LOOK_AGAIN) {
            self.looked = Some(Instant::now());
            let state =
                |file: Metadata| (file.dev(), file.ino(), file.size(), file.mtime(), file.mtime_nsec());
            let state = std::fs::metadata(&self.path).ok().map(state);
            if state != self.state {
                self.state = state;
                let text = std::fs::read_to_string(&self.path).unwrap_or_default();
                (self.servers, self.search) = (parse(&text), searched(&text));
            }
        }
    }
}

/// The first servers of the file; this host when it names none.
fn parse(text: &str) -> Arc<[SocketAddr]> {
    let server = |line: &str| {
        let mut words = line.split_ascii_whitespace();
        (words.next() == Some("nameserver")).then(|| address(words.next()?)).flatten()
    };
    let servers: Vec<SocketAddr> = text.lines().filter_map(server).take(MAX_NAMESERVERS).collect();
    match servers.is_empty() {
        true => [SocketAddr::from((Ipv4Addr::LOCALHOST, PORT))].into(),
        false => servers.into(),
    }
}

/// The domains of the last line that names any.
fn searched(text: &str) -> Arc<[String]> {
    let domains = |line: &str| {
        let mut words = line.split_ascii_whitespace();
        let is_list = matches!(words.next(), Some("search" | "domain"));
        is_list.then(|| words.map(str::to_owned).collect())
    };
    text.lines().filter_map(domains).next_back().unwrap_or_else(|| [].into())
}

/// An address, of a link-local one with its interface: `fe80::1%eth0`.
fn address(text: &str) -> Option<SocketAddr> {
    let Some((address, interface)) = text.split_once('%') else {
        return text.parse::<IpAddr>().ok().map(|address| SocketAddr::new(address, PORT));
    };
    let scope = interface.parse().ok().or_else(|| index(interface))?;
    Some(SocketAddrV6::new(address.parse().ok()?, PORT, 0, scope).into())
}

/// The kernel's number of an interface. It is asked through a socket, whichever.
fn index(interface: &str) -> Option<u32> {
    let socket = std::net::UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).ok()?;
    rustix::net::netdevice::name_to_index(&socket, interface).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_are_read_as_the_c_library_reads_them() {
        let text = "# nameserver 9.9.9.9\nsearch example.org\nnameserver 127.0.0.53\nnameserver\tfe80::1%lo\n\
            nameserver none\nnameserver ::1 # here\nnameserver 1.1.1.1\n";
        let servers: Vec<String> = parse(text).iter().map(ToString::to_string).collect();
        assert_eq!(servers, ["127.0.0.53:53", "[fe80::1%1]:53", "[::1]:53"]);
        assert_eq!(parse("search a\n")[..], ["127.0.0.1:53".parse().unwrap()]);
        assert_eq!(searched("domain a\nsearch b.org c\n# search d\n")[..], ["b.org", "c"]);
        assert!(searched("nameserver ::1\n").is_empty());
    }

    #[test]
    fn a_file_that_changes_is_read_again() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "nameserver 10.0.0.1\n").unwrap();
        let mut resolvers = Resolvers::new(file.path().into());
        assert_eq!(resolvers.now()[0].to_string(), "10.0.0.1:53");
        std::fs::write(file.path(), "nameserver 10.0.0.22\n").unwrap();
        assert_eq!(resolvers.now()[0].to_string(), "10.0.0.1:53", "looked at again after a second only");
        resolvers.looked = None;
        assert_eq!(resolvers.now()[0].to_string(), "10.0.0.22:53");
    }
}
