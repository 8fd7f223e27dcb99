//! Swarm's `ServiceSpec` as JSON, with every field that is read back. Durations are nanoseconds.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

type Map = BTreeMap<String, String>;

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Structs whose fields are left out when they are empty, as Go does it. What must be there even then is an `Option`.
macro_rules! model {
    ($($name:ident { $($(#[$rule:meta])* $field:ident: $kind:ty,)* })*) => {$(
        #[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
        #[serde(rename_all = "PascalCase", default)]
        pub(in crate::swarm) struct $name {
            $($(#[$rule])* #[serde(skip_serializing_if = "is_default")] pub(in crate::swarm) $field: $kind,)*
        }
    )*};
}

model! {
    Service {
        name: String,
        labels: Option<Map>,
        task_template: Template,
        mode: Mode,
        update_config: Option<Update>,
        rollback_config: Option<Update>,
        networks: Vec<Attachment>,
        endpoint_spec: Option<Endpoint>,
    }
    Template {
        container_spec: Container,
        resources: Option<Resources>,
        restart_policy: Option<Restart>,
        placement: Option<Placement>,
        networks: Vec<Attachment>,
        log_driver: Option<Driver>,
        force_update: Option<u64>,
        runtime: String,
    }
    Container {
        image: String,
        labels: Map,
        command: Vec<String>,
        args: Vec<String>,
        hostname: String,
        env: Vec<String>,
        dir: String,
        user: String,
        groups: Vec<String>,
        privileges: Option<Privileges>,
        init: Option<bool>,
        stop_signal: String,
        #[serde(rename = "TTY")] tty: bool,
        open_stdin: bool,
        read_only: bool,
        mounts: Vec<Mount>,
        stop_grace_period: Option<u64>,
        healthcheck: Option<Health>,
        hosts: Vec<String>,
        #[serde(rename = "DNSConfig")] dns_config: Option<Dns>,
        secrets: Vec<FileReference>,
        configs: Vec<FileReference>,
        isolation: String,
        sysctls: Map,
        capability_add: Vec<String>,
        capability_drop: Vec<String>,
        ulimits: Vec<Ulimit>,
        oom_score_adj: i32,
    }
    Privileges {
        credential_spec: Option<Credentials>,
        #[serde(rename = "SELinuxContext")] selinux_context: Option<SeLinux>,
        seccomp: Option<Seccomp>,
        app_armor: Option<AppArmor>,
        no_new_privileges: Option<bool>,
    }
    Credentials {
        config: String,
        file: String,
        registry: String,
    }
    SeLinux {
        disable: Option<bool>,
        user: String,
        role: String,
        r#type: String,
        level: String,
    }
    AppArmor {
        mode: String,
    }
    Seccomp {
        mode: String,
        profile: String,
    }
    Mount {
        r#type: String,
        source: String,
        target: String,
        read_only: bool,
        consistency: String,
        bind_options: Option<BindOptions>,
        volume_options: Option<VolumeOptions>,
        image_options: Option<ImageOptions>,
        tmpfs_options: Option<TmpfsOptions>,
    }
    BindOptions {
        propagation: String,
        non_recursive: bool,
        create_mountpoint: bool,
        read_only_non_recursive: bool,
        read_only_force_recursive: bool,
    }
    VolumeOptions {
        no_copy: bool,
        labels: Map,
        subpath: String,
        driver_config: Option<Driver>,
    }
    ImageOptions {
        subpath: String,
    }
    TmpfsOptions {
        size_bytes: u64,
        mode: u32,
        options: Vec<Vec<String>>,
    }
    Driver {
        name: String,
        options: Map,
    }
    Health {
        test: Vec<String>,
        interval: u64,
        timeout: u64,
        start_period: u64,
        start_interval: u64,
        retries: u32,
    }
    Dns {
        nameservers: Vec<String>,
        search: Vec<String>,
        options: Vec<String>,
    }
    FileReference {
        file: Option<FileTarget>,
        #[serde(rename = "SecretID")] secret_id: String,
        secret_name: String,
        #[serde(rename = "ConfigID")] config_id: String,
        config_name: String,
    }
    FileTarget {
        name: String,
        #[serde(rename = "UID")] uid: String,
        #[serde(rename = "GID")] gid: String,
        mode: Option<u32>,
    }
    Ulimit {
        name: String,
        soft: Option<i64>,
        hard: Option<i64>,
    }
    Resources {
        limits: Option<Amounts>,
        reservations: Option<Amounts>,
    }
    Amounts {
        #[serde(rename = "NanoCPUs")] nano_cpus: u64,
        memory_bytes: u64,
        pids: u64,
        generic_resources: Vec<Generic>,
    }
    Generic {
        discrete_resource_spec: Option<Discrete>,
        named_resource_spec: Option<Named>,
    }
    Named {
        kind: String,
        value: String,
    }
    Discrete {
        kind: String,
        value: u32,
    }
    Restart {
        condition: String,
        delay: Option<u64>,
        max_attempts: Option<u32>,
        window: Option<u64>,
    }
    Placement {
        constraints: Vec<String>,
        preferences: Vec<Preference>,
        max_replicas: u32,
        platforms: Vec<Platform>,
    }
    Preference {
        spread: Spread,
    }
    Spread {
        spread_descriptor: String,
    }
    Platform {
        architecture: String,
        #[serde(rename = "OS")] os: String,
    }
    Attachment {
        target: String,
        aliases: Vec<String>,
        driver_opts: Map,
    }
    Mode {
        replicated: Option<Replicated>,
        global: Option<Nothing>,
        replicated_job: Option<Job>,
        global_job: Option<Nothing>,
    }
    Replicated {
        replicas: Option<u32>,
    }
    Job {
        max_concurrent: Option<u32>,
        total_completions: Option<u32>,
    }
    Nothing {}
    Update {
        parallelism: Option<u32>,
        delay: u64,
        failure_action: String,
        monitor: u64,
        max_failure_ratio: Option<f64>,
        order: String,
    }
    Endpoint {
        mode: String,
        ports: Vec<Port>,
    }
    Port {
        name: String,
        protocol: String,
        target_port: u32,
        published_port: u32,
        publish_mode: String,
    }
}
