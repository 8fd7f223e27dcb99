//! The way to a collector: an address as Docker writes it, and a socket that leads there.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket, UnixDatagram, UnixStream};

/// Time for connecting, and for one message.
const TIMEOUT: Duration = Duration::from_secs(10);
/// The most that is read in search of an acknowledgement, in bytes.
const MAX_ANSWER: usize = 1024;

/// Where a collector listens.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Address {
    /// `host:port`
    Tcp(String),
    /// `host:port`
    Udp(String),
    /// A socket of this host. Where it takes datagrams only, it gets those.
    Stream(PathBuf),
    Datagrams(PathBuf),
}

impl Address {
    /// `tcp://`, `udp://`, `unix://`, `unixgram://`, or `host:port` for TCP.
    pub(super) fn parse(text: &str, port: u16) -> Result<Self, String> {
        let (scheme, rest) = text.split_once("://").unwrap_or(("tcp", text));
        let end = |rest: &str| match rest.rsplit_once(':') {
            Some((host, digits)) if !host.is_empty() && digits.parse::<u16>().is_ok() => Ok(rest.to_owned()),
            None if !rest.is_empty() => Ok(format!("{rest}:{port}")),
            _ => Err(format!("{text:?} is not a valid address; use for example {scheme}://logs:{port}")),
        };
        match scheme {
            "tcp" => end(rest).map(Self::Tcp),
            "udp" => end(rest).map(Self::Udp),
            "unix" if rest.starts_with('/') => Ok(Self::Stream(rest.into())),
            "unixgram" if rest.starts_with('/') => Ok(Self::Datagrams(rest.into())),
            "tcp+tls" => {
                Err("TLS is not supported; send logs to a relay on this host, for example unix:///dev/log"
                    .to_owned())
            }
            _ => Err(format!("{text:?} must start with tcp://, udp://, unix:/// or unixgram:///")),
        }
    }

    pub(super) fn is_stream(&self) -> bool {
        matches!(self, Self::Tcp(_) | Self::Stream(_))
    }
}

/// An open way.
#[derive(Debug)]
pub(crate) enum Line {
    Tcp(TcpStream),
    Udp(UdpSocket),
    Stream(UnixStream),
    Datagrams(UnixDatagram),
}

impl Line {
    /// Connects.
    pub(crate) async fn open(address: &Address) -> io::Result<Self> {
        let open = async {
            match address {
                Address::Tcp(place) => TcpStream::connect(place).await.map(Self::Tcp),
                Address::Udp(place) => {
                    let found = tokio::net::lookup_host(place).await?.next();
                    let found = found.ok_or_else(|| io::Error::other(format!("cannot resolve {place}")))?;
                    let any = if found.is_ipv6() { "[::]:0" } else { "0.0.0.0:0" };
                    let socket = UdpSocket::bind(any).await?;
                    socket.connect(found).await?;
                    Ok(Self::Udp(socket))
                }
                Address::Stream(path) => match UnixStream::connect(path).await {
                    Ok(stream) => Ok(Self::Stream(stream)),
                    Err(_) => datagrams(path),
                },
                Address::Datagrams(path) => datagrams(path),
            }
        };
        within(open).await
    }

    /// Sends one message whole.
    pub(crate) async fn send(&mut self, message: &[u8]) -> io::Result<()> {
        let send = async {
            match self {
                Self::Tcp(stream) => {
                    still_there(stream.try_read(&mut [0; 64]))?;
                    stream.write_all(message).await
                }
                Self::Stream(stream) => {
                    still_there(stream.try_read(&mut [0; 64]))?;
                    stream.write_all(message).await
                }
                Self::Udp(socket) => socket.send(message).await.map(drop),
                Self::Datagrams(socket) => socket.send(message).await.map(drop),
            }
        };
        within(send).await
    }

    /// Reads until the collector has sent `wanted`.
    pub(crate) async fn receive(&mut self, wanted: &[u8]) -> io::Result<()> {
        let mut answer = Vec::with_capacity(MAX_ANSWER);
        while !answer.windows(wanted.len()).any(|window| window == wanted) {
            let read = match self {
                Self::Tcp(stream) => stream.read_buf(&mut answer).await?,
                Self::Stream(stream) => stream.read_buf(&mut answer).await?,
                Self::Udp(_) | Self::Datagrams(_) => 0,
            };
            if read == 0 || answer.len() >= MAX_ANSWER {
                return Err(io::Error::other("the collector did not acknowledge a line"));
            }
        }
        Ok(())
    }
}

fn datagrams(path: &Path) -> io::Result<Line> {
    let socket = UnixDatagram::unbound()?;
    socket.connect(path)?;
    Ok(Line::Datagrams(socket))
}

/// What is written to a peer that has closed is lost without an error the first time, so its end is looked for before.
fn still_there(read: io::Result<usize>) -> io::Result<()> {
    match read {
        Ok(0) => Err(io::ErrorKind::ConnectionReset.into()),
        Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error),
        _ => Ok(()),
    }
}

async fn within<T>(work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::time::timeout(TIMEOUT, work).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_dockers() {
        let parse = |text| Address::parse(text, 7);
        assert_eq!(parse("logs"), Ok(Address::Tcp("logs:7".into())));
        assert_eq!(parse("udp://[::1]:9"), Ok(Address::Udp("[::1]:9".into())));
        assert_eq!(parse("unix:///dev/log"), Ok(Address::Stream("/dev/log".into())));
        for wrong in ["", "udp://", "tcp://a:b", "tcp://:1", "unix://dev/log", "ftp://a:1"] {
            assert!(parse(wrong).is_err(), "{wrong}");
        }
    }

    #[tokio::test]
    async fn a_peer_that_left_is_noticed_before_anything_is_lost() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = Address::Tcp(listener.local_addr().unwrap().to_string());
        let mut line = Line::open(&address).await.unwrap();
        let (peer, _) = listener.accept().await.unwrap();
        line.send(b"a").await.unwrap();
        drop(peer);
        let Line::Tcp(stream) = &line else { panic!("{line:?}") };
        stream.readable().await.unwrap();
        assert!(line.send(b"b").await.is_err());
    }
}
