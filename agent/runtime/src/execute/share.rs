//! Joining and making namespaces, from inside the child.

use std::io;
use std::os::fd::BorrowedFd;

use crate::plan::step::Joins;
use crate::sys::task::{flag, set_namespace, unshare};

pub(super) fn join(namespace: BorrowedFd<'_>, kind: Joins) -> io::Result<()> {
    let bit = match kind {
        Joins::User => libc::CLONE_NEWUSER,
        Joins::Mount => libc::CLONE_NEWNS,
    };
    set_namespace(namespace, flag(bit))
}

pub(super) fn new_namespaces(mount: bool, ipc: bool, uts: bool, network: bool) -> io::Result<()> {
    let all = [
        (mount, libc::CLONE_NEWNS),
        (ipc, libc::CLONE_NEWIPC),
        (uts, libc::CLONE_NEWUTS),
        (network, libc::CLONE_NEWNET),
    ];
    unshare(all.iter().filter(|(new, _)| *new).map(|(_, bit)| flag(*bit)).sum())
}
