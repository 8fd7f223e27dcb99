//! Both ways of naming layers on this kernel, with as many as images have and more.

use std::fs;

use nix::sched::CloneFlags;
use rustix::fs::openat;

use super::*;
use crate::process::network_of_users;

/// Whatever this kernel does unasked.
const OFF: [&str; 3] = ["metacopy=off", "redirect_dir=off", "index=off"];
const BOTH: [Naming; 2] = [Naming::Descriptors, Naming::Names];

/// Layers below a directory with a long name and letters that options of mounts give a meaning to. Each has a file of its
/// own and one that all of them have.
struct Stack {
    scratch: tempfile::TempDir,
    lower: Vec<PathBuf>,
    /// Who sees them with other ids.
    users: Option<OwnedFd>,
}

impl Stack {
    fn new(count: usize) -> Stack {
        assert!(rustix::process::geteuid().is_root(), "this test makes mounts and must run as root");
        let scratch = tempfile::tempdir().unwrap();
        let home = scratch.path().join(format!("a:b,c\\d {}", "long".repeat(40)));
        let layer = |number: usize| {
            let layer = home.join(format!("layer-{number}"));
            fs::create_dir_all(&layer).unwrap();
            fs::write(layer.join("name"), number.to_string()).unwrap();
            fs::write(layer.join(format!("only-{number}")), "").unwrap();
            layer
        };
        Stack { lower: (0..count).map(layer).collect(), scratch, users: None }
    }

    fn open(&self, lower: &[PathBuf], is_writable: bool, naming: Naming) -> io::Result<OwnedFd> {
        let upper = self.scratch.path().join("upper");
        let work = self.scratch.path().join("work");
        for directory in [&upper, &work] {
            let _gone = fs::remove_dir_all(directory);
            fs::create_dir(directory).unwrap();
        }
        let writable = is_writable.then_some(Writable { upper: &upper, work: &work });
        let userns = self.users.as_ref().map(AsFd::as_fd);
        let layers = Layers { lower, writable, userns, options: if is_writable { &OFF } else { &[] } };
        // The keeper is one thread in a mount namespace of its own.
        std::thread::scope(|scope| {
            let apart = || {
                nix::sched::unshare(CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_FS)?;
                let whole = openat(CWD, "/", OFlags::PATH, Mode::empty())?;
                let private = MountAttr { propagation: libc::MS_PRIVATE, ..MountAttr::default() };
                mount::change(whole.as_fd(), true, &private)?;
                let here = std::env::current_dir()?;
                let made = open_named(&layers, naming);
                assert_eq!(std::env::current_dir()?, here, "the working directory is as before");
                made
            };
            scope.spawn(apart).join().unwrap()
        })
    }
}

fn read(root: &OwnedFd, name: &str) -> io::Result<String> {
    io::read_to_string(fs::File::from(openat(root, name, OFlags::RDONLY, Mode::empty())?))
}

fn write(root: &OwnedFd, name: &str) -> io::Result<()> {
    let flags = OFlags::CREATE | OFlags::WRONLY | OFlags::CLOEXEC;
    Ok(openat(root, name, flags, Mode::from_raw_mode(0o600)).map(drop)?)
}

#[test]
fn any_number_of_layers_shows_the_files_of_all() {
    for (count, naming) in [1, 3, 14, MAX_LAYERS].into_iter().flat_map(|n| BOTH.map(|way| (n, way))) {
        let stack = Stack::new(count);
        for is_writable in [true, false] {
            let root = stack.open(&stack.lower, is_writable, naming);
            let root = root.unwrap_or_else(|error| panic!("{count} layers, {naming:?}: {error}"));
            assert_eq!(read(&root, "name").unwrap(), "0", "the topmost decides");
            let shown = (0..count).filter(|number| read(&root, &format!("only-{number}")).is_ok()).count();
            assert_eq!(shown, count, "{naming:?}, writable: {is_writable}");
            let refused = write(&root, "new").err().and_then(|error| error.raw_os_error());
            assert_eq!(refused, (!is_writable).then_some(libc::EROFS), "{count} layers, {naming:?}");
        }
        assert!(!stack.lower[0].join("new").exists());
    }
}

#[test]
fn layers_are_seen_with_a_containers_ids_both_ways() {
    let users = network_of_users().unwrap().users.map(&[[0, 100_000, 65_536]]).unwrap();
    let stack = Stack { users: Some(users), ..Stack::new(3) };
    for (naming, is_writable) in BOTH.into_iter().flat_map(|way| [(way, true), (way, false)]) {
        let root = stack.open(&stack.lower, is_writable, naming);
        let root = root.unwrap_or_else(|error| panic!("{naming:?}, writable: {is_writable}: {error}"));
        let found = rustix::fs::statat(&root, "only-2", rustix::fs::AtFlags::empty()).unwrap();
        assert_eq!((found.st_uid, found.st_gid), (100_000, 100_000), "{naming:?}");
    }
}

#[test]
fn the_same_layer_again_changes_nothing() {
    let stack = Stack::new(3);
    let [top, middle, base] = &stack.lower[..] else { panic!("three were made") };
    let again = [top, middle, top, middle, base, top].map(Clone::clone);
    for (naming, is_writable) in BOTH.into_iter().flat_map(|way| [(way, true), (way, false)]) {
        let root = stack.open(&again, is_writable, naming).unwrap();
        assert_eq!(read(&root, "name").unwrap(), "0");
        assert!((0..3).all(|number| read(&root, &format!("only-{number}")).is_ok()));
    }
    assert_eq!(distinct(&again), [top, middle, base]);
}

#[test]
fn more_layers_than_the_kernel_takes_are_refused_with_their_number() {
    let lower: Vec<PathBuf> = (0..=MAX_LAYERS).map(|number| PathBuf::from(number.to_string())).collect();
    let said =
        open(&Layers { lower: &lower, writable: None, userns: None, options: &[] }).unwrap_err().to_string();
    assert!(said.contains("500 layers at most") && said.contains("501"), "{said}");
}
