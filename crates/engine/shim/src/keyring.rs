//! A container's session keyring, so that it shares none with the daemon or other containers.
//!
//! Mirrors runc: the keyring is named after the container, and processes that enter the container later join it by
//! name.
#![expect(unsafe_code, reason = "keyctl(2) has no safe wrapper; each block states why it is sound")]

use std::ffi::{CStr, CString};
use std::io;

use nix::errno::Errno;

/// Operations of keyctl(2).
const JOIN_SESSION_KEYRING: libc::c_int = 1;
const SET_PERMISSIONS: libc::c_int = 5;
const DESCRIBE: libc::c_int = 6;

/// The right to search a keyring, for every process with its owner's user ID. Joining by name requires it.
const SEARCH_FOR_USER: u32 = 0x0008_0000;
/// The maximum length of a description: a type, two IDs, the permissions and the name.
const DESCRIPTION_BYTES_MAX: usize = 256;

/// Makes the container's keyring this process's session keyring. Does nothing on a kernel without keyrings.
pub(super) fn join(container: &str) -> io::Result<()> {
    let name = CString::new(format!("_ses.{container}"))?;
    // SAFETY: the name is a NUL-terminated string that outlives the call.
    let joined = unsafe { libc::syscall(libc::SYS_keyctl, JOIN_SESSION_KEYRING, name.as_ptr()) };
    let keyring = match Errno::result(joined) {
        Ok(keyring) => keyring,
        Err(Errno::ENOSYS) => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    let permissions = permissions(keyring)? | SEARCH_FOR_USER;
    // SAFETY: the call takes integers only.
    let set = unsafe { libc::syscall(libc::SYS_keyctl, SET_PERMISSIONS, keyring, permissions) };
    Errno::result(set).map(drop).map_err(io::Error::from)
}

fn permissions(keyring: libc::c_long) -> io::Result<u32> {
    let mut text = [0u8; DESCRIPTION_BYTES_MAX];
    // SAFETY: the kernel writes at most the given number of bytes into the buffer, which outlives the call.
    let length = unsafe {
        libc::syscall(libc::SYS_keyctl, DESCRIBE, keyring, text.as_mut_ptr(), text.len())
    };
    Errno::result(length)?;
    let text = CStr::from_bytes_until_nul(&text).map_err(io::Error::other)?.to_string_lossy();
    parse_permissions(&text).ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, text))
}

/// Parses the permissions in `type;uid;gid;permissions;name`.
fn parse_permissions(description: &str) -> Option<u32> {
    u32::from_str_radix(description.split(';').nth(3)?, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::parse_permissions;

    #[test]
    fn parses_permissions() {
        assert_eq!(parse_permissions("keyring;0;0;3f130000;_ses.c1"), Some(0x3f13_0000));
        assert_eq!(parse_permissions("keyring;0"), None);
    }
}
