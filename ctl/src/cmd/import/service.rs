//! A Swarm service's specification as a Compose service.

use serde_json::{Value, json};

use super::fields::{As, Rule, carry, entry, is_empty, items, left, put, put_set, take, take_items, text};
use super::stack::{Builder, Network};

const SERVICE: &[Rule] = &[
    ("Labels", "deploy.labels", As::Labels),
    ("Mode.Replicated.Replicas", "deploy.replicas", As::Given),
    ("Mode.ReplicatedJob.TotalCompletions", "deploy.replicas", As::Given),
    ("TaskTemplate.Resources.Limits.NanoCPUs", "deploy.resources.limits.cpus", As::Cpus),
    ("TaskTemplate.Resources.Limits.MemoryBytes", "deploy.resources.limits.memory", As::Bytes),
    ("TaskTemplate.Resources.Limits.Pids", "deploy.resources.limits.pids", As::Set),
    ("TaskTemplate.Resources.Reservations.NanoCPUs", "deploy.resources.reservations.cpus", As::Cpus),
    ("TaskTemplate.Resources.Reservations.MemoryBytes", "deploy.resources.reservations.memory", As::Bytes),
    ("TaskTemplate.RestartPolicy.Condition", "deploy.restart_policy.condition", As::Set),
    ("TaskTemplate.RestartPolicy.Delay", "deploy.restart_policy.delay", As::GivenTime),
    ("TaskTemplate.RestartPolicy.MaxAttempts", "deploy.restart_policy.max_attempts", As::Set),
    ("TaskTemplate.RestartPolicy.Window", "deploy.restart_policy.window", As::Time),
    ("TaskTemplate.Placement.Constraints", "deploy.placement.constraints", As::Set),
    ("TaskTemplate.Placement.MaxReplicas", "deploy.placement.max_replicas_per_node", As::Set),
    ("TaskTemplate.LogDriver.Name", "logging.driver", As::Set),
    ("TaskTemplate.LogDriver.Options", "logging.options", As::Set),
];

const CONTAINER: &[Rule] = &[
    ("Image", "image", As::Set),
    ("Labels", "labels", As::Labels),
    ("Command", "entrypoint", As::Set),
    ("Args", "command", As::Set),
    ("Hostname", "hostname", As::Set),
    ("Dir", "working_dir", As::Set),
    ("User", "user", As::Set),
    ("Groups", "group_add", As::Set),
    ("Init", "init", As::Set),
    ("TTY", "tty", As::Set),
    ("OpenStdin", "stdin_open", As::Set),
    ("ReadOnly", "read_only", As::Set),
    ("StopSignal", "stop_signal", As::Set),
    ("StopGracePeriod", "stop_grace_period", As::GivenTime),
    ("Healthcheck.Test", "healthcheck.test", As::Set),
    ("Healthcheck.Interval", "healthcheck.interval", As::Time),
    ("Healthcheck.Timeout", "healthcheck.timeout", As::Time),
    ("Healthcheck.StartPeriod", "healthcheck.start_period", As::Time),
    ("Healthcheck.StartInterval", "healthcheck.start_interval", As::Time),
    ("Healthcheck.Retries", "healthcheck.retries", As::Set),
    ("DNSConfig.Nameservers", "dns", As::Set),
    ("DNSConfig.Search", "dns_search", As::Set),
    ("DNSConfig.Options", "dns_opt", As::Set),
    ("Sysctls", "sysctls", As::Set),
    ("CapabilityAdd", "cap_add", As::Set),
    ("CapabilityDrop", "cap_drop", As::Set),
    ("OomScoreAdj", "oom_score_adj", As::Set),
];

const UPDATE: &[Rule] = &[
    ("Parallelism", "parallelism", As::Given),
    ("Delay", "delay", As::Time),
    ("FailureAction", "failure_action", As::Set),
    ("Monitor", "monitor", As::Time),
    ("MaxFailureRatio", "max_failure_ratio", As::Set),
    ("Order", "order", As::Set),
];

const PORT: &[Rule] = &[
    ("Name", "name", As::Set),
    ("TargetPort", "target", As::Set),
    ("PublishedPort", "published", As::Set),
    ("Protocol", "protocol", As::Set),
    ("PublishMode", "mode", As::Set),
];

const MOUNT: &[Rule] = &[
    ("Type", "type", As::Set),
    ("Source", "source", As::Set),
    ("Target", "target", As::Set),
    ("ReadOnly", "read_only", As::Set),
    ("BindOptions.Propagation", "bind.propagation", As::Set),
    ("BindOptions.CreateMountpoint", "bind.create_host_path", As::Set),
    ("VolumeOptions.NoCopy", "volume.nocopy", As::Set),
    ("VolumeOptions.Subpath", "volume.subpath", As::Set),
    ("TmpfsOptions.SizeBytes", "tmpfs.size", As::Set),
    ("TmpfsOptions.Mode", "tmpfs.mode", As::Set),
];

const FILE: &[Rule] = &[
    ("File.Name", "target", As::Set),
    ("File.UID", "uid", As::Set),
    ("File.GID", "gid", As::Set),
    ("File.Mode", "mode", As::Given),
];

