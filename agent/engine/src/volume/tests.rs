//! Volumes on a directory of this host: making, filling, removing, and what a crash leaves.

use std::time::Duration;

use super::*;

struct Place {
    dir: tempfile::TempDir,
}

impl Place {
    fn new() -> Place {
        Place { dir: tempfile::Builder::new().prefix("vol-").tempdir_in("/tmp").unwrap() }
    }

    async fn open(&self) -> (Records, Volumes) {
        let records = Records::open(self.dir.path().join("records")).await.unwrap();
        let volumes =
            Volumes::open(self.dir.path().join("volumes"), &records, 0x4000_0000, Vec::new()).await.unwrap();
        (records, volumes)
    }

    /// One layer of an image with this file.
    fn layer(&self, path: &str, text: &str) -> Vec<PathBuf> {
        let layer = self.dir.path().join("layer");
        let file = layer.join(path);
        std::fs::create_dir_all(file.parent().unwrap()).unwrap();
        std::fs::write(file, text).unwrap();
        vec![layer]
    }

    fn names(&self, of: &str) -> Vec<String> {
        let entries = std::fs::read_dir(self.dir.path().join("volumes").join(of)).unwrap();
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect()
    }
}

#[expect(clippy::disallowed_methods, reason = "the tests stand in for a user")]
fn asked() -> data_gate::Permit {
    data_gate::Permit::for_command(data_gate::Command::Remove)
}

fn called(name: &str) -> VolumeConfig {
    VolumeConfig { name: name.to_owned(), ..VolumeConfig::default() }
}

#[tokio::test]
async fn a_volume_is_made_once_and_others_options_are_refused() {
    let place = Place::new();
    let (records, volumes) = place.open().await;
    let made = volumes.create(called("data")).await.unwrap();
    std::fs::write(made.mountpoint.join("x"), "kept").unwrap();
    assert_eq!(volumes.create(called("data")).await.unwrap(), made);
    assert_eq!(std::fs::read_to_string(made.mountpoint.join("x")).unwrap(), "kept");
    let options =
        BTreeMap::from([("type", "tmpfs"), ("device", "tmpfs")].map(|(k, v)| (k.to_owned(), v.to_owned())));
    let other = VolumeConfig { options, ..called("data") };
    assert!(matches!(volumes.create(other).await, Err(VolumeError::Exists { .. })));
    for bad in ["", "../etc", "a/b", "-a", ".hidden"] {
        assert!(matches!(volumes.create(called(bad)).await, Err(VolumeError::Name(_))), "{bad}");
    }
    drop(volumes);
    records.close().await;
    let (_records, volumes) = place.open().await;
    assert_eq!(volumes.list(), [made]);
}

#[tokio::test]
async fn a_recursive_bind_mount_of_the_data_directory_blocks_neither_removal_nor_start() {
    use rustix::mount::{self, MountFlags, MountPropagationFlags, UnmountFlags};

    let place = Place::new();
    let (records, volumes) = place.open().await;
    let made = volumes.create(called("data")).await.unwrap();
    mount::mount("tmpfs", &made.mountpoint, "tmpfs", MountFlags::empty(), None).unwrap();
    let chroot = tempfile::tempdir().unwrap();
    mount::mount_bind_recursive(place.dir.path(), chroot.path()).unwrap();
    mount::mount_change(chroot.path(), MountPropagationFlags::PRIVATE | MountPropagationFlags::REC).unwrap();
    volumes.remove("data", Removal::ToTrash, asked(), Vec::new).await.unwrap();
    drop(volumes);
    records.close().await;

    let (records, volumes) = place.open().await;
    volumes.create(called("data")).await.unwrap();
    volumes.remove("data", Removal::ToTrash, asked(), Vec::new).await.unwrap();
    assert_eq!(place.names("trash").len(), 1);
    mount::unmount(chroot.path(), UnmountFlags::DETACH).unwrap();
    drop(volumes);
    records.close().await;

    let _reopened = place.open().await;
    assert_eq!(place.names("trash"), Vec::<String>::new());
}

