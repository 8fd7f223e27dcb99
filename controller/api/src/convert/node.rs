//! What agents say of themselves and of their tasks. Agents are members of the
//! cluster, but one may be broken or taken over: everything is bounded.

use controller_core::{DISK_FULL, NodeDescription, SpecError, TaskStatus, Timestamp};
use proto::v1;
use sha2::{Digest as _, Sha256};

use super::{broken, generic, spec::resources_from_wire, state};

/// Longest single text, in bytes.
const MAX_TEXT: usize = 1024;
/// Most roots that a node trusts.
const MAX_ROOTS: usize = 64;
/// Most labels of a node.
const MAX_LABELS: usize = 64;
/// Most statuses in one report; agents split larger ones.
const MAX_STATUSES: usize = 10_000;

/// Parses a registration.
///
/// # Errors
/// The first field that breaks a rule, as `register.<path>`.
pub fn description(register: v1::Register, now: Timestamp) -> Result<NodeDescription, SpecError> {
    let address = text("register.address", register.address)?;
    let port =
        address.rsplit_once(':').filter(|(host, _)| is_host(host)).map(|(_, port)| port.parse::<u16>());
    if !matches!(port, Some(Ok(1..))) {
        return Err(broken("register.address", format!("must be host:port, not {address:?}")));
    }
    if register.labels.len() > MAX_LABELS {
        let rule = format!("at most {MAX_LABELS} are allowed, not {}", register.labels.len());
        return Err(broken("register.labels", rule));
    }
    for (key, value) in &register.labels {
        if key.is_empty() || key.len() + value.len() > MAX_TEXT {
            let rule = format!("a name must not be empty, and with its value at most {MAX_TEXT} bytes");
            return Err(broken("register.labels", rule));
        }
    }
    Ok(NodeDescription {
        address,
        labels: register.labels.into_iter().collect(),
        capacity: register.capacity.map(resources_from_wire).unwrap_or_default(),
        generic: generic::from_wire("register.generic_resources", register.generic_resources)?,
        agent_version: text("register.agent_version", register.agent_version)?,
        os: text("register.os", register.os)?,
        architecture: text("register.architecture", register.architecture)?,
        kernel: text("register.kernel", register.kernel)?,
        data_address: data_address(register.data_address)?,
        tunnel_key: tunnel_key(register.tunnel_key)?,
        roots: roots(register.roots)?,
        disk_percent: u8::try_from(register.disk_percent).unwrap_or(DISK_FULL).min(DISK_FULL),
        clock_ahead_minutes: minutes_ahead(register.clock_ms, now),
        agent_generation: register.generation,
        max_tasks: register.max_tasks,
        runs_32_bit: register.runs_32_bit,
        lacks_btrfs: register.lacks_btrfs,
        lacks_xfs: register.lacks_xfs,
        cannot_copy_volumes: register.cannot_copy_volumes,
        cannot_back_up: register.cannot_back_up,
        host_id: match register.host_secret.as_str() {
            "" => String::new(),
            secret => hex::encode(Sha256::digest(secret)),
        },
        // The session finds these out.
        public_address: None,
        is_outbound_only: false,
    })
}

/// By how much a clock is ahead of ours. An agent that does not say it has 0.
fn minutes_ahead(clock_ms: u64, now: Timestamp) -> i32 {
    if clock_ms == 0 {
        return 0;
    }
    let ahead = i128::from(clock_ms) - i128::from(now.0);
    i32::try_from(ahead / 60_000).unwrap_or(if ahead > 0 { i32::MAX } else { i32::MIN })
}

/// By how much a clock is ahead now, if that is a minute or more off what is known: a clock that drifts around a full minute is
/// no news.
pub fn clock_set(known: i32, clock_ms: u64, now: Timestamp) -> Option<i32> {
    let ahead = i128::from(clock_ms) - i128::from(now.0);
    ((ahead - i128::from(known) * 60_000).abs() >= 60_000).then(|| minutes_ahead(clock_ms, now))
}

fn data_address(address: String) -> Result<String, SpecError> {
    if address.is_empty() || address.parse::<std::net::IpAddr>().is_ok() {
        return Ok(address);
    }
    let rule = format!("must be an IP address, not {:?}", cut(address));
    Err(broken("register.data_address", rule))
}

fn roots(mut roots: Vec<String>) -> Result<Vec<String>, SpecError> {
    let is_hash = |root: &String| root.len() == 64 && root.bytes().all(|b| b.is_ascii_hexdigit());
    if roots.len() > MAX_ROOTS || !roots.iter().all(is_hash) {
        return Err(broken("register.roots", format!("must be at most {MAX_ROOTS} hashes of certificates")));
    }
    roots.sort_unstable();
    Ok(roots)
}

fn tunnel_key(key: Vec<u8>) -> Result<Vec<u8>, SpecError> {
    if matches!(key.len(), 0 | 32) {
        return Ok(key);
    }
    Err(broken("register.tunnel_key", format!("must have 32 bytes, not {}", key.len())))
}

