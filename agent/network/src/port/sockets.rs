//! Who has which port of this host, as the kernel's tables of sockets say.

use std::net::IpAddr;

use super::{HostPorts, Protocol};

/// A socket of this host that takes what comes.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Socket {
    pub(crate) address: IpAddr,
    pub(crate) port: u16,
}

impl Socket {
    pub(crate) fn conflicts(&self, ports: HostPorts) -> bool {
        let is_same = |wanted: IpAddr| {
            let is_all = wanted.is_unspecified() && wanted.is_ipv4() == self.address.is_ipv4();
            wanted == self.address || is_all || self.address.is_unspecified()
        };
        (ports.first..=ports.last()).contains(&self.port) && ports.address.is_none_or(is_same)
    }
}

/// All such sockets of a protocol, TCP or UDP.
pub(crate) fn sockets(protocol: Protocol) -> Vec<Socket> {
    // Listening, and connected to nobody.
    let (files, state) = match protocol {
        Protocol::Tcp => (["tcp", "tcp6"], "0A"),
        _ => (["udp", "udp6"], "07"),
    };
    let read = |file| std::fs::read_to_string(format!("/proc/thread-self/net/{file}")).unwrap_or_default();
    files
        .map(read)
        .iter()
        .flat_map(|table| table.lines())
        .filter_map(|line| open_socket(line, state))
        .collect()
}

/// Reads a line of the kernel's tables, where addresses are words of four bytes in the order of this machine.
fn open_socket(line: &str, wanted: &str) -> Option<Socket> {
    let mut words = line.split_ascii_whitespace().skip(1);
    let (address, port) = words.next()?.split_once(':')?;
    if words.nth(1) != Some(wanted) {
        return None;
    }
    let word = |place: usize| {
        let digits = address.get(place * 8..place * 8 + 8)?;
        u32::from_str_radix(digits, 16).ok().map(u32::to_ne_bytes)
    };
    let address = match address.len() {
        8 => IpAddr::from(word(0)?),
        _ => {
            let octets = [word(0)?, word(1)?, word(2)?, word(3)?].concat();
            IpAddr::from(<[u8; 16]>::try_from(octets).ok()?).to_canonical()
        }
    };
    Some(Socket { address, port: u16::from_str_radix(port, 16).ok()? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_tables_say_who_has_a_port() {
        let line = "   0: 0100D50A:0035 00000000:0000 07 00000000:00000000 00:00000000 00000000     0        0 1 2 0 0";
        let socket = |text: &str, port| Some(Socket { address: text.parse().unwrap(), port });
        assert_eq!(open_socket(line, "07"), socket("10.213.0.1", 53));
        assert_eq!(open_socket(line, "0A"), None, "it is connected, or does not listen");
        let line = "1: 0000000000000000FFFF00000100007F:1F90 0:0 0A";
        assert_eq!(
            open_socket(line, "0A"),
            socket("127.0.0.1", 8080),
            "an address of IPv4 in a socket for both"
        );
        assert_eq!(open_socket("  sl  local_address rem_address   st", "0A"), None);
    }
}
