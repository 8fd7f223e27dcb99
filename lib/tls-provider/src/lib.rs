//! The cryptography that rustls uses in all our programs.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

use rustls::crypto::CryptoProvider;

/// The algorithms of ring, and its random numbers. It has no post-quantum key exchange.
#[must_use]
#[expect(deprecated, reason = "sigstore, ACME and WireGuard work with ring, and the tree has one provider")]
pub fn ring() -> CryptoProvider {
    rustls::crypto::ring::default_provider()
}

/// Makes [`ring`] the provider of this process, which reqwest needs before its first client. Later calls do nothing.
pub fn install() {
    let _ = ring().install_default();
}
