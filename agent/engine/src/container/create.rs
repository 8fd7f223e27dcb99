//! Making a container: everything is checked before anything exists, and the
//! record is written before anything of it exists on the host.

use std::sync::Arc;

use agent_base::now_ms;

use super::context::Context;
use super::event::Announcer;
use super::health::Healthcheck;
use super::isolation::{NetworkMode, OnHost};
use super::life::{Event, Life};
use super::mounting::Mounter;
use super::plug::Networking;
use super::ports::Ports;
use super::record::{Entry, MountedImage, Record, short};
use super::registry::Registry;
use super::remove::Teardown;
use super::{
    ContainerConfig, ContainerEventKind, MEMORY_MINIMUM, files, fleeting, identity, propagation, restart,
    sharing, signal, spec, user,
};
use crate::blocking::blocking;
use crate::host::Host;
use crate::image::{Admitted, Hold, Image, Images, Platform, Reference};
use crate::keeper::Keeper;
use crate::records::{Durability, MAX_VALUE};
use crate::snapshot::Snapshots;
use crate::{EngineConfig, EngineError};

/// What a record may still grow by, in bytes: times, an exit, an error.
const LATER: usize = 8 * 1024;

/// Bytes of an image's labels that are taken over, so that a record has room for what else it says.
const IMAGE_LABELS: usize = 32 * 1024;

/// Makes containers.
#[derive(Debug)]
pub(crate) struct Creator {
    config: Arc<EngineConfig>,
    host: Arc<Host>,
    keeper: Arc<Keeper>,
    images: Images,
    snapshots: Snapshots,
    registry: Arc<Registry>,
    announcer: Arc<Announcer>,
    ports: Arc<Ports>,
    networking: Arc<Networking>,
    mounter: Arc<Mounter>,
    teardown: Arc<Teardown>,
}

impl Creator {
    pub(crate) fn new(
        context: &Context,
        announcer: &Arc<Announcer>,
        ports: &Arc<Ports>,
        networking: &Arc<Networking>,
        mounter: &Arc<Mounter>,
        teardown: &Arc<Teardown>,
    ) -> Arc<Self> {
        Arc::new(Self {
            config: Arc::clone(&context.config),
            host: Arc::clone(&context.host),
            keeper: Arc::clone(&context.keeper),
            images: context.images.clone(),
            snapshots: context.snapshots.clone(),
            registry: Arc::clone(&context.registry),
            announcer: Arc::clone(announcer),
            ports: Arc::clone(ports),
            networking: Arc::clone(networking),
            mounter: Arc::clone(mounter),
            teardown: Arc::clone(teardown),
        })
    }

    pub(crate) async fn create(&self, config: ContainerConfig) -> Result<String, EngineError> {
        self.create_of(config, None).await
    }