#[tokio::test]
async fn a_volume_in_use_is_not_removed_and_a_removed_one_leaves_nothing() {
    let place = Place::new();
    let (_records, volumes) = place.open().await;
    volumes.create(called("data")).await.unwrap();
    let refused = volumes
        .remove("data", Removal::ToTrash, asked(), || vec!["web".to_owned(), "db".to_owned()])
        .await
        .unwrap_err();
    assert_eq!(refused.to_string(), "volume data is in use by container web, db; remove them first");
    volumes.remove("data", Removal::ToTrash, asked(), Vec::new).await.unwrap();
    assert!(matches!(
        volumes.remove("data", Removal::ToTrash, asked(), Vec::new).await,
        Err(VolumeError::NotFound(_))
    ));
    assert_eq!((place.names("all"), place.names("trash")), (Vec::new(), Vec::new()));
    volumes.create(called("data")).await.unwrap();
}

#[tokio::test]
async fn an_empty_volume_is_filled_once() {
    let place = Place::new();
    let (_records, volumes) = place.open().await;
    let data = volumes.create(called("data")).await.unwrap().mountpoint;
    let layer = place.layer("srv/page", "from the image");
    volumes.fill("data", layer.clone(), "/nothing/here").await.unwrap();
    volumes.fill("data", layer.clone(), "/srv").await.unwrap();
    assert_eq!(std::fs::read_to_string(data.join("page")).unwrap(), "from the image");
    std::fs::remove_file(data.join("page")).unwrap();
    volumes.fill("data", layer.clone(), "/srv").await.unwrap();
    assert!(!data.join("page").exists(), "what was deleted came back");
    let own = volumes.create(called("own")).await.unwrap().mountpoint;
    std::fs::write(own.join("mine"), "").unwrap();
    volumes.fill("own", layer, "/srv").await.unwrap();
    assert!(!own.join("page").exists(), "a volume with content was filled");
}

/// Another container writes to the volume while the copy is made, which then fails.
#[tokio::test]
async fn a_copy_that_fails_takes_nothing_of_others_away() {
    let place = Place::new();
    let (_records, volumes) = place.open().await;
    let data = volumes.create(called("data")).await.unwrap().mountpoint;
    let layer = place.layer("srv/page", "from the image");
    // Deeper than is copied; its name makes it the reason and not the only file.
    std::fs::create_dir_all(layer[0].join("srv").join("d/".repeat(200))).unwrap();
    let beside = data.with_file_name("copying");
    let over = std::sync::atomic::AtomicBool::new(false);
    let error = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !beside.exists() && !over.load(Ordering::Relaxed) {}
            std::fs::write(data.join("written"), "by another container").unwrap();
        });
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        let filled =
            scope.spawn(move || runtime.block_on(volumes.fill("data", layer, "/srv"))).join().unwrap();
        over.store(true, Ordering::Relaxed);
        filled.unwrap_err().to_string()
    });
    assert!(error.contains("nested"), "{error}");
    assert_eq!(place.names("all/data"), ["data"], "nothing of the copy is left");
    assert_eq!(place.names("all/data/data"), ["written"]);
}

#[tokio::test]
async fn links_of_an_image_lead_nowhere_outside_it() {
    let place = Place::new();
    let (_records, volumes) = place.open().await;
    let data = volumes.create(called("data")).await.unwrap().mountpoint;
    let canary = place.dir.path().join("canary");
    std::fs::create_dir(&canary).unwrap();
    std::fs::write(canary.join("secret"), "").unwrap();
    let layer = place.layer("file", "");
    std::os::unix::fs::symlink(&canary, layer[0].join("absolute")).unwrap();
    std::os::unix::fs::symlink("../canary", layer[0].join("relative")).unwrap();
    std::os::unix::fs::symlink("/proc/self/root", layer[0].join("magic")).unwrap();
    for target in ["/absolute", "/relative", "/magic", "/file", "/../canary"] {
        volumes.fill("data", layer.clone(), target).await.unwrap();
        assert_eq!(std::fs::read_dir(&data).unwrap().count(), 0, "{target}");
    }
}

