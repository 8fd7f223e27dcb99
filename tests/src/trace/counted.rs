//! Which system calls a trace counts.

use std::os::unix::fs::MetadataExt;

use nix::libc::{self, user_regs_struct};
use nix::unistd::Pid;

/// The calls before which a program can be stopped.
#[derive(Debug, Clone, Copy)]
pub enum Counted {
    /// All but those that only look, wait or manage the caller's own memory: killed before one of these, a program leaves
    /// what it left after the call before. Children count until they execute another program, which is a container's own.
    Effects,
    /// Those that may need room on the file system with this device number, by all descendants.
    Writes(u64),
}

impl Counted {
    pub(super) fn ends_at_exec(self) -> bool {
        matches!(self, Self::Effects)
    }

    /// Whether the call that `thread` is about to make is one of them.
    pub(super) fn includes(self, thread: Pid, registers: &user_regs_struct) -> bool {
        let call = registers.orig_rax.cast_signed();
        let Self::Writes(device) = self else { return !TRACELESS.contains(&call) };
        let descriptor = match call {
            libc::SYS_copy_file_range | libc::SYS_splice => registers.rdx,
            _ if WRITES.contains(&call) => registers.rdi,
            _ => return ENTRIES.contains(&call),
        };
        std::fs::metadata(format!("/proc/{thread}/fd/{descriptor}")).is_ok_and(|file| file.dev() == device)
    }
}

/// Calls whose first argument is the file that they write to.
const WRITES: [i64; 9] = [
    libc::SYS_write,
    libc::SYS_pwrite64,
    libc::SYS_writev,
    libc::SYS_pwritev,
    libc::SYS_sendfile,
    libc::SYS_fallocate,
    libc::SYS_fsetxattr,
    libc::SYS_fsync,
    libc::SYS_fdatasync,
];

/// Calls that may take a block for a directory, on whichever file system.
const ENTRIES: [i64; 5] =
    [libc::SYS_mkdir, libc::SYS_mkdirat, libc::SYS_rename, libc::SYS_renameat, libc::SYS_renameat2];

/// Calls that leave no trace outside of the caller.
const TRACELESS: [i64; 68] = [
    libc::SYS_read,
    libc::SYS_close,
    libc::SYS_poll,
    libc::SYS_lseek,
    libc::SYS_mmap,
    libc::SYS_mprotect,
    libc::SYS_munmap,
    libc::SYS_brk,
    libc::SYS_rt_sigaction,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_ioctl,
    libc::SYS_pread64,
    libc::SYS_access,
    libc::SYS_sched_yield,
    libc::SYS_mremap,
    libc::SYS_madvise,
    libc::SYS_dup,
    libc::SYS_dup2,
    libc::SYS_nanosleep,
    libc::SYS_getpid,
    libc::SYS_socket,
    libc::SYS_recvfrom,
    libc::SYS_recvmsg,
    libc::SYS_getsockname,
    libc::SYS_getpeername,
    libc::SYS_socketpair,
    libc::SYS_setsockopt,
    libc::SYS_getsockopt,
    libc::SYS_exit,
    libc::SYS_uname,
    libc::SYS_fcntl,
    libc::SYS_getcwd,
    libc::SYS_chdir,
    libc::SYS_readlink,
    libc::SYS_umask,
    libc::SYS_getrlimit,
    libc::SYS_getuid,
    libc::SYS_getgid,
    libc::SYS_geteuid,
    libc::SYS_getppid,
    libc::SYS_sigaltstack,
    libc::SYS_statfs,
    libc::SYS_fstatfs,
    libc::SYS_stat,
    libc::SYS_fstat,
    libc::SYS_lstat,
    libc::SYS_gettid,
    libc::SYS_futex,
    libc::SYS_sched_getaffinity,
    libc::SYS_getdents64,
    libc::SYS_clock_gettime,
    libc::SYS_clock_nanosleep,
    libc::SYS_restart_syscall,
    libc::SYS_epoll_wait,
    libc::SYS_epoll_ctl,
    libc::SYS_newfstatat,
    libc::SYS_readlinkat,
    libc::SYS_ppoll,
    libc::SYS_set_robust_list,
    libc::SYS_epoll_pwait,
    libc::SYS_eventfd2,
    libc::SYS_dup3,
    libc::SYS_pipe2,
    libc::SYS_getrandom,
    libc::SYS_statx,
    libc::SYS_rseq,
    libc::SYS_pidfd_open,
];
