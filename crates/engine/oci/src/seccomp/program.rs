//! Seccomp programs in the kernel's format: classic BPF over `struct seccomp_data` (seccomp(2)).
//!
//! No side effects. `compile` interprets the profile; this module only generates the instructions.

use oci_spec::runtime::{LinuxSeccompArg, LinuxSeccompOperator};

/// One instruction: `struct sock_filter`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Instruction {
    code: u16,
    if_true: u8,
    if_false: u8,
    value: u32,
}

/// The kernel's limit (`BPF_MAXINSNS`).
pub(super) const INSTRUCTIONS_MAX: usize = 4096;

/// So many cases are tried one after another. A deeper search would make the program longer, and slower to compile.
const CASES_IN_SEQUENCE_MAX: usize = 10;

/// Opcodes (`linux/bpf_common.h`).
const LOAD: u16 = 0x20;
const AND: u16 = 0x54;
const JUMP: u16 = 0x05;
const JUMP_EQUAL: u16 = 0x15;
const JUMP_GREATER: u16 = 0x25;
const JUMP_GREATER_OR_EQUAL: u16 = 0x35;
const RETURN: u16 = 0x06;

/// Offsets in `struct seccomp_data`. An argument has 8 bytes, with the low half first on the supported architectures.
const NUMBER: u32 = 0;
const ARCHITECTURE: u32 = 4;
const ARGUMENTS: u32 = 16;

impl Instruction {
    fn new(code: u16, if_true: u8, if_false: u8, value: u32) -> Self {
        Self { code, if_true, if_false, value }
    }

    /// Encodes it in 8 bytes.
    pub(super) fn to_bytes(self) -> [u8; 8] {
        let [c0, c1] = self.code.to_ne_bytes();
        let [v0, v1, v2, v3] = self.value.to_ne_bytes();
        [c0, c1, self.if_true, self.if_false, v0, v1, v2, v3]
    }
}

/// Returns an action.
pub(super) fn answer(action: u32) -> Instruction {
    Instruction::new(RETURN, 0, 0, action)
}

/// Loads the system call's number, which `if_number` and `if_number_above` compare.
pub(super) fn load_number() -> Instruction {
    Instruction::new(LOAD, 0, 0, NUMBER)
}

/// Runs a block for one system call.
pub(super) fn if_number(number: u32, block: Vec<Instruction>) -> Vec<Instruction> {
    guarded(Instruction::new(JUMP_EQUAL, 0, 1, number), block)
}

/// Returns a value for the system calls from `first` to `last`.
pub(super) fn answer_range(first: u32, last: u32, value: u32) -> Vec<Instruction> {
    if first == last {
        return if_number(first, vec![answer(value)]);
    }
    let up_to_last = vec![Instruction::new(JUMP_GREATER, 1, 0, last), answer(value)];
    match first.checked_sub(1) {
        Some(before) => if_number_above(before, up_to_last),
        None => up_to_last,
    }
}

/// Runs a block for all system calls above a number.
pub(super) fn if_number_above(number: u32, block: Vec<Instruction>) -> Vec<Instruction> {
    guarded(Instruction::new(JUMP_GREATER, 0, 1, number), block)
}

/// Runs the case for the system call's number, or `otherwise`, which must return. Each case comes with its lowest number,
/// in ascending order, and continues after itself for numbers that it does not cover.
///
/// This is a binary search, because the kernel runs a new program once for every system call to fill its cache.
pub(super) fn by_number(
    cases: &[(u32, Vec<Instruction>)],
    otherwise: &[Instruction],
) -> Vec<Instruction> {
    if cases.len() <= CASES_IN_SEQUENCE_MAX {
        return cases.iter().flat_map(|(_, case)| case).chain(otherwise).copied().collect();
    }
    let (lower, upper) = cases.split_at(cases.len() / 2);
    let is_upper = Instruction::new(JUMP_GREATER_OR_EQUAL, 0, 1, upper[0].0);
    [guarded(is_upper, by_number(upper, otherwise)), by_number(lower, otherwise)].concat()
}

