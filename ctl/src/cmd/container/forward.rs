//! `ctl container port-forward`: a port of this machine that leads into a container, wherever that runs.

use std::process::ExitCode;

use proto::v1::connect_port_request::Message;
use proto::v1::container_ports_client::ContainerPortsClient;
use proto::v1::{ConnectPortRequest, PortTarget};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// The most bytes in one message.
const PIECE: usize = 32 * 1024;

/// Forward local ports to a container until Ctrl-C
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Local address to listen on
    #[arg(long, default_value = "127.0.0.1")]
    address: std::net::IpAddr,
    /// Use this replica of a service (default: the first that runs)
    #[arg(long, value_name = "SLOT")]
    index: Option<u32>,
    /// Container name or ID, a service, or a task name such as web.1
    container: String,
    /// Ports to forward: [LOCAL:]PORT; a LOCAL of 0 picks a free port
    #[arg(required = true, value_name = "PORT", value_parser = ports)]
    ports: Vec<(u16, u16)>,
}

fn ports(text: &str) -> Result<(u16, u16), String> {
    let (local, target) = text.split_once(':').unwrap_or((text, text));
    match (local.parse(), target.parse()) {
        (Ok(local), Ok(target)) if target != 0 => Ok((local, target)),
        _ => Err(format!("{text:?} is not a port; expected PORT or LOCAL:PORT")),
    }
}

/// Listens and passes on.
pub(super) async fn run(global: &Global, mut args: Args) -> Result<ExitCode, CommandError> {
    let located = super::locate::task(global, &mut args.container, args.index).await?;
    let client = ContainerPortsClient::new(crate::cmd::host(&located.global).await?);

    for (local, port) in args.ports {
        let listener = TcpListener::bind((args.address, local)).await.map_err(|error| {
            CommandError::new(Kind::Environment, format!("port {local} of this machine: {error}"))
        })?;
        let own = listener.local_addr().map_or_else(|_| local.to_string(), |address| address.to_string());
        output::line(&format!("{own} forwards to port {port}"));
        let target = PortTarget { container: args.container.clone(), port: port.into() };
        tokio::spawn(accept(listener, client.clone(), target));
    }
    // Without it there is nothing left to do.
    let _ = tokio::signal::ctrl_c().await;
    Ok(ExitCode::SUCCESS)
}

async fn accept(listener: TcpListener, client: ContainerPortsClient, target: PortTarget) {
    while let Ok((connection, _)) = listener.accept().await {
        let client = client.clone();
        let target = target.clone();
        tokio::spawn(async move {
            if let Err(status) = pass_on(client, connection, target).await {
                output::note(status.message());
            }
        });
    }
}

async fn pass_on(
    mut client: ContainerPortsClient,
    connection: TcpStream,
    target: PortTarget,
) -> Result<(), tonic::Status> {
    let (requests, stream) = mpsc::channel(16);
    let open = ConnectPortRequest { message: Some(Message::Open(target)) };
    // The channel is new and has room.
    let _ = requests.try_send(open);
    let mut answers = client.dial(ReceiverStream::new(stream)).await?.into_inner();
    let (from, to) = connection.into_split();
    let down = async move {
        let mut to: OwnedWriteHalf = to;
        while let Some(answer) = answers.message().await? {
            let passed = match answer.data.is_empty() {
                true => to.shutdown().await,
                false => to.write_all(&answer.data).await,
            };
            if passed.is_err() {
                break;
            }
        }
        // Whoever reads there hears the end; that it is gone is no error.
        let _ = to.shutdown().await;
        Ok::<_, tonic::Status>(())
    };
    let (done, ()) = tokio::join!(down, up(from, requests));
    done
}

async fn up(mut from: OwnedReadHalf, requests: mpsc::Sender<ConnectPortRequest>) {
    let mut piece = vec![0; PIECE];
    loop {
        let message = match from.read(&mut piece).await {
            Ok(length @ 1..) => Message::Data(piece[..length].to_vec()),
            _ => Message::End(true),
        };
        let is_end = matches!(message, Message::End(_));
        if requests.send(ConnectPortRequest { message: Some(message) }).await.is_err() || is_end {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_may_have_another_number_here() {
        assert_eq!(
            (ports("80"), ports("8080:80"), ports("0:80")),
            (Ok((80, 80)), Ok((8080, 80)), Ok((0, 80)))
        );
        assert!(ports("x").is_err() && ports("80:0").is_err() && ports("1:70000").is_err());
    }
}
