//! The router on loopback, between real clients (curl, tonic, tungstenite, OpenSSL, HAProxy) and real servers (nginx, Rack).

mod access;
mod backends;
mod changes;
mod clients;
mod compression;
mod delivery;
mod fuzz;
mod harness;
mod interim;
mod limits;
mod load;
mod peers;
mod protocols;
mod routing;
mod tls;
mod traffic;
