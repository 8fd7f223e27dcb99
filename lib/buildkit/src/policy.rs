//! The one call of a client's service `PolicyVerifier`. Its messages embed those of the gateway, so they are written by hand.

use prost::Message;
use tonic::Status;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;

use crate::{gateway, pb};

/// May a build use this source?
#[derive(Message)]
pub struct Question {
    /// What it is wanted for.
    #[prost(message, optional, tag = 1)]
    pub platform: Option<pb::Platform>,
    /// With what is known about it.
    #[prost(message, optional, tag = 2)]
    pub source: Option<gateway::ResolveSourceMetaResponse>,
}

#[derive(Message)]
struct Answer {
    #[prost(message, optional, tag = 1)]
    decision: Option<Decision>,
}

/// What the policy says.
#[derive(Message)]
pub struct Decision {
    /// A `PolicyAction`.
    #[prost(int32, tag = 1)]
    pub action: i32,
    /// Why the source is denied.
    #[prost(message, repeated, tag = 2)]
    pub reasons: Vec<Reason>,
    /// What to use instead.
    #[prost(message, optional, tag = 3)]
    pub update: Option<pb::SourceOp>,
}

/// A message of the policy's author.
#[derive(Message)]
pub struct Reason {
    /// For people.
    #[prost(string, tag = 1)]
    pub text: String,
}

/// `None` if the client has to know more about the source.
pub async fn ask(session: Channel, question: Question) -> Result<Option<Decision>, Status> {
    let path =
        PathAndQuery::from_static("/moby.buildkit.v1.sourcepolicy.policysession.PolicyVerifier/CheckPolicy");
    let mut client = tonic::client::Grpc::new(session);
    client.ready().await.map_err(|error| Status::unavailable(error.to_string()))?;
    let answer: tonic::Response<Answer> =
        client.unary(tonic::Request::new(question), path, tonic_prost::ProstCodec::default()).await?;
    Ok(answer.into_inner().decision)
}
