//! Compiles an OCI seccomp section into one program for the kernel.
//!
//! Interprets the section like libseccomp and runc: a rule without conditions decides for its system call; among rules
//! with conditions, the first match decides; a system call without a matching rule gets the default. If the default
//! refuses, system calls newer than all those in the profile fail with "not implemented", so that programs fall back.

use std::collections::HashMap;
use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::OnceLock;

use nix::errno::Errno;
use oci_spec::runtime::{LinuxSeccomp, LinuxSeccompAction, LinuxSeccompArg, LinuxSyscall};
use parking_lot::Mutex;
use swarm_base::error::{Error, Result};

use super::profile::{NATIVE, default_profile};
use super::program::{self, INSTRUCTIONS_MAX, Instruction};
use super::table::{ARM_PRIVATE_NUMBERS, Table};
use crate::spec::capabilities::CapabilitySet;

/// How many compiled profiles are cached; nearly all containers share one.
const CACHE_MAX: usize = 16;

/// A program's return values (`linux/seccomp.h`).
const KILL_PROCESS: u32 = 0x8000_0000;
const KILL_THREAD: u32 = 0;
const TRAP: u32 = 0x0003_0000;
const ERRNO: u32 = 0x0005_0000;
const TRACE: u32 = 0x7ff0_0000;
const LOG: u32 = 0x7ffc_0000;
const ALLOW: u32 = 0x7fff_0000;
const NOT_IMPLEMENTED: u32 = ERRNO | Errno::ENOSYS as u32;

/// The maximum number of arguments of a system call.
const ARGUMENTS: usize = 6;

/// The first system call number of x32 programs on x86_64. They get "not implemented", as on kernels without x32.
const X32_NUMBERS: u32 = 0x4000_0000;

/// Compiles a profile into the shim's file format: the program's length, then the program.
pub fn compile(profile: &LinuxSeccomp) -> Result<Vec<u8>> {
    static CACHE: OnceLock<Mutex<HashMap<String, Vec<u8>>>> = OnceLock::new();
    let key = serde_json::to_string(profile)
        .map_err(|e| Error::invalid(format!("reading the seccomp profile: {e}")).with_source(e))?;
    let cache = CACHE.get_or_init(Mutex::default);
    if let Some(known) = cache.lock().get(&key) {
        return Ok(known.clone());
    }
    let program = program(profile)?;
    let length = u32::try_from(program.len() * 8).unwrap_or(u32::MAX);
    let mut bytes = length.to_le_bytes().to_vec();
    bytes.extend(program.iter().flat_map(|instruction| instruction.to_bytes()));
    let mut cache = cache.lock();
    if cache.len() < CACHE_MAX {
        cache.insert(key, bytes.clone());
    }
    Ok(bytes)
}

/// Compiles the default profile for Docker's default capabilities in advance, so that the first container need not
/// wait.
pub fn warm_up(capabilities: CapabilitySet) -> Result<()> {
    default_profile(capabilities).and_then(|profile| compile(&profile)).map(drop)
}

pub(super) fn program(profile: &LinuxSeccomp) -> Result<Vec<Instruction>> {
    let default = action(profile.default_action(), profile.default_errno_ret())?;
    let mut blocks = BTreeMap::new();
    // A profile always covers the machine's own architecture, even if it names only others.
    for architecture in
        [NATIVE].into_iter().chain(profile.architectures().iter().flatten().copied())
    {
        // Add each architecture once, however often the profile names it.
        if let Some(table) = Table::of(architecture)
            && let Entry::Vacant(place) = blocks.entry(table.kernel_name)
        {
            place.insert(block(profile, &table, default)?);
        }
    }
    let program = program::by_architecture(blocks, KILL_THREAD);
    if program.len() > INSTRUCTIONS_MAX {
        return Err(Error::invalid(format!(
            "the seccomp profile has too many rules: {} instructions, the kernel allows {INSTRUCTIONS_MAX}",
            program.len()
        )));
    }
    Ok(program)
}

/// The rules for one system call.
#[derive(Debug, Default)]
struct Decision<'a> {
    always: Option<u32>,
    conditional: Vec<(Vec<&'a LinuxSeccompArg>, u32)>,
}

