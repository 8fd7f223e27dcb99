//! Compiles the `.proto` files in Rust (protox), so that a build needs no `protoc`.

mod rules;
mod stubs;

use std::error::Error;
use std::path::PathBuf;
use std::{env, fs};

const FOLDER: &str = "roadstead/v1";
/// These messages are compared as bytes, so their maps need a fixed order.
const ORDERED: &[&str] = &[
    "ClusterEvent",
    "CommitManifestRequest",
    "DiskVolume",
    "EnvFile",
    "ImageSignature",
    "Isolation",
    "Mount",
    "RegistrySettings",
    "Route",
    "Routing",
    "ServiceEnvironment",
    "Tenancy",
    "TrustPolicy",
    "TrustedClaims",
    "VariableUses",
    "VolumeAssignment",
    "VolumeAssignments",
    "VolumeReport",
];
/// Large fields that few messages have.
const BOXED: &[&str] =
    &["CreateContainerRequest.isolation", "Service.previous_spec", "TaskOptions.isolation"];
/// Messages with passwords or keys. `lib.rs` gives them a `Debug` that leaves those out.
const SECRET: &[&str] = &[
    "BackupRequest",
    "CheckoutDeploy",
    "CommitManifestRequest",
    "CreateRegistryTokenResponse",
    "DeleteManifestRequest",
    "DeployCommitRequest",
    "EnvFile",
    "ExternalAccountBinding",
    "FileValue",
    "FollowBranchResponse",
    "GetKeysResponse",
    "GitRemote",
    "LogInRequest",
    "LogInResponse",
    "LookupRequest",
    "RegistryAuth",
    "ServiceEnvironment",
    "SetIssuerRequest",
    "SetReceiverRequest",
    "Variable",
    "VariableUses",
];
/// Bulk data, which is decoded without a copy.
const BULK: &[&str] = &["GetLayerResponse", "RelayedBytes", "RsyncRequest", "TransferData"];

#[expect(clippy::print_stdout, reason = "Cargo reads it")]
fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo::rerun-if-changed={FOLDER}");
    let out = PathBuf::from(env::var("OUT_DIR")?);
    let mut files: Vec<PathBuf> = fs::read_dir(FOLDER)?.flatten().map(|entry| entry.path()).collect();
    files.retain(|file| file.extension().is_some_and(|extension| extension == "proto"));
    files.sort();

    let mut compiler = protox::Compiler::new(["."])?;
    compiler.include_imports(true).include_source_info(true).open_files(files)?;
    fs::write(out.join("rules.rs"), rules::table(&compiler.descriptor_pool())?)?;
    config().compile_fds(compiler.file_descriptor_set())?;
    fs::write(out.join("descriptors"), compiler.encode_file_descriptor_set())?;
    Ok(())
}

fn config() -> prost_build::Config {
    let paths = |names: &'static [&str]| names.iter().map(|name| format!(".roadstead.v1.{name}"));
    let mut config = prost_build::Config::new();
    config.btree_map(paths(ORDERED)).skip_debug(paths(SECRET)).bytes(paths(BULK));
    for field in paths(BOXED) {
        config.boxed(field);
    }
    config.service_generator(Box::<stubs::Stubs>::default());
    config
}
