//! OCI image layouts on this machine, which the builder reads and writes: local caches, contexts and outputs.

use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};
use tempfile::NamedTempFile;
use tonic::Status;

use crate::platform;

const TAG: &str = "org.opencontainers.image.ref.name";

#[derive(Debug, Clone)]
pub(super) struct Layout(pub(super) PathBuf);

/// A file beside `path`, to take its place when it is complete.
pub(super) fn temporary(path: &Path) -> io::Result<NamedTempFile> {
    let directory = Path::new(".").join(path.parent().unwrap_or(path));
    std::fs::create_dir_all(&directory)?;
    platform::shared_temporary(&directory)
}

impl Layout {
    fn manifests(&self) -> Vec<Value> {
        let index =
            serde_json::from_slice::<Value>(&std::fs::read(self.0.join("index.json")).unwrap_or_default());
        index.ok().and_then(|index| index["manifests"].as_array().cloned()).unwrap_or_default()
    }

    /// The digest that has this tag. An only image is also `latest`.
    pub(super) fn resolve(&self, tag: &str) -> Option<String> {
        let all = self.manifests();
        all.iter().find(|one| one["annotations"][TAG] == tag || tag == "latest" && all.len() == 1)?["digest"]
            .as_str()
            .map(str::to_owned)
    }

    /// Enters a descriptor into the index. There is none after an export whose error was ignored.
    pub(super) fn tag(&self, tag: &str, descriptor: &Value) -> io::Result<()> {
        let Some(mut descriptor) = descriptor.as_object().cloned() else { return Ok(()) };
        descriptor.insert("annotations".to_owned(), json!({TAG: tag}));
        let all: Value = self
            .manifests()
            .into_iter()
            .filter(|one| one["annotations"][TAG] != tag)
            .chain([descriptor.into()])
            .collect();
        let documents = [
            ("oci-layout", json!({"imageLayoutVersion": "1.0.0"})),
            ("index.json", json!({"schemaVersion": 2, "manifests": all})),
        ];
        for (path, document) in documents.map(|(name, document)| (self.0.join(name), document)) {
            let mut file = temporary(&path)?;
            file.write_all(document.to_string().as_bytes())?;
            file.persist(path)?;
        }
        Ok(())
    }

    pub(super) fn blob(&self, digest: &str) -> Result<PathBuf, Status> {
        match digest.split_once(':') {
            Some((algorithm @ ("sha256" | "sha512"), hex))
                if hex.bytes().all(|byte| byte.is_ascii_hexdigit()) =>
            {
                Ok(self.0.join("blobs").join(algorithm).join(hex))
            }
            _ => Err(Status::invalid_argument("invalid digest")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_moves_and_an_only_image_is_also_latest() {
        let directory = tempfile::tempdir().unwrap();
        let layout = Layout(directory.path().join("new"));
        layout.tag("v1", &json!({"digest": "sha256:a"})).unwrap();
        layout.tag("v1", &json!({"digest": "sha256:b"})).unwrap();
        assert_eq!(layout.resolve("latest").as_deref(), Some("sha256:b"));
        layout.tag("v2", &json!({"digest": "sha256:c"})).unwrap();
        assert_eq!(layout.resolve("v1").as_deref(), Some("sha256:b"));
        assert_eq!(layout.resolve("latest"), None);
    }

    #[test]
    fn a_digest_cannot_name_a_file_outside_the_layout() {
        let layout = Layout("/layout".into());
        assert_eq!(layout.blob("sha256:0a").unwrap(), Path::new("/layout/blobs/sha256/0a"));
        for digest in ["sha256:../../x", "..:0a", "sha256:/x", "0a"] {
            assert!(layout.blob(digest).is_err(), "{digest}");
        }
    }
}
