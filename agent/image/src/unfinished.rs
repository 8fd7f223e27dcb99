//! Pulls that were begun and have not come to their end: what they brought so far is kept for the next try, also when the
//! agent was killed, the registry went away or somebody changed their mind. Garbage is held back by these records as it
//! is by names; they go when the pull succeeds or cannot, after a day, and first of all when room is wanted.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::content::Digest;
use agent_base::now_ms;
use agent_records::{Batch, Durability, Records, RecordsError, Table};

/// How long a pull is waited for, in milliseconds: a day.
const KEPT_MS: u64 = 24 * 60 * 60 * 1000;
/// Pulls that are waited for; of more, the latest.
const MAX_PULLS: usize = 16;

#[derive(Debug)]
pub(crate) struct Unfinished {
    records: Records,
    table: Table,
}

/// What is written down of a pull that brings something.
#[derive(Debug, Serialize, Deserialize)]
struct Begun {
    at_ms: u64,
    /// Its documents, blobs and layers, here or not.
    digests: BTreeSet<Digest>,
}

impl Unfinished {
    pub(super) fn new(records: &Records) -> Self {
        Self { records: records.clone(), table: records.table("pulls") }
    }

    /// Notes what a pull is about to bring. Losing that costs a download and nothing else, so no disk is waited for.
    pub(super) async fn begin(&self, pull: &str, digests: BTreeSet<Digest>) -> Result<(), RecordsError> {
        let begun = Begun { at_ms: now_ms(), digests };
        self.table.put(pull, &begun, Durability::Volatile).await
    }

    /// It is over, and will not be gone on with.
    pub(super) async fn end(&self, pull: &str) -> Result<(), RecordsError> {
        match self.table.get::<Begun>(pull).await? {
            Some(_) => self.table.delete(pull, Durability::Volatile).await,
            None => Ok(()),
        }
    }

    /// Everything that is kept for pulls to come.
    pub(super) async fn kept(&self) -> Result<BTreeSet<Digest>, RecordsError> {
        let mut pulls = self.table.scan::<Begun>().await?;
        pulls.sort_by_key(|(_, begun)| std::cmp::Reverse(begun.at_ms));
        let oldest = now_ms().saturating_sub(KEPT_MS);
        let count = pulls.iter().take(MAX_PULLS).take_while(|(_, begun)| begun.at_ms >= oldest).count();
        let given_up = pulls.split_off(count);
        self.forget(given_up).await?;
        Ok(pulls.into_iter().flat_map(|(_, begun)| begun.digests).collect())
    }

    /// Waits for none of them any more. Pulls that run hold what they bring by themselves.
    pub(super) async fn give_up(&self) -> Result<(), RecordsError> {
        let pulls = self.table.scan::<Begun>().await?;
        self.forget(pulls).await
    }

    async fn forget(&self, pulls: Vec<(String, Begun)>) -> Result<(), RecordsError> {
        if pulls.is_empty() {
            return Ok(());
        }
        let mut batch = Batch::default();
        pulls.iter().for_each(|(pull, _)| batch.delete(&self.table, pull));
        self.records.commit(batch, Durability::Volatile).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_pull_is_waited_for_until_it_ends_or_is_a_day_old_and_only_the_latest_are() {
        let dir = tempfile::tempdir().unwrap();
        let records = Records::open(dir.path()).await.unwrap();
        let unfinished = Unfinished::new(&records);
        let of = |text: &str| BTreeSet::from([Digest::of(text.as_bytes())]);
        let old = Begun { at_ms: now_ms() - KEPT_MS - 1, digests: of("old") };
        unfinished.table.put("old", &old, Durability::Volatile).await.unwrap();
        unfinished.begin("one", of("one")).await.unwrap();
        unfinished.begin("two", of("two")).await.unwrap();
        unfinished.end("one").await.unwrap();
        assert_eq!(unfinished.kept().await.unwrap(), of("two"));
        assert_eq!(unfinished.table.scan::<Begun>().await.unwrap().len(), 1, "the old one is forgotten");
        for index in 0..MAX_PULLS + 3 {
            unfinished.begin(&index.to_string(), of(&index.to_string())).await.unwrap();
        }
        assert_eq!(unfinished.kept().await.unwrap().len(), MAX_PULLS);
        unfinished.give_up().await.unwrap();
        assert!(unfinished.kept().await.unwrap().is_empty());
    }
}
