//! PostgreSQL and Redis from the zoo, each with a [`Writer`].

use std::process::Command;

use itest::programs;
use itest::writer::{Database, Writer};

use super::App;

/// Deploys both, with these definitions of their volumes `app_postgres` and `app_redis`.
pub(super) fn deploy(app: &App<'_>, postgres: &str, redis: &str) -> [Writer; 2] {
    deploy_with(app, postgres, redis, str::to_owned)
}

/// As [`deploy`], with images that are the cluster's, so that its backups have them.
pub(super) fn deploy_distributed(app: &App<'_>, postgres: &str, redis: &str) -> [Writer; 2] {
    deploy_with(app, postgres, redis, |image| {
        app.ctl(&format!("image distribute --node n0 {image}")).trim().to_owned()
    })
}

fn deploy_with(app: &App<'_>, postgres: &str, redis: &str, name: impl Fn(&str) -> String) -> [Writer; 2] {
    let archives = programs::succeed(
        Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/zoo/build")).args(["postgres", "redis"]),
    );
    for node in &app.cluster.nodes {
        archives
            .lines()
            .for_each(|archive| drop(app.ctl(&format!("image load -q --node {} -i {archive}", node.name))));
    }
    let [postgres_image, redis_image] = ["localhost/zoo/postgres:1", "localhost/zoo/redis:1"].map(name);
    app.write("hba.conf", "local all all trust\nhost all all all trust\n");
    app.deploy(&format!(
        "
services:
  postgres:
    image: {postgres_image}
    command: postgres -c hba_file=/hba.conf
    environment: {{POSTGRES_PASSWORD: sesame}}
    restart: always
    ports: ['5432:5432']
    volumes: ['postgres:/var/lib/postgresql/data', './hba.conf:/hba.conf:ro']
  redis:
    image: {redis_image}
    command: redis-server --protected-mode no --appendonly yes --appendfsync always
    restart: always
    ports: ['6379:6379']
    volumes: ['redis:/data']
volumes:
  postgres: {postgres}
  redis: {redis}
"
    ));
    [(Database::Postgres, 5432), (Database::Redis, 6379)].map(|(database, port)| {
        let nodes: Vec<&str> = app.cluster.nodes.iter().map(|node| node.host.address()).collect();
        Writer::start(app.laptop.host, database, port, &nodes)
    })
}
