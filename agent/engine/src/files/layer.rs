//! A container's changes as a layer: an archive with whiteouts as the OCI image specification writes them, its owners
//! as the container sees them.

use std::io::Write;
use std::os::fd::AsFd;
use std::path::Path;

use rustix::fs::FileType;

use super::Copied;
use super::changes::{Layers, Seen, check_data, walk};
use super::pack::{Change as Rewrite, Owners, PackError, Packer};
use crate::snapshot::IdRange;

/// Writes the layer into `sink`, and answers that. What the container changes meanwhile may be in it or not.
pub(crate) fn write<W: Write>(
    upper: &Path,
    layers: &Layers,
    ids: IdRange,
    change: Rewrite,
    sink: W,
) -> Result<(W, Copied), PackError> {
    let mut packer = Packer::new(sink, Owners::Of(ids));
    packer.change = change;
    walk(upper, layers, &mut |path, seen| match seen {
        // Of what the image does not have there is nothing to hide.
        Seen::Gone if layers.has(path) => packer.marker(&whiteout(path)),
        Seen::Gone => Ok(()),
        Seen::Moved { marked, stat } => {
            packer.owners = Owners::AsSeen;
            packer.one(marked.as_fd(), &stat, path)
        }
        Seen::Here { marked, stat, opaque } => {
            packer.owners = Owners::Of(ids);
            if FileType::from_raw_mode(stat.st_mode) == FileType::RegularFile {
                check_data(marked.as_fd(), path)?;
            }
            packer.one(marked.as_fd(), &stat, path)?;
            if opaque && layers.has(path) {
                packer.marker(&[path, b"/.wh..wh..opq"].concat())
            } else {
                Ok(())
            }
        }
    })?;
    Ok(packer.finish()?)
}

pub(super) fn whiteout(path: &[u8]) -> Vec<u8> {
    match path.iter().rposition(|byte| *byte == b'/') {
        Some(slash) => {
            let (parent, name) = path.split_at(slash + 1);
            [parent, b".wh.", name].concat()
        }
        None => [b".wh.", path].concat(),
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_whiteout_stands_beside_what_it_hides() {
        assert_eq!(whiteout(b"etc/passwd"), b"etc/.wh.passwd");
        assert_eq!(whiteout(b"etc"), b".wh.etc");
    }

    #[test]
    fn what_overlayfs_left_in_the_image_is_refused_and_not_taken_for_nothing() {
        for (options, change, word) in [
            ("metacopy=on,redirect_dir=on", "chmod 600 merged/file", "file"),
            (
                "metacopy=off,redirect_dir=off,index=off",
                "chmod 600 merged/file; mv merged/folder merged/moved || true",
                "",
            ),
        ] {
            let target = tempfile::tempdir_in("/var/tmp").unwrap();
            let script = format!(
                "cd \"$1\"; mkdir -p lower/folder upper work merged; echo data >lower/file
                 mount -t overlay overlay -o lowerdir=lower,upperdir=upper,workdir=work,{options} merged; {change}"
            );
            let arguments = ["--mount", "sh", "-ec", &script, "sh", target.path().to_str().unwrap()];
            let output = Command::new("unshare").args(arguments).output().unwrap();
            assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
            let layers = Layers::open(&[target.path().join("lower")]).unwrap();
            let ids = IdRange { base: 0, size: 65_536, large: false };
            let written = write(&target.path().join("upper"), &layers, ids, Rewrite::default(), Vec::new());
            match written {
                Ok(_) => assert_eq!(word, "", "{options}"),
                Err(fault) => {
                    let said = fault.to_string();
                    assert!(
                        !word.is_empty() && said.starts_with(word) && said.contains("import"),
                        "{options}: {said}"
                    );
                }
            }
        }
    }
}
