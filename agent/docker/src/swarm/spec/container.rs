//! Swarm's `ContainerSpec`, both ways. What it lacks is shown by [`super::extra`].

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use container_spec::health::Healthcheck;
use container_spec::isolation::{self, Confinement, Isolation, Seccomp, Ulimit};
use container_spec::task::{ALLOW_OVERLAP_LABEL, DOCKER_DEFAULTS_LABEL, TaskOptions};
use proto::v1::{self, FileKind};

use super::names::Names;
use super::value::{MILLISECOND, SECOND, choice, invalid, unless_empty, whole};
use super::{model, mount};
use crate::error::ApiError;
use crate::swarm::object::sorted;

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
    options: &TaskOptions,
    digest: &str,
    names: &Names,
) -> model::Container {
    let TaskOptions {
        health,
        mounts,
        isolation,
        stop_grace,
        read_only,
        terminal,
        stdin,
        allow_overlap,
        post_start: _,
        pre_stop: _,
    } = options;
    let isolation = isolation.clone();
    let seconds = Some(u64::from(container.stop_grace_seconds)).filter(|seconds| *seconds > 0);
    let ulimit = |Ulimit { name, soft, hard }| model::Ulimit { name, soft: Some(soft), hard: Some(hard) };
    let mut labels = sorted(&container.labels);
    labels.remove(DOCKER_DEFAULTS_LABEL);
    labels.extend(allow_overlap.then(|| (ALLOW_OVERLAP_LABEL.to_owned(), "true".to_owned())));
    model::Container {
        image: image(&container.image, digest),
        labels,
        command: container.entrypoint.clone(),
        args: container.command.clone(),
        hostname: container.hostname.clone(),
        env: container.env.clone(),
        dir: container.working_dir.clone(),
        user: container.user.clone(),
        groups: isolation.groups,
        privileges: unless_empty(show_privileges(&isolation.confinement)),
        init: Some(isolation.init),
        stop_signal: isolation.stop_signal,
        tty: *terminal,
        open_stdin: *stdin,
        read_only: *read_only,
        mounts: mounts.iter().cloned().map(mount::show).collect(),
        stop_grace_period: stop_grace.or(seconds.map(Duration::from_secs)).map(nanoseconds),
        healthcheck: health.as_ref().map(show_health),
        hosts: isolation.names.hosts.iter().map(|(name, address)| format!("{address} {name}")).collect(),
        dns_config: unless_empty(model::Dns {
            nameservers: isolation.names.dns.iter().map(ToString::to_string).collect(),
            search: isolation.names.dns_search,
            options: isolation.names.dns_options,
        }),
        secrets: mount::show_files(FileKind::Secret, &container.files, names),
        configs: mount::show_files(FileKind::Config, &container.files, names),
        isolation: "default".to_owned(),
        sysctls: isolation.sysctls,
        capability_add: isolation.confinement.cap_add,
        capability_drop: isolation.confinement.cap_drop,
        ulimits: isolation.resources.ulimits.into_iter().map(ulimit).collect(),
        oom_score_adj: isolation.resources.oom_score_adj.unwrap_or_default(),
    }
}

