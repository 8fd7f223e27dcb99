//! What programs rely on: the JSON of `ctl` keeps its released fields and their types, and both daemons describe their API.

use cli_reference::released::Surface;
use itest::ctl::words;
use itest::dev::Dev;
use itest::host::Host;
use itest::{programs, wait};
use serde_json::Value;

use crate::{SOON, scratch};

const STACK: &str = "
services:
  web:
    image: roadstead/hello
    ports: ['8081:80']
    environment: [A=b]
    volumes: ['data:/data']
    secrets: [key]
    configs: [settings]
    x-route: web.localhost=80
volumes: {data: {}}
secrets: {key: {file: compose.yaml}}
configs: {settings: {file: compose.yaml}}
";

/// They leave one object of each kind.
const SETUP: &[&str] = &[
    "run -d --name plain -p 8082:80 -v own:/own roadstead/hello",
    "network create local",
    "registry enable registry.localhost",
    "registry token create ci --repository app",
    "trust deny example.com",
    "alert receiver add hook --type webhook --url http://127.0.0.1:9/",
];

const READS: &str = "alert receiver ls, audit ls, cluster info, cluster root, cluster routing, config ls, container inspect plain, \
    container ls, container port plain, container stats --no-stream plain, container top plain, context inspect, context ls, \
    controller ls, image history roadstead/hello, image inspect roadstead/hello, image ls, info, network inspect local, \
    network inspect shop_default, network ls, node ls, registry info, registry token ls, secret ls, service explain shop_web, \
    service inspect shop_web, service ls, service ps shop_web, service revisions shop_web, service routes, stack ls, \
    stack ps shop, stack revisions shop, stack services shop, status, system df, trust ls, user ls, version, \
    route ls, route settings, volume inspect own, volume ls";

/// Adds the field `name` of the object at `path`, and all below it. Name and type are separate items, as a field may be null.
fn add_field(surface: &mut Surface, path: &str, name: &str, value: &Value) {
    surface.add(path, name.to_owned());
    match value {
        Value::Null => {}
        Value::Bool(_) => surface.add(path, format!("{name}=bool")),
        Value::Number(_) => surface.add(path, format!("{name}=number")),
        Value::String(_) => surface.add(path, format!("{name}=string")),
        Value::Array(items) => {
            items.iter().for_each(|item| add_field(surface, path, &format!("{name}[]"), item));
        }
        Value::Object(fields) => {
            for (key, field) in fields {
                let is_container_id = key.len() == 64;
                add_field(
                    surface,
                    &format!("{path} {name}"),
                    if is_container_id { "ID" } else { key },
                    field,
                );
            }
        }
    }
}

#[test]
fn released_json_fields_stay() {
    let host = Host::new("json");
    let dir = scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    let file = dir.path().join("compose.yaml");
    std::fs::write(&file, STACK).unwrap();
    dev.run(&format!("stack deploy --yes -c {} shop", file.display()));
    dev.run(&format!("user create dora --role viewer --out {}/dora", dir.path().display()));
    SETUP.iter().for_each(|line| drop(dev.run(line)));

    let mut surface = Surface::default();
    wait::until("all released fields are printed", SOON, || {
        for command in READS.split(", ") {
            let output = dev.try_ctl(&words(&format!("--output json {command}")));
            let json =
                serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{command}: {output:?}"));
            add_field(&mut surface, command, "$", &json);
        }
        let missing = surface.missing("json");
        if missing.is_empty() { Ok(()) } else { Err(missing.join("\n")) }
    });
    // Some fields appear only on some hosts, so a new one fails nothing.
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        surface.check("json");
    }
}

#[test]
fn grpcurl_finds_the_calls_of_both_daemons_by_reflection() {
    let host = Host::new("reflect");
    let dir = scratch();
    let dev = Dev::start(&host, dir.path(), &[]);
    dev.run(&format!("user create dora --role viewer --out {}/dora", dir.path().display()));
    let node = itest::ctl::text(&dev.json(&["node", "ls"])[0], "id");
    let program = std::env::home_dir().expect("a home").join(".cache/roadstead/grpcurl/bin/grpcurl");
    let grpcurl =
        |line: &str| programs::outcome(host.command(&program).current_dir(dir.path()).args(words(line)));
    let stranger = "-cacert dora/root.pem -servername controller.roadstead 127.0.0.1:7443";
    let dora = format!("-cert dora/cert.pem -key dora/key.pem -H roadstead-node:{node} {stranger}");
    let agent =
        format!("-plaintext -authority localhost unix://{}/data/run/agent.sock", dir.path().display());

    for server in [&dora, &agent] {
        let services = grpcurl(&format!("{server} list")).unwrap();
        assert_eq!(services.contains("roadstead.v1.Stacks"), *server == dora, "{services}");
        let answer = grpcurl(&format!("{server} roadstead.v1.NodeControl/GetNode")).unwrap();
        assert!(answer.contains(&node), "{answer}");
    }
    let refusal = grpcurl(&format!("{dora} roadstead.v1.Control/RemoveService")).unwrap_err();
    assert!(refusal.contains("needs the role operator"), "{refusal}");
    let refusal = grpcurl(&format!("{stranger} list")).unwrap_err();
    assert!(refusal.contains("Unauthenticated"), "{refusal}");
}
