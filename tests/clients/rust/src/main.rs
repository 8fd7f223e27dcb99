//! Testcontainers for Rust and bollard against the engine at `DOCKER_HOST`. bollard's models are generated from Docker's
//! schema, so each answer that it parses has Docker's types.
#![forbid(unsafe_code)]

use futures::TryStreamExt as _;
use testcontainers::bollard::Docker;
use testcontainers::core::{ExecCommand, WaitFor};
use testcontainers::runners::AsyncRunner as _;
use testcontainers::{GenericImage, ImageExt as _};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let image = std::env::var("IMAGE")?;
    let (name, tag) = image.split_once(':').ok_or("IMAGE has no tag")?;
    let container = GenericImage::new(name, tag)
        .with_exposed_port(80.into())
        .with_wait_for(WaitFor::message_on_stdout("copied"))
        .with_copy_to("/note", b"copied\n".to_vec())
        .with_network("rust")
        .with_cmd(["sh", "-c", "cat /note; exec sleep 1000"])
        .start()
        .await?;
    assert!(container.get_host_port_ipv4(80).await? > 1024);
    let mut exec = container.exec(ExecCommand::new(["sh", "-c", "echo out; exit 3"])).await?;
    assert_eq!((exec.stdout_to_vec().await?, exec.exit_code().await?), (b"out\n".to_vec(), Some(3)));

    let docker = Docker::connect_with_defaults()?.negotiate_version().await?;
    let id = container.id();
    assert!(docker.info().await?.containers_running >= Some(1));
    assert!(docker.list_containers(None).await?.iter().any(|row| row.id.as_deref() == Some(id)));
    assert_eq!(docker.inspect_image(&image).await?.id, docker.inspect_container(id, None).await?.image);
    assert!(!docker.image_history(&image).await?.is_empty());
    assert!(docker.inspect_network("rust", None).await?.containers.is_some_and(|all| all.contains_key(id)));
    assert_eq!(docker.top_processes(id, None).await?.processes.map(|rows| rows.len()), Some(1));
    assert!(docker.container_changes(id).await?.iter().flatten().any(|change| change.path == "/note"));
    let stats = docker.stats(id, None).try_next().await?;
    assert!(stats.and_then(|stats| stats.memory_stats?.usage) > Some(0));
    Ok(container.rm().await?)
}
