//! Filling a directory from archives: what is replaced, and what never is.

use std::os::unix::fs::{MetadataExt, PermissionsExt, symlink};

use super::*;

struct Volume(tempfile::TempDir);

impl Volume {
    fn new() -> Self {
        let volume = Self(tempfile::tempdir_in("/tmp").unwrap());
        fs::create_dir(volume.at("")).unwrap();
        volume
    }

    fn at(&self, path: &str) -> PathBuf {
        self.0.path().join("data").join(path)
    }

    fn job(&self) -> Fill {
        Fill { directory: self.0.path().to_owned(), name: "test".into(), quota: None, is_durable: false }
    }

    fn try_fill(&self, archive: &[u8]) -> io::Result<()> {
        let staging = self.0.path().join("unpacking");
        directory::delete(&staging).unwrap();
        self.job().run(&Archive::Bytes(archive.into()), vec!["modules/cache".into()], &staging)
    }

    fn fill(&self, files: &[(&str, &str)]) {
        self.try_fill(&archive(files)).unwrap();
    }

    fn compare(&self, files: &[(&str, &str)]) -> merge::Comparison {
        let digest = |content: &str| u64::from_be_bytes(Sha256::digest(content)[..8].try_into().unwrap());
        self.job()
            .compare(&files.iter().map(|(path, content)| ((*path).to_owned(), digest(content))).collect())
            .unwrap()
    }

    /// `path=content` of each file.
    fn content(&self) -> String {
        let entries = tree::list(&File::open(self.at("")).unwrap()).unwrap();
        let files =
            entries.iter().filter(|entry| !entry.is_directory()).map(|entry| entry.path().to_str().unwrap());
        let text = |path| format!("{path}={}", fs::read_to_string(self.at(path)).unwrap());
        files.map(text).collect::<Vec<_>>().join(" ")
    }
}

/// A content that starts with `->` makes a link.
fn archive(files: &[(&str, &str)]) -> Vec<u8> {
    let mut builder =
        tar::Builder::new(flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast()));
    for (path, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o640);
        header.set_uid(7);
        header.set_gid(8);
        header.set_mtime(0);
        if let Some(target) = content.strip_prefix("->") {
            header.set_entry_type(tar::EntryType::Symlink);
            header.set_size(0);
            builder.append_link(&mut header, path, target).unwrap();
        } else {
            header.set_size(content.len() as u64);
            builder.append_data(&mut header, path, content.as_bytes()).unwrap();
        }
    }
    builder.into_inner().unwrap().finish().unwrap()
}

const FIRST: &[(&str, &str)] = &[("conf/a", "1"), ("conf/same", "s"), ("gone/x", "1"), ("kind", "file")];
const SECOND: &[(&str, &str)] = &[("conf/a", "2"), ("conf/same", "s"), ("kind/x", "2"), ("link", "->conf/a")];

#[test]
fn an_unchanged_volume_follows_its_archive_and_keeps_its_directories() {
    let volume = Volume::new();
    volume.fill(FIRST);
    let file = fs::metadata(volume.at("conf/a")).unwrap();
    assert_eq!((file.uid(), file.gid(), file.mode() & 0o777), (7, 8, 0o640));
    assert!(file.mtime() > 0);
    let inodes = || ["", "conf", "conf/same"].map(|path| fs::metadata(volume.at(path)).unwrap().ino());
    let before = inodes();
    fs::create_dir_all(volume.at("modules/cache")).unwrap();
    volume.fill(SECOND);
    assert_eq!(volume.content(), "conf/a=2 conf/same=s kind/x=2 link=2");
    assert!(!volume.at("gone").exists());
    volume.fill(FIRST);
    assert_eq!(volume.content(), "conf/a=1 conf/same=s gone/x=1 kind=file");
    assert_eq!(inodes(), before);
}

#[test]
fn a_changed_volume_gets_what_only_the_project_has_changed_and_loses_nothing() {
    let volume = Volume::new();
    volume.fill(&[("conf", "1"), ("both", "1"), ("inbox/first", "1"), ("own", "1"), ("seed", "1")]);
    for name in ["both", "own", "log"] {
        fs::write(volume.at(name), "w").unwrap();
    }
    fs::remove_dir_all(volume.at("inbox")).unwrap();
    std::os::unix::fs::chown(volume.at("conf"), Some(911), None).unwrap();
    fs::set_permissions(volume.at("conf"), PermissionsExt::from_mode(0o600)).unwrap();

    let next = [("conf", "2"), ("both", "2"), ("inbox/first", "1"), ("inbox/second", "2"), ("own", "1")];
    let expected =
        merge::Comparison { conflicts: vec!["both".into()], left: vec!["seed".into()], ..Default::default() };
    assert_eq!(volume.compare(&next), expected);
    volume.fill(&next);
    assert_eq!(volume.content(), "both=w conf=2 inbox/second=2 log=w own=w seed=1");
    let conf = fs::metadata(volume.at("conf")).unwrap();
    assert_eq!((conf.uid(), conf.mode() & 0o777), (911, 0o600));
    assert_eq!(volume.compare(&next), expected, "a conflict lasts until it is resolved");
}

