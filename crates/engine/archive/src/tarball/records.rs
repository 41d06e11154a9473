//! PAX records: values that a header can't hold, as `length key=value` lines.
//!
//! Mirrors POSIX, "pax Extended Header", with the keys of star (`SCHILY.xattr`) and GNU tar (`GNU.sparse`).

use std::io;
use std::str::FromStr;

use nix::sys::time::TimeSpec;

use super::error::invalid;

const XATTR_PREFIX: &[u8] = b"SCHILY.xattr.";
const NANOSECONDS: i64 = 1_000_000_000;

/// The records that matter here. An empty value leaves the header's value in effect.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Records {
    pub(super) path: Vec<u8>,
    pub(super) target: Vec<u8>,
    pub(super) uid: Option<i64>,
    pub(super) gid: Option<i64>,
    pub(super) size: Option<u64>,
    pub(super) modified: Option<TimeSpec>,
    pub(super) xattrs: Vec<(Vec<u8>, Vec<u8>)>,
    pub(super) sparse: SparseRecords,
}

/// GNU tar's records about a sparse file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct SparseRecords {
    /// The file's name. `path` then holds another one, for programs that don't support sparse files.
    pub(super) name: Vec<u8>,
    /// The format's major version. From 1 on the map precedes the content; older versions omit this record or set it to
    /// 0.
    pub(super) major: u64,
    /// The size including holes; `None` if the file is not sparse.
    pub(super) size: Option<u64>,
    /// The offsets and lengths of the stored regions, alternating.
    pub(super) map: Vec<u64>,
}

impl Records {
    pub(super) fn parse(text: &[u8]) -> io::Result<Self> {
        let mut records = Self::default();
        let mut rest = text;
        while !rest.is_empty() {
            let (key, value, after) = record(rest).ok_or_else(|| invalid("invalid PAX record"))?;
            records.add(key, value)?;
            rest = after;
        }
        Ok(records)
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    fn add(&mut self, key: &[u8], value: &[u8]) -> io::Result<()> {
        if let Some(name) = key.strip_prefix(XATTR_PREFIX) {
            self.xattrs.push((name.to_vec(), value.to_vec()));
            return Ok(());
        }
        match key {
            b"path" | b"GNU.sparse.name" | b"linkpath" if value.contains(&0) => {
                return Err(invalid("a name in a PAX record has a NUL"));
            }
            b"path" => self.path = value.to_vec(),
            b"GNU.sparse.name" => self.sparse.name = value.to_vec(),
            b"linkpath" => self.target = value.to_vec(),
            b"uid" => self.uid = optional(value)?,
            b"gid" => self.gid = optional(value)?,
            b"size" => self.size = optional(value)?,
            b"mtime" => self.modified = time(value)?,
            b"GNU.sparse.major" => self.sparse.major = optional(value)?.unwrap_or_default(),
            b"GNU.sparse.realsize" | b"GNU.sparse.size" => self.sparse.size = optional(value)?,
            b"GNU.sparse.offset" | b"GNU.sparse.numbytes" => self.sparse.map.push(decimal(value)?),
            b"GNU.sparse.map" if !value.is_empty() => {
                let numbers = value.split(|byte| *byte == b',').map(decimal);
                self.sparse.map = numbers.collect::<io::Result<_>>()?;
            }
            _ => {}
        }
        Ok(())
    }
}

/// Splits off the first record; returns its key, its value and the rest.
fn record(text: &[u8]) -> Option<(&[u8], &[u8], &[u8])> {
    let space = text.iter().position(|byte| *byte == b' ')?;
    let length = usize::try_from(decimal(&text[..space]).ok()?).ok()?;
    let line = text.get(space + 1..length)?.strip_suffix(b"\n")?;
    let equals = line.iter().position(|byte| *byte == b'=').filter(|at| *at > 0)?;
    let key = &line[..equals];
    let value = &line[equals + 1..];
    (!key.contains(&0)).then_some((key, value, &text[length..]))
}

/// Parses a decimal number.
pub(super) fn decimal(digits: &[u8]) -> io::Result<u64> {
    parsed(digits)
}

fn parsed<T: FromStr>(digits: &[u8]) -> io::Result<T> {
    let text = std::str::from_utf8(digits).ok();
    text.and_then(|text| text.parse().ok())
        .ok_or_else(|| invalid(format!("invalid number {:?}", String::from_utf8_lossy(digits))))
}

fn optional<T: FromStr>(value: &[u8]) -> io::Result<Option<T>> {
    if value.is_empty() { Ok(None) } else { parsed(value).map(Some) }
}

/// Parses seconds since 1970 with a fraction; before 1970 both are negative.
fn time(value: &[u8]) -> io::Result<Option<TimeSpec>> {
    if value.is_empty() {
        return Ok(None);
    }
    let (is_negative, value) = match value.strip_prefix(b"-") {
        Some(value) => (true, value),
        None => (false, value),
    };
    let point = value.iter().position(|byte| *byte == b'.').unwrap_or(value.len());
    let seconds = i64::try_from(decimal(&value[..point])?).map_err(|_| invalid("invalid time"))?;
    let mut fraction = value.get(point + 1..).unwrap_or_default().to_vec();
    // Drop digits beyond nanoseconds.
    fraction.resize(9, b'0');
    let nanoseconds = i64::try_from(decimal(&fraction)?).map_err(|_| invalid("invalid time"))?;
    Ok(Some(match (is_negative, nanoseconds) {
        (false, _) => TimeSpec::new(seconds, nanoseconds),
        (true, 0) => TimeSpec::new(-seconds, 0),
        (true, _) => TimeSpec::new(-seconds - 1, NANOSECONDS - nanoseconds),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_read() {
        let read = |text: &[u8]| Records::parse(text);
        let records =
            read(b"12 path=a/b\n24 SCHILY.xattr.u.x=1\n2\n20 mtime=1.50000001\n8 uid=7\n5 x=\n")
                .expect("records");
        assert_eq!(records.path, b"a/b");
        assert_eq!(records.xattrs, [(b"u.x".to_vec(), b"1\n2".to_vec())]);
        assert_eq!(records.modified, Some(TimeSpec::new(1, 500_000_010)));
        assert_eq!(records.uid, Some(7));
        for (text, expect) in [
            ("-1", TimeSpec::new(-1, 0)),
            ("-1.25", TimeSpec::new(-2, 750_000_000)),
            ("5.1234567891", TimeSpec::new(5, 123_456_789)),
        ] {
            assert_eq!(time(text.as_bytes()).expect(text), Some(expect), "{text}");
        }
    }

    #[test]
    fn invalid_records_are_refused() {
        for bad in [
            "x",
            "5 a=b",
            "6 a=bc\n",
            "99 a=b\n",
            "0 a=b\n",
            "5 =b\n",
            "5 ab\n",
            "18446744073709551616 a=b\n",
            "10 path=\0\n",
            "8 uid=x\n",
            "11 mtime=.\n",
            "13 mtime=1.x\n",
        ] {
            assert!(Records::parse(bad.as_bytes()).is_err(), "{bad:?}");
        }
    }
}
