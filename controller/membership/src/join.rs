//! Becoming a controller of a cluster that exists: a token for a number and a certificate, and with that certificate the
//! keys of the cluster. Nothing is written before all of it is here.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use controller_ca::tls::{self, TlsError};
use controller_ca::{Authority, Ca, CaError, JoinToken};
use proto::v1::controller_entry_client::ControllerEntryClient;
use proto::v1::{AdmitRequest, AdmitResponse, GetKeysRequest};
use rcgen::KeyPair;
use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use tonic::transport::Channel;
use tonic::{Code, Status};

use crate::member_id::{MemberId, MemberIdError};

/// How long a cluster may take to answer, elections included.
const TIMEOUT: Duration = Duration::from_secs(20);

/// Why this controller could not join.
#[derive(Debug, thiserror::Error)]
pub enum JoinError {
    /// None of the addresses answered as a controller of the token's cluster.
    #[error("no controller of the token's cluster answers ({0})")]
    Unreachable(String),
    /// The token is not wanted.
    #[error(
        "the cluster refused the join: {0}; create a new token with `ctl cluster token --role controller`"
    )]
    Refused(String),
    /// The cluster cannot answer now.
    #[error("the cluster could not admit this controller: {0}; try again")]
    Unavailable(String),
    /// The controller's answer is malformed.
    #[error("the cluster's answer cannot be used: {0}")]
    Answer(String),
    /// TLS could not be set up.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The keys could not be written.
    #[error(transparent)]
    Ca(#[from] CaError),
    /// `controller.json` could not be written.
    #[error(transparent)]
    MemberId(#[from] MemberIdError),
}

/// How this controller introduces itself.
#[derive(Debug, Clone, Copy)]
pub struct Introduction<'a> {
    /// As people will call it.
    pub name: &'a str,
    /// host:port at which others reach it.
    pub address: &'a str,
}

/// Joins through the first of `addresses` that answers, and fills the data directory.
///
/// # Errors
/// See [`JoinError`]; the token's secret was sent only to a controller of its cluster.
pub async fn join(
    data_dir: &Path,
    token: &JoinToken,
    addresses: &[String],
    own: Introduction<'_>,
) -> Result<MemberId, JoinError> {
    let stranger = tls::pinning(token, None)?;
    let mut reasons = Vec::new();
    for address in addresses {
        match tls::controller(address, Arc::clone(&stranger)).await {
            Ok(channel) => return through(channel, address, data_dir, token, own).await,
            Err(why) => reasons.push(format!("{address}: {why}")),
        }
    }
    Err(JoinError::Unreachable(reasons.join("; ")))
}

async fn through(
    channel: Channel,
    address: &str,
    data_dir: &Path,
    token: &JoinToken,
    own: Introduction<'_>,
) -> Result<MemberId, JoinError> {
    let unusable = |error: rcgen::Error| JoinError::Answer(error.to_string());
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).map_err(unusable)?;
    let csr = rcgen::CertificateParams::default().serialize_request(&key).map_err(unusable)?;
    let request = AdmitRequest {
        token_secret: token.secret().to_owned(),
        csr_der: csr.der().to_vec(),
        name: own.name.to_owned(),
        address: own.address.to_owned(),
        generation: controller_core::GENERATION,
    };
    let admitted = within(ControllerEntryClient::new(channel).admit(request)).await?;
    let member = member_config(token, &admitted, &key)?;
    let channel =
        tls::controller(address, member).await.map_err(|error| JoinError::Unavailable(error.into()))?;
    let keys = within(ControllerEntryClient::new(channel).get_keys(GetKeysRequest {})).await?;
    let authority: Authority =
        serde_json::from_slice(&keys.authority).map_err(|error| JoinError::Answer(error.to_string()))?;
    let member_id = MemberId { number: admitted.number, incarnation: keys.incarnation };
    // Before the keys: a directory with keys and no member ID is taken for the founder's.
    member_id.save(data_dir)?;
    Ca::import(&data_dir.join("ca"), &authority)?;
    Ok(member_id)
}

fn member_config(
    token: &JoinToken,
    admitted: &AdmitResponse,
    key: &KeyPair,
) -> Result<Arc<ClientConfig>, JoinError> {
    let chain: Vec<_> = admitted.chain_der.iter().map(|der| CertificateDer::from(der.clone())).collect();
    let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
    Ok(tls::pinning(token, Some((chain, key)))?)
}

async fn within<T>(call: impl Future<Output = Result<tonic::Response<T>, Status>>) -> Result<T, JoinError> {
    let answer = tokio::time::timeout(TIMEOUT, call).await;
    let answer = answer.map_err(|_| JoinError::Unavailable("timed out".to_owned()))?;
    answer.map(tonic::Response::into_inner).map_err(|status| match status.code() {
        Code::PermissionDenied | Code::InvalidArgument | Code::Unauthenticated => {
            JoinError::Refused(status.message().to_owned())
        }
        _ => JoinError::Unavailable(status.message().to_owned()),
    })
}
