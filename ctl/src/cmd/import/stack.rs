//! Groups a Swarm's services into stacks, each with the networks, volumes, secrets and configs that it uses.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use serde_json::{Value, json};

use super::docker::Swarm;
use super::fields::{As, NAMESPACE, Rule, carry, entry, items, left, put, put_set, take, take_items, text};

/// The stack for services that were created one by one.
const LOOSE: &str = "swarm";
/// Longer keys are cut: they become file names.
const MAX_KEY_LEN: usize = 120;

const NETWORK: &[Rule] = &[
    ("Driver", "driver", As::Set),
    ("Options", "driver_opts", As::Set),
    ("Attachable", "attachable", As::Set),
    ("Internal", "internal", As::Set),
    ("EnableIPv6", "enable_ipv6", As::Set),
    ("Labels", "labels", As::Labels),
];
/// Fields of a network that describe its state, not what was asked for.
const NETWORK_STATE: [&str; 9] =
    ["Name", "Id", "Created", "Scope", "EnableIPv4", "Containers", "Peers", "Services", "Status"];

const VOLUME: &[Rule] = &[
    ("VolumeOptions.DriverConfig.Name", "driver", As::Set),
    ("VolumeOptions.DriverConfig.Options", "driver_opts", As::Set),
    ("VolumeOptions.Labels", "labels", As::Labels),
];

/// Where the contents of configs go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Configs {
    /// Into the document, which then also names its stack.
    Inline,
    /// Into files beside it; its directory names the stack. `docker stack deploy` reads only this form.
    Files,
}

/// What a service is attached to.
#[derive(Debug)]
pub(super) enum Network {
    /// A network of the file.
    Key(String),
    Host,
    /// Docker's default bridge on each node.
    Bridge,
}

/// One stack's files.
#[derive(Debug, Default)]
pub(super) struct Stack {
    /// Fit to be a file name.
    pub(super) name: String,
    pub(super) file: Value,
    /// Contents by file name.
    pub(super) configs: BTreeMap<String, Vec<u8>>,
    /// What differs, or is left to do.
    pub(super) notes: BTreeSet<String>,
}

/// A stack while its services are converted.
#[derive(Debug)]
pub(super) struct Builder<'s> {
    swarm: &'s Swarm,
    namespace: &'s str,
    configs: Configs,
    /// The key of each object, by section and name in the Swarm.
    keys: BTreeMap<(&'static str, String), String>,
    stack: Stack,
}

/// `name` reduced to the characters of a Compose key, and numbered if `is_taken`.
fn unique(name: &str, is_taken: impl Fn(&str) -> bool) -> String {
    let plain = |c: char| if c.is_ascii_alphanumeric() || "-._".contains(c) { c } else { '-' };
    let plain: String = name.chars().take(MAX_KEY_LEN).map(plain).collect();
    let plain =
        Some(plain.trim_start_matches(['-', '.'])).filter(|plain| !plain.is_empty()).unwrap_or("unnamed");
    let mut candidates =
        std::iter::once(plain.to_owned()).chain((2_u64..).map(|number| format!("{plain}-{number}")));
    candidates.find(|key| !is_taken(key)).unwrap_or_default()
}

fn named<'v>(objects: &'v [Value], name: &str) -> Option<&'v Value> {
    objects.iter().map(|object| &object["Spec"]).find(|spec| spec["Name"] == name)
}

/// All stacks, by name.
pub(super) fn all(swarm: &Swarm, configs: Configs) -> Vec<Stack> {
    let mut groups: BTreeMap<&str, Vec<&Value>> = BTreeMap::new();
    for service in &swarm.services {
        groups.entry(text(&service["Spec"]["Labels"][NAMESPACE])).or_default().push(service);
    }
    let mut stacks: Vec<Stack> = Vec::new();
    // Backwards, so that the services without a stack get the name that is left.
    for (namespace, mut services) in groups.into_iter().rev() {
        let wished = if namespace.is_empty() {
            LOOSE.to_owned()
        } else {
            namespace.to_ascii_lowercase().replace('.', "-")
        };
        let name = unique(&wished, |name| stacks.iter().any(|stack| stack.name == name));
        let stack = Stack { name, file: json!({ "services": {} }), ..Stack::default() };
        let mut builder = Builder { swarm, namespace, configs, keys: BTreeMap::new(), stack };
        if namespace.is_empty() {
            builder.note("this stack has the services that belonged to none".to_owned());
        } else if builder.stack.name != namespace {
            builder.note(format!("this stack was called {namespace:?}"));
        }
        if configs == Configs::Inline {
            put(&mut builder.stack.file, "name", builder.stack.name.clone());
        }
        services.sort_by_key(|service| text(&service["Spec"]["Name"]));
        services.into_iter().for_each(|service| builder.service(service));
        stacks.push(builder.stack);
    }
    stacks.sort_by(|one, other| one.name.cmp(&other.name));
    stacks
}

