//! The options of the volume driver `cluster`, whose volumes follow their tasks from node to node.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::backup::duration_text;
use crate::{ParseError, notation};

pub use super::backup::{Backup, Retention, check_repository};

/// The driver's name.
pub const DRIVER: &str = "cluster";
/// The smallest `size`: btrfs cannot resize a smaller file system.
pub const MIN_SIZE: u64 = 256 << 20;
/// The largest `size`.
pub const MAX_SIZE: u64 = 1 << 50;
/// The most copies of one volume.
pub const MAX_COPIES: u8 = 8;

const MAX_VALUE_BYTES: usize = 4000;
const MINUTE: Duration = Duration::from_secs(60);
const HOUR: Duration = Duration::from_secs(3600);
const YEAR: Duration = Duration::from_secs(365 * 24 * 3600);
const DEFAULT_LEASE: Duration = Duration::from_secs(30);

/// The driver's options.
pub const KEYS: [&str; 13] = [
    "size",
    "copies",
    "every",
    "on-loss",
    "max-loss",
    "lease",
    "backup-to",
    "backup-secret",
    "backup-every",
    "backup-keep",
    "backup-before",
    "backup-after",
    "backup-service",
];

/// Keys that mean nothing without another one.
const NEEDS: [(&str, &str); 10] = [
    ("copies", "size"),
    ("every", "copies"),
    ("backup-to", "backup-secret"),
    ("backup-secret", "backup-to"),
    ("backup-every", "backup-to"),
    ("backup-keep", "backup-to"),
    ("backup-before", "backup-to"),
    ("backup-after", "backup-to"),
    ("backup-service", "backup-to"),
    ("max-loss", "on-loss"),
];

/// What a node reports when a volume of its own is in the way of the cluster's.
pub const NAME_TAKEN: &str = "the node has another volume of that name";
/// How a node's report begins when its disk is too full for a copy or a move.
pub const NO_ROOM: &str = "the target has no space left";

/// What is asked of a cluster volume. The default is a plain directory without copies or backups.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Options {
    /// The hard limit in bytes, snapshots included. Only a volume with a size can have snapshots.
    pub size: Option<u64>,
    /// How many other nodes keep a copy.
    pub copies: u8,
    /// Between two updates of a copy.
    pub every: Duration,
    /// `on-loss: restore`; without it, tasks wait for a lost node.
    pub failover: Option<Failover>,
    /// Scheduled backups.
    pub backup: Option<Backup>,
}

/// When the cluster replaces a lost node's volume by a copy.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failover {
    /// A copy that lacks more than this is not used.
    pub max_loss: Duration,
    /// How long containers may use the volume without hearing from the controllers.
    pub lease: Duration,
}

/// The file system of a volume with a size.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Filesystem {
    /// Commits are about as fast as in a directory. A snapshot freezes the writers, for longer the more files there are.
    #[default]
    Xfs,
    /// Commits are about half as fast. A snapshot is atomic.
    Btrfs,
}

impl Filesystem {
    /// A smaller volume is not worth the 64 MiB of the log of XFS.
    pub const MIN_XFS_SIZE: u64 = 512 << 20;

    /// As the kernel and users call it.
    pub fn name(self) -> &'static str {
        match self {
            Self::Xfs => "xfs",
            Self::Btrfs => "btrfs",
        }
    }
}

impl std::fmt::Display for Filesystem {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name())
    }
}

impl std::str::FromStr for Filesystem {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let found = [Self::Xfs, Self::Btrfs].into_iter().find(|known| known.name() == text);
        found.ok_or_else(|| format!("{text:.40?} is neither xfs nor btrfs").into())
    }
}

/// Reads the size of a volume.
pub fn size(text: &str) -> Result<u64, ParseError> {
    match notation::size(text)? {
        bytes @ MIN_SIZE..=MAX_SIZE => Ok(bytes.next_multiple_of(1 << 20)),
        _ => Err(format!("{text:?} is not between 256m and 1024t").into()),
    }
}

fn duration(text: &str, least: Duration) -> Result<Duration, ParseError> {
    match notation::duration(text)? {
        time if (least..=YEAR).contains(&time) => Ok(time),
        _ => Err(format!("{text:?} is not between {}s and 365d", least.as_secs()).into()),
    }
}

struct Given<'a>(&'a BTreeMap<String, String>);

