//! A software bill of materials. A scanner image makes it, as one more step of the graph: it finds the result mounted,
//! and writes in-toto statements into a directory.

use std::sync::Arc;

use agent_engine::image::Platform;
use buildkit::pb::op::Op;
use buildkit::pb::{self, Definition};
use serde_json::Value;

use super::Attestation;
use crate::error::{Failure, Result};
use crate::graph::{Inputs, Llb};
use crate::options::Options;
use crate::solve::Build;

const DEFAULT_SCANNER: &str = "docker/buildkit-syft-scanner:stable-1";
const SOURCE: &str = "/run/src/core/sbom";
const DESTINATION: &str = "/run/out";
const MAX_STATEMENTS: usize = 8;
const MAX_BYTES: u64 = 80 << 20;

pub(super) async fn scan(
    build: &Arc<Build>,
    options: &Options,
    result: &Definition,
) -> Result<Vec<Attestation>> {
    let name = options.get("generator").unwrap_or(DEFAULT_SCANNER);
    let scanner = build.image(name, &Platform::host()).await?;
    let mut llb = Llb::default();
    let mut inputs = Inputs::default();
    let root = llb.add(Op::Source(scanner.pinned.clone()), Inputs::default(), None, "");
    let mounts = [(root, "/", 0), (llb.import(result), SOURCE, -1), (None, DESTINATION, 1)];
    let mounts = mounts.map(|(edge, dest, output)| pb::Mount {
        input: inputs.add(&edge),
        dest: dest.to_owned(),
        output,
        readonly: output < 0,
        ..Default::default()
    });
    let tmp = pb::Mount {
        input: -1,
        output: -1,
        dest: "/tmp".to_owned(),
        mount_type: pb::MountType::Tmpfs.into(),
        ..Default::default()
    };
    let parameters = options.prefixed("").filter(|(key, _)| !matches!(*key, "" | "type" | "generator"));
    let mut env = scanner.config.list("Env");
    env.extend(
        parameters
            .chain([("SOURCE", SOURCE), ("DESTINATION", DESTINATION)])
            .map(|(key, value)| format!("BUILDKIT_SCAN_{key}={value}")),
    );
    let meta = pb::Meta {
        args: scanner.config.command(),
        env,
        cwd: scanner.config.text("WorkingDir"),
        ..Default::default()
    };
    let exec = pb::ExecOp {
        meta: Some(meta),
        mounts: mounts.into_iter().chain([tmp]).collect(),
        ..Default::default()
    };
    let edge = llb.add(Op::Exec(exec), inputs, None, &format!("generating sbom using {name}"));
    let tree = build.open(&llb.finish(edge.map(|edge| pb::Input { index: 1, ..edge }))).await?;
    let files = tree.names(b"")?;
    if !(1..=MAX_STATEMENTS).contains(&files.len()) {
        return Err(Failure::SbomFileCount {
            scanner: name.to_owned(),
            count: files.len(),
            limit: MAX_STATEMENTS,
        }
        .into());
    }
    let read = |path: &Vec<u8>| {
        let file = String::from_utf8_lossy(path).into_owned();
        let bytes = tree.read(path, MAX_BYTES)?.unwrap_or_default();
        match serde_json::from_slice::<Value>(&bytes) {
            Ok(statement) if statement["predicateType"].is_string() => {
                Ok(Attestation { file, statement, only_if_pushed: false })
            }
            _ => Err(Failure::SbomNotAStatement { scanner: name.to_owned(), file }.into()),
        }
    };
    files.iter().map(read).collect()
}
