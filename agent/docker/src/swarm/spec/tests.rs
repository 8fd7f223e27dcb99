//! Specifications survive the way to a client and back, and no input breaks the translation.

use container_spec::isolation::NetworkMode;
use proto::v1;
use serde_json::{Value, json};

use super::service::{EXTRA_LABEL, options_of, translate};
use super::*;

const FULL: &str = r#"{"Name":"web","Labels":{"a":""},"TaskTemplate":{"ContainerSpec":{"Image":"nginx:1","Args":["x"],
    "Hosts":["10.0.0.1 db"],"StopGracePeriod":0,"Mounts":[{"Type":"tmpfs","Target":"/t","TmpfsOptions":{"SizeBytes":7}}],
    "Secrets":[{"File":{"Name":"key","UID":"1","GID":"2","Mode":256},"SecretName":"key"}],
    "Healthcheck":{"Test":["CMD","true"],"Interval":1000000000}},"RestartPolicy":{"Condition":"none","Delay":5},
    "Placement":{"Preferences":[{"Spread":{"SpreadDescriptor":"node.labels.zone"}}]}},"Mode":{"Replicated":{"Replicas":0}},
    "UpdateConfig":{"Parallelism":0,"MaxFailureRatio":0.25},"EndpointSpec":{"Ports":[{"TargetPort":80,"PublishedPort":81}]}}"#;

fn created(text: &str) -> v1::ServiceSpec {
    read(&parse(text.as_bytes()).unwrap().0, None, &Names::default()).unwrap()
}

#[test]
fn scaling_changes_nothing_else() {
    let mut spec = created(FULL);
    spec.ports[0].count = 3;
    spec.schedule = Some(v1::Schedule { cron: "0 3 * * *".into(), time_zone: String::new() });
    let container = spec.container.as_mut().unwrap();
    container.image = "docker.io/library/nginx".into();
    container.files[0].version = 4;
    let isolation =
        v1::Isolation { extra_hosts: vec!["db=::1".into()], stop_seconds: Some(3), ..Default::default() };
    spec.options.as_mut().unwrap().isolation = Some(Box::new(isolation));
    let before =
        v1::Service { spec: Some(spec.clone()), image_digest: "sha256:1".into(), ..Default::default() };
    let mut shown = json!(show(&spec, "sha256:1", &Names::default()));
    assert_eq!(shown["TaskTemplate"]["ContainerSpec"]["Image"], "nginx:latest@sha256:1");
    shown["Mode"]["Replicated"]["Replicas"] = 9.into();
    let (asked, warnings) = parse(shown.to_string().as_bytes()).unwrap();
    assert_eq!(warnings, [""; 0]);
    for asked in [with_defaults(asked.clone()), asked] {
        let after = read(&asked, Some(&before), &Names::default()).unwrap();
        assert_eq!(
            after,
            v1::ServiceSpec { replicas: 9, docker_spec: after.docker_spec.clone(), ..spec.clone() }
        );
    }
}

#[test]
fn an_update_keeps_what_swarm_cannot_express_and_a_label_shows_it() {
    let mut spec = created(FULL);
    let mut options = options_of(&spec).unwrap();
    options.allow_overlap = true;
    options.isolation.confinement.privileged = true;
    options.isolation.namespaces.network = NetworkMode::None;
    let mut volume = container_spec::mount::long::parse("src=data,dst=/data", "/".as_ref()).unwrap();
    volume.volume.per_node = true;
    volume.volume.external = true;
    options.mounts.push(volume);
    spec.options = Some(options.clone().into());
    spec.ports[0].address = "127.0.0.1".into();
    spec.restart.as_mut().unwrap().may_complete = true;
    let variable = v1::ServiceFile { source: "key".into(), variable: "KEY".into(), ..Default::default() };
    let archive = v1::ServiceFile {
        source: "seed".into(),
        target: "/data".into(),
        is_archive: true,
        ..Default::default()
    };
    spec.container.as_mut().unwrap().files.extend([variable.clone(), archive.clone()]);

    let names = Names::default();
    let mut asked = show(&spec, "", &names);
    add_label(&mut asked, &spec, &names);
    let label: Value = serde_json::from_str(&asked.labels.as_ref().unwrap()[EXTRA_LABEL]).unwrap();
    let expected = json!({
        "isolation": { "confinement": { "privileged": true }, "namespaces": { "network": "none" } },
        "mounts": [{ "target": "/data", "volume": { "per_node": true, "external": true } }],
        "ports": [{ "address": "127.0.0.1", "published": 81 }],
        "files": [{ "secret": "key", "env": "KEY" }, { "archive": "seed", "target": "/data" }],
        "may_complete": true,
    });
    assert_eq!(label, expected);

    // A change in each part that has such a setting.
    asked.task_template.container_spec.mounts.remove(0);
    asked.task_template.container_spec.secrets.clear();
    asked.task_template.restart_policy = None;
    asked.endpoint_spec.as_mut().unwrap().ports[0].target_port = 90;
    let before = v1::Service { spec: Some(spec.clone()), ..Default::default() };
    let after = read(&asked, Some(&before), &names).unwrap();
    options.mounts.remove(0);
    assert_eq!(options_of(&after), Ok(options));
    assert_eq!(after.labels, spec.labels);
    assert_eq!(after.ports, [v1::PublishedPort { target: 90, ..spec.ports[0].clone() }]);
    assert!(after.restart.unwrap().may_complete);
    assert_eq!(after.container.unwrap().files, [variable.clone(), archive]);

    asked.task_template.container_spec.mounts.clear();
    assert_eq!(read(&asked, Some(&before), &names).unwrap().container.unwrap().files, [variable]);
}

