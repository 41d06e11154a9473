//! Headers: the block before each member, and the values of its fields.

use std::io;

use tar::{EntryType, Header};

use super::error::invalid;

/// The block size; everything in an archive starts at a multiple of it.
pub(super) const BLOCK: u64 = 512;
/// The position of a header's checksum.
const CHECKSUM: std::ops::Range<usize> = 148..156;

/// Refuses a block that is not a header.
pub(super) fn check(header: &Header) -> io::Result<()> {
    let expected = number(&header.as_old().cksum).ok();
    let bytes = header.as_bytes().iter().enumerate();
    let bytes = bytes.map(|(at, byte)| if CHECKSUM.contains(&at) { b' ' } else { *byte });
    // Some old programs summed up signed bytes.
    let sums = bytes.fold((0, 0), |(unsigned, signed), byte| {
        (unsigned + i64::from(byte), signed + i64::from(byte.cast_signed()))
    });
    if expected == Some(sums.0) || expected == Some(sums.1) {
        return Ok(());
    }
    Err(invalid("invalid tar header"))
}

/// The size of the content that follows an extension header. A member's size also depends on its records.
pub(super) fn size(header: &Header) -> io::Result<u64> {
    if has_content(header.entry_type()) { size_field(header) } else { Ok(0) }
}

/// The value of a text field, which ends at the first NUL or with the field.
pub(super) fn text(field: &[u8]) -> &[u8] {
    field.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// Parses a number: octal digits, or binary if the first bit is set. An empty field is 0.
pub(super) fn number(field: &[u8]) -> io::Result<i64> {
    let out_of_range = || invalid("a number in a tar header is out of range");
    if let Some((first, rest)) = field.split_first()
        && first & 0x80 != 0
    {
        // The second bit is the sign, in two's complement.
        let start = i64::from(first & 0x7f) - if first & 0x40 != 0 { 0x80 } else { 0 };
        return rest.iter().try_fold(start, |value, byte| {
            value.checked_mul(256).map(|value| value + i64::from(*byte)).ok_or_else(out_of_range)
        });
    }
    let blank = |byte: &u8| *byte == b' ' || *byte == 0;
    let start = field.iter().position(|byte| !blank(byte)).unwrap_or(field.len());
    let digits = text(&field[start..]).trim_ascii_end();
    digits.iter().try_fold(0i64, |value, digit| match digit {
        b'0'..=b'7' => value
            .checked_mul(8)
            .map(|value| value + i64::from(digit - b'0'))
            .ok_or_else(out_of_range),
        _ => Err(invalid("invalid number in a tar header")),
    })
}

/// Parses a number that can't be negative.
pub(super) fn unsigned(field: &[u8]) -> io::Result<u64> {
    u64::try_from(number(field)?).map_err(|_| invalid("a number in a tar header is negative"))
}

pub(super) fn size_field(header: &Header) -> io::Result<u64> {
    unsigned(&header.as_old().size)
}

/// Whether content follows the header. Some programs write the linked file's size into a hard link's header.
pub(super) fn has_content(kind: EntryType) -> bool {
    !matches!(
        kind,
        EntryType::Link
            | EntryType::Symlink
            | EntryType::Char
            | EntryType::Block
            | EntryType::Directory
            | EntryType::Fifo
    )
}

pub(super) fn device(header: &Header) -> io::Result<(u64, u64)> {
    let fields = match (header.as_ustar(), header.as_gnu()) {
        (Some(ustar), _) => (&ustar.dev_major, &ustar.dev_minor),
        (None, Some(gnu)) => (&gnu.dev_major, &gnu.dev_minor),
        (None, None) => return Ok((0, 0)),
    };
    match header.entry_type() {
        EntryType::Char | EntryType::Block => Ok((unsigned(fields.0)?, unsigned(fields.1)?)),
        _ => Ok((0, 0)),
    }
}
