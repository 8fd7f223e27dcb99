//! The TCP sockets in the network namespace of a process, from `/proc/PID/net`. All of it blocks.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader};
use std::net::{IpAddr, SocketAddr};

/// The most sockets of one family that are looked at.
const MAX_SOCKETS: usize = 1024;
/// The kernel's numbers of states.
const TIME_WAIT: u8 = 6;
const LISTEN: u8 = 10;

/// For each family, the file that counts its sockets and the one that lists them, with the listening ones first.
const TABLES: [(&str, &str); 2] = [("sockstat", "tcp"), ("sockstat6", "tcp6")];

struct Socket {
    local: SocketAddr,
    state: u8,
}

/// The addresses on which the process and its neighbours listen.
pub fn listeners(pid: i32) -> Vec<SocketAddr> {
    let listening = tables(pid).flat_map(|table| table.take_while(|socket| socket.state == LISTEN));
    listening.map(|socket| socket.local).collect()
}

/// Whether anything listens where other containers can connect.
pub fn is_listening(pid: i32) -> bool {
    listeners(pid).iter().any(|address| !address.ip().is_loopback())
}

/// Whether a client may be connected to a port on which they listen.
pub fn has_clients(pid: i32) -> bool {
    if established(pid) == Some(0) {
        return false;
    }
    let (listening, others): (Vec<Socket>, Vec<Socket>) =
        tables(pid).flatten().partition(|socket| socket.state == LISTEN);
    let is_inbound = |socket: &Socket| listening.iter().any(|own| own.local.port() == socket.local.port());
    listening.len() + others.len() >= MAX_SOCKETS
        || others.iter().any(|socket| socket.state != TIME_WAIT && is_inbound(socket))
}

/// The number of connections in both directions and families.
fn established(pid: i32) -> Option<u64> {
    let counters = fs::read_to_string(format!("/proc/{pid}/net/snmp")).ok()?;
    let mut rows = counters.lines().filter(|line| line.starts_with("Tcp:")).map(|line| line.split(' '));
    let column = rows.next()?.position(|name| name == "CurrEstab")?;
    rows.next()?.nth(column)?.parse().ok()
}

/// To list sockets the kernel searches those of the whole host, which takes milliseconds. So a family that has none is left out.
fn tables(pid: i32) -> impl Iterator<Item = impl Iterator<Item = Socket>> {
    TABLES.into_iter().filter_map(move |(counts, list)| {
        let counts = fs::read_to_string(format!("/proc/{pid}/net/{counts}")).ok()?;
        counts.lines().find(|line| line.starts_with("TCP") && line.split(' ').nth(2) != Some("0"))?;
        let lines = BufReader::new(File::open(format!("/proc/{pid}/net/{list}")).ok()?).lines();
        Some(lines.skip(1).take(MAX_SOCKETS).map_while(|line| parse(&line.ok()?)))
    })
}

fn parse(line: &str) -> Option<Socket> {
    let mut fields = line.split_ascii_whitespace();
    let (address, port) = fields.nth(1)?.split_once(':')?;
    let state = u8::from_str_radix(fields.nth(1)?, 16).ok()?;
    // The kernel prints each 32 bits of the address as a number in the host's byte order.
    let word = |at: usize| Some(u32::from_str_radix(address.get(at..at + 8)?, 16).ok()?.to_ne_bytes());
    let bytes = (0..address.len()).step_by(8).map(word).collect::<Option<Vec<_>>>()?.concat();
    let ipv4 = <[u8; 4]>::try_from(bytes.as_slice()).map(IpAddr::from);
    let address = ipv4.or_else(|_| <[u8; 16]>::try_from(bytes.as_slice()).map(Into::into)).ok()?;
    Some(Socket {
        local: SocketAddr::new(address.to_canonical(), u16::from_str_radix(port, 16).ok()?),
        state,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn addresses_and_states_are_read_from_the_kernels_lines() {
        let read =
            |line: String| parse(&line).map(|socket| format!("{} {}", socket.local, socket.state)).unwrap();
        let loopback = u32::from_ne_bytes([127, 0, 0, 1]);
        assert_eq!(read(format!(" 0: {loopback:08X}:1F90 00000000:0000 0A")), "127.0.0.1:8080 10");
        assert_eq!(read(format!(" 1: {:032}:0050 0:0000 01", 0)), "[::]:80 1");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: proptest::test_runner::RngSeed::Fixed(7), ..ProptestConfig::default() })]

        #[test]
        fn a_damaged_address_never_changes_the_state(line in "0: [0-9A-Fé]{0,34}:[0-9A-F]{0,5} 0:0 0A") {
            prop_assert!(parse(&line).is_none_or(|socket| socket.state == LISTEN));
        }
    }
}
