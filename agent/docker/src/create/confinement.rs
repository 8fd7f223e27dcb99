//! The security options of `HostConfig`: capabilities, privileges, seccomp and masked paths.

use agent_engine::isolation::{Confinement, MASKED_PATHS, READ_ONLY_PATHS, Seccomp};
use container_spec::isolation::SecurityOption;
use serde::Deserialize;

use crate::error::ApiError;

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct Security {
    cap_add: Vec<String>,
    cap_drop: Vec<String>,
    privileged: bool,
    security_opt: Vec<String>,
    /// An empty list masks nothing; `None` means the default paths.
    masked_paths: Option<Vec<String>>,
    readonly_paths: Option<Vec<String>>,
}

impl Security {
    /// Warnings about options that are accepted and have no effect.
    pub(super) fn warnings(&self) -> Vec<String> {
        let specs = self.security_opt.iter().filter(|option| option.starts_with("credentialspec"));
        specs
            .map(|_| "Credential specs apply to Windows containers only. Option discarded.".to_owned())
            .collect()
    }

    pub(super) fn read(self) -> Result<Confinement, ApiError> {
        let mut confinement = Confinement {
            cap_add: self.cap_add,
            cap_drop: self.cap_drop,
            privileged: self.privileged,
            ..Confinement::default()
        };
        for (name, paths, usual) in [
            ("MaskedPaths", &self.masked_paths, &MASKED_PATHS[..]),
            ("ReadonlyPaths", &self.readonly_paths, &READ_ONLY_PATHS[..]),
        ] {
            let Some(paths) = paths else { continue };
            confinement.system_paths_unconfined |= paths.is_empty();
            // A tool that recreates a container sends the paths that `inspect` showed. Docker's include some that
            // depend on the host.
            let is_usual = |path: &String| {
                usual.contains(&path.as_str()) || path.starts_with("/sys/devices/system/cpu/")
            };
            if let Some(path) = paths.iter().find(|path| !is_usual(path)) {
                return Err(ApiError::BadRequest(format!(
                    "{name}: {path} cannot be added to the masked paths"
                )));
            }
        }
        for option in self.security_opt.iter().filter(|option| !option.starts_with("credentialspec")) {
            let refuse =
                |rule: &str| ApiError::BadRequest(format!("invalid --security-opt {option:?}: {rule}"));
            match option.parse::<SecurityOption>().map_err(|rule| refuse(&rule.to_string()))? {
                SecurityOption::NoNewPrivileges(is_set) => confinement.no_new_privileges = Some(is_set),
                SecurityOption::SeccompUnconfined => confinement.seccomp = Seccomp::Unconfined,
                SecurityOption::SeccompProfile(profile) if profile.trim_start().starts_with('{') => {
                    confinement.seccomp = Seccomp::Profile(profile);
                }
                SecurityOption::SeccompProfile(_) => return Err(refuse("send the profile itself, as JSON")),
                SecurityOption::SystemPathsUnconfined => {
                    return Err(refuse("send empty MaskedPaths and ReadonlyPaths instead"));
                }
                SecurityOption::NoChange => {}
            }
        }
        Ok(confinement)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body;

    #[test]
    fn options_are_applied_or_refused() {
        let read = |text: &str| body::read::<Security>(text.as_bytes()).unwrap().read();
        let open =
            read(r#"{"MaskedPaths":[],"SecurityOpt":["seccomp=unconfined","no-new-privileges"]}"#).unwrap();
        assert!(open.system_paths_unconfined && open.no_new_privileges == Some(true));
        assert_eq!(open.seccomp, Seccomp::Unconfined);
        assert_eq!(read(r#"{"MaskedPaths":null}"#).unwrap(), Confinement::default());
        let windows: Security = body::read(br#"{"SecurityOpt":["credentialspec=file://a.json"]}"#).unwrap();
        assert_eq!((windows.warnings().len(), windows.read().unwrap()), (1, Confinement::default()));
        for bad in [
            r#"{"MaskedPaths":["/proc/x"]}"#,
            r#"{"SecurityOpt":["label=type:x"]}"#,
            r#"{"SecurityOpt":["odd"]}"#,
        ] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }
}
