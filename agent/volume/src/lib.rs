//! Where the data of volumes is kept, and how it is copied. Other programs do the work: btrfs, rsync, restic, and plugins.
//!
//! - [`Driver`] is what the engine asks of any kind of volume; [`suite`] is what each must pass.
//! - [`image`] keeps a volume in a btrfs of its own, with a hard size and snapshots.
//! - [`plugin`] speaks Docker's volume plugin protocol.
//! - [`rsync`] mirrors a directory that is being written.
//! - [`restic`] makes and restores backups.
//!
//! Deliberately absent: records, who uses a volume, and anything about a cluster.
#![forbid(unsafe_code)]

pub mod archive;
mod driver;
mod error;
pub mod image;
pub mod large_file;
pub mod plugin;
pub mod restic;
pub mod rsync;
pub mod suite;
pub mod tool;

pub use driver::{Driver, Spec};
pub use error::Error;
