//! Credentials in the variable `DOCKER_AUTH_CONFIG`, for whoever has no place for a file, such as jobs of GitLab: the part
//! `auths` of Docker's `config.json`. As with Docker's client they come before those of the file.

use proto::v1::RegistryAuth;
use serde_json::Value;

use super::{decode, host};
use crate::output;

const NAME: &str = "DOCKER_AUTH_CONFIG";

/// What the variable has for a registry.
pub(super) fn find(registry: &str) -> Option<RegistryAuth> {
    of(&std::env::var(NAME).ok().filter(|text| !text.trim().is_empty())?, registry)
}

fn of(text: &str, registry: &str) -> Option<RegistryAuth> {
    let Ok(members) = serde_json::from_str::<Value>(text) else {
        output::note(&format!("ignoring {NAME}: it is not in the format of Docker's config.json"));
        return None;
    };
    let entries = members.get("auths")?.as_object()?;
    entries.iter().find(|(key, _)| host(key) == registry).and_then(|(_, entry)| decode(registry, entry))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_is_found_for_its_registry() {
        let text =
            r#"{"auths":{"https://index.docker.io/v1/":{"auth":"dTpw"},"r.example:5000":{"auth":"YTpi"}}}"#;
        let user = |registry| of(text, registry).map(|found| (found.username, found.password));
        assert_eq!(user("docker.io"), Some(("u".to_owned(), "p".to_owned())));
        assert_eq!(user("r.example:5000"), Some(("a".to_owned(), "b".to_owned())));
        assert_eq!((user("r.example"), of("{}", "docker.io"), of("dTpw", "docker.io")), (None, None, None));
    }
}