#[tokio::test]
async fn what_a_crash_leaves_is_finished_or_taken_back() {
    let place = Place::new();
    let (records, volumes) = place.open().await;
    for name in ["making", "filling", "filled", "removing", "ready"] {
        let data = volumes.create(called(name)).await.unwrap().mountpoint;
        std::fs::write(data.join("x"), "").unwrap();
        if name.starts_with("fill") {
            let copy = data.with_file_name(if name == "filled" { "copied" } else { "copying" });
            std::fs::create_dir(&copy).unwrap();
            std::fs::write(copy.join("of-the-image"), "").unwrap();
        }
        let entry = volumes.entry(name).unwrap();
        let mut record = entry.usable().unwrap();
        record.phase = match name {
            "making" => Phase::Making,
            "filling" | "filled" => Phase::Filling,
            "removing" => Phase::Removing,
            _ => Phase::Ready,
        };
        volumes.store(name, &entry, record, Durability::Synced).await.unwrap();
    }
    let root = place.dir.path().join("volumes");
    std::fs::create_dir_all(root.join("all/orphan/data")).unwrap();
    std::fs::create_dir_all(root.join("trash/7/data")).unwrap();
    drop(volumes);
    records.close().await;

    let (_records, volumes) = place.open().await;
    let names: Vec<String> = volumes.list().into_iter().map(|volume| volume.name).collect();
    assert_eq!(names, ["filled", "filling", "ready"]);
    let mut dirs = place.names("all");
    dirs.sort();
    assert_eq!((dirs, place.names("trash").len()), (names, 0));
    for name in ["filled", "filling", "ready"] {
        assert!(root.join("all").join(name).join("data/x").exists(), "what a container wrote into {name}");
        assert_eq!(place.names(&format!("all/{name}")), ["data"]);
    }
    let has_copy = |name: &str| root.join("all").join(name).join("data/of-the-image").exists();
    assert!(has_copy("filled") && !has_copy("filling"), "a copy comes whole or not at all");
}

/// A file system of its own that counts projects, or does not.
struct FileSystem {
    dir: tempfile::TempDir,
}

impl FileSystem {
    fn new(features: &str, options: &str) -> FileSystem {
        let dir = tempfile::Builder::new().prefix("quota-").tempdir_in("/tmp").unwrap();
        let image = dir.path().join("image");
        let at = dir.path().join("at");
        std::fs::create_dir(&at).unwrap();
        std::fs::File::create(&image).unwrap().set_len(64 << 20).unwrap();
        let words = |path: &Path| path.display().to_string();
        call("mkfs.ext4", &["-q", "-O", features, &words(&image)]);
        call("mount", &["-o", options, &words(&image), &words(&at)]);
        FileSystem { dir }
    }

    async fn open(&self) -> (Records, Volumes) {
        let records = Records::open(self.dir.path().join("records")).await.unwrap();
        let root = self.dir.path().join("at/volumes");
        let volumes = Volumes::open(root, &records, 0x4001_0000, Vec::new()).await.unwrap();
        (records, volumes)
    }
}

impl Drop for FileSystem {
    fn drop(&mut self) {
        call("umount", &[&self.dir.path().join("at").display().to_string()]);
    }
}

