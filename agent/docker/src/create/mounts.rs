//! What is mounted into a new container: `Binds`, `Mounts`, `Tmpfs` and `Volumes`.

use std::collections::BTreeMap;

use container_spec::mount::{Bind, Kind, Mount, Spread, Tmpfs, VolumeOptions, short};
use serde::Deserialize;

use crate::error::ApiError;

/// One of `Mounts`.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct MountRequest {
    r#type: String,
    source: String,
    target: String,
    read_only: bool,
    bind_options: BindOptions,
    volume_options: Options,
    image_options: Subpath,
    tmpfs_options: TmpfsOptions,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct BindOptions {
    propagation: String,
    non_recursive: bool,
    create_mountpoint: bool,
    read_only_non_recursive: bool,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Options {
    no_copy: bool,
    labels: BTreeMap<String, String>,
    driver_config: DriverConfig,
    subpath: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct DriverConfig {
    name: String,
    options: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct Subpath {
    subpath: String,
}

#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct TmpfsOptions {
    size_bytes: u64,
    mode: Option<u32>,
    options: Vec<Vec<String>>,
}

impl MountRequest {
    pub(super) fn mount(self) -> Result<Mount, ApiError> {
        let kind = self.r#type.parse::<Kind>().map_err(|error| ApiError::BadRequest(error.into()))?;
        let bind = self.bind_options;
        let volume = self.volume_options;
        let tmpfs = self.tmpfs_options;
        Ok(Mount {
            kind,
            source: self.source,
            target: self.target,
            read_only: self.read_only || kind == Kind::Image,
            subpath: if kind == Kind::Image { self.image_options.subpath } else { volume.subpath },
            bind: Bind {
                propagation: Spread::parse(&bind.propagation)
                    .map_err(|error| ApiError::BadRequest(error.into()))?,
                non_recursive: bind.non_recursive,
                read_only_non_recursive: bind.read_only_non_recursive,
                create_source: bind.create_mountpoint,
                ..Bind::default()
            },
            volume: VolumeOptions {
                no_copy: volume.no_copy,
                labels: volume.labels,
                driver: volume.driver_config.name,
                options: volume.driver_config.options,
                ..VolumeOptions::default()
            },
            tmpfs: Tmpfs {
                size_bytes: (tmpfs.size_bytes > 0).then_some(tmpfs.size_bytes),
                mode: tmpfs.mode.filter(|mode| *mode > 0),
                options: tmpfs.options.into_iter().map(|option| option.join("=")).collect(),
            },
            anonymous: false,
        })
    }
}

/// Checks that the sources of bind mounts exist, unless they are to be created. Clients expect this error at creation.
pub(super) async fn check_sources(mounts: &[Mount]) -> Result<(), ApiError> {
    for mount in mounts.iter().filter(|mount| mount.kind == Kind::Bind && !mount.bind.create_source) {
        if mount.source.starts_with('/') && tokio::fs::symlink_metadata(&mount.source).await.is_err() {
            let source = &mount.source;
            let rule =
                format!("invalid mount config for type \"bind\": bind source path does not exist: {source}");
            return Err(ApiError::BadRequest(rule));
        }
    }
    Ok(())
}

/// An anonymous volume at `target`.
pub(super) fn anonymous(target: String) -> Mount {
    Mount { target, ..Mount::default() }
}

/// One of `Binds`: `SOURCE:TARGET[:OPTIONS]`, where a source that is no path is the name of a volume.
pub(super) fn bind(text: &str) -> Result<Mount, ApiError> {
    // Unlike Docker's client, its daemon takes an empty list of options.
    let text = text.strip_suffix(':').filter(|rest| rest.matches(':').count() == 1).unwrap_or(text);
    short::parse(text, None).map(|parsed| parsed.mount).map_err(|error| ApiError::BadRequest(error.into()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::body;

    #[test]
    fn a_path_is_bound_and_a_name_is_a_volume() {
        let path = bind("/srv:/data:ro,rslave").unwrap();
        assert_eq!(
            (path.kind, path.read_only, path.bind.propagation),
            (Kind::Bind, true, Some(Spread::Slave))
        );
        let volume = bind("data:/data:nocopy").unwrap();
        assert_eq!(
            (volume.kind, volume.source.as_str(), volume.volume.no_copy),
            (Kind::Volume, "data", true)
        );
        assert!(bind("a:b:c:d").is_err() && bind("data:/data:rslave").is_err() && bind("/a:/b:odd").is_err());
        assert_eq!(bind("/a:/b:").unwrap(), bind("/a:/b").unwrap());
    }

    #[test]
    fn mounts_have_options_of_their_type() {
        let read = |text: &str| body::read::<MountRequest>(text.as_bytes()).unwrap().mount();
        let volume = read(
            r#"{"Type":"volume","Source":"v","Target":"/v","VolumeOptions":{"Subpath":"a","DriverConfig":null}}"#,
        );
        assert_eq!(volume.unwrap().subpath, "a");
        let tmpfs = read(
            r#"{"Type":"tmpfs","Target":"/t","TmpfsOptions":{"SizeBytes":7,"Options":[["noexec"],["uid","1"]]}}"#,
        );
        assert_eq!(tmpfs.unwrap().tmpfs.options, ["noexec", "uid=1"]);
        assert!(read(r#"{"Type":"npipe","Target":"/t"}"#).is_err());
    }
}
