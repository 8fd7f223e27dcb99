//! Whose call it is when another controller passed it on: that one has verified the caller and names it in a header,
//! which is believed from controllers only and taken off everybody else's calls.

use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, SystemTime};

use controller_ca::tls::{Peer, VerifiedPeer};
use controller_ca::{PeerName, Role};
use http::request::Parts;
use http::{HeaderName, HeaderValue};
use tonic::body::Body;
use tower::{Layer, Service};

/// `<name> <seconds since 1970 when the certificate ends>`, with ` late` behind it for one of a retired root; `-` for a
/// caller without a certificate.
const CALLER: HeaderName = HeaderName::from_static("roadstead-caller");

const LATE: &str = " late";
/// `IP:PORT` from which the caller has connected.
const SOURCE: HeaderName = HeaderName::from_static("roadstead-source");

/// Marks a call that another controller passed on.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Forwarded;

/// Writes the caller of a call into its headers.
pub(crate) fn state_caller(parts: &mut Parts) {
    let peer = parts.extensions.get::<Peer>().and_then(|peer| peer.verified.as_deref());
    let text = peer.map(|peer| {
        let end = peer.not_after.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        format!("{} {}{}", peer.name, end.as_secs(), if peer.late { LATE } else { "" })
    });
    let value = text.and_then(|text| HeaderValue::from_str(&text).ok());
    parts.headers.insert(CALLER, value.unwrap_or(HeaderValue::from_static("-")));
    let source =
        parts.extensions.get::<Peer>().and_then(|peer| HeaderValue::from_str(&peer.address.to_string()).ok());
    parts.headers.insert(SOURCE, source.unwrap_or(HeaderValue::from_static("-")));
}

fn read(value: &HeaderValue) -> Option<VerifiedPeer> {
    let text = value.to_str().ok()?;
    let (text, late) = text.strip_suffix(LATE).map_or((text, false), |text| (text, true));
    let (name, end) = text.split_once(' ')?;
    let not_after = SystemTime::UNIX_EPOCH.checked_add(Duration::from_secs(end.parse().ok()?))?;
    Some(VerifiedPeer { name: PeerName::parse(name).ok()?, not_after, late })
}

/// Replaces the peer of calls that were passed on by who made them.
fn recognise(request: &mut http::Request<Body>) {
    let Some(value) = request.headers_mut().remove(CALLER) else { return };
    let Some(peer) = request.extensions().get::<Peer>() else { return };
    if peer.verified.as_ref().is_none_or(|peer| peer.name.role != Role::Controller || peer.late) {
        return;
    }
    let source = request.headers().get(SOURCE).and_then(|source| source.to_str().ok()?.parse().ok());
    let peer = Peer { address: source.unwrap_or(peer.address), verified: read(&value).map(Arc::new) };
    request.extensions_mut().insert(peer);
    request.extensions_mut().insert(Forwarded);
}

/// Restores the original caller of forwarded calls. It comes before every layer that asks who calls.
#[derive(Clone, Copy, Debug)]
pub struct CallerLayer;

impl<S> Layer<S> for CallerLayer {
    type Service = Recognised<S>;

    fn layer(&self, inner: S) -> Recognised<S> {
        Recognised { inner }
    }
}

/// See [`CallerLayer`].
#[derive(Clone, Debug)]
pub struct Recognised<S> {
    inner: S,
}

impl<S: Service<http::Request<Body>>> Service<http::Request<Body>> for Recognised<S> {
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> S::Future {
        recognise(&mut request);
        self.inner.call(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn call(from: Option<Role>, caller: &str) -> http::Request<Body> {
        call_of(from, false, caller)
    }

    fn call_of(from: Option<Role>, late: bool, caller: &str) -> http::Request<Body> {
        let not_after = SystemTime::UNIX_EPOCH + Duration::from_secs(9);
        let peer = |role| Arc::new(VerifiedPeer { name: PeerName::new("c", role, "2"), not_after, late });
        let mut request = http::Request::new(Body::empty());
        request
            .extensions_mut()
            .insert(Peer { address: ([127, 0, 0, 1], 1).into(), verified: from.map(peer) });
        request.headers_mut().insert(CALLER, HeaderValue::from_str(caller).unwrap());
        recognise(&mut request);
        assert!(!request.headers().contains_key(CALLER));
        request
    }

    fn name(request: &http::Request<Body>) -> Option<String> {
        let peer = request.extensions().get::<Peer>().unwrap();
        peer.verified.as_ref().map(|peer| peer.name.to_string())
    }

    #[test]
    fn only_a_controller_may_say_whose_call_it_is() {
        let admin = "spiffe://c/user/admin 9";
        let passed_on = call(Some(Role::Controller), admin);
        assert_eq!(name(&passed_on).as_deref(), Some("spiffe://c/user/admin"));
        assert!(passed_on.extensions().get::<Forwarded>().is_some());
        for role in [Some(Role::Node), Some(Role::User), None] {
            let forged = call(role, admin);
            assert_ne!(name(&forged).as_deref(), Some("spiffe://c/user/admin"), "{role:?}");
            assert!(forged.extensions().get::<Forwarded>().is_none());
        }
        let stolen = call_of(Some(Role::Controller), true, admin);
        assert_ne!(name(&stolen).as_deref(), Some("spiffe://c/user/admin"), "of a root that is retired");
    }

    #[test]
    fn a_stranger_stays_one_when_its_call_is_passed_on() {
        for caller in ["-", "nonsense", "spiffe://c/user/admin", "spiffe://c/user/admin x"] {
            assert_eq!(name(&call(Some(Role::Controller), caller)), None, "{caller}");
        }
    }

    #[test]
    fn what_one_controller_writes_the_next_one_reads() {
        for late in [false, true] {
            let (mut parts, body) = call_of(Some(Role::Node), late, "-").into_parts();
            state_caller(&mut parts);
            let value = parts.headers[CALLER].clone();
            let peer = http::Request::from_parts(parts, body).extensions().get::<Peer>().unwrap().clone();
            assert_eq!(read(&value).as_ref(), peer.verified.as_deref());
        }
    }
}
