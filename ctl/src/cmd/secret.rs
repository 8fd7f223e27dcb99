//! `ctl secret` and `ctl config`: small files that the cluster keeps for its services. The two have the same verbs.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::builder::StyledStr;
use ctl_client::input;
use proto::v1::secrets_client::SecretsClient;
use proto::v1::{
    CreateFileRequest, FileKind, FileValue, GetFileRequest, ListFilesRequest, RemoveFileRequest,
    UpdateFileRequest, UpdateFileResponse,
};

use super::container::options::refused::{OfFile, OfInspect, Refused};
use super::listing::Listing;
use super::service::spec::label;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::rows::FileRow;
use crate::output::shape::{self, Shape};
use crate::output::{self};

/// The commands of `ctl secret`, and through [`for_configs`] those of `ctl config`.
#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Create a secret from a file or standard input
    Create(Create),
    /// List secrets
    #[command(visible_alias = "list")]
    Ls(Listing),
    /// Show details of secrets as JSON; their values are never shown
    Inspect(Inspect),
    /// Change the value or labels of a secret; services that use its latest version are updated
    Update {
        /// Add or change a label: KEY=VALUE
        #[arg(long, value_name = "LABEL", value_parser = label)]
        label_add: Vec<(String, String)>,
        /// Remove a label
        #[arg(long, value_name = "KEY")]
        label_rm: Vec<String>,
        /// Name of the secret
        name: String,
        /// File containing the new value, or "-" for standard input
        file: Option<PathBuf>,
    },
    /// Return a secret to an earlier value, as a new version; services that use its latest version are updated
    Rollback {
        /// Version to return to (default: the one before the latest)
        #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(u64).range(1..))]
        to: Option<u64>,
        /// Name of the secret
        name: String,
    },
    /// Remove secrets that no service uses
    #[command(visible_alias = "remove")]
    Rm {
        /// Names of the secrets
        #[arg(required = true, value_name = "NAME")]
        names: Vec<String>,
    },
}

/// Create a secret from a file or standard input
#[derive(Debug, clap::Args)]
pub struct Create {
    /// Set a label: KEY=VALUE
    #[arg(long, short = 'l', value_name = "LABEL", value_parser = label)]
    label: Vec<(String, String)>,
    /// Render the value as a template for each task; golang selects Go templates
    #[arg(long, value_name = "DRIVER", value_parser = ["golang"])]
    template_driver: Option<String>,
    /// Name for the new secret
    name: String,
    /// File containing the value, or "-" for standard input (the default)
    #[arg(default_value = "-", hide_default_value = true)]
    file: PathBuf,
    #[command(flatten)]
    refused: Refused<OfFile>,
}

/// Show details of secrets as JSON; their values are never shown
#[derive(Debug, clap::Args)]
pub struct Inspect {
    /// Names of the secrets: NAME, or NAME:VERSION for an earlier version
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Output format: json, or a Go template applied to each secret, such as '{{.Updated}}'
    #[arg(long, short = 'f', value_name = "FORMAT", value_parser = shape::shape)]
    format: Option<Shape>,
    #[command(flatten)]
    refused: Refused<OfInspect>,
}

/// Turns the help of a command of `ctl secret` into that of the same command of `ctl config`.
pub(crate) fn for_configs(command: clap::Command) -> clap::Command {
    let reword = |text: Option<&StyledStr>| text.map(|text| text.to_string().replace("secret", "config"));
    let about = match command.get_name() {
        "inspect" => "Show details of configs as JSON, including their values".to_owned(),
        _ => reword(command.get_about()).unwrap_or_default(),
    };
    command.about(about).mut_args(|argument| match reword(argument.get_help()) {
        Some(help) => argument.help(help),
        None => argument,
    })
}

type Client = SecretsClient;

