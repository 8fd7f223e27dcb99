//! Swarm's `ContainerSpec`, both ways.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use proto::v1::{self, FileKind};

use super::{MILLISECOND, Names, SECOND, choice, model, mount, whole};
use crate::error::ApiError;
use crate::swarm::sorted;

/// An image's name as Docker's client writes it, so that the client sends it back unchanged.
pub(in crate::swarm) fn image(name: &str, digest: &str) -> String {
    let short = container_spec::image::familiar(name);
    let (_, tag, pinned) = container_spec::image::split(short);
    if pinned.is_some() {
        return short.to_owned();
    }
    let tagged = match tag {
        Some(_) => short.to_owned(),
        None => format!("{short}:{}", container_spec::image::DEFAULT_TAG),
    };
    if digest.is_empty() { tagged } else { format!("{tagged}@{digest}") }
}

pub(super) fn show(
    container: &v1::ContainerSpec,
    options: &v1::TaskOptions,
    digest: &str,
    names: &Names,
) -> model::Container {
    let isolation = *options.isolation.clone().unwrap_or_default();
    let (limits, confinement) =
        (isolation.resources.unwrap_or_default(), isolation.confinement.unwrap_or_default());
    let grace = isolation.stop_seconds.or(Some(container.stop_grace_seconds).filter(|seconds| *seconds > 0));
    let host =
        |entry: &String| entry.split_once(['=', ':']).map(|(name, address)| format!("{address} {name}"));
    let ulimit = |v1::Ulimit { name, soft, hard }| model::Ulimit { name, soft, hard };
    model::Container {
        image: image(&container.image, digest),
        labels: sorted(&container.labels),
        command: container.entrypoint.clone(),
        args: container.command.clone(),
        hostname: container.hostname.clone(),
        env: container.env.clone(),
        dir: container.working_dir.clone(),
        user: container.user.clone(),
        groups: isolation.groups,
        privileges: show_privileges(&confinement),
        init: Some(isolation.init),
        stop_signal: isolation.stop_signal,
        tty: options.terminal,
        open_stdin: options.stdin,
        read_only: options.read_only,
        mounts: options.mounts.iter().cloned().map(mount::show).collect(),
        stop_grace_period: grace.map(|seconds| u64::from(seconds) * SECOND),
        healthcheck: options.health.as_ref().map(show_health),
        hosts: isolation.extra_hosts.iter().filter_map(host).collect(),
        dns_config: model::Dns {
            nameservers: isolation.dns,
            search: isolation.dns_search,
            options: isolation.dns_options,
        },
        secrets: mount::show_files(FileKind::Secret, &container.files, names),
        configs: mount::show_files(FileKind::Config, &container.files, names),
        isolation: "default".to_owned(),
        sysctls: isolation.sysctls,
        capability_add: confinement.cap_add,
        capability_drop: confinement.cap_drop,
        ulimits: limits.ulimits.into_iter().map(ulimit).collect(),
        oom_score_adj: limits.oom_score_adj.unwrap_or_default(),
    }
}

fn show_privileges(confinement: &v1::Confinement) -> model::Privileges {
    let mode = match (confinement.seccomp_unconfined, confinement.seccomp_profile.is_empty()) {
        (true, _) => "unconfined",
        (false, false) => "custom",
        (false, true) => "",
    };
    model::Privileges {
        seccomp: model::Seccomp {
            mode: mode.to_owned(),
            profile: STANDARD.encode(&confinement.seccomp_profile),
        },
        no_new_privileges: confinement.no_new_privileges == Some(true),
    }
}

fn show_health(check: &v1::HealthCheck) -> model::Health {
    let time = |milliseconds: Option<u64>| milliseconds.unwrap_or_default().saturating_mul(MILLISECOND);
    model::Health {
        test: check.test.clone(),
        interval: time(check.interval_ms),
        timeout: time(check.timeout_ms),
        start_period: time(check.start_period_ms),
        start_interval: time(check.start_interval_ms),
        retries: check.retries.unwrap_or_default(),
    }
}