fn nanoseconds(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

fn show_privileges(confinement: &Confinement) -> model::Privileges {
    let (mode, profile) = match &confinement.seccomp {
        Seccomp::Default => ("", ""),
        Seccomp::Unconfined => ("unconfined", ""),
        Seccomp::Profile(profile) => ("custom", profile.as_str()),
    };
    model::Privileges {
        seccomp: unless_empty(model::Seccomp { mode: mode.to_owned(), profile: STANDARD.encode(profile) }),
        no_new_privileges: confinement.no_new_privileges.filter(|is_set| *is_set),
        ..model::Privileges::default()
    }
}

fn show_health(check: &Healthcheck) -> model::Health {
    let time = |time: Option<Duration>| time.map_or(0, nanoseconds);
    model::Health {
        test: check.test.clone(),
        interval: time(check.interval),
        timeout: time(check.timeout),
        start_period: time(check.start_period),
        start_interval: time(check.start_interval),
        retries: check.retries.unwrap_or_default(),
    }
}

/// Overwrites what Swarm's JSON can express, and keeps the rest.
pub(super) fn read(
    asked: &model::Container,
    container: &mut v1::ContainerSpec,
    options: &mut TaskOptions,
) -> Result<(), ApiError> {
    choice("isolation", &[("default", ())], &asked.isolation)?;
    container.image = if asked.image.is_empty() { String::new() } else { image(&asked.image, "") };
    container.labels.retain(|name, _| name == DOCKER_DEFAULTS_LABEL);
    container.labels.extend(asked.labels.clone());
    let overlap = container.labels.remove(ALLOW_OVERLAP_LABEL).unwrap_or_default();
    options.allow_overlap = choice(ALLOW_OVERLAP_LABEL, &[("false", false), ("true", true)], &overlap)?;
    container.entrypoint.clone_from(&asked.command);
    container.command.clone_from(&asked.args);
    container.hostname.clone_from(&asked.hostname);
    // `docker service create -e NAME` sends a bare name if the client has no such variable.
    container.env = asked.env.iter().filter(|variable| variable.contains('=')).cloned().collect();
    container.working_dir.clone_from(&asked.dir);
    container.user.clone_from(&asked.user);
    container.stop_grace_seconds =
        whole("StopGracePeriod", asked.stop_grace_period.unwrap_or_default(), SECOND)?;
    // In that field, 0 stands for the default.
    options.stop_grace = (asked.stop_grace_period == Some(0)).then_some(Duration::ZERO);
    options.terminal = asked.tty;
    options.stdin = asked.open_stdin;
    options.read_only = asked.read_only;
    mount::read_all(asked, &mut options.mounts, &mut container.files)?;
    let restarts = options.health.as_ref().is_some_and(|check| check.restart_unhealthy);
    options.health = asked.healthcheck.clone().map(|check| read_health(check, restarts));
    read_isolation(asked.clone(), &mut options.isolation)
}

fn read_isolation(asked: model::Container, isolation: &mut Isolation) -> Result<(), ApiError> {
    isolation.groups = asked.groups;
    isolation.init = asked.init.unwrap_or_default();
    isolation.stop_signal = asked.stop_signal;
    isolation.sysctls = asked.sysctls;
    let model::Dns { nameservers, search, options } = asked.dns_config.unwrap_or_default();
    let servers = nameservers.iter().map(|text| isolation::Names::parse_server(text));
    isolation.names.dns = servers.collect::<Result<_, _>>().map_err(|error| invalid(&error))?;
    isolation.names.dns_search = search;
    isolation.names.dns_options = options;
    isolation.names.hosts = read_hosts(&asked.hosts)?;
    let ulimit = |model::Ulimit { name, soft, hard }| Ulimit {
        name,
        soft: soft.unwrap_or_default(),
        hard: hard.unwrap_or_default(),
    };
    isolation.resources.ulimits = asked.ulimits.into_iter().map(ulimit).collect();
    isolation.resources.oom_score_adj = (asked.oom_score_adj != 0).then_some(asked.oom_score_adj);
    isolation.confinement.cap_add = asked.capability_add;
    isolation.confinement.cap_drop = asked.capability_drop;
    read_privileges(asked.privileges.unwrap_or_default(), &mut isolation.confinement)
}

fn read_health(check: model::Health, restart_unhealthy: bool) -> Healthcheck {
    let time = |nanoseconds: u64| {
        (nanoseconds > 0).then(|| Duration::from_millis(nanoseconds.div_ceil(MILLISECOND)))
    };
    Healthcheck {
        test: check.test,
        interval: time(check.interval),
        timeout: time(check.timeout),
        retries: (check.retries > 0).then_some(check.retries),
        start_period: time(check.start_period),
        start_interval: time(check.start_interval),
        restart_unhealthy,
    }
}

/// Swarm has them as lines of `/etc/hosts`.
fn read_hosts(lines: &[String]) -> Result<Vec<(String, String)>, ApiError> {
    let mut hosts = Vec::new();
    for line in lines {
        match line.split_whitespace().collect::<Vec<_>>().split_first() {
            Some((address, names)) if !names.is_empty() => {
                hosts.extend(names.iter().map(|name| ((*name).to_owned(), (*address).to_owned())));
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

fn read_privileges(asked: model::Privileges, confinement: &mut Confinement) -> Result<(), ApiError> {
    let modes = [("default", false), ("custom", false), ("unconfined", true)];
    let seccomp = asked.seccomp.unwrap_or_default();
    let is_unconfined = choice("seccomp mode", &modes, &seccomp.mode)?;
    let profile = STANDARD.decode(&seccomp.profile).ok().and_then(|bytes| String::from_utf8(bytes).ok());
    let wrong = |text: &str| ApiError::BadRequest(text.to_owned());
    let profile = profile.ok_or_else(|| wrong("the seccomp profile must be JSON in base64"))?;
    confinement.seccomp = match (is_unconfined, profile.is_empty()) {
        (false, true) => Seccomp::Default,
        (true, true) => Seccomp::Unconfined,
        (false, false) => Seccomp::Profile(profile),
        (true, false) => {
            return Err(wrong("give the seccomp mode unconfined or a seccomp profile, not both"));
        }
    };
    // Go cannot tell false from absent, and absent means the node's default.
    confinement.no_new_privileges = match asked.no_new_privileges {
        Some(true) => Some(true),
        _ => confinement.no_new_privileges.filter(|is_set| !is_set),
    };
    Ok(())
}