impl Builder<'_> {
    pub(super) fn note(&mut self, note: String) {
        self.stack.notes.insert(note);
    }

    /// The key of an object in a section: its name, without the stack's prefix. A new one is defined by `define`.
    fn declare(
        &mut self,
        section: &'static str,
        name: &str,
        define: impl FnOnce(&mut Self, &str) -> Value,
    ) -> String {
        if let Some(key) = self.keys.get(&(section, name.to_owned())) {
            return key.clone();
        }
        let short = name.strip_prefix(&format!("{}_", self.namespace)).unwrap_or(name);
        let key = unique(short, |key| self.stack.file[section].get(key).is_some());
        self.keys.insert((section, name.to_owned()), key.clone());
        let definition = define(self, &key);
        *entry(entry(&mut self.stack.file, section), &key) = definition;
        key
    }

    /// A definition that keeps the object's name, if its key would give it another.
    fn keeping(&self, name: &str, key: &str) -> Value {
        if name == format!("{}_{key}", self.stack.name) { json!({}) } else { json!({ "name": name }) }
    }

    fn service(&mut self, service: &Value) {
        let name = text(&service["Spec"]["Name"]);
        if !service["Spec"]["TaskTemplate"]["ContainerSpec"].is_object() {
            return self.note(format!("service {name} runs no container and is left out"));
        }
        self.declare("services", name, |this, key| super::service::convert(this, key, service));
    }

    pub(super) fn network(&mut self, id: &str) -> Network {
        let found = self.swarm.networks.iter().find(|network| network["Id"] == id || network["Name"] == id);
        let mut network = found.cloned().unwrap_or_else(|| json!({ "Name": id }));
        let name = text(&network["Name"]).to_owned();
        match name.as_str() {
            "host" => return Network::Host,
            "bridge" => return Network::Bridge,
            _ => {}
        }
        Network::Key(self.declare("networks", &name, |this, key| {
            if this.namespace.is_empty() || network["Labels"][NAMESPACE] != this.namespace {
                this.note(format!("network {name} is external; create it first:  {}", creation(&network)));
                return json!({ "name": name, "external": true });
            }
            let mut to = this.keeping(&name, key);
            NETWORK_STATE.iter().for_each(|field| _ = take(&mut network, field));
            if let Some(options) = network.get_mut("Options").and_then(Value::as_object_mut) {
                options.retain(|option, _| is_chosen(option));
            }
            if network["IPAM"]["Driver"] == "default" {
                take(&mut network, "IPAM.Driver");
            }
            carry(&mut network, &mut to, NETWORK);
            let mut subnets = Vec::new();
            let mut rest = Vec::new();
            for mut range in take_items(&mut network, "IPAM.Config") {
                // Swarm fills in a gateway, which an overlay network does not use.
                take(&mut range, "Gateway");
                subnets.push(json!({ "subnet": take(&mut range, "Subnet") }));
                rest.extend(left(&range, "IPAM.Config"));
            }
            put_set(&mut to, "ipam.config", subnets);
            for field in left(&network, "").into_iter().chain(rest) {
                this.note(format!("network {name}: {field} has no equivalent and is left out"));
            }
            to
        }))
    }

    /// The key of a volume, whose settings are taken out of a mount.
    pub(super) fn volume(&mut self, name: &str, mount: &mut Value) -> String {
        let mut settings = json!({});
        carry(mount, &mut settings, VOLUME);
        self.declare("volumes", name, |this, key| {
            this.note(format!("volume {name}: its data is not copied"));
            put_set(&mut settings, "name", take(&mut this.keeping(name, key), "name"));
            settings
        })
    }

    /// The key of a secret.
    pub(super) fn secret(&mut self, name: &str) -> String {
        self.declare("secrets", name, |this, _| {
            this.note(format!(
                "Swarm does not reveal secret {name}; create it first:  ctl secret create {} FILE",
                word(name)
            ));
            let spec = named(&this.swarm.secrets, name).unwrap_or(&Value::Null);
            for field in ["Driver", "Templating"].into_iter().flat_map(|field| left(&spec[field], field)) {
                this.note(format!("secret {name}: {field} has no equivalent and is left out"));
            }
            json!({ "name": name, "external": true })
        })
    }

    /// The key of a config. Each stack gets its own copy.
    pub(super) fn config(&mut self, name: &str) -> String {
        self.declare("configs", name, |this, key| {
            let mut spec = named(&this.swarm.configs, name).cloned().unwrap_or_default();
            let data = spec["Data"]
                .as_str()
                .and_then(|data| base64::engine::general_purpose::STANDARD.decode(data).ok());
            let mut to = match (data.map(String::from_utf8), this.configs) {
                (Some(Ok(content)), Configs::Inline) => json!({ "content": content }),
                (Some(data), Configs::Files) => {
                    this.stack
                        .configs
                        .insert(key.to_owned(), data.map_or_else(|raw| raw.into_bytes(), String::into_bytes));
                    json!({ "file": format!("./configs/{key}") })
                }
                (data, _) => {
                    let why = if data.is_some() {
                        "is not text, which only --dir can write"
                    } else {
                        "could not be read"
                    };
                    this.note(format!("config {name} {why}; it is marked external"));
                    return json!({ "name": name, "external": true });
                }
            };
            carry(
                &mut spec,
                &mut to,
                &[("Labels", "labels", As::Labels), ("Templating.Name", "template_driver", As::Set)],
            );
            to
        })
    }
}