#[test]
fn fields_without_a_meaning_here_are_named() {
    let sent = r#"{"name":"a","TaskTemplate":{"ContainerSpec":{"Privileges":{"CredentialSpec":null,
        "SELinuxContext":{"Disable":false,"User":"u"}}}},"Networks":[{"DriverOpts":{"a":"b"}}],"Odd":1}"#;
    let mut warnings = parse(sent.as_bytes()).unwrap().1;
    warnings.sort();
    let fields: Vec<_> = warnings.iter().filter_map(|warning| warning.split(' ').next()).collect();
    assert_eq!(
        fields,
        ["Networks[0].DriverOpts.a", "Odd", "TaskTemplate.ContainerSpec.Privileges.SELinuxContext.User"]
    );
}

#[test]
fn no_value_in_any_field_causes_a_panic() {
    fn pointers(at: &str, value: &Value, all: &mut Vec<String>) {
        all.push(at.to_owned());
        for (name, value) in value.as_object().into_iter().flatten() {
            pointers(&format!("{at}/{name}"), value, all);
        }
        for (index, value) in value.as_array().into_iter().flatten().enumerate() {
            pointers(&format!("{at}/{index}"), value, all);
        }
    }
    let full = json!(show(&created(FULL), "", &Names::default()));
    let names = Names::default();
    let mut all = Vec::new();
    pointers("", &full, &mut all);
    let odd = json!([null, "", "é:@/", -1, u64::MAX, u32::MAX, 1e300, [], [[]], {}, { "": {} }]);
    for (pointer, value) in all.iter().flat_map(|at| odd.as_array().unwrap().iter().map(move |odd| (at, odd)))
    {
        let mut sent = full.clone();
        *sent.pointer_mut(pointer).unwrap() = value.clone();
        if let Ok(spec) = parse(sent.to_string().as_bytes()).and_then(|(asked, _)| read(&asked, None, &names))
        {
            show(&spec, "", &names);
        }
    }
}

/// Whether `shown` has every field of `sent`, with the same value.
fn includes(shown: &Value, sent: &Value) -> bool {
    match (shown, sent) {
        (Value::Object(_), Value::Object(fields)) => {
            fields.iter().all(|(name, value)| includes(&shown[name], value))
        }
        _ => shown == sent,
    }
}

