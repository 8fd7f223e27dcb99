//! `ctl volume import`.

mod docker;

use std::io::{self, BufRead as _, BufReader, IsTerminal as _, Read};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use proto::v1::{GetVolumeRequest, ImportVolumeRequest, ListNodesRequest, node::Status};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::{cluster, rename};
use crate::error::{CommandError, Kind};
use crate::global::Global;
use crate::output::progress::Progress;

const PIECE: usize = 256 << 10;
const GZIP_MAGIC: [u8; 2] = [0x1f, 0x8b];

/// Fill a volume from a tar archive, or from a volume of a Docker host
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Volume name; a new one is created on this host, or on the node that --node names
    name: String,
    /// A .tar or .tar.gz, or - for standard input; with --from-docker, the volume's name there if it differs
    source: Option<PathBuf>,
    /// Copy from this Docker host: unix://PATH, ssh://USER@HOST or tcp://HOST:PORT
    #[arg(long, value_name = "HOST")]
    from_docker: Option<String>,
    /// With --from-docker: pause the containers that use the volume while it is copied
    #[arg(long, requires = "from_docker")]
    pause: bool,
    /// Move a volume that has that name to the trash; its services restart on the imported one
    #[arg(long)]
    replace: bool,
}

/// The archive on its way to the node.
struct Upload {
    requests: mpsc::Sender<ImportVolumeRequest>,
    progress: Progress,
    sent_bytes: u64,
    expected_bytes: u64,
}

impl Upload {
    /// Answers whether the node takes more. If not, it says why.
    async fn send(&mut self, data: Vec<u8>) -> bool {
        self.sent_bytes += data.len() as u64;
        self.progress.set(
            self.sent_bytes >> 20,
            self.expected_bytes.max(self.sent_bytes) >> 20,
            "MiB copied",
        );
        self.requests.send(ImportVolumeRequest { data, ..ImportVolumeRequest::default() }).await.is_ok()
    }
}

pub(super) async fn run(global: &Global, args: Args) -> Result<ExitCode, CommandError> {
    let name = &args.name;
    let known = cluster::known_if_any(global)
        .await?
        .unwrap_or_default()
        .into_iter()
        .find(|volume| volume.name == *name);
    let there = match known.as_ref().filter(|volume| global.node.is_none() && !volume.home.is_empty()) {
        Some(volume) => global.on_node(&volume.home),
        None if super::means_cluster(global)? => global.on_node(&only_node(global).await?),
        None => global.clone(),
    };
    let mut client = super::volumes(&there).await?;
    let exists = known.as_ref().is_some_and(|volume| !volume.is_lost)
        || client.get_volume(GetVolumeRequest { name: name.clone() }).await.is_ok();
    if exists && !args.replace {
        return Err(cluster::with_replace_hint(tonic::Status::already_exists(format!(
            "volume {name} exists already"
        ))));
    }
    let first = ImportVolumeRequest {
        name: name.clone(),
        size_bytes: known.as_ref().map_or(0, |volume| volume.size_bytes),
        is_wrapped: args.from_docker.is_some(),
        expected_bytes: archive_bytes(&args),
        ..ImportVolumeRequest::default()
    };
    let (requests, waiting) = mpsc::channel(4);
    let all = futures::StreamExt::chain(tokio_stream::once(first), ReceiverStream::new(waiting));
    let upload = Upload { requests, progress: Progress::start(name), sent_bytes: 0, expected_bytes: 0 };
    let (sent, stored) = tokio::join!(Box::pin(send(&args, upload)), client.import_volume(all));
    sent?;
    rename::give_name_with_undo(&there, &stored?.into_inner().key, name, args.replace, known.is_some())
        .await?;
    Ok(ExitCode::SUCCESS)
}

/// The size of the archive if it is a file, or 0. Its files take at least about as much.
fn archive_bytes(args: &Args) -> u64 {
    match &args.source {
        Some(path) if args.from_docker.is_none() => path.metadata().map_or(0, |found| found.len()),
        _ => 0,
    }
}

async fn only_node(global: &Global) -> Result<String, CommandError> {
    let mut nodes =
        crate::cmd::control(global).await?.list_nodes(ListNodesRequest::default()).await?.into_inner().nodes;
    nodes.retain(|node| node.status() == Status::Ready);
    match nodes.as_slice() {
        [only] => Ok(only.name.clone()),
        _ => Err(super::usage(
            "name the node for the new volume with --node; the volumes of one service belong on the same one",
        )),
    }
}

async fn send(args: &Args, mut upload: Upload) -> Result<(), CommandError> {
    match (&args.from_docker, args.source.as_deref()) {
        (Some(host), source) => {
            docker::copy(host, source.and_then(Path::to_str).unwrap_or(&args.name), args.pause, &mut upload)
                .await?;
        }
        (None, source) => send_file(source.filter(|path| *path != Path::new("-")), &mut upload).await?,
    }
    // A node that has hung up says why.
    let _ = upload
        .requests
        .send(ImportVolumeRequest { is_complete: true, ..ImportVolumeRequest::default() })
        .await;
    upload.progress.finish();
    Ok(())
}

async fn send_file(path: Option<&Path>, upload: &mut Upload) -> Result<(), CommandError> {
    let failed = |error: io::Error| {
        CommandError::new(
            Kind::Environment,
            format!("cannot read {}: {error}", path.unwrap_or(Path::new("standard input")).display()),
        )
    };
    let input: Box<dyn Read + Send> = match path {
        Some(path) => Box::new(std::fs::File::open(path).map_err(failed)?),
        None if io::stdin().is_terminal() => {
            return Err(super::usage("name an archive, or a host with --from-docker"));
        }
        None => Box::new(io::stdin()),
    };
    upload.expected_bytes = path.and_then(|path| path.metadata().ok()).map_or(0, |found| found.len());
    let (sink, mut pieces) = mpsc::channel(4);
    std::thread::spawn(move || read(input, &sink).or_else(|error| sink.blocking_send(Err(error))));
    while let Some(piece) = pieces.recv().await
        && upload.send(piece.map_err(failed)?).await
    {}
    Ok(())
}

fn read(input: impl Read, sink: &mpsc::Sender<io::Result<Vec<u8>>>) -> io::Result<()> {
    let mut input = BufReader::new(input);
    let mut archive: Box<dyn Read> = match input.fill_buf()?.starts_with(&GZIP_MAGIC) {
        true => Box::new(flate2::bufread::MultiGzDecoder::new(input)),
        false => Box::new(input),
    };
    loop {
        let mut piece = Vec::with_capacity(PIECE);
        if archive.by_ref().take(PIECE as u64).read_to_end(&mut piece)? == 0
            || sink.blocking_send(Ok(piece)).is_err()
        {
            return Ok(());
        }
    }
}