    /// As [`Creator::create`], of an image that no name leads to, and with others of that kind mounted.
    pub(crate) async fn create_of(
        &self,
        mut config: ContainerConfig,
        given: Option<(Image, Vec<MountedImage>)>,
    ) -> Result<String, EngineError> {
        if config.task.is_none() {
            for port in &mut config.ports {
                port.address = port.address.or(self.config.publish_address);
            }
        }
        check(&config)?;
        self.host.fit(&mut config);
        propagation::settle(&mut config);
        if self.config.is_desktop {
            super::shared_folder::settle(&mut config);
        }
        config.isolation.settle(self.config.no_new_privileges);
        config.isolation.check(&config)?;
        self.host.check(&config)?;
        check_platform_early(&config)?;
        let admitted = if given.is_none() {
            Box::pin(super::trust::admit(&self.images, &config)).await?
        } else {
            Admitted::default()
        };
        // Until the container is known by its record, what it is made of is in nobody's use.
        let mut staying = self.images.stay().await;
        let hold = self.images.hold();
        let (mut image, known) = match given {
            Some(given) => given,
            None => (self.image_to_run(&config.image).await?, Vec::new()),
        };
        admitted.check(&image)?;
        if !image.unpacked || config.platform.as_ref().is_some_and(|asked| *asked != Platform::host()) {
            // Unpacking takes too long for collections to wait for it.
            drop(staying);
            image = self.foreign_variant(image, &mut config, &hold).await?;
            staying = self.images.stay().await;
        }
        let image_digest = image.manifest_digest.clone();
        // Free ports that are chosen for it are nobody else's choice before its record says so.
        let is_to_choose =
            config.isolation.publish_all || config.ports.iter().any(|port| port.published == 0);
        let choice = if is_to_choose { Some(self.ports.choosing.lock().await) } else { None };
        let record = self.prepare_record(config, image, known).await?;
        check_size(&record)?;
        super::logging::policy(&record)?;
        let entry = self.registry.reserve(record)?;
        drop(choice);
        self.images.touch(&image_digest);
        drop((staying, hold));
        let _work = entry.work.lock().await;
        if entry.live().record.life.removed {
            // Recovery came first, and took it for one whose maker is gone.
            return Err(EngineError::Keeper(
                "it was lost while the container was being created; try again".to_owned(),
            ));
        }
        match self.make(&entry).await {
            Ok(()) => {
                self.announcer.tell(&entry, ContainerEventKind::Created);
                Ok(entry.id.clone())
            }
            Err(error) => {
                if let Err(left) = self.teardown.erase(&entry, false).await {
                    tracing::warn!(container = entry.id, %left, "cannot clean up after a failed create; the agent retries when it restarts");
                }
                Err(error)
            }
        }
    }

    /// The image of that name or id.
    async fn image_to_run(&self, text: &str) -> Result<Image, EngineError> {
        let reference: Reference =
            text.parse().map_err(|error| EngineError::invalid("image", format!("{error}")))?;
        match self.images.get(&reference).await? {
            Some(image) => Ok(image),
            None => {
                self.images.get_found(text).await?.ok_or_else(|| EngineError::NoSuchImage(text.to_owned()))
            }
        }
    }

    /// The variant for the platform that is asked for, or else the one that is here. One that is missing counts as a
    /// missing image, so that clients pull it.
    async fn foreign_variant(
        &self,
        image: Image,
        config: &mut ContainerConfig,
        hold: &Hold,
    ) -> Result<Image, EngineError> {
        let platform = config.platform.get_or_insert_with(|| image.config.platform()).clone();
        check_platform_early(config)?;
        let variant = self.images.variant_for(image, &platform, hold).await?;
        variant.ok_or_else(|| EngineError::NoSuchImage(format!("{} ({platform})", config.image)))
    }

    async fn prepare_record(
        &self,
        mut config: ContainerConfig,
        image: Image,
        known: Vec<MountedImage>,
    ) -> Result<Record, EngineError> {
        self.networking.networks.await_known(&config.networks).await;
        self.networking.resolve_networks(&mut config)?;
        self.ports.publish_exposed(&mut config, &image)?;
        let modes = &mut config.isolation.namespaces;
        // As in Docker, a container that shares a network goes by the hostname that is used there.
        let shared_hostname = match &modes.network {
            network if modes.uts_host || *network == NetworkMode::Host => {
                Some(rustix::system::uname().nodename().to_string_lossy().into_owned())
            }
            NetworkMode::Container(other) => {
                Some(self.registry.resolve(other)?.live().record.hostname.clone())
            }
            _ => None,
        };
        if let NetworkMode::Container(other) = &mut modes.network {
            // Its name may be another's by the time of a start.
            let found = self.registry.resolve(other)?.id.clone();
            *other = found;
        }
        config.raw_sockets = config.raw_sockets && self.ports.allows_raw_sockets(&config).await;
        sharing::resolve_sharing(&self.registry, &mut config)?;
        take_from_image(&mut config, &image)?;
        config.log.get_or_insert_default();
        self.mounter.resolve_mounts(&mut config, &image)?;
        let mounted = self.mounter.mounted_images(&config, known).await?;
        self.mounter.check_device_names(&config).await?;
        let command = command(&config, &image)?;
        let identity = self.identity(&config, &image).await?;
        let working_dir = working_dir(&config, &image)?;
        // What the caller gave was checked; what an image says and nobody knows is the default, as in Docker.
        let given = signal::parse(&config.isolation.stop_signal);
        let stop_signal = given.or_else(|| signal::parse(&image.config.stop_signal)).unwrap_or(15);
        let env = spec::merge_environment(&[&image.config.env, &config.env]);
        let id = self.networking.new_id(&config)?;
        let hostname = match config.hostname.as_str() {
            "" => shared_hostname.unwrap_or_else(|| short(&id)),
            given => given.to_owned(),
        };
        Ok(Record {
            name: config.name.clone().unwrap_or_else(|| short(&id)),
            id,
            life: Life::default(),
            image_digest: image.manifest_digest.to_string(),
            layers: image.layers,
            mounted,
            command,
            env,
            working_dir,
            hostname,
            identity,
            stop_signal,
            range: 0,
            // Who sees the host's processes may touch none of them, those of other containers included.
            large_ids: self.keeper.takes_large_ids() && !config.isolation.namespaces.pid_host,
            project: None,
            created_at_ms: now_ms(),
            health: None,
            noted: false,
            config,
        })
    }