/// One service on its way from `spec` to `out`.
struct Service<'b, 's> {
    stack: &'b mut Builder<'s>,
    key: &'b str,
    out: Value,
}

/// The service `key` of a stack. What it refers to is added to the stack, and so are notes of what is left out.
pub(super) fn convert(stack: &mut Builder<'_>, key: &str, of: &Value) -> Value {
    let mut spec = of["Spec"].clone();
    let mut service = Service { stack, key, out: json!({}) };
    let mut container = take(&mut spec, "TaskTemplate.ContainerSpec");
    // A counter of restarts, and what Docker's client has found out about the image.
    for derived in
        ["Name", "TaskTemplate.ForceUpdate", "TaskTemplate.Runtime", "TaskTemplate.Placement.Platforms"]
    {
        take(&mut spec, derived);
    }
    service.mode(&mut spec);
    carry(&mut spec, &mut service.out, SERVICE);
    carry(&mut container, &mut service.out, CONTAINER);
    service.deployment(&mut spec);
    service.ports(&mut spec, items(&of["Endpoint"]["Ports"]));
    service.networks(&mut spec);
    service.process(&mut container);
    service.security(&mut container);
    service.mounts(&mut container);
    service.files(&mut container);
    service.leave(&spec, "");
    service.leave(&container, "ContainerSpec");
    service.out
}

impl Service<'_, '_> {
    fn note(&mut self, note: &str) {
        self.stack.note(format!("service {}: {note}", self.key));
    }

    fn leave(&mut self, rest: &Value, path: &str) {
        for field in left(rest, path) {
            self.note(&format!("{field} has no equivalent and is left out"));
        }
    }

    fn mode(&mut self, spec: &mut Value) {
        for (swarm, compose) in
            [("Global", "global"), ("ReplicatedJob", "replicated-job"), ("GlobalJob", "global-job")]
        {
            if spec["Mode"][swarm].is_object() {
                put(&mut self.out, "deploy.mode", compose);
            }
        }
        // In Compose all replicas of a job run at once.
        let job = &spec["Mode"]["ReplicatedJob"];
        if job["TotalCompletions"].is_null() || job["MaxConcurrent"] == job["TotalCompletions"] {
            carry(spec, &mut self.out, &[("Mode.ReplicatedJob.MaxConcurrent", "deploy.replicas", As::Given)]);
        }
    }

    fn deployment(&mut self, spec: &mut Value) {
        for (source, target) in
            [("UpdateConfig", "deploy.update_config"), ("RollbackConfig", "deploy.rollback_config")]
        {
            let mut from = take(spec, source);
            let mut to = Value::Null;
            carry(&mut from, &mut to, UPDATE);
            put_set(&mut self.out, target, to);
            self.leave(&from, source);
        }
        let preferences = take_items(spec, "TaskTemplate.Placement.Preferences");
        let spreads = preferences.iter().map(|one| json!({ "spread": one["Spread"]["SpreadDescriptor"] }));
        put_set(&mut self.out, "deploy.placement.preferences", spreads.collect::<Value>());
        let constraints = items(&self.out["deploy"]["placement"]["constraints"]).to_vec();
        for constraint in constraints.iter().map(text) {
            let compact = constraint.replace(' ', "").to_ascii_lowercase();
            if compact.starts_with("node.id==") {
                self.note(&format!(
                    "no node here matches the constraint {constraint:?}; use a node label instead"
                ));
            }
        }
        let mut resources = Vec::new();
        for mut one in take_items(spec, "TaskTemplate.Resources.Reservations.GenericResources") {
            if let counted @ Value::Object(_) = take(&mut one, "DiscreteResourceSpec") {
                resources.push(json!({ "discrete_resource_spec": { "kind": counted["Kind"], "value": counted["Value"] } }));
            }
            self.leave(&one, "GenericResources");
        }
        put_set(&mut self.out, "deploy.resources.reservations.generic_resources", resources);
    }

    /// `open`: the ports as they are published now.
    fn ports(&mut self, spec: &mut Value, open: &[Value]) {
        if take(spec, "EndpointSpec.Mode") == "dnsrr" {
            put(&mut self.out, "deploy.endpoint_mode", "dnsrr");
        }
        let mut ports = Vec::new();
        let wanted = take_items(spec, "EndpointSpec.Ports");
        let is_chosen = |one: &&Value| {
            !wanted.iter().any(|port| {
                port["PublishedPort"] == one["PublishedPort"] && port["Protocol"] == one["Protocol"]
            })
        };
        let mut chosen: Vec<&Value> = open.iter().filter(is_chosen).collect();
        for mut port in wanted {
            let mut to = Value::Null;
            // Clients know the number that Swarm chose.
            let is_same = |one: &&Value| {
                ["TargetPort", "Protocol", "PublishMode"].iter().all(|field| one[field] == port[field])
            };
            if let Some(place) = chosen.iter().position(is_same).filter(|_| is_empty(&port["PublishedPort"]))
            {
                put_set(&mut to, "published", chosen.remove(place)["PublishedPort"].clone());
            }
            carry(&mut port, &mut to, PORT);
            self.leave(&port, "EndpointSpec.Ports");
            ports.push(to);
        }
        put_set(&mut self.out, "ports", ports);
    }

