//! `ctl backup create --state-only`, once `ctl cluster backup`: the state and the keys of the cluster in one encrypted
//! file. The controller encrypts it, so that the keys never leave it in the clear.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use ctl_client::input;
use proto::v1::BackupRequest;

use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output;

/// What a backup in a directory is called; between these is when it was made.
const NAME: (&str, &str) = ("cluster-", ".backup");

/// Where to, and how it is encrypted.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// File to write, or a directory in which to create a timestamped file
    pub(in crate::cmd) file: PathBuf,
    /// Keep only this many of the newest backups in the directory
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..))]
    pub(in crate::cmd) keep: Option<u16>,
    /// File containing the passphrase; the backup cannot be restored without it
    #[arg(long, value_name = "FILE")]
    pub(in crate::cmd) passphrase_file: PathBuf,
}

/// Returns the file that was written.
pub(in crate::cmd) async fn run(global: &Global, args: Args) -> Result<PathBuf, CommandError> {
    let failed = |path: &Path| {
        let path = path.display().to_string();
        move |error: std::io::Error| CommandError::new(Kind::Environment, format!("{path}: {error}"))
    };
    let passphrase = input::read_text(&args.passphrase_file).map_err(failed(&args.passphrase_file))?;
    let passphrase = passphrase.trim_end_matches('\n').to_owned();

    let directory = args.file.is_dir().then_some(args.file.as_path());
    if args.keep.is_some() && directory.is_none() {
        let message = format!("--keep needs a directory, and {} is not one", args.file.display());
        return Err(CommandError::new(Kind::Usage, message));
    }

    let target = directory.map_or_else(|| args.file.clone(), |directory| directory.join(name_of_now()));
    let mut controllers = crate::cmd::controllers(global).await?;
    let mut pieces = controllers.backup(BackupRequest { passphrase }).await?.into_inner();

    // Beside the old one, which stays until this one is whole.
    let beside = target.with_extension("part");
    let opened = crate::platform::private_file().create(true).truncate(true).open(&beside);
    let mut file = opened.map_err(failed(&beside))?;
    let mut bytes = 0;
    while let Some(piece) = pieces.message().await? {
        bytes += piece.data.len();
        file.write_all(&piece.data).map_err(failed(&beside))?;
    }
    file.sync_all().and_then(|()| fs::rename(&beside, &target)).map_err(failed(&target))?;

    output::note(&format!(
        "{bytes} bytes; restore it with:  controller restore {} --passphrase-file FILE --data-dir DIR",
        target.display()
    ));

    if let (Some(directory), Some(keep)) = (directory, args.keep) {
        let entries = fs::read_dir(directory).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        let names = entries
            .map_err(failed(directory))?
            .into_iter()
            .filter_map(|entry| entry.file_name().into_string().ok());
        for name in surplus(names.collect(), keep.into()) {
            let path = directory.join(name);
            fs::remove_file(&path).map_err(failed(&path))?;
        }
    }
    Ok(target)
}

/// Later ones sort behind earlier ones.
fn name_of_now() -> String {
    let now = jiff::Timestamp::now().strftime("%Y-%m-%dT%H-%M-%SZ");
    format!("{}{now}{}", NAME.0, NAME.1)
}

/// The backups that are older than the `keep` newest, and what interrupted ones before these have left.
fn surplus(mut names: Vec<String>, keep: usize) -> Vec<String> {
    names.sort_unstable_by(|one, other| other.cmp(one));
    names.retain(|name| name.starts_with(NAME.0));
    let Some(oldest) = names.iter().filter(|name| name.ends_with(NAME.1)).nth(keep - 1).cloned() else {
        return Vec::new();
    };
    let is_ours = |name: &String| name.ends_with(NAME.1) || name.ends_with(".part");
    names.into_iter().filter(|name| *name < oldest && is_ours(name)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_stay_and_so_does_what_is_no_backup() {
        let names =
            ["cluster-1.backup", "cluster-2.part", "cluster-3.backup", "cluster-4.backup", "cluster-5.part"];
        let more = ["a", "cluster-0", "cluster.backup", "z.backup"];
        let left = |keep| surplus(names.iter().chain(&more).map(|name| (*name).to_owned()).collect(), keep);
        assert_eq!(left(1), ["cluster-3.backup", "cluster-2.part", "cluster-1.backup"]);
        assert_eq!(left(2), ["cluster-2.part", "cluster-1.backup"]);
        assert!(left(3).is_empty() && left(9).is_empty());
        assert!(name_of_now().as_str() > "cluster-2026-01-01T00-00-00Z.backup");
    }
}
