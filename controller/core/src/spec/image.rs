//! The check of an image reference. Only its form is checked; what it names is for the agent and the registry to find out.

pub use container_spec::image::{is_digest, registry};

/// The registry in references to images that were distributed to the cluster.
pub const CLUSTER: &str = "cluster.invalid";

/// Text of a refused reference that is repeated.
const SHOWN: usize = 300;

/// Says what is wrong with a reference, or nothing.
pub(super) fn check(reference: &str) -> Result<(), String> {
    if reference.is_empty() {
        return Err("must not be empty".into());
    }
    container_spec::image::parse(reference).map(drop).map_err(|rule| {
        let shown: String = reference.chars().take(SHOWN).collect();
        format!("{shown:?} is not an image reference: {rule}")
    })
}

#[cfg(test)]
mod tests {
    use super::check;

    #[test]
    fn real_references_pass() {
        let digest = format!("debian@sha256:{}", "0a".repeat(32));
        for good in [
            "roadstead/hello",
            "debian:12",
            "localhost:5000/web:1",
            "localhost/x",
            "ghcr.io/a/b-c/d_e:v1.2",
            "[::1]:5000/x",
            &digest,
        ] {
            assert_eq!(check(good), Ok(()), "{good}");
        }
    }

    #[test]
    fn other_texts_are_refused() {
        for bad in [
            "",
            "a b",
            "upper/Case",
            "a..b",
            "web:",
            ":1",
            "a//b",
            "a/../b",
            "x@sha256:12",
            "host:0/x",
            "host:99999/x",
            "-a",
        ] {
            assert!(check(bad).is_err(), "{bad}");
        }
    }
}
