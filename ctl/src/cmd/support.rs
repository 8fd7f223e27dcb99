//! `ctl support`: one archive with what a bug report needs, and no secrets.
//!
//! `collect` and `logs` gather what can be had. Two allow-lists decide what gets in: `fields` names the fields of each
//! object, and `redact` the words of free text.

mod collect;
mod fields;
mod logs;
mod redact;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use ctl_client::Target;
use ctl_client::view::printable;
use flate2::write::GzEncoder;
use serde_json::{Value, json};

use self::redact::Redactor;
use crate::archive::Whole;
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::{self, time};

/// Collect what a bug report needs into one archive, without secrets
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Write the archive to this file [default: roadstead-support-TIME.tar.gz]
    #[arg(long, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Also include this log file of an agent or controller, redacted like the others
    #[arg(long, value_name = "FILE")]
    log: Vec<PathBuf>,
}

#[derive(Debug)]
enum Content {
    /// Redacted when it is written.
    Objects(Value),
    /// Redacted when it is written.
    Log(String),
    /// What `ctl info` shows. It has nothing of any workload, and is written as it is.
    HostInfo(Value),
}

/// The files of the archive by their paths, or why they are missing.
type Parts = BTreeMap<String, Result<Content, CommandError>>;

/// Writes the archive, and says what is missing from it.
pub async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let target = Target::from(global);
    let name = format!("roadstead-support-{}", jiff::Timestamp::now().strftime("%Y%m%d-%H%M%S"));
    let path = args.file.unwrap_or_else(|| format!("{name}.tar.gz").into());
    let mut parts = Parts::new();
    for (file, number) in args.log.iter().zip(1..) {
        parts.insert(format!("logs/given-{number}.log"), Ok(logs::read(file)?));
    }
    let (cluster, host, logs) =
        tokio::join!(collect::cluster(&target), collect::host(&target, "host"), logs::local(&target));
    parts.extend(cluster.into_iter().chain(host).chain(logs));
    let missing: BTreeMap<_, _> = parts
        .iter()
        .filter_map(|(part, content)| Some((part.clone(), content.as_ref().err()?.to_string())))
        .collect();
    for (part, reason) in &missing {
        output::note(&printable(&format!("not collected: {part}: {reason}")));
    }
    if missing.len() == parts.len() {
        return Err(CommandError::new(
            Kind::Unavailable,
            "found no controller, agent or log to collect from",
        )
        .hint("run this on the host that has the problem, or name a log:  ctl support --log FILE"));
    }
    write(&path, &name, redacted(parts)).map_err(|error| CommandError::file(&path, &error))?;
    let file = path.to_string_lossy();
    output::result(global.output, &file, &json!({ "file": file, "missing": missing }));
    output::note(
        "It has names and addresses, so look through it before you share it. Logs are only those of this machine.",
    );
    Ok(ExitCode::SUCCESS)
}

/// The text of each file, and a summary that names the missing ones.
fn redacted(parts: Parts) -> BTreeMap<String, String> {
    let mut redactor = Redactor::new();
    for content in parts.values().flatten() {
        if let Content::Objects(objects) = content {
            redactor.learn_names(objects);
        }
    }
    let mut files = BTreeMap::new();
    let mut missing = BTreeMap::new();
    for (path, content) in parts {
        match content {
            Ok(Content::Objects(objects)) => files.insert(path, format!("{:#}\n", redactor.json(objects))),
            Ok(Content::Log(log)) => {
                files.insert(path, log.lines().map(|line| redactor.text(line) + "\n").collect())
            }
            Ok(Content::HostInfo(info)) => files.insert(path, format!("{info:#}\n")),
            Err(error) => missing.insert(path, redactor.text(&error.message)),
        };
    }
    let summary = json!({
        "created_at": time::rfc3339(time::now_ms()),
        "ctl_version": env!("CARGO_PKG_VERSION"),
        "missing": missing,
    });
    files.insert("summary.json".to_owned(), format!("{summary:#}\n"));
    files
}

fn write(path: &Path, directory: &str, files: BTreeMap<String, String>) -> io::Result<()> {
    let mut archive = tar::Builder::new(GzEncoder::new(Whole::at(path)?, flate2::Compression::default()));
    for (name, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(text.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(time::now_ms() / 1000);
        archive.append_data(&mut header, format!("{directory}/{name}"), text.as_bytes())?;
    }
    archive.into_inner()?.finish()?.finish()
}