/// The part that the controllers read.
pub(super) fn read(asked: &model::Container, container: &mut v1::ContainerSpec) -> Result<(), ApiError> {
    choice("isolation", &[("default", ())], &asked.isolation)?;
    container.image = if asked.image.is_empty() { String::new() } else { image(&asked.image, "") };
    container.labels = asked.labels.clone().into_iter().collect();
    container.entrypoint.clone_from(&asked.command);
    container.command.clone_from(&asked.args);
    container.hostname.clone_from(&asked.hostname);
    container.env.clone_from(&asked.env);
    container.working_dir.clone_from(&asked.dir);
    container.user.clone_from(&asked.user);
    container.stop_grace_seconds =
        whole("StopGracePeriod", asked.stop_grace_period.unwrap_or_default(), SECOND)?;
    container.files = mount::read_files(asked, &container.files)?;
    Ok(())
}

/// The part that only agents read.
pub(super) fn read_options(asked: &model::Container, options: &mut v1::TaskOptions) -> Result<(), ApiError> {
    let asked = asked.clone();
    (options.terminal, options.stdin, options.read_only) = (asked.tty, asked.open_stdin, asked.read_only);
    options.mounts = asked.mounts.into_iter().map(mount::read).collect::<Result<_, _>>()?;
    let restarts = options.health.as_ref().is_some_and(|check| check.restart_unhealthy);
    options.health = asked.healthcheck.map(|check| read_health(check, restarts));
    let isolation = options.isolation.get_or_insert_default();
    isolation.groups = asked.groups;
    isolation.init = asked.init.unwrap_or_default();
    isolation.stop_signal = asked.stop_signal;
    // The field of the controllers cannot say "no time at all".
    isolation.stop_seconds = (asked.stop_grace_period == Some(0)).then_some(0);
    isolation.extra_hosts = read_hosts(&asked.hosts)?;
    let model::Dns { nameservers, search, options } = asked.dns_config;
    (isolation.dns, isolation.dns_search, isolation.dns_options) = (nameservers, search, options);
    isolation.sysctls = asked.sysctls;
    let limits = isolation.resources.get_or_insert_default();
    let ulimit = |model::Ulimit { name, soft, hard }| v1::Ulimit { name, soft, hard };
    limits.ulimits = asked.ulimits.into_iter().map(ulimit).collect();
    limits.oom_score_adj = (asked.oom_score_adj != 0).then_some(asked.oom_score_adj);
    let confinement = isolation.confinement.get_or_insert_default();
    (confinement.cap_add, confinement.cap_drop) = (asked.capability_add, asked.capability_drop);
    read_privileges(&asked.privileges, confinement)
}

fn read_health(check: model::Health, restart_unhealthy: bool) -> v1::HealthCheck {
    let time = |nanoseconds: u64| (nanoseconds > 0).then(|| nanoseconds.div_ceil(MILLISECOND));
    v1::HealthCheck {
        test: check.test,
        interval_ms: time(check.interval),
        timeout_ms: time(check.timeout),
        retries: (check.retries > 0).then_some(check.retries),
        start_period_ms: time(check.start_period),
        start_interval_ms: time(check.start_interval),
        restart_unhealthy,
    }
}

/// Swarm has them as lines of `/etc/hosts`.
fn read_hosts(lines: &[String]) -> Result<Vec<String>, ApiError> {
    let mut hosts = Vec::new();
    for line in lines {
        match line.split_whitespace().collect::<Vec<_>>().split_first() {
            Some((address, names)) if !names.is_empty() => {
                hosts.extend(names.iter().map(|name| format!("{name}:{address}")));
            }
            _ => {
                return Err(ApiError::BadRequest(format!(
                    "invalid host {line:?}: expected \"ADDRESS NAME\""
                )));
            }
        }
    }
    Ok(hosts)
}

fn read_privileges(asked: &model::Privileges, confinement: &mut v1::Confinement) -> Result<(), ApiError> {
    let modes = [("default", false), ("custom", false), ("unconfined", true)];
    confinement.seccomp_unconfined = choice("seccomp mode", &modes, &asked.seccomp.mode)?;
    let profile =
        STANDARD.decode(&asked.seccomp.profile).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let wrong = || ApiError::BadRequest("the seccomp profile must be JSON in base64".to_owned());
    confinement.seccomp_profile = profile.ok_or_else(wrong)?;
    // Go cannot tell false from absent, and absent means the node's default.
    confinement.no_new_privileges = match asked.no_new_privileges {
        true => Some(true),
        false => confinement.no_new_privileges.filter(|is_set| !is_set),
    };
    Ok(())
}
