//! The ControllerEntry service: how a controller joins, and what controllers ask each other.
//!
//! 1. `Admit`: a token for a number and a certificate. The number is in the State from then on, and Raft's leader sends
//!    the log to whoever has it.
//! 2. `GetKeys`, with that certificate: the keys of the cluster, over a connection that both ends have verified.

use std::time::SystemTime;

use controller_api::error::ApiError;
use controller_base::clock::clock;
use controller_ca::tls::Peer;
use controller_ca::{PeerName, Role, VerifiedRequest, hash_secret};
use controller_core::{Command, Event, Release};
use proto::v1::controller_entry_server::ControllerEntry;
use proto::{Reply, v1};
use tonic::{Request, Response, Status};

use crate::Context;

/// Longest fields that are looked at at all.
const MAX_REQUEST: usize = 16 * 1024;

impl Context {
    /// The number of the controller that calls, if it has not left.
    fn calling_controller(&self, extensions: &http::Extensions) -> Result<u64, ApiError> {
        let peer = extensions.get::<Peer>().and_then(|peer| peer.verified.as_deref());
        let peer = peer.filter(|peer| peer.name.role == Role::Controller);
        let number = peer.and_then(|peer| peer.name.id.parse().ok());
        let number = number.filter(|number| !self.store.state().controller_left(*number));
        number.ok_or_else(|| ApiError::Denied("only a controller of this cluster may call this".to_owned()))
    }
}

#[tonic::async_trait]
impl ControllerEntry for Context {
    async fn admit(&self, request: Request<v1::AdmitRequest>) -> Reply<v1::AdmitResponse> {
        Ok(Response::new(admit(self, request.into_inner()).await?))
    }

    async fn get_keys(&self, request: Request<v1::GetKeysRequest>) -> Reply<v1::GetKeysResponse> {
        let number = self.calling_controller(request.extensions())?;
        let authority = serde_json::to_vec(&self.ca.export());
        let authority = authority.map_err(|error| Status::internal(error.to_string()))?;
        tracing::info!("controller {number} got the keys of the cluster");
        Ok(Response::new(v1::GetKeysResponse { authority, incarnation: self.own.incarnation }))
    }

    async fn describe(&self, request: Request<v1::DescribeRequest>) -> Reply<v1::DescribeResponse> {
        let number = self.calling_controller(request.extensions())?;
        let v1::DescribeRequest { name, address, root, generation, version } = request.into_inner();
        let release = Release { version, generation };
        let command = Command::DescribeController { number, name, address, root, release, at: clock() };
        self.store.propose_checked(command).await.map_err(ApiError::from)?;
        Ok(Response::new(v1::DescribeResponse {}))
    }

    async fn get_position(&self, request: Request<v1::GetPositionRequest>) -> Reply<v1::GetPositionResponse> {
        self.calling_controller(request.extensions())?;
        let group = self.store.group();
        Ok(Response::new(v1::GetPositionResponse { term: group.last_term, index: group.last_index }))
    }
}

/// Everything is checked before the cluster is changed: who is refused leaves no controller behind.
async fn admit(context: &Context, request: v1::AdmitRequest) -> Result<v1::AdmitResponse, ApiError> {
    if request.csr_der.len() > MAX_REQUEST || request.token_secret.len() > MAX_REQUEST {
        return Err(ApiError::Protocol("a field is too long"));
    }
    let csr = VerifiedRequest::from_der(&request.csr_der)?;
    let v1::AdmitRequest { name, address, token_secret, generation, .. } = request;
    let token_hash = hash_secret(&token_secret);
    let command =
        Command::AdmitController { name: name.clone(), address: address.clone(), token_hash, at: clock() };
    let events = context.store.propose_checked(command).await?;
    let admitted = events.iter().find_map(|event| match event {
        Event::ControllerAdmitted(number) => Some(*number),
        _ => None,
    });
    let number = admitted.ok_or(ApiError::NotLeading)?;
    tracing::info!("controller {number} joins");
    // Until its generation is recorded, the cluster refuses whatever the oldest version would not understand.
    if generation > 0 {
        let release = Release { generation, ..Release::default() };
        let command =
            Command::DescribeController { number, name, address, root: String::new(), release, at: clock() };
        if let Err(error) = context.store.propose_checked(command).await {
            tracing::info!(%error, "cannot record the generation of controller {number}; it reports it when it starts");
        }
    }
    let peer = PeerName::new(context.ca.cluster_id(), Role::Controller, &number.to_string());
    let issued = context.ca.issue(&peer, csr, SystemTime::now())?;
    let chain_der = issued.chain.iter().map(|der| der.to_vec()).collect();
    Ok(v1::AdmitResponse { number, cluster_id: context.ca.cluster_id().to_owned(), chain_der })
}
