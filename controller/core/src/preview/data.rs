//! Which volumes of another stack a preview's new volumes are cloned from.

use std::collections::BTreeMap;
use std::sync::Arc;

use container_spec::mount::cluster::Options;
use container_spec::mount::{Kind, Storage};
use container_spec::preview::PREVIEW_LABEL;
use container_spec::task::{SLOT_LABEL, STACK_LABEL};

use crate::command::{Command, VolumeChange};
use crate::object::DataLocation;
use crate::object::volume::{Origin, Pending, Volume};
use crate::refusal::Refusal;
use crate::spec::ServiceSpec;
use crate::state::State;
use crate::time::Timestamp;
use crate::volume::{self, Source};

/// A new volume that starts as a copy of another, on the same node.
#[derive(Clone, Debug)]
pub struct VolumeClone {
    /// The other stack's volume.
    pub source: Arc<Volume>,
    /// The record of the new one.
    pub volume: DataLocation,
    /// The backup of `source` that it is restored from. With `None` it is a copy of the present data.
    pub backup: Option<Origin>,
    pub(crate) labels: BTreeMap<String, String>,
}

impl VolumeClone {
    /// The commands that create it.
    #[must_use]
    pub fn commands(&self, at: Timestamp) -> Vec<Command> {
        let present = || Origin::Volume { name: self.source.name.clone(), snapshot: String::new() };
        let create = self.source.node().map(|node| VolumeChange::Create {
            name: self.volume.name.clone(),
            node,
            labels: self.labels.clone(),
            options: Options { size: self.source.options.size, ..Options::default() },
            pending: Pending::Create(Some(self.backup.clone().unwrap_or_else(present))),
        });
        let create = create.map(|change| Command::ChangeVolume { change: Box::new(change), at });
        create.into_iter().chain([Command::LocateVolumes { volumes: vec![self.volume.clone()] }]).collect()
    }
}

/// The stack that `--data-from NAME` means for previews of `of`: `OF-NAME`, or else `NAME`.
///
/// # Errors
/// When neither exists.
pub fn source_stack(state: &State, of: &str, name: &str) -> Result<String, Refusal> {
    let found =
        [format!("{of}-{name}"), name.to_owned()].into_iter().find(|name| state.stack(name).is_some());
    found.ok_or_else(|| Refusal::NotFound {
        object: format!("stack {name:.64} or {of}-{name:.64} to clone data from"),
    })
}

/// Pairs the volumes of a preview's services with those of the stack `from`.
#[derive(Debug)]
pub struct Cloner<'a> {
    /// The cluster now.
    pub state: &'a State,
    /// The preview's stack.
    pub stack: &'a str,
    /// The stack that has the data.
    pub from: &'a str,
}

impl Cloner<'_> {
    /// The clones for the volumes of a service that do not exist yet, and a warning for each that gets none.
    ///
    /// # Errors
    /// When a source cannot be read now. An empty volume would pass for its clone from then on.
    pub fn plan(&self, spec: &ServiceSpec) -> Result<(Vec<VolumeClone>, Vec<String>), Refusal> {
        let mut clones = Vec::new();
        let mut warnings = Vec::new();
        let twin = self
            .state
            .service_by_name(&spec.name.replacen(self.stack, self.from, 1))
            .filter(|twin| twin.spec.stack() == self.from);
        let twin = twin.map(|twin| &twin.spec);
        for own in volume::sources(&spec.name, &spec.options, 1)
            .filter(|own| own.mount.kind == Kind::Volume && self.is_new(&own.name))
        {
            if spec.container.files.iter().any(|file| file.is_archive && file.target == own.mount.target) {
                warnings.push(format!(
                    "volume {}: not cloned, because it starts with the project's files",
                    own.name
                ));
            } else if let Some(source) = self.source_of(twin, &own)? {
                let volume = DataLocation { name: own.name, ..source.location(self.stack) };
                let labels = own.mount.volume.labels.clone();
                clones.push(VolumeClone { source, volume, backup: None, labels });
            } else {
                warnings.push(format!(
                    "volume {}: starts empty, because stack {} has no such volume on a node's disk",
                    own.name, self.from
                ));
            }
        }

        let has_anonymous_volumes = self.state.slot_locations(&spec.name, 1).next().is_some();
        if !has_anonymous_volumes && let Some(twin) = twin {
            for record in self.state.slot_locations(&twin.name, 1) {
                clones.extend(self.of_anonymous(spec, record)?);
            }
        }
        Ok((clones, warnings))
    }

    fn is_new(&self, name: &str) -> bool {
        self.state.location(self.stack, name).is_none() && self.state.volume(name).is_none()
    }

    /// What the same service mounts at the same target, or else the volume with the same key in the file.
    fn source_of(
        &self,
        twin: Option<&ServiceSpec>,
        own: &Source<'_>,
    ) -> Result<Option<Arc<Volume>>, Refusal> {
        let mut mounted = twin.into_iter().flat_map(|twin| volume::sources(&twin.name, &twin.options, 1));
        let name = match mounted.find(|theirs| theirs.mount.target == own.mount.target) {
            Some(theirs) if theirs.mount.kind != Kind::Volume || theirs.mount.storage() != Storage::Local => {
                return Ok(None);
            }
            Some(theirs) => theirs.name,
            None => own.name.replacen(self.stack, self.from, 1),
        };
        self.state.location(self.from, &name).map_or(Ok(None), |record| self.readable(record))
    }

    /// For a volume that an image declares. The node finds the clone by its label.
    pub(crate) fn of_anonymous(
        &self,
        spec: &ServiceSpec,
        record: &DataLocation,
    ) -> Result<Option<VolumeClone>, Refusal> {
        let Some(source) = self.readable(record)? else { return Ok(None) };
        let target = volume::anonymous_target(self.state, record)
            .filter(|_| !volume::is_covered(self.state, record, &spec.options));
        let suffix = record.name.rsplit('.').next().unwrap_or_default();
        Ok(target.map(|target| VolumeClone {
            volume: DataLocation {
                name: format!("{}.1.{suffix}", spec.name),
                slot: Some((spec.name.clone(), 1)),
                ..source.location(self.stack)
            },
            labels: [
                (PREVIEW_LABEL.to_owned(), "true".to_owned()),
                (STACK_LABEL.to_owned(), self.stack.to_owned()),
                (SLOT_LABEL.to_owned(), format!("{}.1:{target}", spec.name)),
            ]
            .into(),
            backup: None,
            source,
        }))
    }

    /// `None`: it has no data that its node could copy.
    fn readable(&self, record: &DataLocation) -> Result<Option<Arc<Volume>>, Refusal> {
        let known = self.state.volume(&record.name).filter(|known| known.is_meant_by(record));
        let is_up = record.nodes.keys().all(|id| self.state.node(id).is_some_and(|node| node.is_ready()));
        let why = match known {
            _ if record.is_new || record.nodes.len() != 1 => return Ok(None),
            Some(known) if !known.is_on_own_disk() => return Ok(None),
            _ if !is_up => format!("{} is down", record.place()),
            Some(known) if known.pending().is_none() && known.moving().is_none() => {
                return Ok(Some(Arc::clone(known)));
            }
            _ => "it is being created, moved or restored".to_owned(),
        };
        Err(Refusal::Volume {
            reason: format!("cannot clone volume {} now: {why}; try again later", record.name),
        })
    }
}
