//! Tools such as Watchtower and Portainer recreate a container from what `inspect` shows, so a `HostConfig` must survive the
//! way from a create request to `inspect` and back.

use agent_engine::ContainerConfig;
use serde_json::{Value, json};

use super::host_config;
use crate::{body, create, fixtures};

fn created(host_config: &Value) -> ContainerConfig {
    let request = body::value_of(json!({ "Image": "busybox", "HostConfig": host_config })).unwrap();
    create::config(request, "json-file").unwrap().0
}

fn inspected(sent: &Value) -> Value {
    host_config(&fixtures::container(created(sent)))
}

/// Each is what `docker run` sends for some flags.
const SENT: &[&str] = &[
    r#"{"Memory":268435456,"MemorySwap":-1,"MemoryReservation":134217728,"MemorySwappiness":0}"#,
    r#"{"OomKillDisable":true,"OomScoreAdj":-500,"ShmSize":1073741824,"PidsLimit":100}"#,
    r#"{"PidsLimit":-1,"CgroupParent":"batch","StorageOpt":{"size":"1073741824"}}"#,
    r#"{"NanoCpus":1500000000,"CpuShares":512,"CpusetCpus":"0-1","CpusetMems":"0"}"#,
    r#"{"CpuPeriod":50000,"CpuQuota":25000,"CpuRealtimePeriod":1000000,"CpuRealtimeRuntime":950000}"#,
    r#"{"BlkioWeight":300,"BlkioWeightDevice":[{"Path":"/dev/sda","Weight":200}]}"#,
    r#"{"BlkioDeviceReadBps":[{"Path":"/dev/sda","Rate":1}],"BlkioDeviceWriteBps":[{"Path":"/dev/sda","Rate":2}],
        "BlkioDeviceReadIOps":[{"Path":"/dev/sda","Rate":3}],"BlkioDeviceWriteIOps":[{"Path":"/dev/sda","Rate":4}]}"#,
    r#"{"Ulimits":[{"Name":"nofile","Soft":1024,"Hard":4096},{"Name":"memlock","Soft":-1,"Hard":-1}]}"#,
    r#"{"CapAdd":["CAP_NET_ADMIN"],"CapDrop":["ALL"],"SecurityOpt":["no-new-privileges","seccomp=unconfined"]}"#,
    r#"{"Privileged":true,"ReadonlyRootfs":true,"Init":true,"AutoRemove":true,"GroupAdd":["audio","999"]}"#,
    r#"{"MaskedPaths":[],"ReadonlyPaths":[]}"#,
    r#"{"NetworkMode":"host","PidMode":"host","IpcMode":"host","UTSMode":"host","UsernsMode":"host","CgroupnsMode":"host"}"#,
    r#"{"NetworkMode":"container:db","PidMode":"container:db","IpcMode":"container:db"}"#,
    r#"{"Dns":["10.0.0.1"],"DnsSearch":["corp.example"],"DnsOptions":["ndots:2"]}"#,
    r#"{"ExtraHosts":["db:10.0.0.5","v6:2001:db8::1","gateway:host-gateway"],"Links":["/db:/web/store"]}"#,
    r#"{"RestartPolicy":{"Name":"on-failure","MaximumRetryCount":3},"ConsoleSize":[24,80]}"#,
    r#"{"RestartPolicy":{"Name":"unless-stopped","MaximumRetryCount":0},"Runtime":"runc"}"#,
    r#"{"LogConfig":{"Type":"local","Config":{"max-size":"10m"}},"Sysctls":{"net.core.somaxconn":"1024"}}"#,
    r#"{"Annotations":{"a":"b"},"PublishAllPorts":true,"VolumesFrom":["db:ro"]}"#,
    r#"{"Devices":[{"PathOnHost":"/dev/fuse","PathInContainer":"/dev/fuse","CgroupPermissions":"rwm"}],
        "DeviceCgroupRules":["c 42:* rmw"]}"#,
    r#"{"DeviceRequests":[{"Driver":"cdi","Count":0,"DeviceIDs":["a.com/b=c"],"Capabilities":null,"Options":null}]}"#,
    r#"{"PortBindings":{"80/tcp":[{"HostIp":"","HostPort":"8080"}],"53/udp":[{"HostIp":"::1","HostPort":"53"}]}}"#,
    r#"{"PortBindings":{"80/tcp":[{"HostIp":"","HostPort":"5000-5999"}]}}"#,
    r#"{"Binds":["/srv:/srv:ro,rslave","data:/data:nocopy"],"Tmpfs":{"/run":"size=64m,noexec","/tmp":""}}"#,
    r#"{"Mounts":[{"Type":"bind","Source":"/srv","Target":"/srv","ReadOnly":true,"BindOptions":{"Propagation":"rshared",
        "NonRecursive":true,"CreateMountpoint":false,"ReadOnlyNonRecursive":false}}]}"#,
    r#"{"Mounts":[{"Type":"volume","Source":"v","Target":"/v","ReadOnly":false,"VolumeOptions":{"NoCopy":true,
        "Labels":{"a":"b"},"Subpath":"sub","DriverConfig":{"Name":"local","Options":{"type":"tmpfs"}}}}]}"#,
    r#"{"Mounts":[{"Type":"tmpfs","Source":"","Target":"/t","ReadOnly":true,"TmpfsOptions":{"SizeBytes":4096,"Mode":448,
        "Options":[["noexec"]]}}]}"#,
    r#"{"Mounts":[{"Type":"image","Source":"tools:1","Target":"/opt","ReadOnly":true,"ImageOptions":{"Subpath":"bin"}}]}"#,
];

#[test]
fn inspect_shows_each_option_as_it_was_sent_and_can_be_sent_back() {
    for text in SENT {
        let sent: Value = serde_json::from_str(text).unwrap();
        let shown = inspected(&sent);
        for (field, value) in sent.as_object().unwrap() {
            assert_eq!(shown[field], *value, "{field}");
        }
        assert_eq!(inspected(&shown), shown, "{text}");
    }
}

#[test]
fn a_read_only_tmpfs_stays_read_only() {
    for sent in [
        json!({ "Tmpfs": { "/run": "ro,size=64m" } }),
        json!({ "Mounts": [{ "Type": "tmpfs", "Target": "/run", "ReadOnly": true }] }),
    ] {
        assert_eq!(created(&inspected(&sent)).mounts, created(&sent).mounts, "{sent}");
    }
}

#[test]
fn the_highest_port_is_shown() {
    let bindings = json!({ "80/tcp": [{ "HostIp": "", "HostPort": "65535" }] });
    assert_eq!(inspected(&json!({ "PortBindings": bindings }))["PortBindings"], bindings);
}

#[test]
fn options_that_were_not_set_have_docker_s_values() {
    let shown = inspected(&json!({}));
    let expected = json!({
        "NetworkMode": "bridge", "IpcMode": "private", "PidMode": "", "Memory": 0, "MemorySwappiness": null, "Init": null,
        "RestartPolicy": { "Name": "no", "MaximumRetryCount": 0 }, "LogConfig": { "Type": "json-file", "Config": {} },
        "ShmSize": 67_108_864, "PortBindings": {}, "Links": null, "DeviceRequests": null, "Privileged": false,
    });
    for (field, value) in expected.as_object().unwrap() {
        assert_eq!(shown.get(field), Some(value), "{field}");
    }
}
