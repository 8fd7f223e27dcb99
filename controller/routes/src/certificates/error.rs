//! Why there is no certificate, and what that means for the next attempt.

use std::time::Duration;

use controller_ca::CaError;
use controller_consensus::store::ProposeError;
use controller_core::routes::certificates::attempt::Fault;
use controller_core::routes::certificates::limits::Wait;
use controller_core::{Sealed, Timestamp};

use super::http::{BAD_NONCE, RequestError};

/// The most characters of an error that are kept.
const MAX_ERROR: usize = 600;

/// Its text is shown by `ctl route ls`.
#[derive(Debug, thiserror::Error)]
pub(super) enum Error {
    #[error("cannot make a certificate: {0}")]
    Make(#[from] rcgen::Error),
    #[error(transparent)]
    Seal(#[from] CaError),
    #[error(transparent)]
    Propose(#[from] ProposeError),
    #[error(transparent)]
    Limit(#[from] Wait),
    #[error(transparent)]
    Request(#[from] RequestError),
    #[error("the ACME directory's answer cannot be used: {0}")]
    Answer(String),
    #[error("the ACME directory no longer accepts the cluster's account, so a new one is created")]
    AccountLost(Sealed),
    #[error("the certificate is not valid yet, by the leading controller's clock")]
    NotYetValid(Timestamp),
    /// The order has ended without a certificate.
    #[error("{0}")]
    Invalid(String),
    /// With the `Retry-After` of the last poll.
    #[error("the ACME directory is still working on the order")]
    Slow(Option<Duration>),
    #[error("{0}")]
    Timeout(String),
    #[error("{0}")]
    Other(String),
}

impl From<instant_acme::Error> for Error {
    fn from(error: instant_acme::Error) -> Self {
        match error {
            instant_acme::Error::Other(other) => match other.downcast::<RequestError>() {
                Ok(request) => Self::Request(*request),
                Err(other) => Self::Answer(other.to_string()),
            },
            instant_acme::Error::Api(problem) if problem.r#type.as_deref() != Some(BAD_NONCE) => {
                Self::Invalid(problem.detail.or(problem.r#type).unwrap_or_default())
            }
            other => Self::Answer(other.to_string()),
        }
    }
}

impl Error {
    pub(super) fn fault(&self) -> Fault {
        match self {
            Self::Request(request) => request.fault(),
            Self::AccountLost(credentials) => Fault::AccountLost(credentials.clone()),
            Self::Invalid(_) => Fault::Invalid,
            Self::Slow(Some(delay)) => Fault::RetryAfter { delay: *delay, is_for_all_hosts: false },
            Self::Make(_) | Self::Other(_) => Fault::Refused,
            Self::Seal(_)
            | Self::Propose(_)
            | Self::Limit(_)
            | Self::Answer(_)
            | Self::NotYetValid(_)
            | Self::Slow(None)
            | Self::Timeout(_) => Fault::Interrupted,
        }
    }

    /// Whether the directory may have refused the account itself.
    pub(super) fn is_about_account(&self) -> bool {
        matches!(self, Self::Request(request) if request.is_about_account())
    }
}

/// A text that a directory had a part in, as one line of bounded length.
pub(super) fn one_line(text: &str) -> String {
    text.chars().take(MAX_ERROR).map(|c| if c.is_control() { ' ' } else { c }).collect()
}