fn call(program: &str, arguments: &[&str]) {
    let output = std::process::Command::new(program).args(arguments).output().unwrap();
    assert!(output.status.success(), "{program} {arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
}

fn limited(name: &str, size: &str) -> VolumeConfig {
    VolumeConfig { options: BTreeMap::from([("size".to_owned(), size.to_owned())]), ..called(name) }
}

#[tokio::test]
async fn a_size_needs_a_file_system_that_counts() {
    let host = FileSystem::new("^quota", "loop");
    let (_records, volumes) = host.open().await;
    let error = volumes.create(limited("small", "1m")).await.unwrap_err().to_string();
    assert!(error.contains("prjquota"), "{error}");
    assert!(volumes.list().is_empty());
    assert_eq!(std::fs::read_dir(host.dir.path().join("at/volumes/all")).unwrap().count(), 0);
}

#[tokio::test]
async fn the_local_driver_passes_the_suite() {
    let dir = tempfile::tempdir().unwrap();
    let records = Records::open(dir.path().join("records")).await.unwrap();
    let volumes = Volumes::open(dir.path().join("volumes"), &records, 0x4001_0000, Vec::new()).await.unwrap();
    let volume =
        agent_volume::Spec { name: "data".to_owned(), dir: volumes.of("data"), options: BTreeMap::new() };
    agent_volume::suite::run(&driver::Local { volumes, project: None }, &volume).await;
}

#[tokio::test]
async fn an_image_that_was_mounted_during_its_removal_is_cleaned_up_at_the_start() {
    let place = Place::new();
    let root = agent_volume::image::Image::at(&place.dir.path().join("volumes/trash/0")).root();
    std::fs::create_dir_all(&root).unwrap();
    rustix::mount::mount("tmpfs", &root, "tmpfs", rustix::mount::MountFlags::RDONLY, None).unwrap();
    let _opened = place.open().await;
    assert_eq!(place.names("trash"), Vec::<String>::new());
}

/// A stack's volume `data` with one file.
async fn create_known(volumes: &Volumes) {
    let mark = Mark { id: 1, epoch: 1, role: Role::Live, needs_lease: false, is_plain: true };
    let made = volumes.create(called("new")).await.unwrap();
    std::fs::write(made.mountpoint.join("x"), "kept").unwrap();
    volumes.rename("new", "data", Some(mark), None).await.unwrap();
}

#[tokio::test]
async fn the_trash_knows_the_origin_size_and_age_of_an_entry_across_a_restart() {
    let place = Place::new();
    let (records, volumes) = place.open().await;
    create_known(&volumes).await;
    volumes.move_to_trash("data", Origin::ReplacedByImport, asked()).await.unwrap();
    assert_eq!(volumes.list(), []);

    tokio::time::sleep(Duration::from_millis(200)).await;
    volumes.measure_trash().await;
    volumes.save_trash_ages().await;
    drop(volumes);
    records.close().await;

    let (_records, volumes) = place.open().await;
    let [entry] = volumes.trash_entries().try_into().unwrap();
    assert_eq!((entry.name.as_str(), entry.origin), ("data", Some(Origin::ReplacedByImport)));
    assert_eq!(entry.size.map(|size| size.inodes), Some(2), "its directory and its file");
    assert!(entry.kept >= Duration::from_millis(150), "{:?}", entry.kept);
    assert_eq!(volumes.origin_when_replaced_by(entry.key()), Origin::ReplacedByUndelete);
}

#[tokio::test]
async fn acts_say_how_to_undo_them_and_are_kept_until_the_controllers_confirm_them() {
    let place = Place::new();
    let (records, volumes) = place.open().await;
    volumes.set_services(BTreeMap::new());
    volumes.create(called("own")).await.unwrap();
    volumes.remove("own", Removal::ToTrash, asked(), Vec::new).await.unwrap();
    assert_eq!(volumes.unreported_acts(), [], "a host's own volume is no event of the cluster");

    create_known(&volumes).await;
    volumes.remove("data", Removal::ToTrash, asked(), Vec::new).await.unwrap();
    let key = volumes.trash_entries()[0].key().to_owned();
    let full = node::Disk { is_full: true, has_given_up_caches: true, has_own_work: false };
    volumes.delete(&key, node::evict(node::TrashEntry::default(), full).unwrap()).await.unwrap();
    drop(volumes);
    records.close().await;

    let (_records, volumes) = place.open().await;
    let [trashed, evicted] = volumes.unreported_acts().try_into().unwrap();
    assert_eq!((trashed.kind, &trashed.undo), (ActKind::Trashed, &format!("ctl volume undelete {key}")));
    assert_eq!((evicted.kind, evicted.volume.as_str()), (ActKind::Evicted, "data"));

    volumes.confirm_acts(&[trashed]).await;
    assert_eq!(volumes.unreported_acts(), [evicted]);
}

#[tokio::test]
async fn files_whose_records_are_lost_go_to_the_trash_and_come_back() {
    let place = Place::new();
    let (records, volumes) = place.open().await;
    let anonymous = "a".repeat(64);
    for name in ["data", &anonymous] {
        let made = volumes.create(called(name)).await.unwrap();
        std::fs::write(made.mountpoint.join("x"), "kept").unwrap();
    }
    drop(volumes);
    records.close().await;
    std::fs::remove_dir_all(place.dir.path().join("records")).unwrap();

    let (_records, volumes) = place.open().await;
    let entries = volumes.trash_entries();
    assert_eq!(entries.len(), 2);
    for entry in entries {
        assert_eq!(entry.origin, Some(Origin::Unrecorded));
        volumes.rename(entry.key(), &entry.name, None, None).await.unwrap();
        let back = volumes.get(&entry.name).unwrap();
        assert_eq!(std::fs::read_to_string(back.mountpoint.join("x")).unwrap(), "kept");
    }
}

#[tokio::test]
async fn an_anonymous_volume_that_is_older_than_the_records_is_no_leftover_of_a_crash() {
    let place = Place::new();
    let (records, volumes) = place.open().await;
    let [leftover, older] = ["a", "b"].map(|digit| digit.repeat(64));
    for name in [&leftover, &older] {
        std::fs::create_dir_all(volumes.of(name).join("data/table")).unwrap();
    }
    let yesterday = std::time::SystemTime::now() - std::time::Duration::from_secs(86_400);
    std::fs::File::open(volumes.of(&older)).unwrap().set_modified(yesterday).unwrap();
    drop(volumes);
    records.close().await;

    let (_records, volumes) = place.open().await;
    assert_eq!(Vec::from_iter(volumes.trash_entries().into_iter().map(|entry| entry.name)), [older]);
}

#[tokio::test]
async fn a_volume_that_cannot_move_to_the_trash_is_not_deleted() {
    let place = Place::new();
    let (records, volumes) = place.open().await;
    create_known(&volumes).await;
    let file = volumes.get("data").unwrap().mountpoint.join("x");
    records.close().await;

    assert!(volumes.remove("data", Removal::ToTrash, asked(), Vec::new).await.is_err());
    assert_eq!(std::fs::read_to_string(file).unwrap(), "kept");
}

#[tokio::test]
async fn each_way_into_the_trash_is_announced() {
    let place = Place::new();
    let (_records, volumes) = place.open().await;
    create_known(&volumes).await;
    let staged = volumes.begin_staging("data", Origin::FetchedForRestore).await.unwrap().config.name;

    let changes = volumes.changes();
    volumes.finish_staging(&staged).await.unwrap();
    assert!(changes.has_changed().unwrap());

    let changes = volumes.changes();
    volumes.remove("data", Removal::ToTrash, asked(), Vec::new).await.unwrap();
    assert!(changes.has_changed().unwrap());
    assert_eq!(volumes.trash_entries().len(), 2);
}

#[tokio::test]
async fn a_rename_that_a_crash_interrupts_is_finished_and_a_partial_restore_is_deleted() {
    for is_moved in [false, true] {
        let place = Place::new();
        let (records, volumes) = place.open().await;
        create_known(&volumes).await;
        let partial = volumes.begin_staging("data", Origin::FetchedForRestore).await.unwrap().config.name;
        let announced = Record {
            renamed_from: Some("data".to_owned()),
            ..volumes.entry("data").unwrap().usable().unwrap()
        };
        volumes.inner.table.put("renamed", &announced, Durability::Synced).await.unwrap();
        if is_moved {
            std::fs::rename(volumes.of("data"), volumes.of("renamed")).unwrap();
        }
        drop(volumes);
        records.close().await;

        let (_records, volumes) = place.open().await;
        let [renamed] = volumes.list().try_into().unwrap();
        assert!(renamed.mountpoint.starts_with(volumes.of("renamed")));
        assert_eq!(std::fs::read_to_string(renamed.mountpoint.join("x")).unwrap(), "kept");
        assert!(!volumes.of(&partial).exists());
    }
}
