//! Builds of users who may run services, but may not administer the node.
//!
//! Such a build gets nothing that a service would not get, and changes nothing that another user's build or service
//! relies on: it has its own cache, and gives no image a name.

use buildkit::control::SolveRequest;
use container_spec::{image, pattern};
use tonic::Status;
use tonic::metadata::MetadataMap;

use crate::options::Options;

/// The user of a restricted build.
#[derive(Debug, Clone)]
pub(crate) struct Operator {
    id: String,
    /// An administrator has allowed the user the host's network.
    has_host_network: bool,
    /// Patterns of the node's images that the user may name. `None`: all.
    images: Option<String>,
}

impl Operator {
    /// The user that a controller names with a call. Administrators and the host's own users have no such header.
    pub(crate) fn of(metadata: &MetadataMap) -> Option<Self> {
        let id = String::from_utf8_lossy(metadata.get(buildkit::OPERATOR)?.as_bytes()).into_owned();
        let images =
            metadata.get(buildkit::OPERATOR_IMAGES).map(|list| list.to_str().unwrap_or_default().to_owned());
        Some(Self { id, images, has_host_network: metadata.contains_key(buildkit::OPERATOR_HOST_NETWORK) })
    }

    /// Whether the node's own copy of an image will do. Otherwise its registry has to give it to this user: the node may
    /// have it for another team.
    pub(crate) fn may_use_local(&self, reference: &str) -> bool {
        let (name, _, digest) = image::split(reference);
        self.images.as_ref().is_none_or(|patterns| match digest {
            Some(digest) => image::is_digest(digest),
            None => patterns.split(',').any(|allowed| pattern::matches(allowed, image::familiar(name))),
        })
    }

    /// Refuses what a request may not ask for, and removes what it can do without.
    pub(crate) fn restrict(&self, request: &mut SolveRequest) -> Result<(), Status> {
        let options = Options::new(&request.frontend_attrs);
        match options.get("force-network-mode") {
            None | Some("default" | "bridge" | "sandbox" | "none") => {}
            Some("host") => self.check_host_network("--network host")?,
            Some(_) => return Err(needs_admin("building on a named network")),
        }
        for entitlement in &request.entitlements {
            match entitlement.as_str() {
                "network.host" => self.check_host_network("--allow network.host")?,
                other => return Err(needs_admin(&format!("--allow {other:.50}"))),
            }
        }
        if !request.exporter_deprecated.is_empty() {
            return Err(needs_admin("building with a client this old"));
        }
        for exporter in &mut request.exporters {
            if Options::new(&exporter.attrs).is_on("push") {
                return Err(needs_admin("pushing from a node"));
            }
            let is_stored = matches!(exporter.r#type.as_str(), "image" | "moby");
            if is_stored
                && exporter.attrs.remove("name").is_some_and(|name| !name.is_empty())
                && !options.is_on(buildkit::OPTIONAL_TAGS)
            {
                return Err(needs_admin("tagging an image on a node"));
            }
        }
        let cache = request.cache.get_or_insert_default();
        if !cache.exports.is_empty() || !cache.export_ref_deprecated.is_empty() {
            return Err(needs_admin("exporting the build cache from a node"));
        }
        Ok(())
    }

    /// Refuses what would reach the node's own network, with its loopback ports and metadata service.
    pub(crate) fn check_host_network(&self, what: &str) -> Result<(), Status> {
        if self.has_host_network {
            return Ok(());
        }
        Err(Status::permission_denied(format!(
            "{what} uses the node's own network; an administrator can allow that:  ctl user allow NAME --add network=host"
        )))
    }
}

/// The name of something cached, apart from that of all other users.
pub(crate) fn scoped(operator: Option<&Operator>, name: &str) -> String {
    operator.map_or_else(|| name.to_owned(), |operator| format!("operator {:?} {name}", operator.id))
}

pub(crate) fn needs_admin(what: &str) -> Status {
    Status::permission_denied(format!("{what} needs the role admin"))
}

#[cfg(test)]
mod tests {
    use buildkit::control::Exporter;

    use super::*;

    fn request(options: &str, entitlement: Option<&str>, output: &str) -> SolveRequest {
        let pairs = |list| Options::from_list(list).0.into_iter().collect();
        SolveRequest {
            frontend_attrs: pairs(options),
            entitlements: entitlement.into_iter().map(str::to_owned).collect(),
            exporters: vec![Exporter { r#type: "image".to_owned(), attrs: pairs(output) }],
            ..SolveRequest::default()
        }
    }

    #[test]
    fn an_operator_gets_no_host_access_and_no_names() {
        let mut dora = Operator { id: "dora".to_owned(), has_host_network: false, images: None };
        for mut refused in [
            request("force-network-mode=host", None, ""),
            request("force-network-mode=backend", None, ""),
            request("", Some("network.host"), ""),
            request("", Some("security.insecure"), ""),
            request("", Some("device"), ""),
            request("", None, "name=postgres:16"),
            request(buildkit::OPTIONAL_TAGS, None, "name=web,push=true"),
        ] {
            assert_eq!(dora.restrict(&mut refused).unwrap_err().code(), tonic::Code::PermissionDenied);
        }
        let mut of_deploy = request(buildkit::OPTIONAL_TAGS, None, "name=web");
        dora.restrict(&mut of_deploy).unwrap();
        assert!(of_deploy.exporters[0].attrs.is_empty());
        dora.has_host_network = true;
        dora.restrict(&mut request("force-network-mode=host", Some("network.host"), "")).unwrap();
    }
}