fn block(profile: &LinuxSeccomp, table: &Table, default: u32) -> Result<Vec<Instruction>> {
    let mut decisions: BTreeMap<u32, Decision<'_>> = BTreeMap::new();
    let mut newest = 0;
    for rule in profile.syscalls().iter().flatten() {
        let answer = action(rule.action(), rule.errno_ret())?;
        check_arguments(rule)?;
        // Skip system calls that this architecture does not have.
        for number in rule.names().iter().filter_map(|name| (table.number)(name)) {
            if number < ARM_PRIVATE_NUMBERS {
                newest = newest.max(number);
            }
            if answer != default {
                decide(decisions.entry(number).or_default(), rule, answer);
            }
        }
    }
    let mut cases = Vec::new();
    let mut decisions = decisions.into_iter().peekable();
    while let Some((number, decision)) = decisions.next() {
        if let Some(answer) = decision.always {
            // Neighbours with the same answer share a test, since the kernel compiles the program for every process.
            let mut last = number;
            while decisions
                .next_if(|(next, its)| *next == last + 1 && its.always == Some(answer))
                .is_some()
            {
                last += 1;
            }
            cases.push((number, program::answer_range(number, last, answer)));
            continue;
        }
        let mut answers = Vec::new();
        for (conditions, answer) in decision.conditional {
            let conditions: Vec<_> = conditions.into_iter().copied().collect();
            answers.extend(program::if_arguments(&conditions, answer));
        }
        answers.push(program::answer(default));
        cases.push((number, program::if_number(number, answers)));
    }
    let mut otherwise = Vec::new();
    // Defaults that trace, log or allow apply to new system calls too.
    if ![ALLOW, LOG].contains(&default) && default & 0xffff_0000 != TRACE && newest > 0 {
        otherwise = program::if_number_above(newest, vec![program::answer(NOT_IMPLEMENTED)]);
    }
    otherwise.push(program::answer(default));
    let mut block = vec![program::load_number()];
    block.extend(program::if_number_above(X32_NUMBERS - 1, vec![program::answer(NOT_IMPLEMENTED)]));
    block.extend(program::by_number(&cases, &otherwise));
    Ok(block)
}

/// Refuses conditions on arguments that no system call has.
fn check_arguments(rule: &LinuxSyscall) -> Result<()> {
    match rule.args().iter().flatten().find(|condition| condition.index() >= ARGUMENTS) {
        Some(condition) => Err(Error::invalid(format!(
            "the seccomp profile has a condition on the argument {} of {}: system calls have arguments 0 to {}",
            condition.index(),
            rule.names().join(", "),
            ARGUMENTS - 1,
        ))),
        None => Ok(()),
    }
}

/// Adds a rule. As in runc, a rule with several conditions on one argument needs any of its conditions to hold; every
/// other rule needs all of them.
fn decide<'a>(decision: &mut Decision<'a>, rule: &'a LinuxSyscall, answer: u32) {
    let conditions: Vec<&LinuxSeccompArg> = rule.args().iter().flatten().collect();
    let mut indexes: Vec<usize> = conditions.iter().map(|condition| condition.index()).collect();
    indexes.sort_unstable();
    let is_repeated = indexes.array_windows().any(|[previous, next]| previous == next);
    match conditions {
        none if none.is_empty() => drop(decision.always.get_or_insert(answer)),
        alternatives if is_repeated => {
            let alternatives = alternatives.into_iter().map(|condition| (vec![condition], answer));
            decision.conditional.extend(alternatives);
        }
        all => decision.conditional.push((all, answer)),
    }
}

