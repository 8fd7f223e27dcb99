//! The gRPC service `ContainerPorts`: a connection to a port of a container, as a stream.

use std::time::Duration;

use agent_engine::Container;
use agent_engine::network::sockets;
use agent_node::error;
use proto::v1::connect_port_request::Message as Up;
use proto::v1::container_ports_server::ContainerPorts;
use proto::{Reply, Responses, Streaming, v1};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::{Api, STREAM_QUEUE, traced};

/// The most bytes in one message.
const PIECE: usize = 32 * 1024;
/// How long the container may take to answer.
const TIMEOUT: Duration = Duration::from_secs(5);

type Answer = Result<v1::ConnectPortResponse, Status>;

#[tonic::async_trait]
impl ContainerPorts for Api {
    async fn dial(
        &self,
        request: Request<Streaming<v1::ConnectPortRequest>>,
    ) -> Reply<Responses<v1::ConnectPortResponse>> {
        traced("ConnectPort", request, async |requests| connect(self, requests).await).await
    }

    async fn list_listeners(
        &self,
        request: Request<v1::ListListenersRequest>,
    ) -> Reply<v1::ListListenersResponse> {
        let container =
            self.engine.inspect(&request.get_ref().container).map_err(|fault| error::engine(&fault))?;
        let pid = container.pid.ok_or_else(|| {
            Status::failed_precondition(format!("container {} is not running", container.name))
        })?;
        let listeners =
            tokio::task::spawn_blocking(move || sockets::listeners(pid)).await.unwrap_or_default();
        Ok(Response::new(v1::ListListenersResponse {
            addresses: listeners.iter().map(ToString::to_string).collect(),
        }))
    }
}

async fn connect(
    api: &Api,
    mut requests: Streaming<v1::ConnectPortRequest>,
) -> Result<Responses<v1::ConnectPortResponse>, Status> {
    let Some(v1::ConnectPortRequest { message: Some(Up::Open(target)) }) = requests.message().await? else {
        return Err(error::invalid_field("open", "the first message must name the port"));
    };
    let container = api.engine.inspect(&target.container).map_err(|fault| error::engine(&fault))?;
    let connection = reach(&container, &target).await?;
    let (from, to) = connection.into_split();
    let (answers, stream) = mpsc::channel(STREAM_QUEUE);
    tokio::spawn(async move {
        // Either side may end first and still hear the other one; a client that is gone ends both.
        tokio::select! {
            () = async { tokio::join!(down(from, &answers), up(requests, to)); } => {}
            () = answers.closed() => {}
        }
    });
    Ok(Box::pin(ReceiverStream::new(stream)))
}

async fn reach(container: &Container, target: &v1::PortTarget) -> Result<TcpStream, Status> {
    let name = &container.name;
    let Some(address) = container.address.filter(|_| container.state.is_alive()) else {
        let text = format!("container {name} is not running, or has no network of its own");
        return Err(Status::failed_precondition(text));
    };
    let port = match u16::try_from(target.port) {
        Ok(port) if port > 0 => port,
        _ => return Err(error::invalid_field("port", format!("{} is not from 1 to 65535", target.port))),
    };
    let refused = |why: String| {
        Status::unavailable(format!("nothing answers on port {port} of container {name}: {why}"))
    };
    match tokio::time::timeout(TIMEOUT, TcpStream::connect((address, port))).await {
        Ok(connected) => connected.map_err(|fault| refused(fault.to_string())),
        Err(_) => Err(refused(format!("no answer within {} s", TIMEOUT.as_secs()))),
    }
}

async fn down(mut from: OwnedReadHalf, answers: &mpsc::Sender<Answer>) {
    let mut piece = vec![0; PIECE];
    while let Ok(length @ 1..) = from.read(&mut piece).await {
        let data = piece[..length].to_vec();
        if answers.send(Ok(v1::ConnectPortResponse { data })).await.is_err() {
            return;
        }
    }
    // The stream goes on for the other half; many a client closes that only once it has heard the end of this one.
    let _ = answers.send(Ok(v1::ConnectPortResponse { data: Vec::new() })).await;
}

async fn up(mut requests: Streaming<v1::ConnectPortRequest>, mut to: OwnedWriteHalf) {
    while let Ok(Some(v1::ConnectPortRequest { message: Some(Up::Data(data)) })) = requests.message().await {
        if to.write_all(&data).await.is_err() {
            return;
        }
    }
    // The other half may go on.
    let _ = to.shutdown().await;
}
