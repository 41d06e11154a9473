//! The system calls of the rough mode: TAP devices, and the notifications of seccomp_unotify(2).
#![expect(unsafe_code, reason = "no library that we use has safe forms of these calls")]

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::os::unix::fs::OpenOptionsExt;

use nix::errno::Errno;
use nix::libc;

/// The niceness of the threads that stand for cables and disks.
const HARDWARE_NICENESS: libc::c_int = -15;

/// A call that waits for [`resume`].
pub(super) struct Flush {
    pub(super) id: u64,
    pub(super) thread: u32,
    pub(super) descriptor: u64,
}

/// Lets this thread run before the hosts' programs, since a real cable does not slow down when its hosts are busy.
pub(super) fn raise_priority() {
    // If this fails, the delays are merely less exact.
    let _ = rustix::process::setpriority_process(None, HARDWARE_NICENESS);
}

/// Creates a TAP device in this thread's network namespace. It exists until the file is closed, and never blocks.
pub(super) fn create_tap(name: &str) -> io::Result<File> {
    let tap = File::options()
        .read(true)
        .write(true)
        .custom_flags(libc::O_NONBLOCK)
        .open("/dev/net/tun")?;
    let flags = ((libc::IFF_TAP | libc::IFF_NO_PI) as libc::c_short).to_ne_bytes();
    let mut request = [0u8; size_of::<libc::ifreq>()];
    request[..name.len()].copy_from_slice(name.as_bytes());
    request[libc::IFNAMSIZ..][..flags.len()].copy_from_slice(&flags);
    // SAFETY: the kernel reads and writes one `struct ifreq`, which is the size of the array.
    Errno::result(unsafe { libc::ioctl(tap.as_raw_fd(), libc::TUNSETIFF, request.as_mut_ptr()) })?;
    Ok(tap)
}

/// Makes every flush of this thread and of its future descendants wait, and returns the listener for [`next_flush`].
pub(super) fn hold_flushes() -> io::Result<OwnedFd> {
    let step = |code: u32, jt, k| libc::sock_filter { code: code as u16, jt, jf: 0, k };
    let skip_if =
        |call: libc::c_long, steps| step(libc::BPF_JMP | libc::BPF_JEQ, steps, call as u32);
    // The filter ignores the architecture. At worst, another call of a 32-bit program is delayed.
    let mut steps = [
        step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
        skip_if(libc::SYS_fsync, 3),
        skip_if(libc::SYS_fdatasync, 2),
        skip_if(libc::SYS_syncfs, 1),
        step(libc::BPF_RET, 0, libc::SECCOMP_RET_ALLOW),
        step(libc::BPF_RET, 0, libc::SECCOMP_RET_USER_NOTIF),
    ];
    let program = libc::sock_fprog { len: steps.len() as u16, filter: steps.as_mut_ptr() };
    // As in a real flush, only a fatal signal ends the wait. That flag needs Linux 5.19. Without `SPEC_ALLOW`, some
    // kernels would slow the program down with defences against speculative execution.
    let flags = libc::SECCOMP_FILTER_FLAG_NEW_LISTENER
        | libc::SECCOMP_FILTER_FLAG_WAIT_KILLABLE_RECV
        | libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW;
    // SAFETY: the kernel copies the program and its steps, which outlive the call.
    let listener = Errno::result(unsafe {
        libc::syscall(libc::SYS_seccomp, libc::SECCOMP_SET_MODE_FILTER, flags, &raw const program)
    })?;
    // SAFETY: the call has returned a new descriptor, which nothing else owns.
    Ok(unsafe { OwnedFd::from_raw_fd(listener as RawFd) })
}

/// Takes a flush from a listener that is readable. Returns `None` if its caller was interrupted in the meantime.
pub(super) fn next_flush(listener: &OwnedFd) -> Option<Flush> {
    // SAFETY: the structure consists of numbers, and the kernel demands that they are zero.
    let mut call: libc::seccomp_notif = unsafe { std::mem::zeroed() };
    // SAFETY: the kernel writes one `struct seccomp_notif`.
    let result =
        unsafe { libc::ioctl(listener.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_RECV, &raw mut call) };
    (result == 0).then_some(Flush { id: call.id, thread: call.pid, descriptor: call.data.args[0] })
}

/// Lets the kernel carry out a flush. Does nothing if its caller was killed.
pub(super) fn resume(listener: &OwnedFd, id: u64) {
    let flags = libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32;
    let answer = libc::seccomp_notif_resp { id, val: 0, error: 0, flags };
    // SAFETY: the kernel reads one `struct seccomp_notif_resp`.
    unsafe { libc::ioctl(listener.as_raw_fd(), libc::SECCOMP_IOCTL_NOTIF_SEND, &raw const answer) };
}