    /// Who runs its program: as the caller says, or else the image.
    async fn identity(&self, config: &ContainerConfig, image: &Image) -> Result<user::Identity, EngineError> {
        let wanted_user = if config.user.is_empty() { &image.config.user } else { &config.user };
        let layers = self.snapshots.lower_dirs(&image.layers);
        let wanted = wanted_user.clone();
        let groups = config.isolation.groups.clone();
        blocking(move || {
            let mut identity = user::look_up(&layers, &wanted)?;
            user::add_groups(&layers, &mut identity, &groups)?;
            Ok(identity)
        })
        .await
    }

    async fn make(&self, entry: &Entry) -> Result<(), EngineError> {
        let record = entry.live().record.clone();
        // Losing this one loses nothing: what it announces is then found to be an orphan. Volumes are not.
        let noted = record.is_fleeting() && record.config.mounts.is_empty();
        if !noted {
            self.registry.put(&record, Durability::Volatile).await?;
        }
        self.mounter.make_volumes(&record).await?;
        let mounts = self.snapshots.prepare(&record.id, &record.layers, record.ids()).await?;
        if let (Some(project), Some(bytes)) = (record.project, record.config.isolation.resources.root_bytes) {
            self.snapshots.limit(&record.id, project, bytes).await?;
        }
        let dir = self.config.container_dir(&record.id);
        files::make_dir(&dir)?;
        self.registry.note(entry, Event::Made);
        let record = entry.change(|live| {
            live.record.noted = noted;
            live.mounts = Some(mounts);
        });
        let durability = if record.is_fleeting() || record.config.is_build_step {
            Durability::Volatile
        } else {
            Durability::Synced
        };
        if record.is_fleeting() {
            fleeting::note(&dir, &record)?;
        }
        self.registry.put(&record, durability).await
    }
}

/// What is asked for, over what the image says; only what is checked at all is kept.
fn health(asked: Option<Healthcheck>, image: &Image) -> Result<Option<Healthcheck>, EngineError> {
    let health = asked.unwrap_or_default().over(&image.config.healthcheck);
    health.validate()?;
    Ok(health.check().is_some().then_some(health))
}

