//! Compiles the .proto files in Rust (protox), so that a build needs no `protoc`.

const FILES: [&str; 40] = [
    "alert",
    "backup",
    "build",
    "catalog",
    "cluster_registry",
    "cluster_volume",
    "connectivity",
    "container",
    "control",
    "controllers",
    "dashboard",
    "dispatch",
    "errors",
    "events",
    "exec",
    "files",
    "floating",
    "identity",
    "image",
    "info",
    "load",
    "network",
    "node",
    "peer",
    "ports",
    "raft",
    "registry",
    "route",
    "secret",
    "stack",
    "status",
    "steer",
    "swarm",
    "task_logs",
    "trust",
    "types",
    "usage",
    "user",
    "volume",
    "volume_data",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let files = FILES.map(|name| format!("roadstead/v1/{name}.proto"));
    for file in &files {
        println!("cargo::rerun-if-changed={file}");
    }
    let descriptors = protox::compile(&files, ["."])?;
    // What only few requests carry must not make all of them large.
    let isolation = ".roadstead.v1.CreateContainerRequest.isolation";
    let options = ".roadstead.v1.TaskOptions.isolation";
    let previous = ".roadstead.v1.Service.previous_spec";
    // A password must not be printed by whoever prints a request.
    let keys = ".roadstead.v1.GetKeysResponse";
    let passphrase = ".roadstead.v1.BackupRequest";
    let receiver = ".roadstead.v1.SetReceiverRequest";
    let secrets =
        [".roadstead.v1.RegistryAuth", ".roadstead.v1.FileValue", ".roadstead.v1.ExternalAccountBinding"];
    let tokens =
        ["LookupRequest", "CommitManifestRequest", "DeleteManifestRequest", "CreateRegistryTokenResponse"];
    // Layers pass through by the gigabyte: their bytes are not copied once more.
    let layer = ".roadstead.v1.GetLayerResponse";
    // The controller compares these as bytes, which have to be the same each time.
    tonic_prost_build::configure()
        .btree_map(".roadstead.v1.Isolation")
        .btree_map(".roadstead.v1.Mount")
        .btree_map(".roadstead.v1.Route")
        .btree_map(".roadstead.v1.Routing")
        .btree_map(".roadstead.v1.VolumeAssignment")
        .btree_map(".roadstead.v1.VolumeAssignments")
        .btree_map(".roadstead.v1.VolumeReport")
        .btree_map(".roadstead.v1.DiskVolume")
        .btree_map(".roadstead.v1.ClusterEvent")
        .btree_map(".roadstead.v1.CommitManifestRequest")
        .btree_map(".roadstead.v1.ImageSignature")
        .btree_map(".roadstead.v1.RegistrySettings")
        .btree_map(".roadstead.v1.TrustPolicy")
        .boxed(isolation)
        .boxed(options)
        .boxed(previous)
        .skip_debug(secrets.into_iter().chain([keys, passphrase, receiver]))
        .skip_debug(tokens.map(|name| format!(".roadstead.v1.{name}")))
        .bytes(".roadstead.v1.RelayedBytes")
        .bytes(layer)
        .bytes(".roadstead.v1.TransferData")
        .bytes(".roadstead.v1.RsyncRequest")
        .compile_fds(descriptors)?;
    Ok(())
}
