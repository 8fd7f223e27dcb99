//! Recognises Traefik and its labels. Where it runs, the labels are its business.

/// The prefixes of arguments and variables that make Traefik read labels, in lower case.
const PROVIDERS: [&str; 4] =
    ["--providers.docker", "--providers.swarm", "traefik_providers_docker", "traefik_providers_swarm"];

/// Whether a service is Traefik, by its name, its image, or its arguments and variables.
pub fn is_traefik<'a>(name: &str, image: &str, mut words: impl Iterator<Item = &'a String>) -> bool {
    let repository = crate::image::split(image).0;
    let is_named = |name: &str| name.rsplit(['/', '_', '-']).next() == Some("traefik");
    is_named(name)
        || is_named(repository)
        || words.any(|word| PROVIDERS.iter().any(|prefix| word.to_ascii_lowercase().starts_with(prefix)))
}

/// Whether a label gives one of Traefik's HTTP routers its rule.
#[must_use]
pub fn is_rule(label: &str) -> bool {
    let label = label.to_ascii_lowercase();
    label.starts_with("traefik.http.routers.") && label.ends_with(".rule")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traefik_is_told_from_its_companions() {
        let by_image = |image| is_traefik("edge_proxy", image, [].iter());
        assert!(
            ["traefik", "traefik:v3.1", "registry.test:5000/library/traefik:2"].into_iter().all(by_image)
        );
        assert!(!["traefik/whoami", "someone/traefik-forward-auth:2"].into_iter().any(by_image));
        assert!(is_traefik("edge_traefik", "own", [].iter()));
        assert!(is_traefik("edge", "own", ["--providers.swarm=true".to_owned()].iter()));
    }
}
