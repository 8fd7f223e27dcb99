//! Placement constraints: `<what of the node>==<value>` or `!=`.
//!
//! What may be compared: `node.id`, `node.hostname`, `node.ip` (with an address or a range), `node.role`,
//! `node.platform.os`, `node.platform.arch`, `node.labels.<name>` and `engine.labels.<name>`. A label that a node lacks
//! counts as empty. Letters may be large or small.

use core::net::IpAddr;
use std::borrow::Cow;
use std::fmt;

use container_spec::architecture::kernel_name;

use crate::spec::Subnet;

/// A constraint that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{text:?} is not a constraint: write node.hostname==NAME, node.labels.KEY!=VALUE, or node.id, node.ip, node.role, node.platform.os, node.platform.arch, engine.labels.KEY"
)]
pub struct ConstraintError {
    text: String,
}

/// Something by which nodes differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Subject {
    /// Its id.
    Id,
    /// Its name.
    Hostname,
    /// The address that others reach it at.
    Ip,
    /// `manager` if a controller runs on its host, else `worker`.
    Role,
    /// Of its kernel.
    Os,
    /// Of its processor.
    Architecture,
    /// A label that people gave it, or else its agent.
    Label(String),
    /// A label that its agent was started with.
    EngineLabel(String),
}

impl Subject {
    /// Reads `node.hostname`, `node.labels.zone` and so on.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let label = |prefix| text.strip_prefix(prefix).filter(|label| !label.is_empty()).map(str::to_owned);
        Some(match text {
            "node.id" => Self::Id,
            "node.hostname" => Self::Hostname,
            "node.ip" => Self::Ip,
            "node.role" => Self::Role,
            "node.platform.os" => Self::Os,
            "node.platform.arch" => Self::Architecture,
            _ => match label("node.labels.") {
                Some(label) => Self::Label(label),
                None => Self::EngineLabel(label("engine.labels.")?),
            },
        })
    }

    pub(crate) fn is_equal(&self, found: &str, value: &str) -> bool {
        match self {
            Self::Ip => is_within(found.trim_matches(['[', ']']), value),
            Self::Architecture => kernel_name(found).eq_ignore_ascii_case(kernel_name(value)),
            // Docker means the kernel; nodes report their distribution, which matches too.
            Self::Os => ["linux", found].iter().any(|name| name.eq_ignore_ascii_case(value)),
            _ => found.eq_ignore_ascii_case(value),
        }
    }
}

/// Whether an address is another one, or in a range.
fn is_within(address: &str, value: &str) -> bool {
    let Ok(address) = address.parse::<IpAddr>() else { return address == value };
    match value.parse::<Subnet>() {
        Ok(range) => range.contains(address),
        Err(_) => value.parse() == Ok(address),
    }
}

impl fmt::Display for Subject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match self {
            Self::Id => Cow::Borrowed("node.id"),
            Self::Hostname => "node.hostname".into(),
            Self::Ip => "node.ip".into(),
            Self::Role => "node.role".into(),
            Self::Os => "node.platform.os".into(),
            Self::Architecture => "node.platform.arch".into(),
            Self::Label(label) => format!("node.labels.{label}").into(),
            Self::EngineLabel(label) => format!("engine.labels.{label}").into(),
        })
    }
}

/// One parsed constraint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Constraint {
    pub(crate) subject: Subject,
    pub(crate) equal: bool,
    pub(crate) value: String,
    pub(crate) is_legacy: bool,
    /// Nobody wrote it: the value lists the architectures of the image, of which a node must run one.
    pub(crate) is_of_image: bool,
}

impl Constraint {
    /// Reads one constraint.
    pub fn parse(text: &str) -> Result<Self, ConstraintError> {
        let wrong = || ConstraintError { text: text.to_owned() };
        let at = text.find("==").into_iter().chain(text.find("!=")).min().ok_or_else(wrong)?;
        let subject = text[..at].trim();
        let value = text[at + 2..].trim();
        let subject = Subject::parse(subject).filter(|_| !value.is_empty()).ok_or_else(wrong)?;
        Ok(Self {
            subject,
            equal: text[at..].starts_with("=="),
            value: value.to_owned(),
            is_legacy: false,
            is_of_image: false,
        })
    }

    /// What an image for these architectures asks of a node; nothing if they are unknown.
    pub(super) fn of_image(architectures: &[String]) -> Option<Self> {
        (!architectures.is_empty()).then(|| Self {
            subject: Subject::Architecture,
            equal: true,
            value: architectures.join(", "),
            is_legacy: false,
            is_of_image: true,
        })
    }

    /// With the meaning that it had before generation 7; see [`crate::ContainerSpec::exact_roles`].
    pub(super) fn into_legacy(self) -> Self {
        Self { is_legacy: self.is_of_role(), ..self }
    }

    /// Whether tasks have to leave a node that does not match it any more.
    pub(crate) fn evicts(&self) -> bool {
        !self.is_legacy
    }

    /// Whether it compares `node.role`.
    #[must_use]
    pub fn is_of_role(&self) -> bool {
        self.subject == Subject::Role
    }
}

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_of_image {
            return write!(f, "the image's architecture ({})", self.value);
        }
        write!(f, "{}{}{}", self.subject, if self.equal { "==" } else { "!=" }, self.value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_is_linux_whatever_its_distribution() {
        let is = |value| Subject::Os.is_equal("Debian GNU/Linux 12", value);
        assert_eq!(["linux", "Debian GNU/Linux 12", "windows"].map(is), [true, true, false]);
    }

    #[test]
    fn what_is_shown_is_what_was_written() {
        for text in [
            "node.hostname==n1",
            "node.labels.zone!=a",
            "node.platform.os==linux",
            "node.id!=x",
            "node.role==worker",
            "node.ip==10.0.0.0/8",
            "engine.labels.disk==ssd",
            "node.labels.a==b==c",
        ] {
            assert_eq!(Constraint::parse(text).map(|c| c.to_string()), Ok(text.to_owned()));
        }
    }

    #[test]
    fn other_forms_are_refused() {
        for text in ["", "zone==a", "node.labels.==a", "node.hostname=n1", "node.hostname==", "=="] {
            assert!(Constraint::parse(text).is_err(), "{text}");
        }
    }

    #[test]
    fn addresses_and_architectures_have_several_names() {
        assert!(is_within("10.1.2.3", "10.0.0.0/8") && is_within("10.1.2.3", "10.1.2.3"));
        assert!(!is_within("10.1.2.3", "10.2.0.0/16") && !is_within("", "10.2.0.0/16"));
        assert!(Subject::Architecture.is_equal("x86_64", "amd64"));
        assert!(Subject::Hostname.is_equal("n1", "N1") && !Subject::Hostname.is_equal("n1", "n2"));
    }
}
