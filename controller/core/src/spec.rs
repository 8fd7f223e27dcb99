//! What people ask for: the specification of a service, plain data until [`ServiceSpec::validate`] has passed it.

mod compose;
pub mod constraint;
pub mod container;
mod file;
pub mod image;
mod logging;
mod mode;
pub mod network;
mod options;
pub mod placement;
pub(crate) mod restart;
mod schedule;
mod service;
pub(crate) mod steering;
pub mod subnet;
mod update;
mod validate;

pub(crate) use self::file::check_name as check_file_name;
pub(crate) use self::validate::labels as check_labels;
pub use self::{
    compose::{Affinity, ComposeService},
    constraint::Constraint,
    container::ContainerSpec,
    file::{FileKind, ServiceFile},
    image::{is_digest, registry},
    logging::Logging,
    mode::Mode,
    network::{AddressPool, NetworkSpec},
    options::Options,
    placement::{Placement, Strategy},
    restart::{RestartCondition, RestartPolicy},
    schedule::Schedule,
    service::{EndpointMode, PortMode, Protocol, PublishedPort, ServiceNetwork, ServiceSpec},
    subnet::Subnet,
    update::{FailureAction, Order, UpdatePolicy},
    validate::{MAX_REPLICAS, MIN_MEMORY, SpecError, is_kind},
};
