//! The `Authorization` that a registry took, by what it was for and whose it was, until it runs out. One user's never
//! serves another. That holds for the host's own logins too: whom its configuration names is looked up anew when the file
//! has changed, and from time to time, since what helper programs know changes without it.

use std::collections::HashMap;
use std::fmt;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};

use super::client::Stamped;
use super::credentials::Credentials;
use super::origin::Target;

/// Headers that are kept; beyond, all are forgotten and asked for again.
const MAX_KEPT: usize = 256;
/// So long the host's own login for a registry is taken to be the same.
const OWN_LIFE: Duration = Duration::from_secs(300);

/// The value of an `Authorization` header.
#[derive(Clone)]
pub(super) struct Authorization {
    pub(super) header: String,
    /// Whose it is, as [`Credentials::fingerprint`] says it; empty for nobody's.
    pub(super) user: String,
    /// How long it is good for, if it was said.
    pub(super) life: Option<Duration>,
}

impl fmt::Debug for Authorization {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Authorization(..)")
    }
}

/// Who the host itself is for a registry.
#[derive(Debug)]
struct Own {
    user: String,
    config: Option<Stamped>,
    found: Instant,
}

#[derive(Debug, Default)]
struct Kept {
    headers: HashMap<String, (Authorization, Instant)>,
    own: HashMap<String, Own>,
}

/// What is known so far.
#[derive(Debug)]
pub(super) struct Tokens {
    /// Docker's configuration, which names the host's own logins.
    config: Option<PathBuf>,
    kept: Mutex<Kept>,
}

impl Tokens {
    pub(super) fn new(config: Option<PathBuf>) -> Self {
        Self { config, kept: Mutex::default() }
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock()
    }

    /// The header that worked last for a target, if it should still do.
    pub(super) fn known(&self, target: &Target) -> Option<String> {
        let kept = self.kept();
        let user = match &target.login {
            Some(login) => login.fingerprint(),
            None => {
                let own = kept.own.get(&target.origin.name)?;
                let same = own.found.elapsed() < OWN_LIFE && own.config == self.stamp();
                same.then(|| own.user.clone())?
            }
        };
        let (authorization, since) = kept.headers.get(&key(target, &user))?;
        let fresh = authorization.life.is_none_or(|life| since.elapsed() < life);
        fresh.then(|| authorization.header.clone())
    }

    pub(super) fn remember(&self, target: &Target, authorization: Authorization) {
        let config = self.stamp();
        let mut kept = self.kept();
        if kept.headers.len() >= MAX_KEPT {
            *kept = Kept::default();
        }
        if target.login.is_none() {
            let own = Own { user: authorization.user.clone(), config, found: Instant::now() };
            kept.own.insert(target.origin.name.clone(), own);
        }
        kept.headers.insert(key(target, &authorization.user), (authorization, Instant::now()));
    }

    /// A registry takes this header no more. One that somebody else has got meanwhile stays.
    pub(super) fn forget(&self, header: &str) {
        self.kept().headers.retain(|_, (authorization, _)| authorization.header != header);
    }

    fn stamp(&self) -> Option<Stamped> {
        self.config.clone().map(Stamped::new)
    }
}

fn key(target: &Target, user: &str) -> String {
    format!("{} {} {user}", target.origin.base, target.scopes().join(" "))
}

impl Authorization {
    /// A header that says who is asking.
    pub(super) fn of(header: String, user: Option<&Credentials>, life: Option<Duration>) -> Self {
        Self { header, user: user.map(Credentials::fingerprint).unwrap_or_default(), life }
    }
}

#[cfg(test)]
mod tests {
    use super::super::origin::Origin;
    use super::*;

    fn target(login: Option<&Credentials>) -> Target {
        let origin = Origin { name: "r.example".into(), base: "https://r.example".into() };
        Target { origin, repository: "app".into(), push: false, sources: Vec::new(), login: login.cloned() }
    }

    #[test]
    fn a_header_serves_its_user_until_it_runs_out() {
        let dir = tempfile::tempdir().unwrap();
        let config = dir.path().join("config.json");
        std::fs::write(&config, "{}").unwrap();
        let tokens = Tokens::new(Some(config.clone()));
        let [anna, ben] = ["anna", "ben"].map(|user| Credentials::password(user, "p"));
        let authorization = |header: &str, user, seconds: u64| {
            Authorization::of(header.into(), user, Some(Duration::from_secs(seconds)))
        };
        tokens.remember(&target(Some(&anna)), authorization("a", Some(&anna), 60));
        assert_eq!(tokens.known(&target(Some(&anna))).as_deref(), Some("a"));
        assert_eq!((tokens.known(&target(Some(&ben))), tokens.known(&target(None))), (None, None));
        // The host's own login is Ben's, until its configuration changes.
        tokens.remember(&target(None), authorization("b", Some(&ben), 60));
        assert_eq!(tokens.known(&target(None)).as_deref(), Some("b"));
        assert_eq!(tokens.known(&target(Some(&ben))).as_deref(), Some("b"), "it is the same user");
        std::fs::File::open(&config).unwrap().set_modified(std::time::SystemTime::UNIX_EPOCH).unwrap();
        assert_eq!(tokens.known(&target(None)), None);
        tokens.remember(&target(Some(&anna)), authorization("old", Some(&anna), 0));
        assert_eq!(tokens.known(&target(Some(&anna))), None);
        tokens.forget("b");
        assert_eq!(tokens.known(&target(Some(&ben))), None);
    }
}
