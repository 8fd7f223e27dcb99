//! The names under which Roadstead appears in Docker's JSON.

/// Roadstead's own version, which is not the API's.
pub(crate) const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// The version of Docker Engine whose API is served. Clients compare it with the oldest one that they support.
pub(crate) const DOCKER_VERSION: &str = "28.5.2";
/// The storage driver.
pub(crate) const STORAGE_DRIVER: &str = "overlayfs";
/// The only container runtime.
pub(crate) const RUNTIME: &str = "roadstead";
/// Its other name, and the one that is shown: a container that is recreated from `inspect` then starts on Docker too.
pub(crate) const DEFAULT_RUNTIME: &str = "runc";