#[test]
fn a_database_that_both_sides_have_changed_gets_no_file() {
    let volume = Volume::new();
    volume.fill(&[("control", "\x001"), ("table", "1")]);
    fs::write(volume.at("control"), "\0w").unwrap();
    let next = [("control", "\x002"), ("table", "2"), ("wal", "2")];
    assert!(volume.compare(&next).is_database);
    volume.fill(&next);
    assert_eq!(volume.content(), "control=\0w table=1");
}

#[test]
fn after_a_move_the_deployed_archive_is_taken_for_what_was_sent() {
    let volume = Volume::new();
    fs::write(volume.at("conf"), "1").unwrap();
    let deployed = [("conf", "1"), ("consumed", "1")];
    assert_eq!(volume.compare(&deployed).unknown, ["consumed"]);
    volume.fill(&deployed);
    volume.fill(&[("conf", "2"), ("consumed", "1")]);
    assert_eq!(volume.content(), "conf=2");
}

#[test]
fn a_watch_updates_its_subpath_unless_there_is_a_conflict() {
    let volume = Volume::new();
    volume.fill(FIRST);
    let update = |content: &str, deleted: &[String]| {
        let staging = volume.0.path().join("unpacking");
        directory::delete(&staging).unwrap();
        volume.job().update("conf".as_ref(), &Archive::Bytes(archive(&[("a", content)])), deleted, &staging)
    };
    update("2", &["same".into(), "../kind".into()]).unwrap();
    assert_eq!(volume.content(), "conf/a=2 gone/x=1 kind=file");
    assert_eq!(volume.compare(&[("conf/a", "3")]), merge::Comparison::default());
    fs::write(volume.at("conf/a"), "w").unwrap();
    assert!(update("3", &[]).unwrap_err().to_string().contains("conf/a"));
    assert_eq!(volume.content(), "conf/a=w gone/x=1 kind=file");
}

#[test]
fn existing_data_is_never_filled_over() {
    let volume = Volume::new();
    fs::write(volume.at("row"), "1").unwrap();
    volume.fill(FIRST);
    assert_eq!(volume.content(), "row=1");
    volume
        .job()
        .add_missing(&Archive::Bytes(archive(FIRST)), "gone/x".as_ref(), &volume.0.path().join("adding"))
        .unwrap();
    assert_eq!(volume.content(), "gone/x=1 row=1");
}

#[test]
fn an_interrupted_fill_is_finished_by_the_next() {
    let volume = Volume::new();
    let other = Volume::new();
    volume.fill(FIRST);
    other.fill(SECOND);
    let mut manifest = Manifest { digest: None, ..volume.job().read_manifest().unwrap() };
    manifest.entries.extend(other.job().read_manifest().unwrap().entries);
    volume.job().write_manifest(&manifest).unwrap();
    fs::remove_file(volume.at("kind")).unwrap();
    fs::rename(other.at("conf/a"), volume.at("conf/a")).unwrap();
    volume.fill(SECOND);
    assert_eq!(volume.content(), "conf/a=2 conf/same=s kind/x=2 link=2");
}

#[test]
fn what_is_written_after_the_comparison_survives() {
    let volume = Volume::new();
    let other = Volume::new();
    volume.fill(&[("a", "1"), ("b", "1"), ("d/c", "1")]);
    other.fill(&[("a", "2"), ("d/c", "2"), ("e", "2")]);
    let [data, unpacked, staging] =
        [volume.at(""), other.at(""), other.0.path().to_owned()].map(|path| File::open(path).unwrap());
    let old = tree::list(&data).unwrap();
    let new = tree::list(&unpacked).unwrap();
    for name in ["a", "b", "e"] {
        fs::write(volume.at(name), "w").unwrap();
    }
    let outside = volume.0.path().join("outside");
    fs::rename(volume.at("d"), &outside).unwrap();
    symlink(&outside, volume.at("d")).unwrap();
    for entry in new.difference(&old) {
        entry.move_in(&unpacked, &data, entry.versions_in(&old).next()).unwrap();
    }
    for entry in old.iter().filter(|entry| !entry.is_root()) {
        entry.remove(&data, &staging).unwrap();
    }
    assert_eq!(
        ["a", "b", "e", "d/c"].map(|name| fs::read_to_string(volume.at(name)).unwrap()),
        ["w", "w", "w", "1"]
    );
}

#[test]
fn a_bad_archive_changes_nothing() {
    let volume = Volume::new();
    volume.fill(FIRST);
    let before = volume.content();
    let link = format!("->{}", volume.0.path().display());
    for bad in [b"no gzip".to_vec(), archive(&[("out", &link), ("out/x", "1")]), archive(&[(".wh.kind", "")])]
    {
        assert!(volume.try_fill(&bad).is_err());
        assert_eq!(volume.content(), before);
    }
    assert!(!volume.0.path().join("x").exists());
}
