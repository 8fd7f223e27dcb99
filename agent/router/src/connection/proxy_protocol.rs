//! The PROXY protocol, versions 1 and 2, by which a load balancer names the client of a connection.

use std::io;
use std::net::IpAddr;

use ppp::{v1, v2};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;

const V1: &[u8] = b"PROXY ";
const V2: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// The protocol's own limit for version 1.
const MAX_V1: usize = 107;

/// Reads the header if there is one, and returns the client's address if it names one. Leaves what was read
/// beyond the header in `buffer`. A header of version 2 states its length, which is at most 64 KiB.
pub(crate) async fn read(stream: &mut TcpStream, buffer: &mut Vec<u8>) -> io::Result<Option<IpAddr>> {
    loop {
        buffer.reserve(512);
        if stream.read_buf(buffer).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some((length, source)) = parse(buffer)? {
            buffer.drain(..length);
            return Ok(source);
        }
    }
}

/// The header's length (0 without one) and source, or `None` if more bytes are needed.
fn parse(bytes: &[u8]) -> io::Result<Option<(usize, Option<IpAddr>)>> {
    let invalid = || io::Error::from(io::ErrorKind::InvalidData);
    if bytes.starts_with(V2) {
        let header = match v2::Header::try_from(bytes) {
            Ok(header) => header,
            Err(v2::ParseError::Incomplete(..) | v2::ParseError::Partial(..)) => return Ok(None),
            Err(_) => return Err(invalid()),
        };
        let source = match (header.command, header.addresses) {
            (v2::Command::Proxy, v2::Addresses::IPv4(addresses)) => Some(addresses.source_address.into()),
            (v2::Command::Proxy, v2::Addresses::IPv6(addresses)) => Some(addresses.source_address.into()),
            _ => None,
        };
        Ok(Some((header.len(), source)))
    } else if bytes.starts_with(V1) {
        let Some(end) = bytes.iter().take(MAX_V1).position(|&byte| byte == b'\n') else {
            return if bytes.len() < MAX_V1 { Ok(None) } else { Err(invalid()) };
        };
        let source = match v1::Header::try_from(&bytes[..=end]).map_err(|_| invalid())?.addresses {
            v1::Addresses::Tcp4(addresses) => Some(addresses.source_address.into()),
            v1::Addresses::Tcp6(addresses) => Some(addresses.source_address.into()),
            v1::Addresses::Unknown => None,
        };
        Ok(Some((end + 1, source)))
    } else {
        Ok((!V1.starts_with(bytes) && !V2.starts_with(bytes)).then_some((0, None)))
    }
}
