//! `ctl context export` and `import`: a context as a tar archive. Unpacked, the archive is a bundle like the one that
//! `ctl user create` writes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, IsTerminal, Read, Write};
use std::path::Path;

use super::{read_bundle, unreadable};
use crate::context::{Config, Context};
use crate::error::{CommandError, Kind};
use crate::output;

/// The context file of a bundle.
pub(in crate::cmd) const CONFIG: &str = "config.json";
/// The root certificate, client certificate and key of a bundle.
pub(in crate::cmd) const CERTIFICATES: [&str; 3] = ["root.pem", "cert.pem", "key.pem"];

/// How much of an archive is read. A real one has a few kilobytes.
const MAX_ARCHIVE_BYTES: u64 = 1 << 20;

/// Writes the archive to standard output (`-`), or to a new file that only its owner can read.
pub(super) fn export(context: &Context, file: &Path) -> Result<(), CommandError> {
    let archive = pack(context)?;
    let failed = |error: io::Error| {
        let kind =
            if error.kind() == io::ErrorKind::AlreadyExists { Kind::Conflict } else { Kind::Environment };
        CommandError::new(kind, format!("cannot write {}: {error}", file.display()))
    };
    if file.as_os_str() == "-" {
        refuse_terminal()?;
        return output::bytes(&archive, false).map_err(failed);
    }
    // A temporary file is readable by its owner only.
    let mut temporary = tempfile::NamedTempFile::new_in(file.parent().unwrap_or(file)).map_err(failed)?;
    temporary.write_all(&archive).map_err(failed)?;
    temporary.persist_noclobber(file).map_err(|error| failed(error.error))?;
    output::note(&format!("wrote {}", file.display()));
    Ok(())
}

/// A key must not end up in a terminal's history.
pub(in crate::cmd) fn refuse_terminal() -> Result<(), CommandError> {
    if io::stdout().is_terminal() {
        return Err(CommandError::new(Kind::Usage, "refusing to write an archive to a terminal")
            .hint("give a file name, or redirect the output; with kubectl exec or ssh, leave out -t"));
    }
    Ok(())
}

/// The agent socket is left out: it belongs to this host.
fn pack(context: &Context) -> Result<Vec<u8>, CommandError> {
    let mut files = Vec::new();
    if context.ssh()?.is_none() {
        for (name, path) in CERTIFICATES.into_iter().zip([&context.root, &context.cert, &context.key]) {
            files.push((
                name,
                ctl_client::input::read(path, MAX_ARCHIVE_BYTES).map_err(|error| unreadable(path, &error))?,
            ));
        }
    }
    pack_files(&context.controllers, files)
}

/// The context file of a bundle, which names the certificates relative to itself.
pub(in crate::cmd) fn config(controllers: &[String], has_certificates: bool) -> Config {
    let mut portable = Context { controllers: controllers.to_vec(), ..Context::default() };
    if has_certificates {
        [portable.root, portable.cert, portable.key] = CERTIFICATES.map(Into::into);
    }
    Config {
        current: "cluster".to_owned(),
        contexts: [("cluster".to_owned(), portable)].into(),
        ..Config::default()
    }
}

/// An archive of these [`CERTIFICATES`], and of a context file.
pub(in crate::cmd) fn pack_files(
    controllers: &[String],
    mut files: Vec<(&str, Vec<u8>)>,
) -> Result<Vec<u8>, CommandError> {
    let config = config(controllers, !files.is_empty());
    let write = move || -> io::Result<Vec<u8>> {
        files.push((CONFIG, serde_json::to_vec_pretty(&config)?));
        let mut archive = tar::Builder::new(Vec::new());
        for (name, content) in files {
            let mut header = tar::Header::new_ustar();
            header.set_mode(0o600);
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, name, content.as_slice())?;
        }
        archive.into_inner()
    };
    write().map_err(|error| CommandError::internal(format!("cannot pack the context: {error}")))
}

