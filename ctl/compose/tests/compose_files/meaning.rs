//! Keys that mean on a cluster what they mean under Compose, Roadstead's own keys, and what is warned of.

use compose::Translated;
use proto::v1::service_spec::Mode;
use proto::v1::{Isolation, Mount};

use crate::stacks::{findings, spec, translate};
use crate::{folder, load, load_in};

fn mounts<'a>(stack: &'a Translated, name: &str) -> &'a [Mount] {
    &spec(stack, name).options.as_ref().unwrap().mounts
}

fn isolation(stack: &Translated, name: &str) -> Isolation {
    *spec(stack, name).options.clone().unwrap_or_default().isolation.unwrap_or_default()
}

#[test]
fn ports_keep_their_addresses() {
    let stack =
        translate("services: {a: {image: a, ports: ['127.0.0.1:80:80', '[::1]:80:80', '0.0.0.0:81:81']}}");
    let ports: Vec<_> = spec(&stack, "a").ports.iter().map(|port| (&*port.address, port.published)).collect();
    assert_eq!((ports, findings(&stack)), (vec![("127.0.0.1", 80), ("::1", 80), ("", 81)], vec![]));
}

#[test]
fn a_network_mode_replaces_networks_and_ports() {
    for (keys, mode, ports) in [
        ("network_mode: host", "host", 0),
        ("network_mode: none", "none", 0),
        ("networks: [node]", "host", 0),
        ("network_mode: bridge", "", 1),
        ("network_mode: default", "", 1),
    ] {
        let networks = "networks: {node: {external: true, name: host}}";
        let stack =
            translate(&format!("services: {{a: {{image: a, ports: ['80:80'], {keys}}}}}\n{networks}"));
        assert_eq!(findings(&stack), [], "{keys}");
        assert_eq!(isolation(&stack, "a").namespaces.unwrap_or_default().network, mode);
        assert_eq!((spec(&stack, "a").networks.len(), spec(&stack, "a").ports.len()), (0, ports), "{keys}");
    }
}

#[test]
fn a_fixed_address_becomes_that_of_the_service() {
    let stack = translate(
        "services: {a: {image: a, networks: {default: {ipv4_address: 10.0.0.5}}},
          b: {image: a, environment: {URL: 'http://10.0.0.5:80/'}}}",
    );
    assert_eq!(findings(&stack), []);
    assert_eq!(spec(&stack, "a").networks[0].addresses, ["10.0.0.5"]);
}

#[test]
fn volumes_from_shares_the_same_volumes() {
    let stack = translate(
        "services: {a: {image: a, volumes: [/up_loads, './conf:/conf:ro']},
          b: {image: a, volumes_from: ['a:ro']}, c: {image: a, volumes_from: ['a:rw'], volumes: [/conf]}}",
    );
    let shown =
        |name| -> Vec<_> { mounts(&stack, name).iter().map(|it| (&*it.target, it.read_only)).collect() };
    assert_eq!(shown("b"), [("/up_loads", true), ("/conf", true)]);
    assert_eq!(shown("c"), [("/conf", false), ("/up_loads", false)]);
    for (name, index) in [("a", 0), ("b", 0), ("c", 1)] {
        assert_eq!(mounts(&stack, name)[index].source, "shop_a.up_5floads");
    }
    assert_eq!(stack.project_mounts.iter().map(|it| &it.service).collect::<Vec<_>>(), ["shop_a", "shop_b"]);
    let inactive =
        "services: {a: {image: a, volumes: [/d]}, b: {image: a, volumes_from: [a], profiles: [x]}}";
    assert_eq!(mounts(&translate(inactive), "a")[0].source, "shop_a.d");
}

#[test]
fn devices_under_volumes_are_devices() {
    let stack = translate(
        "services: {a: {image: a, volumes: ['/dev/urandom:/dev/random:ro', '/dev/dri:/dev/dri',
          '/dev/shm:/dev/shm', '/dev/null:/etc/motd', '/dev/disk/by-id:/dev/disk/by-id']}}",
    );
    let devices = isolation(&stack, "a").devices.unwrap().devices;
    let devices: Vec<_> =
        devices.iter().map(|it| format!("{}:{}:{}", it.host, it.container, it.access)).collect();
    assert_eq!(devices, ["/dev/dri:/dev/dri:rw", "/dev/urandom:/dev/random:r"]);
    assert_eq!((mounts(&stack, "a").len(), findings(&stack)), (3, vec![]));
}

