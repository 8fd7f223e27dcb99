//! The client of one build, as the source of its context, secrets and registry credentials.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_engine::image::{Credentials, Reference};

use crate::error::{Invalid, Result};
use crate::session::Session;
use crate::snapshot::Files;

#[derive(Debug)]
pub(crate) enum Client {
    /// A BuildKit client, which the build calls back for what it needs.
    Session(Session),
    /// A client of Docker's classic builder, which has sent everything with its request.
    Classic { context: Option<Arc<Files>>, logins: BTreeMap<String, Credentials> },
}

impl Client {
    /// Fails for a classic client, with the advice to use another.
    pub(crate) fn session(&self) -> Result<&Session> {
        match self {
            Self::Session(session) => Ok(session),
            Self::Classic { .. } => Err(Invalid::NeedsSession.into()),
        }
    }

    /// The client's credentials for the registry of an image.
    pub(crate) async fn login(&self, image: &Reference) -> Option<Credentials> {
        match self {
            Self::Session(session) => session.login(image.domain()).await,
            Self::Classic { logins, .. } => logins.get(image.domain()).cloned(),
        }
    }

    /// The value of a `--secret`, if the client has one with this ID.
    pub(crate) async fn secret(&self, id: &str) -> Result<Option<Vec<u8>>> {
        let Self::Session(session) = self else { return Ok(None) };
        session.secret(id).await
    }
}
