//! What containers' interfaces are called on the host, and names that cannot be. Nothing here asks the kernel.

use super::{error::NetworkError, link::HOST_PREFIX};

/// Name of the host end of a container's pair: the kernel allows 15 bytes.
pub(crate) fn host_end(id: &str) -> String {
    HOST_PREFIX.chars().chain(id.chars().take(12)).collect()
}

pub(crate) fn check_id(id: &str) -> Result<(), NetworkError> {
    let usable = (12..=64).contains(&id.len())
        && id.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit());
    if usable { Ok(()) } else { Err(NetworkError::BadId { id: id.to_owned() }) }
}

pub(crate) fn check_bridge(name: &str) -> Result<(), NetworkError> {
    let usable = (1..=15).contains(&name.len())
        && name != "."
        && name != ".."
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    if usable { Ok(()) } else { Err(NetworkError::BadBridge { name: name.to_owned() }) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_host_end_fits_the_kernels_limit_and_starts_with_the_id() {
        assert_eq!(host_end(&"0123456789abcdef".repeat(4)), "rs0123456789ab");
    }

    #[test]
    fn names_that_could_leave_their_directory_are_refused() {
        for id in ["", "short", "../../etc/passwd", "0123456789AB", "0123456789ab/"] {
            assert!(matches!(check_id(id), Err(NetworkError::BadId { .. })), "{id}");
        }
        assert!(check_id("0123456789ab").is_ok());
        for name in ["", "..", "a/b", "sixteen-letters-", "a b"] {
            assert!(matches!(check_bridge(name), Err(NetworkError::BadBridge { .. })), "{name}");
        }
    }
}
