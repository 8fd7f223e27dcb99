//! Where nodes get the image of a service from, beyond its name: the digest that the name stood for, and credentials
//! for the registry. The core carries credentials as they were encrypted and cannot read them.

use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::time::Timestamp;

/// Encrypted credentials, as text.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Sealed(pub Arc<str>);

impl fmt::Debug for Sealed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sealed(..)")
    }
}

/// Credentials for one registry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Login {
    /// The registry, as [`crate::spec::registry`] names it.
    pub registry: String,
    /// `None`: those that are kept are forgotten.
    pub secret: Option<Sealed>,
}

/// What comes with the image of a specification.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ImageSource {
    /// `sha256:...` of what the image's name stood for; `None` when nobody knows. An update that names the same image
    /// then keeps the digest it had.
    pub digest: Option<String>,
    /// New credentials for the image's registry.
    pub login: Option<Login>,
}

/// What a service's tag stood for when that was last acted on.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Followed {
    pub(crate) digest: String,
    pub(crate) at: Timestamp,
}
