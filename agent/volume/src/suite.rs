//! What every [`Driver`] must do. The tests of each driver call [`run`].
#![expect(clippy::disallowed_methods, reason = "it removes the volume that it has created")]

use std::fmt::Debug;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::{Driver, Spec};

/// Takes a volume that does not exist yet through its whole life.
///
/// # Panics
/// When the driver breaks a rule.
pub async fn run<D: Driver<Error: Debug>>(driver: &D, volume: &Spec) {
    assert!(driver.mount(volume).await.is_err(), "a volume that does not exist cannot be mounted");
    driver.create(volume).await.expect("it is created");
    let path = driver.mount(volume).await.expect("it is mounted");
    assert_eq!(fs::read_dir(&path).expect("it is a directory").count(), 0, "a new volume is empty");
    fs::write(path.join("file"), "data").expect("it is writable");
    assert_eq!(driver.mount(volume).await.expect("it is mounted twice"), path, "all users see the same data");

    driver.create(volume).await.expect("it is created twice");
    driver.unmount(volume).await.expect("it is unmounted");
    driver.unmount(volume).await.expect("it is unmounted twice");
    let path = driver.mount(volume).await.expect("it is mounted again");
    assert_eq!(fs::read_to_string(path.join("file")).expect("its data has stayed"), "data");

    fs::remove_file(path.join("file")).expect("it is writable");
    driver.remove(volume).await.expect("it is removed while it is mounted");
    driver.remove(volume).await.expect("it is removed twice");
    let device = |path: &Path| fs::metadata(path).ok().map(|found| found.dev());
    let is_unmounted = device(&path).is_none_or(|own| Some(own) == path.parent().and_then(device));
    assert!(is_unmounted, "nothing stays mounted at {}", path.display());
    assert!(driver.mount(volume).await.is_err(), "a removed volume cannot be mounted");
}
