//! Whether this host has the processors and memory nodes that a container asks for.

use container_spec::isolation::cpuset::parse;

use crate::EngineError;

/// Refuses what this host has not, which the file `online` tells.
pub(super) fn check(field: &'static str, list: &str, online: &str) -> Result<(), EngineError> {
    let Some(asked) = parse(list) else { return Ok(()) };
    // A host that does not tell is not doubted: the kernel decides at the start.
    let Ok(text) = std::fs::read_to_string(online) else { return Ok(()) };
    let Some(there) = parse(text.trim()) else { return Ok(()) };
    match asked.difference(&there).next() {
        Some(missing) => Err(EngineError::invalid(
            field,
            format!("this host has no number {missing}; it has {}", text.trim()),
        )),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_processor_the_host_lacks_is_named() {
        let text = check("cpuset-cpus", "0,60000", "/sys/devices/system/cpu/online").unwrap_err().to_string();
        assert!(text.contains("60000"), "{text}");
        check("cpuset-cpus", "0", "/sys/devices/system/cpu/online").expect("every host has a first one");
    }
}
