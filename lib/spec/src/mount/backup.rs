//! The settings of backups: where they go, how long they are kept, and the secret that opens them.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{ParseError, notation};

/// With the value `false`, keeps a volume out of the cluster's backups.
pub const OPT_OUT_LABEL: &str = "roadstead.backup";
/// How long removed volumes stay in the trash, and backups outlive a shorter `keep`.
pub const GRACE_PERIOD: Duration = Duration::from_secs(24 * 3600);
/// The variable with a repository's password.
pub const PASSWORD: &str = "RESTIC_PASSWORD";
/// What else a secret may set. Other variables of restic's would run programs or read files of the host.
const STORE_VARIABLES: [&str; 4] =
    ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_DEFAULT_REGION"];
/// Begins the tag by which backups sort as they were made. It is their time in milliseconds, raised where a wrong clock
/// would have put a backup before an earlier one.
pub const ORDER_TAG: &str = "order=";
/// Marks a backup of the cluster's state that was made between two backups of the whole cluster. The next one replaces it.
pub const INTERIM_TAG: &str = "interim";
/// Years and months count as their longest.
const HOURS_PER_YEAR: u32 = 366 * 24;
const HOURS_PER_MONTH: u32 = 31 * 24;
/// restic's units of `keep`, and weeks, in hours.
const KEEP_UNITS: [(char, u32); 5] =
    [('y', HOURS_PER_YEAR), ('m', HOURS_PER_MONTH), ('w', 7 * 24), ('d', 24), ('h', 1)];

/// Where and when a volume is backed up.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Backup {
    /// A folder of the volume's node, or `s3:URL`. Each volume has a restic repository below it.
    pub to: String,
    /// The secret with the repository's password and the store's keys; empty: those of the cluster's backups.
    pub secret: String,
    /// Between two backups.
    pub every: Duration,
    /// Which backups are kept; `None`: all.
    pub keep: Option<Retention>,
    /// A shell command that runs in a container of the volume before each backup.
    pub before: String,
    /// As `before`, afterwards.
    pub after: String,
    /// The service in whose container these run; empty: any that writes the volume.
    pub service: String,
}

/// Which backups are kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Retention {
    /// Those of the last so many intervals.
    Last(u32),
    /// Those that are at most so many hours older than the newest.
    Hours(u32),
}

impl Backup {
    /// Whether it goes to a folder, which may be another one on each node.
    pub fn is_to_folder(&self) -> bool {
        self.to.starts_with('/')
    }

    /// The folder or bucket, without a slash at its end.
    pub fn destination(&self) -> &str {
        self.to.trim_end_matches('/')
    }

    /// The restic repository of a volume.
    pub fn repository(&self, volume: &str) -> String {
        format!("{}/{volume}", self.destination())
    }

    /// Whether it may delete a backup that the policy `before` it would have kept.
    pub fn keeps_less_than(&self, before: Option<&Self>) -> bool {
        match (self.keep, before.filter(|before| before.to == self.to).and_then(|before| before.keep)) {
            (None, _) => false,
            (Some(Retention::Last(new)), Some(Retention::Last(old)))
            | (Some(Retention::Hours(new)), Some(Retention::Hours(old))) => new < old,
            _ => true,
        }
    }

    /// Whether each backup deletes the one before it, although `keep` is a time.
    pub fn keeps_less_than_its_interval(&self) -> bool {
        matches!(self.keep, Some(Retention::Hours(hours)) if u64::from(hours) * 3600 < self.every.as_secs())
    }
}

impl fmt::Display for Backup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "every {} to {}, ", duration_text(self.every), self.to)?;
        match self.keep {
            None => f.write_str("keeping all backups"),
            Some(Retention::Last(count)) => write!(f, "keeping the last {count}"),
            Some(time) => write!(f, "deleting backups after {}", time.in_words()),
        }
    }
}