/// Whether somebody chose this option of a network; Swarm allocates the VXLAN IDs.
fn is_chosen(option: &str) -> bool {
    option != "com.docker.network.driver.overlay.vxlanid_list"
}

/// Text as one word of a shell.
fn word(text: &str) -> String {
    let is_plain = !text.is_empty()
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._/=:".contains(&byte));
    if is_plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// ` FLAG KEY=VALUE` for each entry of a mapping.
fn flags(flag: &str, mapping: &Value) -> String {
    let pairs =
        mapping.as_object().into_iter().flatten().filter(|(key, _)| is_chosen(key) && *key != NAMESPACE);
    pairs.map(|(key, value)| format!(" {flag} {}", word(&format!("{key}={}", text(value))))).collect()
}

/// The command that creates such a network.
fn creation(network: &Value) -> String {
    let mut line =
        format!("ctl network create --driver {}", word(network["Driver"].as_str().unwrap_or("overlay")));
    for (field, flag) in
        [("Attachable", " --attachable"), ("Internal", " --internal"), ("EnableIPv6", " --ipv6")]
    {
        line.push_str(if network[field] == true { flag } else { "" });
    }
    line.extend(
        items(&network["IPAM"]["Config"])
            .iter()
            .map(|range| format!(" --subnet {}", word(text(&range["Subnet"])))),
    );
    format!(
        "{line}{}{} {}",
        flags("--opt", &network["Options"]),
        flags("--label", &network["Labels"]),
        word(text(&network["Name"]))
    )
}

/// Notes of what belongs in no stack file: the labels of nodes, and what no service uses.
pub(super) fn outside(swarm: &Swarm) -> Vec<String> {
    let mut notes = Vec::new();
    let templates = || swarm.services.iter().map(|service| &service["Spec"]["TaskTemplate"]);
    for (kind, objects) in [("Secret", &swarm.secrets), ("Config", &swarm.configs)] {
        let files = templates().flat_map(|template| items(&template["ContainerSpec"][format!("{kind}s")]));
        let used: BTreeSet<&str> = files.map(|file| text(&file[format!("{kind}Name")])).collect();
        let unused =
            objects.iter().map(|object| text(&object["Spec"]["Name"])).filter(|name| !used.contains(name));
        notes.extend(
            unused
                .map(|name| format!("{} {name} is used by no service and is left out", kind.to_lowercase())),
        );
    }
    let lists = templates().chain(swarm.services.iter().map(|service| &service["Spec"]));
    let used: BTreeSet<&str> =
        lists.flat_map(|spec| items(&spec["Networks"])).map(|one| text(&one["Target"])).collect();
    for network in
        swarm.networks.iter().filter(|network| network["Scope"] == "swarm" && network["Ingress"] != true)
    {
        if !used.contains(text(&network["Id"])) {
            notes.push(format!(
                "network {} is used by no service; to create it:  {}",
                text(&network["Name"]),
                creation(network)
            ));
        }
    }
    for node in &swarm.nodes {
        let name = text(&node["Description"]["Hostname"]);
        let labels = flags("--label-add", &node["Spec"]["Labels"]);
        if !labels.is_empty() {
            notes.push(format!(
                "node {name} has labels; to set them:  ctl node update{labels} {}",
                word(&name.to_lowercase())
            ));
        }
    }
    notes
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service() -> Value {
        json!({ "Spec": {
            "Name": "a_web", "Labels": { NAMESPACE: "a" }, "Mode": { "ReplicatedJob": { "MaxConcurrent": 1, "TotalCompletions": 3 } },
            "UpdateConfig": { "Parallelism": 0 }, "EndpointSpec": { "Ports": [{ "TargetPort": 80 }] }, "Novel": { "Field": 7 },
            "TaskTemplate": { "Networks": [{ "Target": "n" }], "Resources": { "Limits": { "NanoCPUs": 10_000_000_000_u64 } },
                "ContainerSpec": {
                    "Image": "web", "Env": ["A=$b", "C"], "Ulimits": [{ "Name": "nofile" }], "Hosts": ["::1 a b"],
                    "Mounts": [{ "Type": "volume", "Source": "a_data" }, { "Type": "volume", "Source": "data" }],
                    "Configs": [{ "ConfigName": "../c", "File": { "Name": "/c" } }] } } } })
    }

    fn swarm(service: Value) -> Swarm {
        let network = json!({ "Id": "n", "Name": "a_n", "Labels": { NAMESPACE: "a" } });
        let config = json!({ "Spec": { "Name": "../c", "Data": "/w==" } });
        Swarm { services: vec![service], networks: vec![network], configs: vec![config], ..Swarm::default() }
    }

    #[test]
    fn names_stay_apart_and_unknown_fields_are_named() {
        let stack = all(&swarm(service()), Configs::Files).remove(0);
        assert_eq!(stack.file["volumes"], json!({ "data": {}, "data-2": { "name": "data" } }));
        assert_eq!(stack.configs, [("c".to_owned(), vec![0xff])].into());
        assert_eq!(stack.file["services"]["web"]["deploy"]["resources"]["limits"]["cpus"], "10");
        for said in ["Novel.Field (7)", "MaxConcurrent (1)", "\"C\" has no value"] {
            assert!(stack.notes.iter().any(|note| note.contains(said)), "{said}: {:?}", stack.notes);
        }
    }

    #[test]
    fn any_value_in_any_place_is_survived() {
        fn places(value: &Value, at: &str) -> Vec<String> {
            let fields = value.as_object().into_iter().flatten().map(|(key, value)| (key.clone(), value));
            let below =
                fields.chain(items(value).iter().enumerate().map(|(place, item)| (place.to_string(), item)));
            below
                .flat_map(|(key, value)| places(value, &format!("{at}/{key}")))
                .chain([at.to_owned()])
                .collect()
        }
        for place in places(&service(), "") {
            for odd in [json!(null), json!(-1), json!(u64::MAX), json!(".."), json!([[]]), json!({ "": 1 })] {
                let mut service = service();
                *service.pointer_mut(&place).expect("it was found there") = odd;
                let swarm = swarm(service);
                outside(&swarm);
                for stack in all(&swarm, Configs::Files) {
                    assert!(!stack.name.is_empty() && !stack.name.contains(['.', '/']), "{place}");
                    assert!(crate::cmd::import::yaml::document(&stack.file).starts_with("services:"));
                }
            }
        }
    }
}