    fn networks(&mut self, spec: &mut Value) {
        // Old clients put them beside the task's template.
        let old = take_items(spec, "Networks");
        let new = take_items(spec, "TaskTemplate.Networks");
        let attachments = if new.is_empty() { old } else { new };
        if attachments.is_empty() {
            self.note("it had no network, and will be on the stack's default network");
        }
        for mut attachment in attachments {
            let network = match self.stack.network(text(&take(&mut attachment, "Target"))) {
                Network::Key(key) => key,
                Network::Host => {
                    put(&mut self.out, "network_mode", "host");
                    continue;
                }
                Network::Bridge => {
                    self.note("tasks cannot join a node's network bridge here, so it is left out");
                    continue;
                }
            };
            let mut aliases = take_items(&mut attachment, "Aliases");
            aliases.retain(|alias| alias != self.key);
            let mut to = json!({});
            put_set(&mut to, "aliases", aliases);
            carry(&mut attachment, &mut to, &[("DriverOpts", "driver_opts", As::Set)]);
            self.leave(&attachment, "Networks");
            *entry(entry(&mut self.out, "networks"), &network) = to;
        }
    }

    fn process(&mut self, container: &mut Value) {
        // In Compose a name without a value would take the value of whoever deploys.
        let (set, unset): (Vec<_>, Vec<_>) =
            take_items(container, "Env").into_iter().partition(|one| text(one).contains('='));
        put_set(&mut self.out, "environment", set);
        for name in unset {
            self.note(&format!("the environment variable {name} has no value and is left out"));
        }
        let mut hosts = Vec::new();
        for line in take_items(container, "Hosts") {
            let mut words = text(&line).split_whitespace();
            let address = words.next().unwrap_or_default();
            hosts.extend(words.map(|name| format!("{name}:{address}")));
        }
        put_set(&mut self.out, "extra_hosts", hosts);
        for limit in take_items(container, "Ulimits") {
            let [soft, hard] = ["Soft", "Hard"].map(|bound| limit[bound].as_i64().unwrap_or(0));
            *entry(entry(&mut self.out, "ulimits"), text(&limit["Name"])) =
                json!({ "soft": soft, "hard": hard });
        }
    }

    fn security(&mut self, container: &mut Value) {
        // A field with a value, and the option that says the same.
        let known = [
            ("Isolation", json!("default"), None),
            ("Privileges.Seccomp.Mode", json!("default"), None),
            ("Privileges.AppArmor.Mode", json!("default"), None),
            ("Privileges.Seccomp.Mode", json!("unconfined"), Some("seccomp=unconfined")),
            ("Privileges.AppArmor.Mode", json!("disabled"), Some("apparmor=unconfined")),
            ("Privileges.NoNewPrivileges", json!(true), Some("no-new-privileges:true")),
        ];
        let mut options = Vec::new();
        for (path, value, option) in known {
            if path.split('.').fold(&*container, |value, key| &value[key]) == &value {
                take(container, path);
                options.extend(option);
            }
        }
        put_set(&mut self.out, "security_opt", options);
    }

    fn mounts(&mut self, container: &mut Value) {
        let mut mounts = Vec::new();
        for mut mount in take_items(container, "Mounts") {
            if !["volume", "bind", "tmpfs"].contains(&text(&mount["Type"])) {
                self.note(&format!(
                    "the mount of type {} at {} has no equivalent and is left out",
                    mount["Type"], mount["Target"]
                ));
                continue;
            }
            let mut to = Value::Null;
            carry(&mut mount, &mut to, MOUNT);
            // It has an effect on macOS only.
            take(&mut mount, "Consistency");
            if to["type"] == "volume" && !is_empty(&to["source"]) {
                let key = self.stack.volume(text(&to["source"]), &mut mount);
                put(&mut to, "source", key);
            }
            self.leave(&mount, "Mounts");
            mounts.push(to);
        }
        put_set(&mut self.out, "volumes", mounts);
    }

    fn files(&mut self, container: &mut Value) {
        for (kind, list) in [("Secret", "secrets"), ("Config", "configs")] {
            let mut files = Vec::new();
            for mut file in take_items(container, &format!("{kind}s")) {
                let name = take(&mut file, &format!("{kind}Name"));
                if !file["File"].is_object() {
                    self.note(&format!("{name} is not mounted as a file and is left out"));
                    continue;
                }
                let source = if kind == "Secret" {
                    self.stack.secret(text(&name))
                } else {
                    self.stack.config(text(&name))
                };
                let mut to = json!({ "source": source });
                carry(&mut file, &mut to, FILE);
                if let Some(fields) = to.as_object_mut() {
                    let defaults = json!({ "uid": "0", "gid": "0", "mode": 0o444 });
                    fields.retain(|key, value| defaults[key] != *value);
                }
                files.push(to);
            }
            put_set(&mut self.out, list, files);
        }
    }
}