impl Retention {
    /// As it is displayed, but with months and years spelled out, since `6m` could be taken for minutes.
    pub fn in_words(self) -> String {
        let Self::Hours(hours) = self else { return self.to_string() };
        let rest = hours % HOURS_PER_YEAR;
        if !rest.is_multiple_of(HOURS_PER_MONTH) && !hours.is_multiple_of(HOURS_PER_MONTH) {
            return self.to_string();
        }

        let counts = if rest.is_multiple_of(HOURS_PER_MONTH) {
            [hours / HOURS_PER_YEAR, rest / HOURS_PER_MONTH]
        } else {
            [0, hours / HOURS_PER_MONTH]
        };
        let mut words = Vec::new();
        for (count, unit) in counts.into_iter().zip(["year", "month"]) {
            match count {
                0 => {}
                1 => words.push(format!("1 {unit}")),
                _ => words.push(format!("{count} {unit}s")),
            }
        }
        format!("{} ({self})", words.join(" and "))
    }
}

impl FromStr for Retention {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        if let Ok(count @ 1..) = text.parse() {
            return Ok(Self::Last(count));
        }
        let of_duration = || u32::try_from(notation::duration(text).ok()?.as_secs().div_ceil(3600)).ok();
        match calendar_hours(&text.to_ascii_lowercase().replace("mo", "m")).or_else(of_duration) {
            Some(hours @ 1..) => Ok(Self::Hours(hours)),
            _ => Err(format!(
                "{text:?} is neither a number of backups nor a time such as 7d, 6mo (months) or 1y"
            )
            .into()),
        }
    }
}

impl fmt::Display for Retention {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Last(count) => write!(f, "{count}"),
            Self::Hours(hours) => f.write_str(&duration_text(Duration::from_secs(u64::from(hours) * 3600))),
        }
    }
}

/// Reads `1y6m`, with the larger units first.
fn calendar_hours(mut text: &str) -> Option<u32> {
    let mut hours = 0_u32;
    for (unit, length) in KEEP_UNITS {
        if let Some((count, rest)) = text.split_once(unit) {
            hours = hours.checked_add(count.parse::<u32>().ok()?.checked_mul(length)?)?;
            text = rest;
        }
    }
    text.is_empty().then_some(hours)
}

/// `90s`, `5m`, `7d`: in the largest unit that loses nothing.
pub fn duration_text(time: Duration) -> String {
    let ms = time.as_millis();
    let mut units = [("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1000)].into_iter();
    let (unit, length) = units.find(|(_, length)| ms.is_multiple_of(*length)).unwrap_or(("ms", 1));
    format!("{}{unit}", ms / length)
}

/// Refuses what is no place for backups.
pub fn check_repository(place: &str) -> Result<(), ParseError> {
    let is_s3 = place.strip_prefix("s3:").is_some_and(|rest| rest.contains('/') && !rest.contains('@'));
    if (place.starts_with('/') || is_s3) && !place.contains(char::is_control) {
        return Ok(());
    }
    Err(format!("{place:?} is neither an absolute path nor a bucket such as s3:https://s3.example/shop")
        .into())
}

/// What the secret of a backup says.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Keys {
    /// Of the repository.
    pub password: String,
    /// The password with the comment after it, which earlier versions took as a part of it.
    pub password_with_comment: Option<String>,
    /// The variables that open the store.
    pub store: BTreeMap<String, String>,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keys")
    }
}

impl Keys {
    /// Reads lines of `NAME=value`, as a shell or an env file has them. Errors never show a value.
    pub fn parse(secret: &[u8]) -> Result<Self, ParseError> {
        let text = std::str::from_utf8(secret)
            .ok()
            .filter(|text| !text.contains('\0'))
            .ok_or("it is not UTF-8 text")?;
        let mut keys = Self::default();
        for (index, line) in text.trim_start_matches('\u{feff}').lines().map(str::trim).enumerate() {
            if line.is_empty() || line.starts_with('#') {
                continue;
            }
            match line
                .trim_start_matches("export ")
                .split_once('=')
                .map(|(name, value)| (name.trim(), value.trim()))
            {
                Some((PASSWORD, value)) => {
                    without_comment(value).clone_into(&mut keys.password);
                    keys.password_with_comment = Some(unquoted(value).unwrap_or(value).to_owned())
                        .filter(|whole| *whole != keys.password);
                }
                Some((name, value)) if STORE_VARIABLES.contains(&name) => {
                    keys.store.insert(name.to_owned(), without_comment(value).to_owned());
                }
                _ => {
                    return Err(format!(
                        "line {} does not set {PASSWORD} or one of {}",
                        index + 1,
                        STORE_VARIABLES.join(", ")
                    )
                    .into());
                }
            }
        }
        if keys.password.is_empty() {
            return Err(format!("it has no line {PASSWORD}=...").into());
        }
        Ok(keys)
    }

