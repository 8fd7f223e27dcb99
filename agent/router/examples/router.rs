//! The router without an agent, for benchmarks.
//!
//! `router SOCKET` runs it, and `router SOCKET FILE` sends it the configuration in a JSON file.

use std::path::PathBuf;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut paths = std::env::args_os().skip(1).map(PathBuf::from);
    let socket = paths.next().ok_or("usage: router SOCKET [FILE]")?;
    let Some(file) = paths.next() else { return Ok(agent_router::run(&socket)?) };
    let config = serde_json::from_slice(&std::fs::read(file)?)?;
    let client = agent_router::Client::new(socket);
    Ok(tokio::runtime::Runtime::new()?.block_on(client.configure(&config))?)
}
