//! The engine on the real kernel: containers from an image made here, a keeper
//! as a process of its own, in a network namespace that plays the host. Every
//! test ends with a look at the host: nothing may be left. Needs root, `ip` and `nft`.

mod attach;
mod control;
mod freeze;
mod host;
mod joining;
mod killed;
mod life;
mod mounts;
mod networks;
mod recovery;
mod refusal;
mod restart;