pub(super) fn check(config: &ContainerConfig) -> Result<(), EngineError> {
    if let Some(name) = &config.name {
        identity::check_name(name)?;
    }
    check_restart(config)?;
    if let Some(bytes) = config.limits.memory_bytes
        && bytes < MEMORY_MINIMUM
    {
        let rule = format!(
            "{bytes} bytes is too little to start a container, at least {MEMORY_MINIMUM} (6 MiB) are needed"
        );
        return Err(EngineError::invalid("memory limit", rule));
    }
    if config.limits.pids == Some(0) || config.limits.nano_cpus == Some(0) {
        return Err(EngineError::invalid("limits", "a limit of 0 leaves nothing to run with"));
    }
    if config.hostname.len() > 63
        || !config.hostname.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
    {
        let rule = format!("{:?} is not one: at most 63 letters, digits, '-', '_' and '.'", config.hostname);
        return Err(EngineError::invalid("hostname", rule));
    }
    for entry in &config.env {
        if entry.is_empty() || entry.starts_with('=') {
            return Err(EngineError::invalid("env", format!("{entry:?} is neither NAME=value nor a name")));
        }
    }
    let mut texts = config.env.iter().chain(&config.command).chain(&config.entrypoint);
    if texts.any(|text| text.contains('\0')) {
        return Err(EngineError::invalid("command", "a NUL byte cannot be part of an argument or variable"));
    }
    for (index, port) in config.ports.iter().enumerate() {
        if port.target == 0 || port.published == 0 && config.task.is_some() {
            return Err(EngineError::invalid("ports", "a port must be between 1 and 65535"));
        }
        let has_all = |first: u16| port.count > 0 && first.checked_add(port.count - 1).is_some();
        if !has_all(port.published) || !has_all(port.target) {
            return Err(EngineError::invalid("ports", "a row of ports ends at 65535 at the latest"));
        }
        let ports = port.host_ports();
        let conflicts =
            |other: &super::PortMapping| other.published != 0 && other.host_ports().conflicts(&ports);
        if port.published != 0 && config.ports[..index].iter().any(conflicts) {
            return Err(EngineError::invalid("ports", format!("{ports} is published twice")));
        }
    }
    Ok(())
}

/// Refuses a container whose programs this host cannot run.
pub(super) fn check_platform(config: &ContainerConfig) -> Result<(), EngineError> {
    let Some(platform) = &config.platform else { return Ok(()) };
    let refuse = |why| EngineError::invalid("platform", format!("{} for {platform}: {why}", config.image));
    platform.check_runnable().map_err(refuse)
}

/// A container of another architecture can be created, to copy files out of it; not one that is only there to run.
fn check_platform_early(config: &ContainerConfig) -> Result<(), EngineError> {
    let is_other_system = config.platform.as_ref().is_some_and(|platform| platform.os != "linux");
    let must_run = config.task.is_some() || config.start_follows || config.is_build_step;
    if must_run || is_other_system { check_platform(config) } else { Ok(()) }
}

fn check_restart(config: &ContainerConfig) -> Result<(), EngineError> {
    if config.restart == restart::RestartPolicy::No {
        return Ok(());
    }
    let rule = if config.auto_remove {
        "a container that removes itself when it has exited cannot be started again: choose one of the two"
    } else if config.task.is_some() {
        "a service's tasks are replaced by the controller, not restarted by their host"
    } else {
        return Ok(());
    };
    Err(EngineError::invalid("restart", rule))
}

/// An image's health check and labels are its containers', too, whose own go over them.
fn take_from_image(config: &mut ContainerConfig, image: &Image) -> Result<(), EngineError> {
    config.health = health(config.health.take(), image)?;
    let labels = &image.config.labels;
    if labels.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>() <= IMAGE_LABELS {
        for (name, value) in labels {
            config.labels.entry(name.clone()).or_insert_with(|| value.clone());
        }
    }
    Ok(())
}

/// A record that cannot be written cannot be undone either, so it is refused before anything exists.
fn check_size(record: &Record) -> Result<(), EngineError> {
    let size = serde_json::to_vec(record).map_or(usize::MAX, |json| json.len());
    let most = MAX_VALUE - LATER;
    if size > most {
        let rule =
            format!("its arguments, variables and labels are too long: {size} bytes, at most {most} fit");
        return Err(EngineError::invalid("container", rule));
    }
    Ok(())
}

