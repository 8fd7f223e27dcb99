//! TLS connections for names without a route, which go unchanged to the service that publishes the HTTPS port itself.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::Connection;

/// The most that is read in search of a server name.
const MAX_HELLO_BYTES: usize = 64 << 10;

/// Reads the client's hello into `unread`. `None` if it names no server, or is not TLS.
pub(crate) async fn server_name(stream: &mut TcpStream, unread: &mut Vec<u8>) -> io::Result<Option<String>> {
    let mut acceptor = rustls::server::Acceptor::default();
    let mut parsed = 0;
    while parsed < MAX_HELLO_BYTES {
        unread.reserve(2048);
        if parsed == unread.len() && stream.read_buf(unread).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        parsed += acceptor.read_tls(&mut &unread[parsed..])?;
        match acceptor.accept() {
            Ok(Some(accepted)) => {
                return Ok(accepted
                    .client_hello()
                    .server_name()
                    .map(|name| name.trim_end_matches('.').to_ascii_lowercase()));
            }
            Ok(None) => {}
            Err(_) => break,
        }
    }
    Ok(None)
}

/// Copies bytes between the client and a task until they end, or the time for draining does.
pub(crate) async fn relay(mut client: TcpStream, unread: &[u8], connection: &Connection) -> io::Result<()> {
    let mut task = connect(connection).await.ok_or(io::ErrorKind::ConnectionRefused)?;
    crate::socket::tune(&task)?;
    let copy = async {
        task.write_all(unread).await?;
        tokio::io::copy_bidirectional(&mut client, &mut task).await.map(drop)
    };
    tokio::select! {
        copied = copy => copied,
        () = connection.drained() => Ok(()),
    }
}

async fn connect(connection: &Connection) -> Option<TcpStream> {
    let table = connection.table.get();
    let route = table.https_fallback.as_ref()?;
    let limit = Duration::from_millis(route.limits.connect_ms);
    let mut tried = Vec::new();
    loop {
        let task = route.balancer.pick(&tried)?;
        if let Ok(Ok(stream)) = tokio::time::timeout(limit, TcpStream::connect(task.address)).await {
            return Some(stream);
        }
        task.avoid();
        tried.push(task.address);
    }
}