/// Parses a report.
///
/// # Errors
/// The first field that breaks a rule, as `report.statuses[<index>].<path>`.
pub fn statuses(report: v1::Report) -> Result<Vec<TaskStatus>, SpecError> {
    if report.statuses.len() > MAX_STATUSES {
        let rule = format!("at most {MAX_STATUSES} are allowed, not {}", report.statuses.len());
        return Err(broken("report.statuses", rule));
    }
    report.statuses.into_iter().enumerate().map(|(index, status)| one_status(index, status)).collect()
}

fn one_status(index: usize, status: v1::TaskStatus) -> Result<TaskStatus, SpecError> {
    let field = |name: &str| format!("report.statuses[{index}].{name}");
    let task = status.task_id.parse();
    Ok(TaskStatus {
        task: task.map_err(|_| broken(field("task_id"), "is not the id of a task"))?,
        state: state::observed(&field("state"), status.state)?,
        message: cut(status.message),
        error: cut(status.error),
        exit_code: status.exit_code,
        address: text(&field("address"), status.address)?,
        pid: status.pid,
        slot_volumes: status.slot_volumes,
        route_ports: status.route_ports.map(route_ports).unwrap_or_default(),
        missing_check_program: status.missing_check_program,
        was_signalled: status.was_signalled,
    })
}

fn route_ports(said: v1::RoutePorts) -> controller_core::RoutePorts {
    let ports = |ports: Vec<u32>| ports.into_iter().filter_map(|port| u16::try_from(port).ok()).collect();
    controller_core::RoutePorts {
        open: ports(said.open),
        closed: ports(said.closed),
        timed_out: said.timed_out,
    }
}

fn text(field: &str, text: String) -> Result<String, SpecError> {
    if text.len() > MAX_TEXT || text.chars().any(char::is_control) {
        let rule = format!("must be at most {MAX_TEXT} bytes without control characters");
        return Err(broken(field, rule));
    }
    Ok(text)
}

/// Words for people may be long (a registry's answer): their beginning will do.
pub(super) fn cut(mut text: String) -> String {
    if text.len() > MAX_TEXT {
        text.truncate(text.floor_char_boundary(MAX_TEXT - 3));
        text.push('\u{2026}');
    }
    text
}

fn is_host(host: &str) -> bool {
    let plain = |host: &str| {
        !host.is_empty() && host.bytes().all(|b| b.is_ascii_alphanumeric() || b".-_".contains(&b))
    };
    match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(host) => host.parse::<std::net::Ipv6Addr>().is_ok(),
        None => plain(host),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn register(address: &str) -> v1::Register {
        v1::Register { address: address.to_owned(), ..Default::default() }
    }

    fn described(address: &str) -> Result<NodeDescription, SpecError> {
        description(register(address), Timestamp(0))
    }

    #[test]
    fn clocks_are_compared_by_the_minute() {
        let now = Timestamp(1_800_000_000_000);
        let ahead = |by: i64| minutes_ahead(now.0.saturating_add_signed(by), now);
        assert_eq!([ahead(59_000), ahead(-59_000), ahead(7_200_100), ahead(-90_000)], [0, 0, 120, -1]);
        assert_eq!([minutes_ahead(0, now), minutes_ahead(u64::MAX, now)], [0, i32::MAX]);
    }

    #[test]
    fn a_clock_is_news_when_it_is_a_minute_off_what_is_known() {
        let now = Timestamp(1_800_000_000_000);
        let set = |known, by: i64| clock_set(known, now.0.saturating_add_signed(by), now);
        assert_eq!([set(0, 59_999), set(1, 59_000), set(1, 119_000), set(-2, -61_000)], [None; 4]);
        assert_eq!([set(0, 60_000), set(1, 0), set(300, -90_000)], [Some(1), Some(0), Some(-1)]);
    }

    #[test]
    fn addresses_that_cannot_be_dialled_are_refused() {
        for good in ["10.0.0.1:7444", "node-1.example:1", "[fe80::1]:65535"] {
            assert_eq!(described(good).unwrap().address, good);
        }
        for bad in
            ["", ":1", "a:", "a:0", "a:65536", "a b:1", "http://a:1", "a/b:1", "[x]:1", "a@b:1", "fe80::1:1"]
        {
            assert_eq!(described(bad).unwrap_err().field, "register.address", "{bad:?}");
        }
    }

    #[test]
    fn a_long_message_is_cut_and_a_wrong_id_is_named() {
        let id = "a".repeat(25);
        let status = |task_id: &str| v1::TaskStatus {
            task_id: task_id.to_owned(),
            state: v1::TaskState::Failed.into(),
            error: "\u{e9}".repeat(4000),
            ..Default::default()
        };
        let report = statuses(v1::Report { statuses: vec![status(&id)] }).unwrap();
        assert!(report[0].error.len() <= MAX_TEXT);
        let error = statuses(v1::Report { statuses: vec![status(&id), status("../x")] }).unwrap_err();
        assert_eq!(error.field, "report.statuses[1].task_id");
    }

    proptest! {
        #[test]
        fn no_report_makes_the_parser_panic(
            id in ".{0,30}", number: i32, error in ".{0,2000}", address in ".{0,40}",
        ) {
            let status = v1::TaskStatus {
                task_id: id, state: number, error, address: address.clone(), ..Default::default()
            };
            let _ = statuses(v1::Report { statuses: vec![status] });
            let _ = described(&address);
        }
    }
}
