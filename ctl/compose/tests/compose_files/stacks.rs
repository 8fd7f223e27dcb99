//! What a project becomes in a cluster.

use compose::Translated;
use proto::v1::service_spec::Mode;
use proto::v1::stack_dependency::Condition;
use proto::v1::{self, FileKind, ServiceSpec};

use crate::{folder, load, load_in};

pub(crate) fn translate(text: &str) -> Translated {
    compose::translate(&load(text).unwrap()).unwrap()
}

pub(crate) fn spec<'a>(stack: &'a Translated, name: &str) -> &'a ServiceSpec {
    let mut specs = stack.spec.services.iter().filter_map(|service| service.spec.as_ref());
    specs.find(|spec| spec.name == stack.names[name]).unwrap()
}

pub(crate) fn findings(stack: &Translated) -> Vec<(&str, bool)> {
    stack.findings.iter().map(|finding| (finding.key.as_str(), finding.is_error)).collect()
}

const SHOP: &str = r#"
services:
  Web.UI:
    build: .
    entrypoint: []
    command: serve --port 80
    environment: [A=1, UNSET]
    ports: ["8080:80", "[::]:8080:80", "9000-9002:90-92/udp"]
    networks: {default: {aliases: [www]}, outside: }
    depends_on:
      migrate: {condition: service_completed_successfully}
      db: {condition: service_started, restart: true}
    secrets: [token, {source: key, target: tls.key, uid: "5", mode: 0400}, shared]
    configs: [motd]
    x-route: shop.example.com
  migrate:
    image: example/migrate
    restart: "no"
    depends_on: {db: {condition: service_healthy}}
  db:
    image: example/db
    healthcheck: {test: ready, interval: 1.5s}
    volumes: ["data:/data:nocopy"]
    deploy: {replicas: 1, placement: {constraints: [node.labels.db==yes]}}
networks:
  default: {driver: bridge, internal: true}
  outside: {external: true, name: proxy}
volumes:
  data: {labels: [backup=daily], driver_opts: {size: 1g}}
secrets:
  token: {environment: FROM_SHELL}
  key: {file: key.pem, name: tls}
  shared: {external: true}
configs:
  motd: {content: hello}
"#;

fn shop() -> Translated {
    let top = folder(&[("compose.yaml", SHOP), ("key.pem", "k\r\n")]);
    let stack = compose::translate(&load_in(top.path()).unwrap()).unwrap();
    assert_eq!(findings(&stack), []);
    stack
}

#[test]
fn services_get_names_ports_and_networks() {
    let stack = shop();
    let web = spec(&stack, "Web.UI");
    let container = web.container.as_ref().unwrap();
    assert_eq!((web.name.as_str(), container.image.as_str()), ("shop_web-ui", "shop-web.ui"));
    assert_eq!(container.entrypoint, [""]);
    assert_eq!(container.command, ["serve", "--port", "80"]);
    assert_eq!(container.env, ["A=1"]);
    let ports: Vec<_> =
        web.ports.iter().map(|port| (port.published, port.target, port.count, port.protocol())).collect();
    assert_eq!(ports, [(8080, 80, 0, v1::Protocol::Tcp), (9000, 90, 3, v1::Protocol::Udp)]);
    let networks: Vec<_> =
        web.networks.iter().map(|on| format!("{} {}", on.network, on.aliases.join(","))).collect();
    assert_eq!(networks, ["shop_default Web.UI,www", "proxy Web.UI"]);
    let [network] = &stack.spec.networks[..] else { panic!("{:?}", stack.spec.networks) };
    assert_eq!(
        (network.name.as_str(), network.driver.as_str(), network.internal),
        ("shop_default", "overlay", true)
    );
    for labels in [&web.labels, &container.labels, &network.labels, &stack.spec.files[0].labels] {
        assert_eq!(labels["com.docker.stack.namespace"], "shop");
    }
}

#[test]
fn a_service_that_others_wait_for_to_complete_is_a_job() {
    let stack = shop();
    let [web, db, migrate] = &stack.spec.services[..] else { panic!("not three services") };
    let waits = |service: &v1::StackService| -> Vec<_> {
        service.depends_on.iter().map(|on| (on.service.clone(), on.condition(), on.restart)).collect()
    };
    assert_eq!(
        waits(web),
        [("shop_db".into(), Condition::Started, true), ("shop_migrate".into(), Condition::Ready, false)]
    );
    assert_eq!(waits(migrate), [("shop_db".into(), Condition::Ready, false)]);
    assert_eq!((web.keep_replicas, db.keep_replicas), (true, false));
    let job = spec(&stack, "migrate");
    assert_eq!((job.mode(), job.replicas), (Mode::ReplicatedJob, 1));
    assert_eq!(job.restart.unwrap().condition(), v1::restart_policy::Condition::Never);
    let health = spec(&stack, "db").options.as_ref().unwrap().health.as_ref().unwrap();
    assert_eq!((health.test.join(" "), health.interval_ms), ("CMD-SHELL ready".into(), Some(1500)));
}

