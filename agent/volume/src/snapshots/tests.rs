//! One suite for all stores of snapshots, on the real kernel.
#![expect(clippy::disallowed_methods, reason = "these tests are of the functions that delete")]

use std::fs::File;
use std::io::Write as _;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::process::Command;

use rustix::mount::UnmountFlags;

use super::*;
use crate::Spec;
use crate::image::ImageDriver;
use crate::instant::{Baseline, Instant, View};
use crate::restic::{NewBackup, Repository};
use crate::rsync::tests::{DESCRIBE, ODD_FILES};

const SIZE: u64 = 256 << 20;
const BOTH: [Filesystem; 2] = [Filesystem::Xfs, Filesystem::Btrfs];
/// Prints all that a snapshot has to keep of any tree.
const FINGERPRINT: &str = "find . ! -type d -printf '%p %y %U:%G %m %n %s %l %T@\\n' | sort
    find . -type d -printf '%p %U:%G %m %T@\\n' | sort; find . -type f -print0 | sort -z | xargs -0r cksum
    find . ! -type l -print0 | sort -z | xargs -0 getfattr -d -m '^(user|system|security.cap)'";

fn sh(dir: &Path, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir(dir).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// An image that is unmounted when the test ends.
struct Volume {
    image: Image,
    snapshots: Snapshots,
    dir: tempfile::TempDir,
}

impl Volume {
    async fn new(filesystem: Filesystem) -> Self {
        let dir = tempfile::tempdir_in("/var/tmp").unwrap();
        let image = Image::at(dir.path());
        image.format(filesystem, SIZE).await.unwrap();
        image.create_live().await.unwrap();
        Self { snapshots: Snapshots::of_image(&image), image, dir }
    }

    /// A plain directory on a host that has this file system.
    async fn plain(filesystem: Filesystem) -> Self {
        let mut host = Self::new(filesystem).await;
        sh(&host.image.live(), "mkdir data");
        host.snapshots = Snapshots::of_directory(&host.image.live());
        host
    }

    /// One of each store.
    async fn all() -> [Self; 4] {
        let [xfs, btrfs] = BOTH;
        [Self::new(xfs).await, Self::new(btrfs).await, Self::plain(xfs).await, Self::plain(btrfs).await]
    }

    fn live(&self) -> PathBuf {
        self.snapshots.root.join("data")
    }

    fn sh(&self, script: &str) -> String {
        sh(&self.live(), script)
    }

    fn fingerprint(&self, snapshot: &str) -> String {
        sh(&self.snapshots.path(snapshot), FINGERPRINT)
    }

    async fn stream(&self, name: &str, parent: Option<&str>) -> PathBuf {
        let path = self.dir.path().join("stream");
        let Sending { mut stream, outcome } = self.snapshots.send(name, parent, Encoding::Changes).unwrap();
        tokio::io::copy(&mut stream, &mut tokio::fs::File::create(&path).await.unwrap()).await.unwrap();
        outcome.await.unwrap();
        path
    }
}

impl Drop for Volume {
    fn drop(&mut self) {
        let _ = rustix::mount::unmount(self.image.root(), UnmountFlags::DETACH);
    }
}

#[tokio::test]
async fn both_file_systems_pass_the_suite_of_drivers() {
    for filesystem in BOTH {
        let dir = tempfile::tempdir_in("/var/tmp").unwrap();
        let spec = Spec { dir: dir.path().join("v"), ..Spec::default() };
        crate::suite::run(&ImageDriver { size: SIZE, filesystem }, &spec).await;
    }
}

#[tokio::test]
async fn the_file_stays_allocated_through_fstrim_and_growth() {
    for filesystem in BOTH {
        let volume = Volume::new(filesystem).await;
        let allocated = || volume.dir.path().join("image").metadata().unwrap().blocks() * 512;
        assert_eq!((volume.image.filesystem(), volume.image.size()), (filesystem, Some(SIZE)));
        volume.sh("head -c 20M /dev/urandom >f; sync -f .; rm f; sync -f .; fstrim . || true");
        assert!(allocated() >= SIZE + crate::image::overhead(filesystem), "{}", allocated());
        volume.sh("! fallocate -l 300M f; rm f");

        volume.image.grow(2 * SIZE).await.unwrap();
        assert!(allocated() >= 2 * SIZE, "{}", allocated());
        volume.sh("fallocate -l 300M f");

        let error = volume.image.grow(1 << 43).await.unwrap_err();
        assert!(error.to_string().contains("no room"), "{error}");
        assert_eq!(volume.image.size(), Some(2 * SIZE));
    }
}

#[tokio::test]
async fn a_snapshot_keeps_everything_and_has_what_changed_after_its_draft() {
    for volume in Volume::all().await {
        volume.sh(ODD_FILES);
        volume.sh("mkdir becomes-a-file gone; touch becomes-a-file/inner becomes-a-directory gone/inner");
        let draft = volume.snapshots.draft("1").await.unwrap();

        volume.sh("touch -r a /tmp/time; echo b >a; touch -r /tmp/time a; rm -r fifo gone becomes-*");
        volume.sh("mkdir becomes-a-directory; touch becomes-a-file becomes-a-directory/inner; setfacl -d -m u:5:r d");
        let expected = volume.sh(FINGERPRINT);
        draft.capture().await.unwrap().commit().await.unwrap();

        volume.sh("echo later >a; rm capable");
        assert_eq!(volume.fingerprint("1"), expected);
        volume.snapshots.promote("1").await.unwrap();
        assert_eq!(volume.sh(FINGERPRINT), expected);
        volume.sh(DESCRIBE);

        volume.snapshots.prune(|_| false).await.unwrap();
        assert_eq!(sh(&volume.snapshots.root, "ls -A snapshots"), "");
    }
}

/// One random change of a small tree.
fn random_change(state: &mut u64) -> String {
    let mut below = |limit: u64| {
        *state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (*state >> 33) % limit
    };
    let paths = ["a", "b", "c", "d/a", "d/b", "d"];
    let [one, other] = [below(6), below(6)].map(|index| paths[usize::try_from(index).unwrap()]);
    let [start, length] = [below(300_000), below(70_000) + 1];

    let change = match below(12) {
        0..=3 => format!(
            "dd if=/dev/urandom of={one} bs={length} count=1 seek={start} oflag=seek_bytes conv=notrunc"
        ),
        4 => format!("truncate -s {start} {one}"),
        5 => format!("fallocate -p -o {start} -l {length} {one}"),
        6 => format!("fallocate -o {start} -l {length} {one}"),
        7 => format!("mv -T {one} {other}"),
        8 => format!("ln -fT {one} {other}"),
        9 => format!("rm -r {one}; mkdir -p d"),
        10 => format!("setfattr -n user.n{} -v {start} {one}; chmod {:o} {one}", start % 3, length % 0o1000),
        _ => format!("cp --reflink=always -T {one} {other}"),
    };
    format!("({change}) 2>/dev/null || true\n")
}

#[tokio::test]
async fn random_changes_arrive_between_any_two_file_systems() {
    let [xfs, btrfs] = BOTH;
    let mut seed = std::env::var("ROADSTEAD_SEED").map_or(1, |seed| seed.parse().unwrap());

    for (from, to) in [(xfs, xfs), (xfs, btrfs), (btrfs, xfs)] {
        let source = Volume::new(from).await;
        let target = Volume::new(to).await;
        source.sh(ODD_FILES);
        let mut parent: Option<String> = None;

        for round in 0..12 {
            let name = format!("{round:02}");
            let mut changes = || (0..8).map(|_| random_change(&mut seed)).collect::<String>();
            let script = [changes(), changes()];

            source.sh(&script[0]);
            let draft = source.snapshots.draft(&name).await.unwrap();
            source.sh(&script[1]);
            draft.capture().await.unwrap().commit().await.unwrap();
            source.snapshots.copy_to(&target.snapshots, &name, parent.as_deref()).await.unwrap();

            assert_eq!(target.fingerprint(&name), source.sh(FINGERPRINT), "{from} to {to}: {script:?}");
            parent = Some(name);
        }
    }
}

#[tokio::test]
async fn only_the_changed_blocks_of_a_large_file_are_stored_and_sent() {
    let source = Volume::new(Filesystem::Xfs).await;
    let target = Volume::new(Filesystem::Xfs).await;
    source.sh("head -c 100M /dev/urandom >table");
    for name in ["1", "2"] {
        source.snapshots.take(name).await.unwrap();
    }
    assert_eq!(source.snapshots.difference("2", Some("1")).await.unwrap(), 0);

    // Nothing syncs these pages.
    let table = File::options().write(true).open(source.live().join("table")).unwrap();
    for page in 0..100 {
        table.write_all_at(&[7; 8192], page << 20).unwrap();
    }
    source.snapshots.take("3").await.unwrap();
    source.snapshots.copy_to(&target.snapshots, "1", None).await.unwrap();

    let stream = source.stream("3", Some("1")).await;
    let sent = stream.metadata().unwrap().len();
    assert!((100 * 8192..30 << 20).contains(&sent), "{sent}");
    target.snapshots.receive("3", Some("1"), Encoding::Changes, &stream).await.unwrap();
    assert_eq!(target.fingerprint("3"), source.sh(FINGERPRINT));
    assert!(target.image.used().unwrap() < 170 << 20);
}

#[tokio::test]
async fn a_cut_or_damaged_stream_is_no_snapshot() {
    let source = Volume::new(Filesystem::Xfs).await;
    source.sh("mkdir d; head -c 3000 /dev/urandom >d/f; ln -s d link");
    source.snapshots.take("1").await.unwrap();
    let stream = source.stream("1", None).await;
    let whole = fs::read(&stream).unwrap();

    for filesystem in BOTH {
        let target = Volume::new(filesystem).await;
        for position in (0..whole.len() - 2).step_by(211) {
            let mut damaged = whole.clone();
            damaged[position] ^= 1;

            for bytes in [&whole[..position], &damaged] {
                fs::write(&stream, bytes).unwrap();
                assert!(target.snapshots.receive("1", None, Encoding::Changes, &stream).await.is_err());
                assert_eq!(target.snapshots.list().await.unwrap(), [""; 0]);
            }
        }
    }
}

#[tokio::test]
async fn a_stream_writes_nothing_outside_of_its_snapshot() {
    let target = Volume::new(Filesystem::Xfs).await;
    let outside = target.live();
    target.sh("echo mine >file");
    let expected = target.sh(FINGERPRINT);

    let bytes = |text: &str| serde_json::json!(text.as_bytes());
    let link = serde_json::json!({"create": {"path": bytes("link"), "kind": {"symlink": bytes(outside.to_str().unwrap())}}});
    for path in ["link/file", "../../../data/file", &format!("{}/file", outside.display())] {
        for frame in [
            serde_json::json!({"open": {"path": bytes(path), "length": 0}}),
            serde_json::json!({"remove": {"path": bytes(path)}}),
            serde_json::json!({"create": {"path": bytes("name"), "kind": {"hard_link": bytes(path)}}}),
        ] {
            let stream = target.dir.path().join("stream");
            fs::write(&stream, format!("{link}\n{frame}\n")).unwrap();
            let error = target.snapshots.receive("1", None, Encoding::Changes, &stream).await.unwrap_err();
            assert!(!error.to_string().contains("the stream was"), "{frame}: {error}");
            assert_eq!(target.sh(FINGERPRINT), expected);
        }
    }
}

#[tokio::test]
async fn a_full_volume_can_still_be_snapshotted_sent_and_freed() {
    for filesystem in BOTH {
        let source = Volume::new(filesystem).await;
        let mut file = File::create(source.live().join("filler")).unwrap();
        while file.write_all(&[7; 1 << 16]).is_ok() {}
        tool::sync(&source.image.root()).await.unwrap();
        let length = file.metadata().unwrap().len();
        assert!(length < SIZE && source.image.used().unwrap() > SIZE / 100 * 90, "{length}");

        source.snapshots.take("1").await.unwrap();
        let target = Volume::new(filesystem).await;
        target
            .snapshots
            .receive("1", None, Encoding::Changes, &source.stream("1", None).await)
            .await
            .unwrap();
        assert_eq!(target.snapshots.path("1").join("filler").metadata().unwrap().len(), length);

        while file.write_all(&[7; 1 << 16]).is_ok() {}
        source.snapshots.delete(&["1".to_owned()]).await.unwrap();
    }
}

#[tokio::test]
async fn a_snapshot_stays_while_it_is_read_and_what_a_crash_left_goes() {
    for volume in Volume::all().await {
        volume.snapshots.take("1").await.unwrap();
        let reading = volume.snapshots.read("1").unwrap();
        assert!(volume.snapshots.prune(|_| false).await.is_err());
        drop(reading);

        let draft = volume.snapshots.draft("2").await.unwrap();
        if !volume.snapshots.are_subvolumes() {
            sh(&volume.snapshots.root, "mkdir -p snapshots/.partial-0-0/data snapshots/.deleted-0-1");
        }
        volume.snapshots.prune(|_| false).await.unwrap();
        draft.capture().await.unwrap().commit().await.unwrap();
        assert_eq!(sh(&volume.snapshots.root, "ls -A snapshots"), "2\n");
    }
}

/// Backs a volume up through a view while it changes, and checks that the backup is of the instant.
async fn check_backup(volume: &Volume, has_reflinks: bool) {
    let place = volume.dir.path();
    sh(place, "mkdir cache; RESTIC_PASSWORD=x restic --no-cache --quiet --repo repository init");
    let location = place.join("repository");
    let repository =
        Repository::new(location.to_str().unwrap(), b"RESTIC_PASSWORD=x", place.join("cache")).unwrap();
    volume.sh(ODD_FILES);
    volume.sh("mkdir moved; echo 1 >moved/file; echo 1 >quiet; echo 1 >busy; sleep 3.1");

    let mut new = NewBackup { owner: "test".to_owned(), ..NewBackup::default() };
    let view = View::mount(&place.join("view")).await.unwrap();
    let baseline = Baseline::of(&volume.live()).await.unwrap();
    let draft = volume.snapshots.draft_reflinks().await.unwrap();
    new.parent = Some(repository.back_up(&volume.snapshots.root, &new).await.unwrap());

    volume.sh(
        "touch -r busy /tmp/time; echo 2 >busy; touch -r /tmp/time busy; mv moved renamed; echo 2 >>hole",
    );
    let expected = volume.sh(FINGERPRINT);
    let instant: Instant =
        if has_reflinks { draft.capture().await.unwrap().into() } else { baseline.capture().await.unwrap() };
    volume.sh("echo 3 >busy; echo 3 >quiet; rm -r renamed a");

    let back_up =
        |parent: PathBuf| async move { (repository.back_up(&parent, &new).await).map(|id| (repository, id)) };
    let (repository, id) = view.show(instant, back_up).await.unwrap();
    repository.restore(&id, &place.join("restored")).await.unwrap();
    assert_eq!(sh(&place.join("restored/data"), FINGERPRINT), expected);
    assert!(!place.join("view").exists());
}

#[tokio::test]
async fn a_backup_has_the_instant_of_a_snapshot() {
    check_backup(&Volume::new(Filesystem::Xfs).await, true).await;
}

#[tokio::test]
async fn a_backup_has_the_instant_at_which_the_changed_files_were_copied() {
    check_backup(&Volume::new(Filesystem::Xfs).await, false).await;
}

#[tokio::test]
async fn a_view_never_shows_what_was_written_after_its_instant() {
    let volume = Volume::new(Filesystem::Xfs).await;
    volume.sh("echo 1 >quiet; sleep 3.1");
    let view = View::mount(&volume.dir.path().join("view")).await.unwrap();
    let instant = Baseline::of(&volume.live()).await.unwrap().capture().await.unwrap();
    volume.sh("echo 2 >quiet");

    let read = |parent: PathBuf| async move {
        let mut cat = tokio::process::Command::new("cat");
        Ok(cat.arg(parent.join("data/quiet")).kill_on_drop(true).output().await)
    };
    let error = view.show(instant, read).await.unwrap_err();
    assert!(error.to_string().contains("\"quiet\": it has changed"), "{error}");
}