fn action(action: LinuxSeccompAction, errno: Option<u32>) -> Result<u32> {
    use LinuxSeccompAction as Action;
    let errno = errno.unwrap_or(Errno::EPERM as u32) & 0xffff;
    Ok(match action {
        Action::ScmpActAllow => ALLOW,
        Action::ScmpActErrno => ERRNO | errno,
        Action::ScmpActTrace => TRACE | errno,
        Action::ScmpActKill | Action::ScmpActKillThread => KILL_THREAD,
        Action::ScmpActKillProcess => KILL_PROCESS,
        Action::ScmpActTrap => TRAP,
        Action::ScmpActLog => LOG,
        Action::ScmpActNotify => {
            let message = "seccomp profiles with SCMP_ACT_NOTIFY are not supported by this engine";
            return Err(Error::invalid(message));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::super::profile::parse;
    use super::*;

    const X86_64: u32 = 0xc000_003e;
    const X86: u32 = 0x4000_0003;
    const REFUSED: u32 = ERRNO | Errno::EPERM as u32;

    /// Returns the program's result for a system call with this first argument.
    fn answer(profile: &LinuxSeccomp, architecture: u32, number: u32, first: u64) -> u32 {
        let program = program(profile).expect("a program");
        program::run(&program, architecture, number, [first, 0, 0, 0, 0, 0])
    }

    fn of_user(text: &str) -> LinuxSeccomp {
        parse(text, CapabilitySet(0)).expect("a profile")
    }

    #[test]
    #[cfg(target_arch = "x86_64")]
    fn default_profile_matches_dockers() {
        let profile = default_profile(CapabilitySet(0)).expect("the default profile");
        for (what, architecture, number, first, expect) in [
            ("read", X86_64, 0, 0, ALLOW),
            ("mount", X86_64, 165, 0, REFUSED),
            ("clone for a thread", X86_64, 56, 0x0001_0000, ALLOW),
            ("clone with a namespace", X86_64, 56, 0x1000_0000, REFUSED),
            ("clone3", X86_64, 435, 0, NOT_IMPLEMENTED),
            ("personality", X86_64, 135, 0xffff_ffff, ALLOW),
            ("another personality", X86_64, 135, 0x0040_0000, REFUSED),
            ("a call of the future", X86_64, 9999, 0, NOT_IMPLEMENTED),
            ("an x32 call", X86_64, X32_NUMBERS, 0, NOT_IMPLEMENTED),
            ("32-bit read", X86, 3, 0, ALLOW),
            ("32-bit mount", X86, 21, 0, REFUSED),
            ("another architecture", 0xc000_00b7, 63, 0, KILL_THREAD),
        ] {
            assert_eq!(answer(&profile, architecture, number, first), expect, "{what}");
        }
    }

    #[test]
    #[cfg(target_arch = "x86_64")]
    fn rules_work_as_in_docker() {
        let conditional = of_user(
            r#"{ "defaultAction": "SCMP_ACT_ERRNO", "syscalls": [
                { "names": ["write"], "action": "SCMP_ACT_ALLOW" },
                { "names": ["read"], "action": "SCMP_ACT_ERRNO", "errnoRet": 5,
                  "args": [{ "index": 0, "value": 7, "op": "SCMP_CMP_EQ" }] },
                { "names": ["close"], "action": "SCMP_ACT_ALLOW", "args": [
                    { "index": 0, "value": 1, "op": "SCMP_CMP_EQ" },
                    { "index": 0, "value": 2, "op": "SCMP_CMP_EQ" }] },
                { "names": ["write"], "action": "SCMP_ACT_KILL",
                  "args": [{ "index": 0, "value": 9, "op": "SCMP_CMP_EQ" }] }] }"#,
        );
        for (number, first, expect) in [
            (0, 7, ERRNO | 5),
            // The condition allows nothing for other arguments.
            (0, 8, REFUSED),
            (1, 9, ALLOW),
            (3, 1, ALLOW),
            (3, 2, ALLOW),
            (3, 3, REFUSED),
        ] {
            assert_eq!(answer(&conditional, X86_64, number, first), expect, "{number}({first})");
        }
        // If the profile names no architectures, only the machine's own may run.
        assert_eq!(answer(&conditional, X86, 4, 0), KILL_THREAD);
        let open = of_user(
            r#"{ "defaultAction": "SCMP_ACT_ALLOW", "architectures": ["SCMP_ARCH_X86_64", "SCMP_ARCH_X86"],
                 "syscalls": [{ "name": "mkdir", "action": "SCMP_ACT_ERRNO" }] }"#,
        );
        assert_eq!(answer(&open, X86_64, 83, 0), REFUSED);
        assert_eq!(answer(&open, X86, 39, 0), REFUSED);
        assert_eq!(answer(&open, X86_64, 9999, 0), ALLOW);
        let foreign = of_user(
            r#"{ "defaultAction": "SCMP_ACT_ALLOW", "architectures": ["SCMP_ARCH_AARCH64"] }"#,
        );
        assert_eq!(answer(&foreign, X86_64, 0, 0), ALLOW);
    }

    #[test]
    fn programs_for_arm_can_start() {
        const AARCH64: u32 = 0xc000_00b7;
        const ARM: u32 = 0x4000_0028;
        let profile = of_user(
            r#"{ "defaultAction": "SCMP_ACT_ERRNO", "architectures": ["SCMP_ARCH_AARCH64", "SCMP_ARCH_ARM"],
                 "syscalls": [{ "names": ["newfstatat", "set_tls", "statx"], "action": "SCMP_ACT_ALLOW" }] }"#,
        );
        for (what, architecture, number, expect) in [
            ("newfstatat", AARCH64, 79, ALLOW),
            ("set_tls", ARM, 0xf0005, ALLOW),
            ("mount", ARM, 21, REFUSED),
            ("a call of the future", ARM, 9999, NOT_IMPLEMENTED),
        ] {
            assert_eq!(answer(&profile, architecture, number, 0), expect, "{what}");
        }
    }

    #[test]
    fn ranges_allow_exactly_the_calls_of_the_profile() {
        let profile = default_profile(CapabilitySet(0)).expect("the default profile");
        let compiled = program(&profile).expect("a program");
        let table = Table::of(NATIVE).expect("a table");
        let mut allowed = BTreeMap::new();
        for rule in profile.syscalls().iter().flatten() {
            let is_plain = rule.args().iter().flatten().next().is_none();
            let expect = is_plain.then(|| action(rule.action(), None).expect("an action") == ALLOW);
            allowed.extend(
                rule.names().iter().filter_map(|name| Some(((table.number)(name)?, expect))),
            );
        }
        for number in 0..1000 {
            let Some(expect) = allowed.get(&number).copied().unwrap_or(Some(false)) else {
                continue;
            };
            assert_eq!(
                program::run(&compiled, table.kernel_name, number, [0; 6]) == ALLOW,
                expect,
                "{number}"
            );
        }
    }

    #[test]
    fn conditions_on_missing_arguments_are_refused() {
        for (index, is_fine) in [(5, true), (6, false), (usize::MAX, false)] {
            let profile = of_user(&format!(
                r#"{{ "defaultAction": "SCMP_ACT_ERRNO", "syscalls": [{{ "names": ["read"], "action": "SCMP_ACT_ALLOW",
                      "args": [{{ "index": {index}, "value": 7, "op": "SCMP_CMP_EQ" }}] }}] }}"#
            ));
            let refusal = compile(&profile).err().map(|error| error.to_string());
            assert_eq!(refusal.is_none(), is_fine, "{refusal:?}");
            let names =
                |refusal: String| refusal.contains(&format!("the argument {index} of read"));
            assert!(refusal.is_none_or(names));
        }
    }

    #[test]
    fn repeated_architectures_add_nothing() {
        let length = |architectures: &str| {
            let text = format!(
                r#"{{ "defaultAction": "SCMP_ACT_ALLOW", "architectures": [{architectures}] }}"#
            );
            program(&of_user(&text)).expect("a program").len()
        };
        let once = r#""SCMP_ARCH_X86_64", "SCMP_ARCH_AARCH64""#;
        assert_eq!(length(once), length(&[once; 5000].join(",")));
    }

    #[test]
    fn long_profiles_are_refused() {
        let rule = r#"{ "names": ["read"], "action": "SCMP_ACT_ALLOW",
                        "args": [{ "index": 0, "value": 7, "op": "SCMP_CMP_GE" }] }"#;
        let rules = vec![rule; 1000].join(",");
        let text = format!(r#"{{ "defaultAction": "SCMP_ACT_ERRNO", "syscalls": [{rules}] }}"#);
        let refusal = compile(&of_user(&text)).expect_err("too many instructions").to_string();
        assert!(refusal.contains("too many rules"), "{refusal}");
    }
}
