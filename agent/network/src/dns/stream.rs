//! Questions by TCP: each with its length before it, several on one connection (RFC 7766).

use std::{io, net::IpAddr, sync::Arc, time::Duration};

use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    sync::Semaphore,
    time::{sleep, timeout},
};

use super::{
    answer::{Transport, Verdict, failure, judge},
    directory::Directory,
    forward::Forwarder,
};

/// Connections to one address; further ones wait in the kernel's queue.
const CONNECTIONS: usize = 256;
/// How long a connection may be idle, and how long one question or answer may take to be carried.
const IDLE: Duration = Duration::from_secs(5);
/// The largest question that is read.
const QUESTION: u16 = 4096;

/// Answers on every connection until the task is ended.
pub(super) async fn serve(listener: TcpListener, directory: Directory, forwarder: Arc<Forwarder>) {
    let places = Arc::new(Semaphore::new(CONNECTIONS));
    loop {
        let Ok(place) = Arc::clone(&places).acquire_owned().await else { return };
        let (stream, client) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                // No descriptors left, for example: they come back as others end.
                tracing::debug!(%error, "cannot accept a DNS client");
                sleep(Duration::from_millis(100)).await;
                continue;
            }
        };
        if !directory.knows(client.ip()) {
            continue;
        }
        let directory = directory.clone();
        let forwarder = Arc::clone(&forwarder);
        tokio::spawn(async move {
            // However it ends, the client sees it by itself.
            let _ = converse(stream, client.ip(), &directory, &forwarder).await;
            drop(place);
        });
    }
}

/// One connection. Only members and the host come here, and each has one answer under way.
async fn converse(
    mut stream: TcpStream,
    client: IpAddr,
    directory: &Directory,
    forwarder: &Arc<Forwarder>,
) -> io::Result<()> {
    loop {
        let packet = timeout(IDLE, question(&mut stream)).await??;
        let reply = match judge(directory, client, &packet, Transport::Tcp) {
            Verdict::Silence => return Ok(()),
            Verdict::Reply(reply) => reply,
            Verdict::Forward(asked) => match forwarder.admit(client) {
                None => failure(&asked),
                Some(place) => place.resolve(&packet, &asked).await,
            },
        };
        let length = u16::try_from(reply.len()).map_err(|_| io::ErrorKind::InvalidData)?;
        timeout(IDLE, stream.write_all(&[&length.to_be_bytes()[..], &reply].concat())).await??;
    }
}

async fn question(stream: &mut TcpStream) -> io::Result<Vec<u8>> {
    let length = stream.read_u16().await?;
    if length > QUESTION {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut packet = vec![0; usize::from(length)];
    stream.read_exact(&mut packet).await?;
    Ok(packet)
}