#[test]
fn secrets_configs_and_volumes_carry_their_values() {
    let stack = shop();
    let files: Vec<_> = stack
        .spec
        .files
        .iter()
        .map(|file| (file.kind(), &*file.name, &*file.value.as_ref().unwrap().data))
        .collect();
    let expected: [(_, _, &[u8]); 3] = [
        (FileKind::Secret, "tls", b"k\r\n"),
        (FileKind::Secret, "shop_token", b"shell"),
        (FileKind::Config, "shop_motd", b"hello"),
    ];
    assert_eq!(files, expected);
    let used = &spec(&stack, "Web.UI").container.as_ref().unwrap().files;
    assert_eq!(
        used.iter().map(|file| (&*file.source, &*file.target, file.uid, file.mode)).collect::<Vec<_>>(),
        [
            ("shop_token", "/run/secrets/token", 0, None),
            ("tls", "tls.key", 5, Some(0o400)),
            ("shared", "/run/secrets/shared", 0, None),
            ("shop_motd", "motd", 0, None),
        ]
    );
    let mount = &spec(&stack, "db").options.as_ref().unwrap().mounts[0];
    assert_eq!((&*mount.source, &*mount.target, mount.no_copy), ("shop_data", "/data", true));
    assert_eq!([&mount.labels["backup"], &mount.labels["com.docker.stack.namespace"]], ["daily", "shop"]);
    assert_eq!(mount.driver_options["size"], "1g");
}

#[test]
fn deploy_is_translated_whole() {
    let stack = translate(
        "services:\n  web:\n    image: a\n    restart: always\n    ulimits: {nofile: 64}\n    deploy:
      mode: global
      endpoint_mode: dnsrr
      labels: [team=a]
      update_config: {parallelism: 0, delay: 2s, monitor: 1m, order: start-first, max_failure_ratio: 0.25}
      rollback_config: {failure_action: continue}
      restart_policy: {condition: on-failure, delay: 0s, max_attempts: 3, window: 2m}
      placement: {preferences: [{spread: node.labels.zone}], max_replicas_per_node: 2}
      resources:
        limits: {cpus: 1.5, memory: 1g, pids: 100}
        reservations:
          memory: 64m
          devices: [{capabilities: [gpu], count: 2}]
          generic_resources: [{discrete_resource_spec: {kind: licence, value: 1}}]",
    );
    assert_eq!(findings(&stack), []);
    let web = spec(&stack, "web");
    assert_eq!((web.mode(), web.replicas, &*web.labels["team"]), (Mode::Global, 0, "a"));
    assert_eq!(web.endpoint_mode(), v1::service_spec::EndpointMode::Dnsrr);
    let update = web.update.unwrap();
    assert_eq!((update.parallelism, update.delay_ms, update.monitor_seconds), (u32::MAX, 2000, 60));
    assert_eq!((update.order(), update.max_failure_permille), (v1::update_policy::Order::StartFirst, 250));
    assert_eq!(web.rollback.unwrap().failure_action(), v1::update_policy::FailureAction::Continue);
    let restart = web.restart.unwrap();
    assert_eq!(restart.condition(), v1::restart_policy::Condition::OnFailure);
    assert_eq!((restart.delay_ms, restart.max_attempts, restart.window_seconds), (Some(0), 3, 120));
    let placement = web.placement.as_ref().unwrap();
    assert_eq!((&*placement.preferences[0], placement.max_per_node), ("spread=node.labels.zone", 2));
    let container = web.container.as_ref().unwrap();
    assert_eq!(
        container.limits,
        Some(v1::Resources { nano_cpus: 1_500_000_000, memory_bytes: 1 << 30, pids: 100 })
    );
    assert_eq!(
        (container.reservations.unwrap().memory_bytes, container.generic_resources["licence"]),
        (64 << 20, 1)
    );
    let isolation = web.options.as_ref().unwrap().isolation.as_ref().unwrap();
    assert_eq!(isolation.devices.as_ref().unwrap().names, ["nvidia.com/gpu=0", "nvidia.com/gpu=1"]);
    assert_eq!(
        isolation.resources.as_ref().unwrap().ulimits,
        [v1::Ulimit { name: "nofile".into(), soft: 64, hard: 64 }]
    );
}