#[test]
fn what_service_create_sends_is_understood() {
    let containers = [
        r#"{"Image":"registry.example:5000/app:1","Command":["/init"],"Args":["-v"],"Env":["A=1"],"Dir":"/app","User":"1:2"}"#,
        r#"{"Hostname":"{{.Node.Hostname}}","Labels":{"a":"b"},"Groups":["audio"],"Init":true,"TTY":true,"ReadOnly":true}"#,
        r#"{"StopSignal":"SIGINT","StopGracePeriod":30000000000,"OomScoreAdj":100,"Sysctls":{"net.core.somaxconn":"1"}}"#,
        r#"{"StopGracePeriod":0,"Hosts":["10.0.0.1 db"],"DNSConfig":{"Nameservers":["10.0.0.2"],"Search":["corp"]}}"#,
        r#"{"CapabilityAdd":["CAP_NET_ADMIN"],"CapabilityDrop":["ALL"],"Ulimits":[{"Name":"nofile","Soft":1,"Hard":2}]}"#,
        r#"{"Privileges":{"NoNewPrivileges":true,"Seccomp":{"Mode":"custom","Profile":"e30="}}}"#,
        r#"{"Healthcheck":{"Test":["CMD-SHELL","true"],"Interval":1500000000,"Retries":3,"StartPeriod":5000000000}}"#,
        r#"{"Mounts":[{"Type":"bind","Source":"/a","Target":"/a","ReadOnly":true,"BindOptions":{"Propagation":"rslave"}},
            {"Type":"volume","Source":"v","Target":"/v","VolumeOptions":{"NoCopy":true,"Subpath":"sub"}}]}"#,
        r#"{"Configs":[{"File":{"Name":"/etc/a","UID":"0","GID":"7","Mode":288},"ConfigName":"a"}]}"#,
    ];
    let templates = [
        r#"{"Resources":{"Limits":{"NanoCPUs":500000000,"Pids":9},"Reservations":{"MemoryBytes":1048576,
            "GenericResources":[{"DiscreteResourceSpec":{"Kind":"gpu","Value":2}},{"NamedResourceSpec":{"Kind":"gpu","Value":"a"}}]}}}"#,
        r#"{"RestartPolicy":{"Condition":"on-failure","Delay":5000000000,"MaxAttempts":3,"Window":60000000000}}"#,
        r#"{"Placement":{"Constraints":["node.labels.a==b"],"MaxReplicas":2,
            "Preferences":[{"Spread":{"SpreadDescriptor":"node.labels.zone"}}]}}"#,
        r#"{"Networks":[{"Target":"back","Aliases":["db"]}],"LogDriver":{"Name":"local"},"ForceUpdate":2}"#,
    ];
    let services = [
        r#"{"Name":"web","Labels":{"a":"b"},"Mode":{"Replicated":{"Replicas":0}}}"#,
        r#"{"Mode":{"Global":{}}}"#,
        r#"{"Mode":{"GlobalJob":{}}}"#,
        r#"{"Mode":{"ReplicatedJob":{"MaxConcurrent":2,"TotalCompletions":5}}}"#,
        r#"{"UpdateConfig":{"Parallelism":0,"Delay":10000000000,"FailureAction":"rollback","Monitor":20000000000,
            "MaxFailureRatio":0.1,"Order":"start-first"},"RollbackConfig":{"Parallelism":2,"FailureAction":"continue"}}"#,
        r#"{"EndpointSpec":{"Mode":"dnsrr","Ports":[{"Protocol":"udp","TargetPort":53,"PublishedPort":53,"PublishMode":"host"}]}}"#,
    ];
    let containers = containers.map(|text| format!(r#"{{"TaskTemplate":{{"ContainerSpec":{text}}}}}"#));
    let templates = templates.map(|text| format!(r#"{{"TaskTemplate":{text}}}"#));
    for sent in containers.iter().chain(&templates).map(String::as_str).chain(services) {
        assert_eq!(parse(sent.as_bytes()).unwrap().1, [""; 0], "{sent}");
        // Without the client's JSON, so that this shows what the cluster has understood.
        let shown = json!(translate(&created(sent), "", &Names::default()));
        assert!(includes(&shown, &serde_json::from_str(sent).unwrap()), "sent {sent}\nshown {shown}");
    }
}

#[test]
fn a_specification_that_cannot_be_honoured_names_the_reason() {
    for (sent, reason) in [
        (r#"{"Mode":{"Global":{},"Replicated":{}}}"#, "only one mode"),
        (r#"{"UpdateConfig":{"Order":"random"}}"#, "expected one of stop-first, start-first"),
        (r#"{"UpdateConfig":{"MaxFailureRatio":1.5}}"#, "from 0 to 1"),
        (r#"{"UpdateConfig":{"Delay":18446744073709551615}}"#, "Delay is too long"),
        (r#"{"TaskTemplate":{"Runtime":"plugin"}}"#, "runtime \"plugin\" is not supported"),
        (r#"{"TaskTemplate":{"Networks":[{"Target":"host"},{"Target":"back"}]}}"#, "cannot be combined"),
        (r#"{"TaskTemplate":{"ContainerSpec":{"Hosts":["db"]}}}"#, "invalid host"),
        (r#"{"TaskTemplate":{"ContainerSpec":{"Mounts":[{"Type":"cluster"}]}}}"#, "invalid mount type"),
        (
            r#"{"TaskTemplate":{"ContainerSpec":{"Configs":[{"ConfigName":"a","Runtime":{}}]}}}"#,
            "other than as a file",
        ),
    ] {
        let message =
            read(&parse(sent.as_bytes()).unwrap().0, None, &Names::default()).unwrap_err().message();
        assert!(message.contains(reason), "{sent}: {message}");
    }
}

#[test]
fn an_automatic_port_is_free_and_survives_an_update() {
    let sent = r#"{"EndpointSpec":{"Ports":[{"TargetPort":80},{"TargetPort":81,"PublishedPort":30001}]}}"#;
    let service = |spec| v1::Service { spec: Some(spec), ..Default::default() };
    let other = service(created(r#"{"EndpointSpec":{"Ports":[{"TargetPort":80,"PublishedPort":30000}]}}"#));
    let mut spec = created(sent);
    choose_ports(&mut spec, None, &[other]).unwrap();
    assert_eq!(spec.ports[0].published, 30_002);

    let before = service(spec);
    let mut spec = created(sent);
    choose_ports(&mut spec, Some(&before), std::slice::from_ref(&before)).unwrap();
    assert_eq!(spec.ports[0].published, 30_002);
}

/// Has what the cluster rounds, completes, ignores or chooses.
const UNUSUAL: &str = r#"{"Name":"web","Labels":{},"Mode":{"Replicated":{"Replicas":1}},"TaskTemplate":{"ForceUpdate":0,
    "Runtime":"container","ContainerSpec":{"Image":"docker.io/library/alpine","Env":["UNSET"],"Isolation":"default",
    "Privileges":{"SELinuxContext":{"Disable":true}},"Hosts":["10.0.0.1 a b"],"Healthcheck":{}},
    "Networks":[{"Target":"back","DriverOpts":{"a":"b"}}],"Resources":{"Limits":{}},
    "RestartPolicy":{"Condition":"any","Delay":5,"MaxAttempts":0,"Window":0},
    "Placement":{"Preferences":[{"Spread":{"SpreadDescriptor":"rack"}}],"Platforms":[{"Architecture":"amd64","OS":"linux"}]}},
    "UpdateConfig":{"Parallelism":1,"FailureAction":"pause","Monitor":300000000,"MaxFailureRatio":0.3333,"Order":"stop-first"},
    "EndpointSpec":{"Mode":"vip","Ports":[{"Name":"http","Protocol":"tcp","TargetPort":80,"PublishMode":"ingress"}]}}"#;

#[test]
fn a_service_reads_back_as_it_was_sent_except_for_what_ctl_has_changed() {
    let names = Names::default();
    let mut spec = created(UNUSUAL);
    choose_ports(&mut spec, None, &[]).unwrap();
    let mut expected: Value = serde_json::from_str(UNUSUAL).unwrap();
    assert_eq!(json!(show(&spec, "", &names)), expected);
    assert!(spec.placement.as_ref().unwrap().preferences.is_empty());

    let filled = json!(with_defaults(show(&spec, "", &names)));
    assert!(includes(&filled, &expected));
    assert_eq!(filled["RollbackConfig"]["Monitor"], 5_000_000_000_u64);
    let before = v1::Service { spec: Some(spec.clone()), ..Default::default() };
    let again = read(&parse(filled.to_string().as_bytes()).unwrap().0, Some(&before), &names).unwrap();
    assert_eq!(again.container, spec.container, "no task is replaced");
    assert_eq!(json!(show(&again, "", &names)), filled);

    spec.replicas = 3;
    spec.update.as_mut().unwrap().parallelism = 2;
    spec.networks.clear();
    spec.ports.push(v1::PublishedPort { published: 81, target: 81, protocol: 2, ..Default::default() });
    spec.container.as_mut().unwrap().image = "busybox".into();
    expected["Mode"]["Replicated"]["Replicas"] = 3.into();
    expected["UpdateConfig"]["Parallelism"] = 2.into();
    expected["TaskTemplate"].as_object_mut().unwrap().remove("Networks");
    let port = json!({ "Protocol": "udp", "TargetPort": 81, "PublishedPort": 81, "PublishMode": "ingress" });
    expected["EndpointSpec"]["Ports"].as_array_mut().unwrap().push(port);
    expected["TaskTemplate"]["ContainerSpec"]["Image"] = "busybox:latest@sha256:1".into();
    assert_eq!(json!(show(&spec, "sha256:1", &names)), expected);
}
