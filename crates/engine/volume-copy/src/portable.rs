//! Decides which extended attributes belong to a file, and not to its file system or its machine.
//!
//! The others are neither sent, nor set, nor removed. The receiver decides too, since older versions send them.

/// The namespaces in which programs store attributes, and the access lists that all file systems have in common.
///
/// Any other name is a view of a file system's own state, such as `btrfs.compression`, `bcachefs_effective.*`, `ceph.*`
/// or `system.nfs4_acl`. Other file systems refuse it, and often it can't be removed.
const OF_FILES: [&[u8]; 4] = [b"user.", b"trusted.", b"security.", b"system.posix_acl_"];

/// What the kernel keeps for itself within those namespaces.
///
/// `trusted.overlay.*` is not among them. An overlay hides its own, so those that are visible are data, such as the
/// layers of an engine that runs in a container.
const OF_THE_KERNEL: [&[u8]; 5] = [
    // XFS lists each access list a second time. Other file systems would keep that copy when the list changes, and
    // XFS would obey it again.
    b"trusted.SGI_",
    // Labels follow the machine's policy, and checksums its keys and inode numbers.
    b"security.selinux",
    b"security.SMACK64",
    b"security.evm",
    b"security.ima",
];

pub(crate) fn is_portable(name: &[u8]) -> bool {
    let is_among = |prefixes: &[&[u8]]| prefixes.iter().any(|prefix| name.starts_with(prefix));
    is_among(&OF_FILES) && !is_among(&OF_THE_KERNEL)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_programs_store_is_portable() {
        let portable = "user.note user.overlay.opaque trusted.overlay.opaque security.capability \
            security.NTACL system.posix_acl_access system.posix_acl_default";
        let local = "trusted.SGI_ACL_FILE trusted.SGI_ACL_DEFAULT btrfs.compression bcachefs.project \
            bcachefs_effective.compression ceph.dir.layout system.nfs4_acl system.nfs4_acl_xdr \
            system.cifs_acl security.selinux security.SMACK64EXEC security.evm security.ima";
        for (names, expected) in [(portable, true), (local, false)] {
            for name in names.split(' ') {
                assert_eq!(is_portable(name.as_bytes()), expected, "{name}");
            }
        }
    }
}
