//! What a node's router is to serve, as its agent is told. Private keys are decrypted only into this message.

use controller_ca::Ca;
use controller_core::object::routing::{Challenge, KeyPair};
use controller_core::routes::certificates;
use controller_core::{NodeId, State};
use proto::v1;
use sha2::{Digest as _, Sha256};

use super::served;
use crate::certificates::{challenge_id, open_key};

/// The routes that were last sent to one agent.
#[derive(Debug, Default)]
pub struct LastSent {
    /// The State's routing version, if the node was a router.
    version: Option<u64>,
    /// The hash of that message; `None` while it had no routes.
    digest: Option<[u8; 32]>,
}

impl LastSent {
    /// All that the node is to serve, if that has changed.
    pub fn next(&mut self, ca: &Ca, state: &State, node: &NodeId) -> Option<v1::Routing> {
        let version = state.is_router(node).then(|| state.routing_version());
        if std::mem::replace(&mut self.version, version) == version {
            return None;
        }
        let message = version.map(|_| routing(ca, state, node)).unwrap_or_default();
        let digest = (!message.routes.is_empty())
            .then(|| Sha256::digest(prost::Message::encode_to_vec(&message)).into());
        (std::mem::replace(&mut self.digest, digest) != digest).then_some(message)
    }
}

fn routing(ca: &Ca, state: &State, node: &NodeId) -> v1::Routing {
    let mut message = served::routes(ca, state, node);
    for (host, kept) in certificates::in_use(state) {
        message.challenge_ids.extend(kept.challenge.as_ref().map(challenge_id));
        message
            .certificates
            .extend(kept.issued.as_ref().and_then(|issued| certificate(ca, host, &issued.pair)));
        match &kept.challenge {
            Some(Challenge::Http { token, answer }) => {
                message.http_challenges.insert(token.clone(), answer.clone());
            }
            Some(Challenge::TlsAlpn(pair)) => message.tls_challenges.extend(certificate(ca, host, pair)),
            None => {}
        }
    }
    served::fit(&mut message, served::MAX_BYTES);
    message
}

fn certificate(ca: &Ca, host: &str, pair: &KeyPair) -> Option<v1::ServedCertificate> {
    let Some(data) = open_key(ca, host, &pair.key) else {
        tracing::error!(host, "cannot decrypt the key of a route's certificate");
        return None;
    };
    Some(v1::ServedCertificate {
        host: host.to_owned(),
        chain: pair.chain.clone(),
        key: Some(v1::FileValue { data }),
    })
}
