//! The router on loopback, between real clients (curl, tonic, tungstenite, OpenSSL) and real servers.

mod backends;
mod changes;
mod clients;
mod fuzz;
mod harness;
mod limits;
mod protocols;
mod routing;
mod tls;
