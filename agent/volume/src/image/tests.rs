//! Images with btrfs, on the real kernel. Each test is a way in which a plain btrfs on a loop device loses data or gets stuck.
#![expect(clippy::disallowed_methods, reason = "these tests are of the functions that delete")]

use std::io::Write;
use std::process::Command;

use super::*;
use crate::snapshots::{Encoding, Snapshots};

const SIZE: u64 = 256 << 20;

/// An image that is unmounted when the test ends.
struct Scratch {
    image: Image,
    dir: tempfile::TempDir,
}

impl Scratch {
    async fn new() -> Self {
        let dir = tempfile::tempdir_in("/var/tmp").unwrap();
        let image = Image::at(dir.path());
        image.format(Filesystem::Btrfs, SIZE).await.unwrap();
        Self { image, dir }
    }

    async fn live() -> Self {
        let scratch = Self::new().await;
        scratch.image.create_live().await.unwrap();
        scratch
    }

    /// A copy of what has reached the disk, with another UUID so that both can be mounted.
    fn after_power_cut(&self) -> Self {
        let dir = tempfile::tempdir_in("/var/tmp").unwrap();
        let image = Image::at(dir.path());
        let script = "cp --sparse=always $0 $1; btrfstune -f -u $1";
        let copied = Command::new("sh")
            .args(["-ec", script])
            .args([self.image.file(), image.file()])
            .output()
            .unwrap();
        assert!(copied.status.success(), "{copied:?}");
        Self { image, dir }
    }

    fn snapshots(&self) -> Snapshots {
        Snapshots::of_image(&self.image)
    }

    fn sh(&self, script: &str) -> String {
        let output =
            Command::new("sh").args(["-ec", script]).current_dir(self.image.live()).output().unwrap();
        assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }

    async fn stream(&self, name: &str, parent: Option<&str>) -> PathBuf {
        let path = self.dir.path().join("stream");
        let mut send = self.image.send(name, parent).unwrap();
        let mut file = tokio::fs::File::create(&path).await.unwrap();
        tokio::io::copy(&mut send.stdout(), &mut file).await.unwrap();
        send.finish().await.unwrap();
        path
    }

    async fn send_to(&self, other: &Self, name: &str, parent: Option<&str>) -> Result<(), Error> {
        other.snapshots().receive(name, parent, Encoding::Btrfs, &self.stream(name, parent).await).await
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        for path in [&self.image.root(), self.dir.path()] {
            let _ = rustix::mount::unmount(path, UnmountFlags::DETACH);
        }
    }
}

#[tokio::test]
async fn a_volume_keeps_working_when_the_disk_of_its_host_is_full() {
    let dir = tempfile::tempdir_in("/var/tmp").unwrap();
    rustix::mount::mount("tmpfs", dir.path(), "tmpfs", MountFlags::empty(), c"size=400m").unwrap();
    let scratch = Scratch { image: Image::at(dir.path()), dir };
    let error = scratch.image.format(Filesystem::Btrfs, 2 * SIZE).await.unwrap_err();
    assert!(error.to_string().contains("no room"), "{error}");
    scratch.image.format(Filesystem::Btrfs, SIZE).await.unwrap();
    scratch.image.create_live().await.unwrap();
    let mut filler = File::create(scratch.dir.path().join("filler")).unwrap();
    while filler.write_all(&[7; 1 << 16]).is_ok() {}
    scratch.sh("dd if=/dev/zero of=f bs=1M count=150 conv=fsync");
}

#[tokio::test]
async fn overwrites_do_not_fill_a_volume_that_has_room_for_twice_its_data() {
    let scratch = Scratch::live().await;
    scratch
        .sh("for i in 1 2 3 4; do dd if=/dev/zero of=f bs=1M count=90 conv=notrunc,fsync; sync -f .; done");
}

#[tokio::test]
async fn a_nested_subvolume_is_refused_and_not_left_out() {
    let scratch = Scratch::live().await;
    scratch.sh("btrfs subvolume create inner");
    let error = scratch.snapshots().take("1").await.unwrap_err();
    assert!(error.to_string().contains("\"inner\""), "{error}");
}

#[tokio::test]
async fn a_cut_stream_is_never_promoted() {
    let source = Scratch::live().await;
    source.sh("head -c 4M /dev/urandom >f");
    source.snapshots().take("1").await.unwrap();
    let stream = source.stream("1", None).await;
    File::options().write(true).open(&stream).unwrap().set_len(1 << 20).unwrap();
    let target = Scratch::new().await;
    assert!(target.snapshots().receive("1", None, Encoding::Btrfs, &stream).await.is_err());
    // As a receiver leaves it that is killed.
    BTRFS
        .command()
        .unwrap()
        .args(["subvolume", "create"])
        .arg(target.snapshots().path("1"))
        .output()
        .await
        .unwrap();
    assert!(target.snapshots().promote("1").await.is_err() && !target.image.live().exists());
    target.snapshots().prune(|_| true).await.unwrap();
    assert!(!target.snapshots().path("1").exists());
}