#[test]
fn what_a_cluster_cannot_honor_is_named_with_its_line() {
    for (line, key, is_error) in [
        ("network_mode: container:other", "network_mode", true),
        ("pid: container:other", "pid", true),
        ("volumes_from: [db]", "volumes_from", true),
        ("volumes_from: ['container:db']", "volumes_from", true),
        ("x-schedule: [a]", "x-schedule", true),
        ("x-schedule: {time_zone: UTC}", "x-schedule", true),
        ("x-schedule: {cron: '@daily', timezone: UTC}", "x-schedule.timezone", true),
        ("x-allow-overlap: maybe", "x-allow-overlap", true),
        ("dns: [nowhere]", "dns", true),
        ("pid: other", "pid", true),
        ("x-schedule: {cron: '@daily', timeout: soon}", "x-schedule.timeout", true),
        ("networks: {default: {ipv4_address: none}}", "networks.default.ipv4_address", false),
        ("security_opt: ['apparmor=strict']", "security_opt", true),
        ("cap_add: [FLYING]", "cap_add", true),
        ("volumes: [relative]", "volumes", true),
        ("deploy: {update_config: {parallelism: -1}}", "deploy.update_config.parallelism", true),
        // No code names this key: it is reported because nothing took it.
        ("storage_opt: {other: 1}", "storage_opt.other", true),
        ("x-schedul: '@daily'", "x-schedul", false),
        ("deploy: {x-schedule: '@daily'}", "deploy.x-schedule", false),
        ("x-allow_overlap: true", "x-allow_overlap", false),
        ("x-env: A", "x-env", false),
        ("volumes: [{type: volume, target: /d, x-per-node: true}]", "volumes.x-per-node", false),
        ("ports: ['[::1]:53:53/udp']", "ports", false),
        ("ports: ['[fd00::1]:80:80']", "ports", false),
        ("environment: {TRUSTED_PROXIES: 172.16.0.0/12}", "environment", false),
        ("logging: {driver: loki}", "logging.driver", false),
        ("logging: {driver: syslog, options: {syslog-address: 'tcp+tls://a'}}", "logging.driver", false),
    ] {
        let stack = translate(&format!("services:\n  db: {{image: a}}\n  web:\n    image: a\n    {line}"));
        assert_eq!(findings(&stack), [(&*format!("services.web.{key}"), is_error)]);
        assert!(stack.findings[0].to_string().starts_with(&format!("compose.yaml:5: services.web.{key}: ")));
    }
}

#[test]
fn container_names_and_links_become_aliases() {
    let stack =
        translate("services: {db: {image: a, container_name: pg}, web: {image: a, links: ['db:sql']}}");
    assert_eq!(spec(&stack, "db").networks[0].aliases, ["db", "pg", "sql"]);
}

#[test]
fn a_secret_without_a_value_is_an_error() {
    let stack =
        translate("services: {a: {image: a, secrets: [x, y]}}\nsecrets: {x: {file: x}, y: {environment: Y}}");
    assert_eq!(findings(&stack), [("secrets.x.file", true), ("secrets.y.environment", true)]);
}

#[test]
fn names_that_a_cluster_cannot_have_are_refused() {
    let long = format!("{}: {{image: a}}", "a".repeat(59));
    for (services, expected) in
        [("a.b: {image: a}, a-b: {image: a}", "also that of a-b"), (&long, "longer than 63")]
    {
        let error = compose::translate(&load(&format!("services: {{{services}}}")).unwrap()).unwrap_err();
        assert!(error.to_string().contains(expected), "{error}");
    }
}

#[test]
fn scaling_policies_are_a_text_or_a_mapping() {
    let stack = translate(
        "services:
  a: {image: a, x-autoscale: 'max=9, cpu=70%', x-update-canary: 2}
  b: {image: a, x-autoscale: {max: 9, cpu: 70%}, x-update-canary: {replicas: 2}}
  c: {image: a, x-autoscale: false, deploy: {update_config: {x-canary: 2}}}
  d: {image: a, x-autoscale: {max: 9, cpu: 70}}",
    );
    for name in ["a", "b"] {
        assert_eq!(spec(&stack, name).autoscale.as_deref(), Some("min=1,max=9,cpu=70%"));
        assert_eq!(spec(&stack, name).canary.as_deref(), Some("2"));
    }
    assert_eq!(spec(&stack, "c").autoscale, None);
    assert_eq!(
        findings(&stack),
        [("services.c.deploy.update_config.x-canary", false), ("services.d.x-autoscale", true)]
    );
}

#[test]
fn a_near_miss_names_what_was_meant() {
    for (service, volume, advice, is_error) in [
        ("x-schedule: {cron: '@daily', timezone: UTC}", "", "did you mean \"time_zone\"?", true),
        ("x-schedule: {cron: '@daily', timout: 0}", "", "did you mean \"timeout\"?", false),
        ("x-rout: {host: a.test}", "", "the key is x-route", false),
        ("x-follow-tag: true", "", "the key is x-follow", false),
        ("x-autoscale: {max: 2, warmup: 5s}", "", "did you mean \"warm_up\"?", true),
        ("", "driver: cluster, driver_opts: {size: 1g, on_loss: wait}", "did you mean \"on-loss\"?", true),
        ("x-cron: '@daily'", "", "the key is x-schedule", false),
        ("", "x-backup: {to: /b, secret: s, kep: 7d}", "did you mean \"keep\"?", true),
        ("", "driver_opts: {size: 1g, copies: 1}", "add driver: cluster", true),
    ] {
        let stack = translate(&format!(
            "services: {{a: {{image: a, volumes: ['data:/d'], {service}}}}}\nvolumes: {{data: {{{volume}}}}}\nsecrets: {{s: {{external: true}}}}"
        ));
        let found: Vec<_> =
            stack.findings.iter().map(|it| (it.to_string().contains(advice), it.is_error)).collect();
        assert_eq!(found, [(true, is_error)], "{:?}", stack.findings);
    }
}
