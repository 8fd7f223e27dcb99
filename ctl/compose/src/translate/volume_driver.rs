//! `driver`, `driver_opts` and `x-backup` of a volume.

use std::collections::BTreeMap;

use container_spec::mount::backup::OPT_OUT_LABEL;
use container_spec::mount::{VolumeOptions, cluster};

use super::Stack;
use super::keys::Keys;
use crate::extension::{BACKUP, fields};

/// Sets driver and options.
pub(super) fn read(volume: &Keys<'_>, stack: &Stack<'_>, options: &mut VolumeOptions) {
    options.options = volume.pairs("driver_opts");
    options.driver = Some(volume.text("driver")).filter(|driver| driver != "local").unwrap_or_default();
    read_backup(volume, stack, options);
    let is_of_cluster = |key: &&String| {
        ["copies", "every", "on-loss", "max-loss", "lease"].contains(&key.as_str())
            || key.starts_with("backup-")
    };
    if options.driver.is_empty()
        && !volume.is_object(BACKUP)
        && let Some(key) = options.options.keys().find(is_of_cluster)
    {
        volume.error(
            "driver_opts",
            format!("the option {key:?} needs the cluster's driver; add driver: cluster"),
        );
    }
}

/// Adds `x-backup`, and checks all options. Backups are the cluster's work, so they imply its driver.
pub(super) fn read_backup(volume: &Keys<'_>, stack: &Stack<'_>, options: &mut VolumeOptions) {
    if !volume.is_object(BACKUP)
        && volume
            .maybe_text(BACKUP)
            .is_some_and(|text| ["false", "no", "off"].contains(&text.to_ascii_lowercase().as_str()))
    {
        options.labels.insert(OPT_OUT_LABEL.to_owned(), "false".to_owned());
    } else if volume.has(BACKUP) {
        if options.driver.is_empty() && options.options.is_empty() {
            cluster::DRIVER.clone_into(&mut options.driver);
        }
        if options.driver != cluster::DRIVER {
            volume.error(BACKUP, "needs driver: cluster");
        }
        options.options.extend(backup(volume, stack));
    }
    if options.driver != cluster::DRIVER {
        return;
    }
    if options.per_node {
        volume.error("driver", "with driver: cluster a volume is on one node; remove x-per-node");
    }
    match cluster::Options::parse(&options.options) {
        Err(rule) if rule.to_string().starts_with("backup-") && volume.has(BACKUP) => {
            volume.error(BACKUP, rule.to_string().replace("backup-", ""));
        }
        Err(rule) => {
            let hint = fields::suggest(options.options.keys(), fields::CLUSTER_DRIVER);
            volume.error("driver_opts", format!("{rule}{hint}"));
        }
        Ok(_) => return,
    }
    // Else each mount would repeat the error.
    options.options.clear();
}

/// `x-backup` as options of the driver.
fn backup(volume: &Keys<'_>, stack: &Stack<'_>) -> BTreeMap<String, String> {
    if !volume.is_object(BACKUP) {
        volume.refuse(
            BACKUP,
            "write for example {to: \"s3:https://s3.example/shop\", secret: s3, every: 1h, keep: 7d}, or false",
        );
        return BTreeMap::new();
    }
    let keys = volume.object(BACKUP);
    let mut options = BTreeMap::new();
    for key in fields::BACKUP.iter().map(|field| field.name) {
        let Some(value) = keys.extension(key) else { continue };
        let value = match key {
            "secret" => stack.entry("secrets", &value).map(|entry| {
                entry.skip_all();
                stack.name_of("secrets", &value)
            }),
            "service" => stack.names.get(&value).cloned(),
            _ => Some(value),
        };
        if value.is_none() {
            keys.error(key, format!("names no {key} of this file; declare it under {key}s"));
        }
        options.extend(value.map(|value| (format!("backup-{key}"), value)));
    }
    if options.is_empty() {
        volume.error(BACKUP, "needs to and secret");
    }
    options
}