/// Runs a block for each architecture, given by the kernel's value for it (`AUDIT_ARCH_…`), and returns `other` for all
/// others.
pub(super) fn by_architecture(
    blocks: impl IntoIterator<Item = (u32, Vec<Instruction>)>,
    other: u32,
) -> Vec<Instruction> {
    let mut all = vec![Instruction::new(LOAD, 0, 0, ARCHITECTURE)];
    for (architecture, block) in blocks {
        all.extend(guarded(Instruction::new(JUMP_EQUAL, 0, 1, architecture), block));
    }
    all.push(answer(other));
    all
}

/// Returns an action if all conditions hold. Otherwise the program continues after it.
pub(super) fn if_arguments(conditions: &[LinuxSeccompArg], action: u32) -> Vec<Instruction> {
    let mut all = vec![answer(action)];
    for condition in conditions.iter().rev() {
        // The distance from the end of a condition to the end of the rule, which has 6 arguments of up to 6
        // instructions.
        let to_end = u8::try_from(all.len()).unwrap_or(u8::MAX);
        all.splice(0..0, test(condition, to_end));
    }
    all
}

/// Puts a block behind a test. A long block needs a separate jump, since a conditional one reaches only 255
/// instructions.
fn guarded(test: Instruction, block: Vec<Instruction>) -> Vec<Instruction> {
    let mut all = match u8::try_from(block.len()) {
        Ok(length) => vec![Instruction { if_false: length, ..test }],
        Err(_) => {
            let length = u32::try_from(block.len()).unwrap_or(u32::MAX);
            vec![
                Instruction { if_true: 1, if_false: 0, ..test },
                Instruction::new(JUMP, 0, 0, length),
            ]
        }
    };
    all.extend(block);
    all
}

/// Compares a 64-bit argument half by half. Continues after itself if the condition holds, otherwise jumps `to_end`
/// instructions further.
fn test(condition: &LinuxSeccompArg, to_end: u8) -> Vec<Instruction> {
    use LinuxSeccompOperator as Op;
    let low_at = ARGUMENTS + 8 * u32::try_from(condition.index()).unwrap_or(0);
    let halves = |value: u64| ((value >> 32) as u32, (value & 0xffff_ffff) as u32);
    let (high, low) = halves(condition.value());
    let load_high = Instruction::new(LOAD, 0, 0, low_at + 4);
    let load_low = Instruction::new(LOAD, 0, 0, low_at);
    let jump = Instruction::new;

    // The high halves decide unless they are equal, so they are compared first.
    match condition.op() {
        Op::ScmpCmpEq => vec![
            load_high,
            jump(JUMP_EQUAL, 0, to_end + 2, high),
            load_low,
            jump(JUMP_EQUAL, 0, to_end, low),
        ],
        Op::ScmpCmpNe => vec![
            load_high,
            jump(JUMP_EQUAL, 0, 2, high),
            load_low,
            jump(JUMP_EQUAL, to_end, 0, low),
        ],
        Op::ScmpCmpGe | Op::ScmpCmpGt => {
            let code = match condition.op() {
                Op::ScmpCmpGe => JUMP_GREATER_OR_EQUAL,
                _ => JUMP_GREATER,
            };
            vec![
                load_high,
                jump(JUMP_GREATER, 3, 0, high),
                jump(JUMP_EQUAL, 0, to_end + 2, high),
                load_low,
                jump(code, 0, to_end, low),
            ]
        }
        Op::ScmpCmpLt | Op::ScmpCmpLe => {
            // "Less" is the opposite of "greater or equal", so the low halves use that test with its jumps swapped.
            let code = match condition.op() {
                Op::ScmpCmpLt => JUMP_GREATER_OR_EQUAL,
                _ => JUMP_GREATER,
            };
            vec![
                load_high,
                jump(JUMP_GREATER, to_end + 3, 0, high),
                jump(JUMP_EQUAL, 0, 2, high),
                load_low,
                jump(code, to_end, 0, low),
            ]
        }
        // In libseccomp, the mask comes first and the expected bits second.
        Op::ScmpCmpMaskedEq => {
            let (wanted_high, wanted_low) = halves(condition.value_two().unwrap_or_default());
            vec![
                load_high,
                jump(AND, 0, 0, high),
                jump(JUMP_EQUAL, 0, to_end + 3, wanted_high),
                load_low,
                jump(AND, 0, 0, low),
                jump(JUMP_EQUAL, 0, to_end, wanted_low),
            ]
        }
    }
}