/// Reads an archive from a file or standard input (`-`). Its certificates go to a new private directory in `store`.
pub(super) fn import(file: &Path, store: &Path) -> Result<Context, CommandError> {
    let invalid = |reason: &dyn std::fmt::Display| {
        CommandError::new(Kind::Invalid, format!("{} is not an exported context: {reason}", file.display()))
            .hint("write one with `ctl context export` or `ctl user create --out -`; contexts of Docker cannot be imported")
    };
    let files = match file.as_os_str() == "-" {
        true => unpack(io::stdin()),
        false => unpack(File::open(file).map_err(|error| unreadable(file, &error))?),
    };
    let files = files.map_err(|_| invalid(&"expected an uncompressed tar archive of at most 1 MiB"))?;
    let content = |name: &str| files.get(name).ok_or_else(|| invalid(&format!("it has no {name}")));
    let config: Config = serde_json::from_slice(content(CONFIG)?).map_err(|error| invalid(&error))?;
    // Only the addresses are taken: paths in the archive's context file could name any file of this host.
    let controllers = config.select(None).map(|context| context.controllers.clone()).unwrap_or_default();
    let context = Context { controllers, ..Context::default() };
    if context.controllers.is_empty() {
        return Err(invalid(&"it has no addresses"));
    }
    if context.ssh()?.is_some() {
        return Ok(context);
    }
    let certificates = CERTIFICATES.into_iter().map(content).collect::<Result<Vec<_>, _>>()?;
    let write = || -> io::Result<_> {
        std::fs::create_dir_all(store)?;
        let directory = crate::platform::private_temporary(store, "imported-")?;
        for (name, content) in CERTIFICATES.into_iter().zip(certificates) {
            let mut file = tempfile::NamedTempFile::new_in(&directory)?;
            file.write_all(content)?;
            file.persist(directory.path().join(name))?.sync_all()?;
        }
        Ok(directory.keep())
    };
    let directory = write().map_err(|error| {
        CommandError::new(Kind::Environment, format!("cannot write to {}: {error}", store.display()))
    })?;
    Ok(Context { controllers: context.controllers, ..read_bundle(&directory)? })
}

/// The files of a bundle that the archive has, by name; other entries are skipped.
fn unpack(source: impl Read) -> io::Result<BTreeMap<&'static str, Vec<u8>>> {
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(source.take(MAX_ARCHIVE_BYTES)).entries()? {
        let mut entry = entry?;
        let path = entry.path()?.into_owned();
        let name = CERTIFICATES.into_iter().chain([CONFIG]).find(|name| path == Path::new(name));
        if let Some(name) = name.filter(|_| entry.header().entry_type().is_file()) {
            let mut content = Vec::new();
            entry.read_to_end(&mut content)?;
            files.insert(name, content);
        }
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    fn mode(path: &Path) -> u32 {
        path.metadata().unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn a_context_survives_export_and_import_and_its_key_stays_private() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        CERTIFICATES.iter().for_each(|name| std::fs::write(at(name), name).unwrap());
        let bundle = read_bundle(directory.path()).unwrap();
        let context =
            Context { controllers: vec!["a:1".into()], agent: Some("/agent.sock".into()), ..bundle };
        export(&context, &at("a.tar")).unwrap();
        assert_eq!(export(&context, &at("a.tar")).unwrap_err().kind, Kind::Conflict);
        let imported = import(&at("a.tar"), &at("store")).unwrap();
        assert_eq!(imported.controllers, ["a:1"]);
        assert_eq!(imported.agent, None);
        assert!(imported.key.starts_with(at("store").canonicalize().unwrap()));
        assert_eq!(std::fs::read_to_string(&imported.key).unwrap(), "key.pem");
        assert_eq!([mode(&at("a.tar")), mode(&imported.key)], [0o600; 2]);

        let over_ssh = Context { controllers: vec!["ssh://root@host".into()], ..Context::default() };
        export(&over_ssh, &at("b.tar")).unwrap();
        assert_eq!(import(&at("b.tar"), &at("store")).unwrap(), over_ssh);
    }

    #[test]
    fn another_file_is_refused_and_leaves_nothing_behind() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("a.tar");
        let store = directory.path().join("store");
        for content in [Vec::new(), vec![b'x'; 2000], vec![0; 1024]] {
            std::fs::write(&file, content).unwrap();
            assert_eq!(import(&file, &store).unwrap_err().kind, Kind::Invalid);
        }
        assert!(!store.exists());
    }
}
