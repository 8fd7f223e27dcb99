//! Images of real size, made of this machine's own programs and libraries: an OCI layout in one archive, which our own
//! client loads and pushes to the registry that all sides pull from.

use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use itest::image::digest;
use itest::programs;

/// Directories with enough of them, and files that are not mostly of one kind.
const SOURCES: [&str; 3] = ["/usr/bin", "/usr/lib", "/usr/share"];
/// No file is larger: the rest would be one program.
const MAX_FILE_BYTES: u64 = 64 << 20;

/// A compressed layer.
#[derive(Debug, Clone)]
pub(crate) struct Layer {
    blob: Vec<u8>,
    diff_id: String,
}

/// `count` layers with `bytes` of files in all, never the same file twice.
pub(crate) fn layers(count: usize, bytes: u64) -> Vec<Layer> {
    let mut files = Vec::new();
    SOURCES.iter().for_each(|source| collect(Path::new(source), &mut files));
    let mut files = files.into_iter();
    let each = bytes / count as u64;
    (0..count).map(|_| layer(&mut files, each)).collect()
}

fn collect(directory: &Path, files: &mut Vec<(PathBuf, u64)>) {
    let mut entries: Vec<_> = std::fs::read_dir(directory).into_iter().flatten().flatten().collect();
    entries.sort_by_key(std::fs::DirEntry::file_name);
    for entry in entries {
        let Ok(stat) = entry.path().symlink_metadata() else { continue };
        if stat.is_dir() {
            collect(&entry.path(), files);
        } else if stat.is_file() && stat.size() <= MAX_FILE_BYTES {
            files.push((entry.path(), stat.size()));
        }
    }
}

fn layer(files: &mut impl Iterator<Item = (PathBuf, u64)>, bytes: u64) -> Layer {
    let mut archive = tar::Builder::new(Vec::new());
    let mut size = 0;
    while size < bytes {
        let Some((path, of_file)) = files.next() else { break };
        let name = path.strip_prefix("/").unwrap_or(&path);
        // What went away meanwhile is not missed.
        if archive.append_path_with_name(&path, name).is_ok() {
            size += of_file;
        }
    }
    let tar = archive.into_inner().expect("writing to memory");
    let mut gzip = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    gzip.write_all(&tar).expect("writing to memory");
    Layer { blob: gzip.finish().expect("writing to memory"), diff_id: digest(&tar) }
}

/// Writes an archive with the image `name` of these layers.
pub(crate) fn archive(dir: &Path, name: &str, layers: &[Layer]) -> PathBuf {
    let layout = tempfile::tempdir_in(dir).expect("the scratch directory is writable");
    let blobs = layout.path().join("blobs/sha256");
    std::fs::create_dir_all(&blobs).expect("the scratch directory is writable");
    let put = |bytes: &[u8], media_type: &str| {
        let digest = digest(bytes);
        std::fs::write(blobs.join(digest.trim_start_matches("sha256:")), bytes).expect("there is room");
        serde_json::json!({ "mediaType": media_type, "digest": digest, "size": bytes.len() })
    };
    let diff_ids: Vec<&str> = layers.iter().map(|layer| layer.diff_id.as_str()).collect();
    let config = serde_json::json!({
        "architecture": "amd64", "os": "linux", "config": { "Cmd": ["true"] },
        "rootfs": { "type": "layers", "diff_ids": diff_ids },
    });
    let kind = |of: &str| format!("application/vnd.oci.image.{of}");
    let config = put(config.to_string().as_bytes(), &kind("config.v1+json"));
    let layers: Vec<_> = layers.iter().map(|layer| put(&layer.blob, &kind("layer.v1.tar+gzip"))).collect();
    let manifest = serde_json::json!({
        "schemaVersion": 2, "mediaType": kind("manifest.v1+json"), "config": config, "layers": layers,
    });
    let mut manifest = put(manifest.to_string().as_bytes(), &kind("manifest.v1+json"));
    manifest["annotations"] = serde_json::json!({ "io.containerd.image.name": name });
    let index = serde_json::json!({ "schemaVersion": 2, "manifests": [manifest] });
    let write =
        |name: &str, text: String| std::fs::write(layout.path().join(name), text).expect("there is room");
    write("index.json", index.to_string());
    write("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#.to_owned());
    let file = dir.join(format!("{}.tar", name.replace(['/', ':'], "-")));
    programs::succeed(
        std::process::Command::new("tar").arg("-C").arg(layout.path()).arg("-cf").arg(&file).arg("."),
    );
    file
}
