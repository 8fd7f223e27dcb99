//! Memory of this process that is not Rust's: the C library's allocator, and what the kernel put on the stack.

use rustix::fs::{Mode, OFlags};

/// Lets all threads of this process share two arenas of memory. By default there are eight for each processor, and
/// what one thread gives back to its arena no other uses: the memory of a program with many threads grows for hours
/// without anything being kept. Call it before there are threads. Nothing happens where the allocator is another one.
pub fn share_arenas() {
    #[cfg(target_env = "gnu")]
    {
        const ARENAS: libc::c_int = 2;
        // SAFETY: mallopt takes two numbers, keeps no pointer, and is called before there are other threads. That
        // it refuses, which it tells by 0, changes nothing that a caller could rely on.
        let _ = unsafe { libc::mallopt(libc::M_ARENA_MAX, ARENAS) };
    }
}

/// Overwrites the arguments this process was started with by as much of `title` as fits: `/proc/PID/cmdline` shows them
/// to everybody who sees the process, whatever else of it is hidden. Nothing happens where the kernel does not say where
/// they are.
pub(crate) fn replace_arguments(title: &[u8]) {
    let opened = rustix::fs::open("/proc/self/stat", OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty());
    let read = opened.map_err(std::io::Error::from).and_then(|file| super::read_text(&file));
    let Ok(stat) = read else { return };
    // Counted from the state, the third field: the name before it may have blanks and parentheses.
    let fields = stat.rsplit_once(") ").map(|(_, rest)| rest.split(' ')).into_iter().flatten();
    let mut range = fields.skip(48 - 3).map_while(|field| field.parse::<usize>().ok());
    let (Some(start), Some(end)) = (range.next(), range.next()) else { return };
    if start == 0 || end <= start {
        return;
    }
    // The last byte stays zero, or the kernel would go on to show the environment.
    let mut bytes = title.to_vec();
    bytes.truncate(end - start - 1);
    bytes.resize(end - start, 0);
    // SAFETY: the kernel wrote this process's arguments there, to the top of its own stack, where they stay writable and
    // nothing else is. The caller is about to live without ever looking at them again, so no reference to them exists.
    // `bytes` is on the heap, and exactly as long.
    unsafe { std::ptr::with_exposed_provenance_mut::<u8>(start).copy_from(bytes.as_ptr(), end - start) };
}
