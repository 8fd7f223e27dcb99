//! Where the data of volumes is kept, and how it is copied. The kernel and other programs do most of the work.
//!
//! - [`Driver`] is what the engine asks of any kind of volume; [`suite`] is what each must pass.
//! - [`image`] keeps a volume in an XFS or btrfs of its own, with a hard size and snapshots.
//! - [`reflink`] takes snapshots by sharing the blocks of files, in XFS and in plain directories.
//! - [`snapshots`] is what all kinds of volumes with snapshots have in common.
//! - [`instant`] shows a backup a volume as it was at one instant.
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
pub mod instant;
pub mod large_file;
pub mod plugin;
pub mod reflink;
pub mod restic;
pub mod rsync;
pub mod snapshots;
pub mod suite;
pub mod tool;
mod tree;

pub use driver::{Driver, Spec};
pub use error::Error;
