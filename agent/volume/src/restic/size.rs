//! How much room a backup takes once it is restored.

use disk::Amount;
use serde::Deserialize;

use super::Repository;
use crate::Error;

#[derive(Deserialize)]
struct Stats {
    total_size: u64,
    total_file_count: u64,
}

impl Repository {
    /// The length and number of the files in a backup, with holes at their full length. An empty `id` means the latest.
    pub async fn restored_size(&self, id: &str) -> Result<Amount, Error> {
        let id = if id.is_empty() { "latest" } else { id };
        let stats = self.restic()?.args(["stats", "--no-lock", "--json", "--mode=restore-size", "--", id]);
        let printed = stats.output().await?;

        let stats: Stats = serde_json::from_str(printed.lines().last().unwrap_or_default())
            .map_err(|error| Error::Tool { program: "restic", said: error.to_string() })?;
        Ok(Amount { bytes: stats.total_size, inodes: stats.total_file_count })
    }
}