    /// The password of the repositories of a whole cluster's backups. Nodes get only this one, so they cannot open the
    /// cluster's keys, which are encrypted with the real one.
    pub fn derived_password(&self) -> String {
        hex::encode(Sha256::digest(&self.password))
    }

    /// A secret for the same store with another password.
    pub fn with_password(&self, password: &str) -> Vec<u8> {
        let store = self.store.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        let line = |(name, value): (&str, &str)| match value.contains('\'') {
            true => format!("{name}=\"{value}\"\n"),
            false => format!("{name}='{value}'\n"),
        };
        [(PASSWORD, password)].into_iter().chain(store).flat_map(|pair| line(pair).into_bytes()).collect()
    }
}

fn unquoted(value: &str) -> Option<&str> {
    ['"', '\''].iter().find_map(|quote| value.strip_prefix(*quote)?.strip_suffix(*quote))
}

fn without_comment(value: &str) -> &str {
    let before_comments =
        value.match_indices('#').map(|(at, _)| &value[..at]).filter(|start| start.ends_with([' ', '\t']));
    let mut candidates = before_comments.map(str::trim_end).chain([value]);
    let found =
        if value.starts_with(['"', '\'']) { candidates.find_map(unquoted) } else { candidates.next() };
    found.unwrap_or(value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keep_has_the_units_of_restic() {
        for (text, shown) in [
            ("3", "3"),
            ("7d", "7d"),
            ("6m", "186d"),
            ("6M", "186d"),
            ("6mo", "186d"),
            ("1y6mo", "552d"),
            ("1y6m", "552d"),
            ("2w", "14d"),
            ("1h30m", "2h"),
            ("36h", "36h"),
        ] {
            assert_eq!(text.parse::<Retention>().unwrap().to_string(), shown, "{text}");
        }
        for text in ["", "0", "0d", "m", "-1d", "9999999y", "six months", "mo", "6moo"] {
            assert!(text.parse::<Retention>().is_err(), "{text}");
        }
    }

    #[test]
    fn months_and_years_are_spelled_out() {
        for (text, words) in [
            ("6m", "6 months (186d)"),
            ("1mo", "1 month (31d)"),
            ("18mo", "18 months (558d)"),
            ("1y6mo", "1 year and 6 months (552d)"),
            ("2y", "2 years (732d)"),
            ("30d", "30d"),
            ("7", "7"),
        ] {
            assert_eq!(text.parse::<Retention>().unwrap().in_words(), words);
        }
    }

    #[test]
    fn a_password_is_read_as_a_shell_reads_it() {
        for (line, password) in [
            ("a # in the vault", "a"),
            ("a#b", "a#b"),
            ("'a # b' # c", "a # b"),
            ("\"a=b\"", "a=b"),
            ("#a", "#a"),
        ] {
            let keys = Keys::parse(
                format!("\u{feff}# keys\r\nexport {PASSWORD}={line}\r\nAWS_ACCESS_KEY_ID = id # mine")
                    .as_bytes(),
            )
            .unwrap();
            assert_eq!((keys.password.as_str(), keys.store["AWS_ACCESS_KEY_ID"].as_str()), (password, "id"));
            assert_eq!(Keys::parse(&keys.with_password(line)).unwrap().password, line);
        }
        assert_eq!(Keys::parse(b"RESTIC_PASSWORD=a # b").unwrap().password_with_comment.unwrap(), "a # b");
    }

    #[test]
    fn a_secret_sets_only_the_password_and_the_keys_of_the_store() {
        for bad in ["sesame", "AWS_ACCESS_KEY_ID=sesame", "RESTIC_PASSWORD=x\nRESTIC_PASSWORD_COMMAND=sesame"]
        {
            assert!(
                Keys::parse(bad.as_bytes()).is_err_and(|said| !said.to_string().contains("sesame")),
                "{bad}"
            );
        }
    }
}