impl Given<'_> {
    fn text(&self, key: &str) -> String {
        self.0.get(key).cloned().unwrap_or_default()
    }

    fn parsed<T>(
        &self,
        key: &str,
        read: impl Fn(&str) -> Result<T, ParseError>,
    ) -> Result<Option<T>, ParseError> {
        self.0
            .get(key)
            .map(|text| read(text.trim()).map_err(|rule| format!("{key}: {rule}")))
            .transpose()
            .map_err(Into::into)
    }

    fn check_keys(&self) -> Result<(), ParseError> {
        for (key, value) in self.0 {
            if !KEYS.contains(&key.as_str()) {
                let key: String = key.chars().take(40).collect();
                return Err(
                    format!("the driver cluster has no option {key:?}; it has {}", KEYS.join(", ")).into()
                );
            }
            if value.is_empty() || value.len() > MAX_VALUE_BYTES || value.contains('\0') {
                return Err(format!("{key}: must be text of 1 to {MAX_VALUE_BYTES} bytes").into());
            }
        }
        let is_alone =
            |(key, other): &&(&str, &str)| self.0.contains_key(*key) && !self.0.contains_key(*other);
        NEEDS
            .iter()
            .find(is_alone)
            .map_or(Ok(()), |(key, other)| Err(format!("{key}: needs {other} too").into()))
    }

    fn failover(&self, copies: u8, every: Duration) -> Result<Option<Failover>, ParseError> {
        let max_loss = self.parsed("max-loss", |text| duration(text, Duration::from_secs(1)))?;
        let lease = self.parsed("lease", |text| duration(text, Duration::from_secs(3)))?;
        match self.text("on-loss").trim() {
            "" | "wait" if max_loss.is_none() && lease.is_none() => Ok(None),
            "" | "wait" => Err("max-loss and lease apply only with on-loss: restore".into()),
            "restore" if copies == 0 => Err("on-loss: restore needs copies".into()),
            "restore" => Ok(Some(Failover {
                max_loss: max_loss.unwrap_or((5 * every).max(5 * MINUTE)),
                lease: lease.unwrap_or(DEFAULT_LEASE),
            })),
            other => Err(format!("on-loss: {other:?} is neither wait nor restore").into()),
        }
    }

    fn backup(&self) -> Result<Option<Backup>, ParseError> {
        let to = self.parsed("backup-to", |text| check_repository(text).map(|()| text.to_owned()))?;
        let Some(to) = to else { return Ok(None) };
        let every = self.parsed("backup-every", |text| duration(text, Duration::from_secs(1)))?;
        Ok(Some(Backup {
            to,
            secret: self.text("backup-secret"),
            every: every.unwrap_or(24 * HOUR),
            keep: self.parsed("backup-keep", str::parse)?,
            before: self.text("backup-before"),
            after: self.text("backup-after"),
            service: self.text("backup-service"),
        }))
    }
}

impl Options {
    /// Reads `driver_opts`.
    pub fn parse(given: &BTreeMap<String, String>) -> Result<Self, ParseError> {
        let given = Given(given);
        given.check_keys()?;
        let copies = given.parsed("copies", |text| {
            let count = text.parse().ok().filter(|count| *count <= MAX_COPIES);
            count.ok_or_else(|| format!("{text:?} is not a number from 0 to {MAX_COPIES}").into())
        })?;
        let copies = copies.unwrap_or_default();
        let every = given.parsed("every", |text| duration(text, Duration::from_secs(1)))?;
        let every = every.unwrap_or(if copies == 0 { Duration::ZERO } else { MINUTE });
        Ok(Self {
            size: given.parsed("size", size)?,
            copies,
            every,
            failover: given.failover(copies, every)?,
            backup: given.backup()?,
        })
    }

    /// As `driver_opts`, with the defaults filled in.
    pub fn pairs(&self) -> BTreeMap<String, String> {
        let mut pairs = Vec::from_iter(self.size.map(|size| ("size", format!("{}m", size >> 20))));
        if self.copies > 0 {
            let on_loss = if self.failover.is_some() { "restore" } else { "wait" };
            pairs.extend([
                ("copies", self.copies.to_string()),
                ("every", duration_text(self.every)),
                ("on-loss", on_loss.to_owned()),
            ]);
        }
        if let Some(failover) = &self.failover {
            pairs.extend([
                ("max-loss", duration_text(failover.max_loss)),
                ("lease", duration_text(failover.lease)),
            ]);
        }
        if let Some(backup) = self.backup.clone() {
            pairs.extend([
                ("backup-to", backup.to),
                ("backup-secret", backup.secret),
                ("backup-every", duration_text(backup.every)),
                ("backup-keep", backup.keep.map(|keep| keep.to_string()).unwrap_or_default()),
                ("backup-before", backup.before),
                ("backup-after", backup.after),
                ("backup-service", backup.service),
            ]);
        }
        pairs
            .into_iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(key, value)| (key.to_owned(), value))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(text: &str) -> Result<Options, ParseError> {
        let pairs = text.split_whitespace().filter_map(|pair| pair.split_once('='));
        Options::parse(&pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect())
    }

    #[test]
    fn what_is_left_out_has_a_safe_default() {
        assert_eq!(parsed(""), Ok(Options::default()));
        let copied = parsed("size=20g copies=2").unwrap();
        assert_eq!((copied.size, copied.every, copied.failover), (Some(20 << 30), MINUTE, None));
        let failover = parsed("size=1g copies=1 on-loss=restore").unwrap().failover;
        assert_eq!(failover, Some(Failover { max_loss: 5 * MINUTE, lease: DEFAULT_LEASE }));
        let backup = parsed("backup-to=/backup/ backup-secret=s").unwrap().backup.unwrap();
        assert_eq!((backup.every, backup.keep), (24 * HOUR, None));
        assert_eq!(backup.repository("db"), "/backup/db");
    }

    #[test]
    fn shown_options_read_back_as_the_same() {
        let options =
            parsed("size=1g copies=1 on-loss=restore backup-to=/b backup-secret=s backup-keep=6m").unwrap();
        assert_eq!(Options::parse(&options.pairs()), Ok(options));
    }

    #[test]
    fn a_mistake_is_refused_with_its_key() {
        for (text, said) in [
            ("copys=2", "no option \"copys\""),
            ("copies=2", "copies: needs size"),
            ("size=1m", "size: "),
            ("size=1g copies=9", "copies: "),
            ("size=1g copies=1 every=0", "every: "),
            ("size=1g on-loss=restore", "needs copies"),
            ("size=1g copies=1 on-loss=yes", "neither wait nor restore"),
            ("size=1g copies=1 lease=5s", "only with on-loss: restore"),
            ("backup-to=/b", "needs backup-secret"),
            ("backup-to=rclone:x backup-secret=s", "backup-to: "),
            ("backup-to=/b backup-secret=s backup-keep=0", "backup-keep: "),
        ] {
            assert!(
                parsed(text).is_err_and(|error| error.to_string().contains(said)),
                "{text}: {:?}",
                parsed(text)
            );
        }
    }
}
