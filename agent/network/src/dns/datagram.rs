//! Questions by UDP.

use std::sync::Arc;

use tokio::net::UdpSocket;

use super::{
    answer::{Transport, Verdict, failure, judge},
    directory::Directory,
    forward::Forwarder,
    plain,
};

/// The largest question that is read; what is longer is cut and then makes no sense.
const QUESTION: usize = 4096;

/// Answers what comes until the task is ended. Only questions for others take a task of their own.
pub(super) async fn serve(socket: &Arc<UdpSocket>, directory: &Directory, forwarder: &Arc<Forwarder>) {
    let mut buffer = vec![0; QUESTION];
    let mut answer = Vec::new();
    loop {
        let (length, client) = match socket.recv_from(&mut buffer).await {
            Ok(received) => received,
            Err(error) => {
                tracing::debug!(%error, "cannot receive a DNS query");
                tokio::task::yield_now().await;
                continue;
            }
        };
        let packet = &buffer[..length];
        if plain::answer(directory, client.ip(), packet, &mut answer).is_some() {
            // A full queue loses an answer as the wire would. Waiting for one client would keep all others waiting.
            let _ = socket.try_send_to(&answer, client);
            continue;
        }
        let reply = match judge(directory, client.ip(), packet, Transport::Udp) {
            Verdict::Silence => continue,
            Verdict::Reply(reply) => reply,
            Verdict::Forward(asked) => match forwarder.admit(client.ip()) {
                None => failure(&asked),
                Some(place) => {
                    let socket = Arc::clone(socket);
                    let packet = packet.to_vec();
                    tokio::spawn(async move {
                        let reply = place.resolve(&packet, &asked).await;
                        // The client may be gone; it would ask again.
                        let _ = socket.send_to(&reply, client).await;
                    });
                    continue;
                }
            },
        };
        let _ = socket.try_send_to(&reply, client);
    }
}
