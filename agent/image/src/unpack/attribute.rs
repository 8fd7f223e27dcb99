//! Extended attributes that belong to a file wherever it goes: those of users, its capabilities and its access lists. All
//! others speak to the host or to overlayfs.

/// What a program may do that runs from the file.
pub const CAPABILITY: &[u8] = b"security.capability";
const ACLS: [&[u8]; 2] = [b"system.posix_acl_access", b"system.posix_acl_default"];

/// Entries of an access list that name a user or a group (`ACL_USER`, `ACL_GROUP`).
const NAMING: [u16; 2] = [0x02, 0x08];

/// Whether an extended attribute of this name is part of a layer.
pub fn is_kept(name: &[u8]) -> bool {
    name == CAPABILITY || is_acl(name) || is_of_users(name)
}

/// Whether it is an access control list.
pub fn is_acl(name: &[u8]) -> bool {
    ACLS.contains(&name)
}

pub(crate) fn is_of_users(name: &[u8]) -> bool {
    name.starts_with(b"user.") && !name.starts_with(b"user.overlay.")
}

/// File capabilities without the user namespace they were given in (`struct vfs_ns_cap_data`, revision 3, becomes
/// revision 2): whoever gives them to the file again does so in its own.
pub fn plain_capability(value: &[u8]) -> Vec<u8> {
    match value.first_chunk::<4>().copied().map(u32::from_le_bytes) {
        Some(magic) if magic >> 24 == 3 && value.len() == 24 => {
            let revision_2 = (magic & 0x00ff_ffff) | 0x0200_0000;
            [&revision_2.to_le_bytes(), value.get(4..20).unwrap_or_default()].concat()
        }
        _ => value.to_vec(),
    }
}

/// An access list (`struct posix_acl_xattr_header` and entries) whose users and groups have other numbers.
pub fn renumbered_acl(value: &[u8], id: impl Fn(u32) -> u32) -> Vec<u8> {
    let (version, entries) = value.split_at(value.len().min(4));
    let mut renumbered = version.to_vec();
    for entry in entries.chunks(8) {
        match *entry {
            [a, b, c, d, e, f, g, h] if NAMING.contains(&u16::from_le_bytes([a, b])) => {
                renumbered.extend([a, b, c, d]);
                renumbered.extend(id(u32::from_le_bytes([e, f, g, h])).to_le_bytes());
            }
            _ => renumbered.extend_from_slice(entry),
        }
    }
    renumbered
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_that_speak_to_the_host_are_not_kept() {
        for name in ["user.a", "security.capability", "system.posix_acl_access", "system.posix_acl_default"] {
            assert!(is_kept(name.as_bytes()), "{name}");
        }
        for name in ["user.overlay.opaque", "trusted.overlay.redirect", "security.selinux", "system.nfs4_acl"]
        {
            assert!(!is_kept(name.as_bytes()), "{name}");
        }
    }

    #[test]
    fn capabilities_lose_their_namespace_and_lists_get_other_numbers() {
        let third = [&[1, 0, 0, 3][..], &[7; 16], &[0, 0, 16, 0]].concat();
        assert_eq!(plain_capability(&third), [&[1, 0, 0, 2][..], &[7; 16]].concat());
        let second = [&[1, 0, 0, 2][..], &[7; 16]].concat();
        assert_eq!(plain_capability(&second), second);
        let acl = |id: u8| {
            [[2, 0, 0, 0].as_slice(), &[1, 0, 6, 0, 255, 255, 255, 255], &[2, 0, 4, 0, id, 0, 0, 0]].concat()
        };
        assert_eq!(renumbered_acl(&acl(5), |id| id + 1), acl(6));
        assert_eq!(renumbered_acl(b"odd", |id| id), b"odd");
    }
}
