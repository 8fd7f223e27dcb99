//! Tokens that stay valid: whoever leads renews them while it runs with the file that holds them, and ends those that the
//! file no longer holds. Without it they end within two days.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use controller_base::clock::clock;
use controller_consensus::store::Store;
use controller_core::{Command, Role};

use super::{Keys, KeysError};
use crate::JoinToken;

const LIFE: Duration = Duration::from_secs(48 * 60 * 60);
/// How often it is looked at; a new leader does so at once.
const EVERY: Duration = Duration::from_secs(10);

/// Keeps the tokens of the file, if there is one, valid until it is dropped.
pub async fn keep_tokens(file: Option<&Path>, store: &Store) -> ! {
    match file {
        Some(file) => keep(file, store).await,
        None => std::future::pending().await,
    }
}

async fn keep(file: &Path, store: &Store) -> ! {
    let mut status = store.status_changes();
    let mut known = Tokens::new();
    loop {
        match tokens(file) {
            Ok(wanted) => look_after(&wanted, &mut known, store).await,
            Err(error) => tracing::warn!(%error, "cannot read the preconfigured join tokens"),
        }
        // Another one may lead, or time has passed.
        let _ = tokio::time::timeout(EVERY, status.changed()).await;
    }
}

/// Hashes of secrets, and what each is for.
type Tokens = BTreeMap<String, Role>;

fn tokens(file: &Path) -> Result<Tokens, KeysError> {
    let keys = Keys::read(file)?;
    let tokens = [(&keys.controller_token, Role::Controller), (&keys.agent_token, Role::Agent)];
    let hash = |token: &String| JoinToken::parse(token).ok().map(|token| token.secret_hash());
    Ok(tokens.into_iter().filter_map(|(token, role)| Some((hash(token)?, role))).collect())
}

/// `known` is all that the file has held: it is another one after `controller keys renew`.
async fn look_after(wanted: &Tokens, known: &mut Tokens, store: &Store) {
    known.extend(wanted.clone());
    for (hash, role) in known {
        if store.status().leading {
            keep_one(store, hash, *role, wanted.contains_key(hash)).await;
        }
    }
}

/// Renews a token that is wanted, and ends one that is not any more.
async fn keep_one(store: &Store, hash: &str, role: Role, is_wanted: bool) {
    let at = clock();
    let expires = store.state().token(hash).map(|token| token.expires);
    let (is_right, expires) = if is_wanted {
        (expires.is_some_and(|end| end > at.plus(LIFE / 2)), at.plus(LIFE))
    } else {
        (expires.is_none_or(|end| end <= at), at)
    };
    if is_right {
        return;
    }
    let command = Command::CreateToken { hash: hash.to_owned(), role, expires, at };
    if let Err(error) = store.propose_checked(command).await {
        tracing::warn!(%error, "cannot update a preconfigured join token; will retry");
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use controller_consensus::{MemoryLog, RaftSettings, SnapshotPolicy};

    #[tokio::test]
    async fn the_tokens_of_the_file_are_valid_and_those_that_left_it_are_not() {
        let log = Arc::new(MemoryLog::new());
        let (store, raft) =
            controller_consensus::start(&RaftSettings::single(1), SnapshotPolicy::default(), log).unwrap();
        store.status_changes().wait_for(|status| status.leading).await.unwrap();
        let is_valid = |hash: &str| store.state().token(hash).is_some_and(|token| token.expires > clock());
        let token = |hash: &str| Tokens::from([(hash.to_owned(), Role::Agent)]);
        let mut known = Tokens::new();
        look_after(&token("one"), &mut known, &store).await;
        assert!(is_valid("one"));
        look_after(&token("two"), &mut known, &store).await;
        assert!(is_valid("two") && !is_valid("one"));
        raft.stop(&store).await.unwrap();
    }
}