#[tokio::test]
async fn metadata_arrives_and_reflinked_data_finds_its_way_back() {
    let first = Scratch::live().await;
    first.sh(crate::rsync::tests::ODD_FILES);
    first.sh("head -c 4M /dev/urandom >original");
    first.snapshots().take("1").await.unwrap();
    first.snapshots().take("2").await.unwrap();
    assert_eq!(first.image.difference("2", Some("1")).await.unwrap(), 0);
    let second = Scratch::new().await;
    first.send_to(&second, "1", None).await.unwrap();
    second.snapshots().promote("1").await.unwrap();
    assert_eq!(second.sh(crate::rsync::tests::DESCRIBE), first.sh(crate::rsync::tests::DESCRIBE));

    second.sh("cp --reflink=always original clone; head -c 1M /dev/urandom >new");
    second.snapshots().take("3").await.unwrap();
    assert!((1 << 20..2 << 20).contains(&second.image.difference("3", Some("1")).await.unwrap()));
    // btrfs-progs before 6.3 do not find the source of the clone; a whole stream always works.
    if second.send_to(&first, "3", Some("1")).await.is_err() {
        second.send_to(&first, "3", None).await.unwrap();
    }
    first.snapshots().promote("3").await.unwrap();
    first.sh("cmp original clone");
}

#[tokio::test]
async fn deleting_frees_the_loop_device_of_an_interrupted_mount() {
    let dir = tempfile::tempdir_in("/var/tmp").unwrap();
    let image = Image::at(dir.path());
    format(Filesystem::Btrfs, &image.file(), SIZE).await.unwrap();
    LOSETUP.command().unwrap().arg("--find").arg(image.file()).output().await.unwrap();
    image.delete().await.unwrap();
    let list = LOSETUP.command().unwrap().args(["--raw", "--output", "AUTOCLEAR,BACK-FILE"]);
    let devices = list.output().await.unwrap();
    assert!(!devices.contains(&format!("0 {}", image.file().display())), "{devices}");
}

/// A receiver that reads from a pipe sees only the end of its input when the agent dies.
#[tokio::test]
async fn a_file_that_is_open_stays_readable_when_its_image_is_deleted() {
    let scratch = Scratch::live().await;
    let expected = scratch.sh("seq 100000 | tee file; sync file; dd if=file iflag=nocache count=0");
    let file = File::open(scratch.image.live().join("file")).unwrap();
    scratch.image.delete().await.unwrap();
    assert_eq!(scratch.image.size(), None);
    assert_eq!(std::io::read_to_string(file).unwrap(), expected);
}

#[tokio::test]
async fn a_stream_that_ends_between_two_commands_is_no_snapshot() {
    const STREAM_HEADER: usize = 17;
    const COMMAND_HEADER: usize = 10;
    let source = Scratch::live().await;
    source.sh("echo data >f");
    source.snapshots().take("1").await.unwrap();
    let stream = source.stream("1", None).await;
    let bytes = fs::read(&stream).unwrap();
    let first = u32::from_le_bytes(bytes[STREAM_HEADER..][..4].try_into().unwrap()) as usize;
    fs::write(&stream, &bytes[..STREAM_HEADER + COMMAND_HEADER + first]).unwrap();
    let target = Scratch::new().await;
    let receive = BTRFS.command().unwrap().args(["receive", "-f"]).arg(stream);
    assert!(receive.arg(target.image.snapshots_dir()).output().await.is_err());
    assert!(target.snapshots().path("1").exists() && target.snapshots().list().await.unwrap().is_empty());
}

/// `btrfs receive` commits the read-only flag while the data of the files is still in memory.
#[tokio::test]
async fn a_snapshot_that_was_not_synced_before_a_power_cut_is_received_again() {
    let source = Scratch::live().await;
    source.sh("echo data >f");
    source.snapshots().take("1").await.unwrap();
    let target = Scratch::live().await;
    // With the pipe open, the receiver waits for another stream after this one.
    let (reader, mut writer) = std::io::pipe().unwrap();
    writer.write_all(&fs::read(source.stream("1", None).await).unwrap()).unwrap();
    let power_cut = async {
        let list = || BTRFS.command().unwrap().args(["subvolume", "list", "-r"]).arg(target.image.root());
        while list().output().await.unwrap().is_empty() {}
        // Creating a snapshot waits for the commit, and flushes no other subvolume's data.
        target.image.snapshot_to(&target.image.root().join("other")).await.unwrap();
        let disk = target.after_power_cut();
        drop(writer);
        disk
    };
    let (received, rebooted) = tokio::join!(target.image.receive("1", reader.into()), power_cut);
    received.unwrap();
    let acknowledged = target.after_power_cut();

    rebooted.image.mount().await.unwrap();
    let content = fs::read(rebooted.snapshots().path("1").join("f"));
    assert!(rebooted.snapshots().promote("1").await.is_err(), "it was promoted with {content:?}");
    source.send_to(&rebooted, "1", None).await.unwrap();
    for scratch in [rebooted, acknowledged] {
        scratch.image.mount().await.unwrap();
        scratch.snapshots().promote("1").await.unwrap();
        assert_eq!(scratch.sh("cat f"), "data\n");
    }
}
