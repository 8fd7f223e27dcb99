//! The container engine as its users have it: a real agent alone on a host,
//! without any controller, driven by `ctl`.

mod attacks;
mod collectors;
mod completion;
mod compressed_logs;
mod crash;
mod data_directories;
mod desktop;
mod docker_flags;
mod events;
mod exec;
mod files;
mod flags;
mod full_disk;
mod health;
mod hostile;
mod images;
mod info;
mod life;
mod logs;
mod networks;
mod prepared;
mod restart;
mod rootless;
mod shutdown;
mod soak;
mod speed;
mod stats;
mod streams;
mod succession;
mod unpacking;
mod update;
mod verbs;
mod volumes;

use itest::scratch;
use itest::wait::SOON;

/// Says to a thread that it is over, also when the test fails: a scope waits for its threads.
struct Over<'a>(&'a std::sync::atomic::AtomicBool);

impl Drop for Over<'_> {
    fn drop(&mut self) {
        self.0.store(true, std::sync::atomic::Ordering::Relaxed);
    }
}
