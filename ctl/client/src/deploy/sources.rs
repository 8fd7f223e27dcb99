//! Recognises a deployed image that another machine built from the same sources. Its ID differs from that of a new build,
//! because of file times, so the service carries a label with the digest of its sources. The source of an image that was only
//! loaded is its local name.

use proto::BUILD_SOURCES_LABEL;
use proto::v1::ServiceSpec;

use super::image_of;

fn label(sources: &str, reference: &str) -> String {
    format!("{sources}@{}", reference.rsplit('@').next().unwrap_or_default())
}

/// The image of a deployed service, if it has the name of the new `reference` and was built from these sources.
pub(super) fn equivalent<'a>(deployed: &'a ServiceSpec, sources: &str, reference: &str) -> Option<&'a str> {
    let image = image_of(deployed);
    let has_same_name = image.split('@').next() == reference.split('@').next();
    (has_same_name && deployed.labels.get(BUILD_SOURCES_LABEL) == Some(&label(sources, image)))
        .then_some(image)
}

/// The sources of an image that a deploy did not build, if no registry can have its name.
pub(super) fn of_loaded(name: &str) -> Option<&str> {
    (container_spec::image::registry(name) == "localhost").then_some(name)
}

/// The image of a deployed service, if that came from a local image of this name.
pub(super) fn loaded_as<'a>(deployed: &'a ServiceSpec, name: &str) -> Option<&'a str> {
    equivalent(deployed, of_loaded(name)?, image_of(deployed))
}

/// Labels a service with the sources of its image. The label changes only with the image, so that it is never the
/// only difference in a plan.
pub(super) fn record(spec: &mut ServiceSpec, deployed: Option<&ServiceSpec>, sources: Option<&str>) {
    let value = match deployed.filter(|deployed| image_of(deployed) == image_of(spec)) {
        Some(deployed) => deployed.labels.get(BUILD_SOURCES_LABEL).cloned(),
        None => sources.map(|sources| label(sources, image_of(spec))),
    };
    spec.labels.extend(value.map(|value| (BUILD_SOURCES_LABEL.to_owned(), value)));
}

#[cfg(test)]
mod tests {
    use proto::v1::ContainerSpec;

    use super::*;

    fn service(image: &str, deployed: Option<&ServiceSpec>, sources: Option<&str>) -> ServiceSpec {
        let container = Some(ContainerSpec { image: image.into(), ..ContainerSpec::default() });
        let mut spec = ServiceSpec { container, ..ServiceSpec::default() };
        record(&mut spec, deployed, sources);
        spec
    }

    #[test]
    fn an_image_is_equivalent_by_its_sources_and_name_unless_it_was_replaced_by_hand() {
        let deployed = service("web@1", None, Some("same"));
        assert_eq!(equivalent(&deployed, "same", "web@2"), Some("web@1"));
        assert_eq!(equivalent(&deployed, "other", "web@2"), None);
        assert_eq!(equivalent(&deployed, "same", "renamed@2"), None);
        let by_hand = ServiceSpec { labels: deployed.labels, ..service("web@3", None, None) };
        assert_eq!(equivalent(&by_hand, "same", "web@2"), None);
    }

    #[test]
    fn a_loaded_image_is_recognised_only_by_its_whole_name_and_if_no_registry_can_have_it() {
        let deployed = |name| service("db@1", None, of_loaded(name));
        assert_eq!(loaded_as(&deployed("localhost/db:1"), "localhost/db:1"), Some("db@1"));
        assert_eq!(loaded_as(&deployed("localhost/db:1"), "localhost/db:2"), None);
        for name in ["db:1", "localhost:5000/db:1"] {
            assert_eq!(loaded_as(&deployed(name), name), None);
        }
    }

    #[test]
    fn a_service_whose_image_stays_is_unchanged() {
        for before in [None, Some("old")] {
            let deployed = service("web@1", None, before);
            assert_eq!(service("web@1", Some(&deployed), Some("new")), deployed);
        }
    }
}
