//! The names under which Roadstead appears in Docker's JSON.

/// Roadstead's own version, which is not the API's.
pub(crate) const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// The storage driver.
pub(crate) const STORAGE_DRIVER: &str = "overlayfs";
/// The only container runtime.
pub(crate) const RUNTIME: &str = "roadstead";