/// Performs the command.
pub async fn run(global: &Global, kind: FileKind, command: Command) -> Result<ExitCode, CommandError> {
    let mut client = Client::new(super::controller(global).await?).max_decoding_message_size(64 << 20);
    let number = kind.into();
    match command {
        Command::Create(Create { label, template_driver, name, file, refused }) => {
            refused.check()?;
            let value = Some(read(kind, &file)?);
            let labels = label.into_iter().collect();
            let is_template = template_driver.is_some();
            let request = CreateFileRequest { kind: number, name, labels, value, is_template };
            let made = client.create_file(request).await?.into_inner().file.unwrap_or_default();
            output::line(&made.id);
        }
        Command::Ls(listing) => {
            let files = client.list_files(ListFilesRequest { kind: number }).await?.into_inner().files;
            return listing.print(global, files);
        }
        Command::Inspect(Inspect { names, format, refused }) => {
            refused.check()?;
            let mut rows = Vec::new();
            for name in names {
                rows.push(inspect(&mut client, number, &name).await?);
            }
            shape::documents(format.as_ref(), &rows)?;
        }
        Command::Update { label_add, label_rm, name, file } => {
            if file.is_none() && label_add.is_empty() && label_rm.is_empty() {
                let why = "nothing to update: give a file with the new value, or - for standard input";
                return Err(CommandError::new(Kind::Usage, why));
            }
            let value = file.map(|file| read(kind, &file)).transpose()?;
            let labels_add = label_add.into_iter().collect();
            let labels_remove = label_rm;
            let request = UpdateFileRequest {
                kind: number,
                name,
                version: 0,
                labels_add,
                labels_remove,
                value,
                from_version: 0,
            };
            show_update(&client.update_file(request).await?.into_inner());
        }
        Command::Rollback { to, name } => roll_back(&mut client, number, name, to).await?,
        Command::Rm { names } => {
            for name in names {
                client.remove_file(RemoveFileRequest { kind: number, name: name.clone() }).await?;
                output::line(&name);
            }
        }
    }
    Ok(ExitCode::SUCCESS)
}

async fn roll_back(
    client: &mut Client,
    kind: i32,
    name: String,
    to: Option<u64>,
) -> Result<(), CommandError> {
    let request = GetFileRequest { kind, name: name.clone(), number: 0 };
    let file = client.get_file(request).await?.into_inner().file.unwrap_or_default();
    let Some(from_version) = to.or(file.versions.iter().nth_back(1).map(|version| version.number)) else {
        return Err(CommandError::new(Kind::Conflict, format!("{name} has no earlier version")));
    };

    let request = UpdateFileRequest {
        kind,
        name: name.clone(),
        version: file.version,
        from_version,
        ..UpdateFileRequest::default()
    };
    let answer = client.update_file(request).await?.into_inner();
    if answer.file.as_ref().is_some_and(|after| after.versions.last() == file.versions.last()) {
        return Err(CommandError::new(Kind::Conflict, format!("{name} was not changed")).hint(format!(
            "either version {from_version} has its current value, or the controllers are too old for this"
        )));
    }

    show_update(&answer);
    Ok(())
}

/// Prints the newest version's number, and says who gets it when.
fn show_update(answer: &UpdateFileResponse) {
    let file = answer.file.clone().unwrap_or_default();
    output::line(&file.versions.last().map_or(0, |version| version.number).to_string());

    for service in &answer.updated {
        output::note(&format!("updates service {service}; see  ctl service ps {service}"));
    }
    for stack in &file.env_file_of {
        output::note(&format!(
            "stack {stack} reads it as its whole .env, at its next run; to run now:  ctl stack sync --force {stack}"
        ));
        output::note(&format!("  to change one variable, use  ctl env set -p {stack} NAME=VALUE"));
    }
}

async fn inspect(client: &mut Client, kind: i32, asked: &str) -> Result<FileRow, CommandError> {
    let (name, number) = asked.split_once(':').unwrap_or((asked, "0"));
    let number = number.parse().map_err(|_| {
        CommandError::new(Kind::Usage, format!("{asked:?}: expected a version number after the \":\""))
    })?;
    let request = GetFileRequest { kind, name: name.to_owned(), number };
    let answer = client.get_file(request).await?.into_inner();
    Ok(FileRow::from(answer.file.unwrap_or_default()).with(answer.value))
}

/// The value, byte by byte as it is.
fn read(kind: FileKind, file: &Path) -> Result<FileValue, CommandError> {
    // The controllers' limits.
    let max_bytes = if kind == FileKind::Secret { 500 << 10 } else { 1000 << 10 };
    let data = input::read_or_stdin(file, max_bytes).map_err(|error| {
        let kind =
            if error.kind() == std::io::ErrorKind::FileTooLarge { Kind::Invalid } else { Kind::Environment };
        CommandError::new(kind, format!("cannot read {}: {error}", file.display()))
    })?;
    Ok(FileValue { data })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_huge_file_is_refused_with_the_limit_of_its_kind() {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(3 << 30).unwrap();
        for (kind, limit) in [(FileKind::Secret, "500 KiB"), (FileKind::Config, "1000 KiB")] {
            assert!(read(kind, file.path()).unwrap_err().to_string().contains(limit));
        }
    }
}