#[test]
fn the_projects_paths_are_sent_and_others_are_created_as_under_compose() {
    let top = folder(&[]);
    let inside = top.path().join("in").display().to_string();
    let text = format!(
        "services: {{a: {{image: a, volumes: ['./a:/a', '../b:/b', '{inside}:/c', '~/d:/d', '/srv:/e',
          {{type: bind, source: /long, target: /g}}, {{type: bind, source: /never, target: /h, bind: {{create_host_path: false}}}},
          {{type: bind, source: /srv, target: /f, bind: {{create_host_path: true}}}}]}}}}"
    );
    std::fs::write(top.path().join("compose.yaml"), text).unwrap();
    let stack = compose::translate(&load_in(top.path()).unwrap()).unwrap();
    assert_eq!(
        stack.project_mounts.iter().map(|it| &it.target).collect::<Vec<_>>(),
        ["/a", "/b", "/c", "/d"]
    );
    let created: Vec<_> =
        mounts(&stack, "a").iter().filter(|it| it.create_source).map(|it| &it.target).collect();
    assert_eq!(created, ["/f"]);
    let creatable = &stack.spec.services[0].compose.as_ref().unwrap().creatable_paths;
    assert_eq!(
        ["/srv", "/long", "/never"].map(|path| creatable.contains(&path.to_owned())),
        [true, true, false]
    );
}

#[test]
fn roadsteads_own_keys_are_translated() {
    let stack = translate(
        "x-env: {A: b}
services:
  a: {image: a, x-allow-overlap: 'true', volumes: ['cache:/c', 'old:/o'], secrets: [{source: s, x-env: TOKEN}]}
  b: {image: a, x-schedule: '0 3 * * *'}
  c: {image: a, x-schedule: {cron: '@daily', time_zone: Europe/Berlin, timeout: 2h}, deploy: {mode: global}}
  d: {image: a, restart: always, deploy: {placement: {constraints: [node.role == manager]}}}
volumes: {cache: {x-per-node: true}, old: {external: true}}
secrets: {s: {environment: FROM_SHELL}}",
    );
    assert_eq!(findings(&stack), []);
    let [a, b, c, d] = ["a", "b", "c", "d"].map(|name| spec(&stack, name));
    assert!(a.options.as_ref().unwrap().allow_overlap);
    let flags: Vec<_> = mounts(&stack, "a").iter().map(|it| (it.per_node, it.external)).collect();
    assert_eq!(flags, [(true, false), (false, true)]);
    assert_eq!(a.container.as_ref().unwrap().files[0].variable, "TOKEN");
    assert_eq!((b.mode(), &*b.schedule.as_ref().unwrap().cron), (Mode::ReplicatedJob, "0 3 * * *"));
    assert_eq!((c.mode(), &*c.schedule.as_ref().unwrap().time_zone), (Mode::GlobalJob, "Europe/Berlin"));
    assert_eq!(c.run_timeout_seconds, Some(7200));
    assert_eq!([a, b, d].map(|it| it.restart.unwrap_or_default().may_complete), [true, false, false]);
}

#[test]
fn a_secrets_variable_must_be_free() {
    let stack = translate(
        "services: {a: {image: a, environment: [A=1], secrets: [{source: s, x-env: A}]}}\nsecrets: {s: {external: true}}",
    );
    assert_eq!(findings(&stack), [("services.a.secrets.x-env", true)]);
}

#[test]
fn each_kind_of_warning_is_one_line_and_what_works_has_none() {
    let service = |name| {
        let volumes = "['db:/db:Z', './conf:/conf:z', '/var/run/docker.sock:/var/run/docker.sock']";
        format!(
            "  {name}: {{image: a, container_name: {name}, user: ${name}, volumes: {volumes}, cpu_count: 1}}\n"
        )
    };
    let project =
        load(&format!("services:\n{}volumes: {{db: }}", ["a", "b", "c", "d", "e"].map(service).concat()))
            .unwrap();
    assert_eq!(
        project.warnings(),
        ["compose.yaml:2: the variables a, b, c, d, e are not set; using empty strings"]
    );
    let [line] = &compose::translate(&project).unwrap().warnings()[..] else { panic!("not one line") };
    let start = "compose.yaml:2: services.a.cpu_count, services.b.cpu_count, services.c.cpu_count and 2 more: ignored";
    assert!(line.starts_with(start), "{line}");
}