/// Runs a program like the kernel.
#[cfg(any(test, fuzzing))]
pub(super) fn run(
    program: &[Instruction],
    architecture: u32,
    number: u32,
    arguments: [u64; 6],
) -> u32 {
    let mut data = [number.to_ne_bytes(), architecture.to_ne_bytes()].concat();
    data.extend([0; 8]);
    data.extend(arguments.iter().flat_map(|argument| argument.to_ne_bytes()));
    let mut at = 0usize;
    let mut accumulator = 0u32;
    loop {
        let Instruction { code, if_true, if_false, value } = program[at];
        at += 1;
        let jump = |holds: bool| usize::from(if holds { if_true } else { if_false });
        match code {
            LOAD => {
                let word = data[value as usize..][..4].try_into().expect("4 bytes");
                accumulator = u32::from_ne_bytes(word);
            }
            AND => accumulator &= value,
            JUMP => at += value as usize,
            JUMP_EQUAL => at += jump(accumulator == value),
            JUMP_GREATER => at += jump(accumulator > value),
            JUMP_GREATER_OR_EQUAL => at += jump(accumulator >= value),
            RETURN => return value,
            other => panic!("unknown opcode {other:#x}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use oci_spec::runtime::LinuxSeccompArgBuilder;

    use super::*;

    /// The larger counts need long jumps.
    #[test]
    fn the_search_finds_every_case_and_every_gap() {
        const GAP: u32 = u32::MAX;
        for count in [0, 1, 10, 11, 21, 150, 400] {
            let ranges: Vec<_> =
                (0..count).map(|index| 3 * index..=3 * index + index % 3).collect();
            let cases = ranges.iter().map(|range| {
                (*range.start(), answer_range(*range.start(), *range.end(), *range.start()))
            });
            let mut program = vec![load_number()];
            program.extend(by_number(&Vec::from_iter(cases), &[answer(GAP)]));
            for number in 0..3 * count + 2 {
                let range = ranges.iter().find(|range| range.contains(&number));
                let expected = range.map_or(GAP, |range| *range.start());
                assert_eq!(run(&program, 0, number, [0; 6]), expected, "{number}, {count} cases");
            }
        }
    }

    /// Checks every operator against plain arithmetic, with values around the boundary between the halves.
    #[test]
    fn operators_match_plain_arithmetic() {
        use LinuxSeccompOperator as Op;
        let edge = 1u64 << 32;
        let values = [0, 1, 5, edge - 1, edge, edge + 1, 5 * edge, 5 * edge + 5, u64::MAX];
        for value in values {
            for argument in values {
                for (op, holds) in [
                    (Op::ScmpCmpEq, argument == value),
                    (Op::ScmpCmpNe, argument != value),
                    (Op::ScmpCmpLt, argument < value),
                    (Op::ScmpCmpLe, argument <= value),
                    (Op::ScmpCmpGt, argument > value),
                    (Op::ScmpCmpGe, argument >= value),
                    (Op::ScmpCmpMaskedEq, argument & value == 5),
                ] {
                    let condition = |index: usize, op, value: u64, two: u64| {
                        let builder = LinuxSeccompArgBuilder::default().index(index).op(op);
                        builder.value(value).value_two(two).build().expect("a condition")
                    };
                    // Add a second condition, so that jumps have to skip one.
                    let rule = [condition(1, op, value, 5), condition(0, Op::ScmpCmpEq, 7, 0)];
                    let mut program = if_arguments(&rule, 1);
                    program.push(answer(2));
                    let first = |first| run(&program, 0, 0, [first, argument, 0, 0, 0, 0]);
                    assert_eq!(first(7), if holds { 1 } else { 2 }, "{argument} {op:?} {value}");
                    assert_eq!(first(8), 2);
                }
            }
        }
    }
}
