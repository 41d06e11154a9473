//! A fuzz target for users' seccomp profiles.

use super::compile::program;
use super::parse;
use super::program::run;
use crate::spec::capabilities::CapabilitySet;

/// The kernel's values for x86_64, x86, aarch64 and arm, and an invalid one.
const ARCHITECTURES: [u32; 5] = [0xc000_003e, 0x4000_0003, 0xc000_00b7, 0x4000_0028, 0];
/// More system calls than any architecture has.
const CALLS: u32 = 512;

/// Checks that a profile is either refused or compiles to a program that returns a result for every system call.
pub(crate) fn profile(data: &[u8]) {
    let Ok(text) = std::str::from_utf8(data) else { return };
    for capabilities in [0, u64::MAX] {
        let Ok(profile) = parse(text, CapabilitySet(capabilities)) else { return };
        let Ok(program) = program(&profile) else { return };
        for architecture in ARCHITECTURES {
            for number in (0..CALLS).chain([0x4000_0000, u32::MAX]) {
                run(&program, architecture, number, [u64::from(number), 0, 1, 2, 3, u64::MAX]);
            }
        }
    }
}
