//! The host's time zone, as the C library knows it.
#![expect(unsafe_code, reason = "`localtime_r` has no safe wrapper")]

/// How many seconds the local time is ahead of UTC at this time.
pub(crate) fn utc_offset(seconds: i64) -> i32 {
    // SAFETY: `tm` is plain data, and both pointers are valid for the call. No thread of the shim changes the environment.
    let offset = unsafe {
        let mut time: libc::tm = std::mem::zeroed();
        libc::localtime_r(&raw const seconds, &raw mut time);
        time.tm_gmtoff
    };
    i32::try_from(offset).unwrap_or(0)
}
