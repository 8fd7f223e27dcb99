//! The network layer on the real kernel. Every test runs on a thread of its own in a fresh network namespace, which
//! plays the host; nothing of it survives the thread. Needs root and the `nft` program (to look, never to change).

mod addresses;
mod adopt;
mod attach;
mod filter;
mod firewall;
mod flush;
mod lab;
mod overlay;
mod pool;
mod publish;
mod sctp;
mod sockets;
mod tunnel;
mod uplink;
mod wire;