/// An entrypoint that is given drops the image's command, and an empty one means none, as in Docker.
fn command(config: &ContainerConfig, image: &Image) -> Result<Vec<String>, EngineError> {
    let replaces = !config.entrypoint.is_empty();
    let given: &[String] = if config.entrypoint == [""] { &[] } else { &config.entrypoint };
    let entrypoint = if replaces { given } else { &image.config.entrypoint };
    let arguments = if config.command.is_empty() && !replaces { &image.config.cmd } else { &config.command };
    let command: Vec<String> = entrypoint.iter().chain(arguments).cloned().collect();
    match command.first() {
        Some(program) if !program.is_empty() => Ok(command),
        _ => {
            Err(EngineError::invalid("command", format!("none is given and image {} has none", config.image)))
        }
    }
}

fn working_dir(config: &ContainerConfig, image: &Image) -> Result<String, EngineError> {
    let given = if config.working_dir.is_empty() { &image.config.working_dir } else { &config.working_dir };
    match given.as_str() {
        "" => Ok("/".to_owned()),
        path if path.starts_with('/') && !path.contains('\0') => Ok(path.to_owned()),
        path => Err(EngineError::invalid("working directory", format!("{path:?} is not an absolute path"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::container::{Limits, PortMapping, Protocol};

    fn image(entrypoint: &[&str], cmd: &[&str]) -> Image {
        let words = |list: &[&str]| list.iter().map(|word| (*word).to_owned()).collect();
        let config = crate::image::ImageConfig {
            entrypoint: words(entrypoint),
            cmd: words(cmd),
            ..crate::image::ImageConfig::default()
        };
        let digest: crate::content::Digest = format!("sha256:{}", "0".repeat(64)).parse().unwrap();
        Image {
            name: "a/b:1".parse().unwrap(),
            id: digest.clone(),
            unpacked: true,
            manifest_digest: digest.clone(),
            config_digest: digest,
            config,
            layers: Vec::new(),
            size: 0,
            created_at_ms: 0,
        }
    }

    fn merged(entrypoint: &str, command_line: &str, image: &Image) -> Result<String, String> {
        let words = |text: &str| text.split_ascii_whitespace().map(str::to_owned).collect();
        let config = ContainerConfig {
            entrypoint: if entrypoint == "none" { vec![String::new()] } else { words(entrypoint) },
            command: words(command_line),
            ..ContainerConfig::default()
        };
        command(&config, image).map(|command| command.join(" ")).map_err(|error| error.to_string())
    }

    #[test]
    fn command_and_entrypoint_merge_as_in_docker() {
        let image = image(&["/entry"], &["one", "two"]);
        assert_eq!(merged("", "", &image).unwrap(), "/entry one two");
        assert_eq!(merged("", "three", &image).unwrap(), "/entry three");
        assert_eq!(merged("/other", "", &image).unwrap(), "/other");
        assert_eq!(merged("/other", "x", &image).unwrap(), "/other x");
        assert_eq!(merged("none", "x y", &image).unwrap(), "x y");
        assert!(merged("none", "", &image).is_err());
        assert!(merged("", "", &self::image(&[], &[])).is_err());
    }

    #[test]
    fn bad_input_names_the_field_and_the_number() {
        let limits = Limits { memory_bytes: Some(1_000_000), ..Limits::default() };
        let config = ContainerConfig { limits, ..ContainerConfig::default() };
        let text = check(&config).unwrap_err().to_string();
        assert!(text.contains("1000000") && text.contains("6291456"), "{text}");
        let port = PortMapping::new(Protocol::Tcp, 80, 80);
        assert!(check(&ContainerConfig { ports: vec![port, port], ..ContainerConfig::default() }).is_err());
        assert!(check(&ContainerConfig { env: vec!["=x".into()], ..ContainerConfig::default() }).is_err());
        assert!(check(&ContainerConfig { hostname: "a b".into(), ..ContainerConfig::default() }).is_err());
        assert!(check(&ContainerConfig::default()).is_ok());
    }
}
