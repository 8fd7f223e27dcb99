//! What `reqsign` needs to find a cloud's credentials and to sign with them, from the libraries that the agent has anyway.

use bytes::Bytes;
use reqsign_core::crypto::CryptoProvider;
use reqsign_core::{Context, Error, FileRead, HttpSend, OsEnv, Result, Signer, SigningCredential};
use reqwest::{Client, Response};
use ring::signature::{RSA_PKCS1_SHA256, RsaKeyPair};
use ring::{digest, hmac};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject as _;

use crate::unavailable;

/// Bytes of a token service's answer.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

pub(crate) fn context(client: &Client) -> Context {
    Context::new()
        .with_env(OsEnv)
        .with_file_read(Files)
        .with_http_send(Http(client.clone()))
        .with_crypto(Ring)
}

/// Signs a request and sends it.
pub(crate) async fn send<K: SigningCredential>(
    client: &Client,
    signer: &Signer<K>,
    request: http::Result<http::Request<String>>,
) -> std::result::Result<Response, crate::Error> {
    let (mut head, body) = request.map_err(unavailable)?.into_parts();
    signer.sign(&mut head, None).await.map_err(unavailable)?;
    let request = http::Request::from_parts(head, body).try_into().map_err(unavailable)?;
    client.execute(request).await.map_err(unavailable)
}

fn failed(error: impl std::fmt::Display) -> Error {
    Error::unexpected(error.to_string())
}

#[derive(Debug)]
struct Files;

impl FileRead for Files {
    async fn file_read(&self, path: &str) -> Result<Vec<u8>> {
        tokio::fs::read(path).await.map_err(|error| failed(format!("cannot read {path}")).with_source(error))
    }
}

#[derive(Debug)]
struct Http(Client);

impl HttpSend for Http {
    async fn http_send(&self, request: http::Request<Bytes>) -> Result<http::Response<Bytes>> {
        let mut response = self.0.execute(request.try_into().map_err(failed)?).await.map_err(failed)?;
        let mut body = Vec::new();
        while let Some(piece) = response.chunk().await.map_err(failed)? {
            body.extend_from_slice(&piece);
            if body.len() > MAX_RESPONSE_BYTES {
                return Err(failed(format!(
                    "the answer of {} is longer than {MAX_RESPONSE_BYTES} bytes",
                    response.url()
                )));
            }
        }
        Ok(http::Response::from(response).map(|_| body.into()))
    }
}

#[derive(Debug)]
struct Ring;

fn array<const N: usize>(bytes: impl AsRef<[u8]>) -> Result<[u8; N]> {
    bytes.as_ref().try_into().map_err(failed)
}

impl CryptoProvider for Ring {
    fn sha1(&self, input: &[u8]) -> Result<[u8; 20]> {
        array(digest::digest(&digest::SHA1_FOR_LEGACY_USE_ONLY, input))
    }

    fn sha256(&self, input: &[u8]) -> Result<[u8; 32]> {
        array(digest::digest(&digest::SHA256, input))
    }

    fn hmac_sha1(&self, key: &[u8], input: &[u8]) -> Result<[u8; 20]> {
        array(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, key), input))
    }

    fn hmac_sha256(&self, key: &[u8], input: &[u8]) -> Result<[u8; 32]> {
        array(hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), input))
    }

    fn rsa_pkcs1v15_sha256_sign(&self, private_key_pem: &[u8], message: &[u8]) -> Result<Vec<u8>> {
        let key = PrivatePkcs8KeyDer::from_pem_slice(private_key_pem).map_err(failed)?;
        let key = RsaKeyPair::from_pkcs8(key.secret_pkcs8_der()).map_err(failed)?;
        let mut signature = vec![0; key.public().modulus_len()];
        key.sign(&RSA_PKCS1_SHA256, &ring::rand::SystemRandom::new(), message, &mut signature)
            .map_err(failed)?;
        Ok(signature)
    }
}
