//! One question to one server of others, and the answer to it. An answer counts only when it comes from the server that
//! was asked, to the port that asked, with the number and the question that were sent: port and number are new and
//! random each time, so nobody who cannot listen has an answer believed.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
};

use hickory_proto::{
    op::{Header, Message, MessageType, Query, ResponseCode},
    serialize::binary::{BinDecodable, BinDecoder},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpStream, UdpSocket},
};

use super::answer::{Forwarded, Transport};

/// What every client of UDP takes, in bytes.
const MIN_UDP_PAYLOAD: u16 = 512;

/// What a server said.
#[derive(Debug)]
pub(super) struct Answer {
    /// The whole message, with the client's own number.
    pub(super) bytes: Vec<u8>,
    /// The server could not say; another one may.
    pub(super) is_failure: bool,
}

/// Asks the server, by the transport that the client used.
pub(super) async fn ask(server: SocketAddr, packet: &[u8], asked: &Forwarded) -> io::Result<Answer> {
    // The library draws the number of each message of its own from a generator fit for this.
    let number = Message::query().id.to_be_bytes();
    let mut packet = packet.to_vec();
    packet.get_mut(..2).ok_or(io::ErrorKind::InvalidInput)?.copy_from_slice(&number);
    let (mut bytes, code) = match asked.transport {
        Transport::Udp => match by_udp(server, &packet, asked).await? {
            // The server's own limit may be smaller than the client's, who has more room than the least that all have.
            (cut, code) if is_cut(&cut) && asked.room > MIN_UDP_PAYLOAD => {
                let whole = by_tcp(server, &packet, asked).await.ok();
                whole.filter(|(bytes, _)| bytes.len() <= usize::from(asked.room)).unwrap_or((cut, code))
            }
            answer => answer,
        },
        Transport::Tcp => by_tcp(server, &packet, asked).await?,
    };
    bytes[..2].copy_from_slice(&asked.id.to_be_bytes());
    Ok(Answer { bytes, is_failure: matches!(code, ResponseCode::ServFail | ResponseCode::Refused) })
}

/// Whether an answer says that it was too long for UDP.
fn is_cut(answer: &[u8]) -> bool {
    answer.get(2).is_some_and(|flags| flags & 2 != 0)
}

async fn by_udp(server: SocketAddr, packet: &[u8], asked: &Forwarded) -> io::Result<(Vec<u8>, ResponseCode)> {
    let any = match server {
        SocketAddr::V4(_) => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
        SocketAddr::V6(_) => SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)),
    };
    // The kernel takes a random port; connected, it drops what others send and tells when nobody listens there.
    let socket = UdpSocket::bind(any).await?;
    socket.connect(server).await?;
    socket.send(packet).await?;
    let mut answer = Vec::with_capacity(usize::from(asked.room));
    loop {
        answer.clear();
        socket.recv_buf(&mut answer).await?;
        if let Some(code) = code_of(&answer, packet, &asked.query) {
            return Ok((answer, code));
        }
    }
}

async fn by_tcp(server: SocketAddr, packet: &[u8], asked: &Forwarded) -> io::Result<(Vec<u8>, ResponseCode)> {
    let mut stream = TcpStream::connect(server).await?;
    let length = u16::try_from(packet.len()).map_err(|_| io::ErrorKind::InvalidInput)?;
    stream.write_all(&[&length.to_be_bytes(), packet].concat()).await?;
    let mut answer = vec![0; usize::from(stream.read_u16().await?)];
    stream.read_exact(&mut answer).await?;
    let code = code_of(&answer, packet, &asked.query).ok_or(io::ErrorKind::InvalidData)?;
    Ok((answer, code))
}

/// What the answer says about how it went; `None` when it is no answer to this question. A server that understood
/// nothing need not repeat the question.
fn code_of(answer: &[u8], packet: &[u8], query: &Query) -> Option<ResponseCode> {
    let mut decoder = BinDecoder::new(answer);
    let header = Header::read(&mut decoder).ok()?;
    let code = header.metadata.response_code;
    let is_answer = header.metadata.message_type == MessageType::Response && answer[..2] == packet[..2];
    let is_ours = match header.counts.queries {
        0 => code != ResponseCode::NoError && header.counts.answers == 0,
        1 => Query::read(&mut decoder).is_ok_and(|repeated| repeated == *query),
        _ => false,
    };
    (is_answer && is_ours).then_some(code)
}
