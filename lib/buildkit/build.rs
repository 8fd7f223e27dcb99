//! Compiles the one service that `bollard-buildkit-proto` lacks.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=content.proto");
    Ok(tonic_prost_build::configure().compile_fds(protox::compile(["content.proto"], ["."])?)?)
}
