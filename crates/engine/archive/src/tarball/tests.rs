//! Archives built byte by byte: the formats that programs write, and archives that must be refused early.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;

use tar::{EntryType, Header};

use super::*;

fn header(kind: EntryType, name: &str, size: u64) -> Header {
    let mut header = Header::new_gnu();
    header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
    header.set_entry_type(kind);
    header.set_size(size);
    header.set_mode(0o644);
    header.set_uid(0);
    header.set_gid(0);
    header
}

/// A member's blocks.
fn blocks(mut header: Header, content: &[u8]) -> Vec<u8> {
    header.set_cksum();
    let mut blocks = [header.as_bytes().as_slice(), content].concat();
    blocks.resize(blocks.len().next_multiple_of(512), 0);
    blocks
}

fn member(kind: EntryType, name: &str, content: &[u8]) -> Vec<u8> {
    blocks(header(kind, name, content.len() as u64), content)
}

fn record(key: &str, value: &str) -> String {
    let rest = format!(" {key}={value}\n");
    let length = (rest.len()..).find(|length| length.to_string().len() + rest.len() == *length);
    format!("{}{rest}", length.expect("a length"))
}

/// Reads all members; returns their names and contents.
fn read(archive: impl Read) -> io::Result<Vec<(String, Vec<u8>)>> {
    let mut tarball = Tarball::new(archive);
    let mut all = Vec::new();
    while let Some(member) = tarball.next_member()? {
        let mut file = tempfile::tempfile()?;
        if member.kind == EntryType::Regular {
            tarball.write_content(&member, &mut file)?;
        }
        all.push((member.path.display().to_string(), content(&mut file)?));
    }
    Ok(all)
}

fn content(file: &mut File) -> io::Result<Vec<u8>> {
    let mut content = Vec::new();
    file.seek(SeekFrom::Start(0))?;
    file.read_to_end(&mut content)?;
    Ok(content)
}

fn refused(archive: impl Read, expect: &str) {
    let error = read(archive).expect_err(expect).to_string();
    assert!(error.contains(expect), "{error}");
}

#[test]
fn long_names_and_records_belong_to_the_next_member() {
    let long = "n".repeat(300);
    let records = record("path", "from/record") + &record("size", "3") + &record("comment", "x");
    let archive = [
        member(EntryType::GNULongName, "././@LongLink", format!("{long}\0").as_bytes()),
        member(EntryType::Regular, "short", b"one"),
        member(EntryType::Regular, "second", b"two"),
        member(EntryType::XGlobalHeader, "g", record("path", "nobody").as_bytes()),
        member(EntryType::XHeader, "x", records.as_bytes()),
        // The record's size takes precedence, as the header can't hold that of a large file.
        blocks(header(EntryType::Regular, "third", 0), b"abc"),
        member(EntryType::Regular, "/../up/./fourth", b"4"),
    ]
    .concat();
    let got = read(archive.as_slice()).expect("members");
    let got: Vec<_> = got.iter().map(|(name, text)| (name.as_str(), text.as_slice())).collect();
    assert_eq!(
        got,
        [
            (long.as_str(), b"one".as_slice()),
            ("second", b"two"),
            ("from/record", b"abc"),
            ("up/fourth", b"4")
        ]
    );
}

#[test]
fn large_extensions_are_refused_before_they_are_read() {
    for kind in [EntryType::GNULongName, EntryType::GNULongLink, EntryType::XHeader] {
        let mut header = header(kind, "long", 400 << 20);
        header.set_cksum();
        // Reading any further would panic.
        let endless = header.as_bytes().chain(Unread);
        refused(endless, "a member's name or attributes take 419430400 bytes, more than 1048576");
    }
}

/// The rest of an archive, which must not be read.
struct Unread;

impl Read for Unread {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        panic!("more was read than the header");
    }
}

#[test]
fn sparse_files_of_every_format_keep_their_holes() {
    let size = 1 << 40;
    let tail = size - 4;
    let with_records = |records: &[(&str, String)], content: &[u8]| {
        let records: String = records.iter().map(|(key, value)| record(key, value)).collect();
        [
            member(EntryType::XHeader, "x", records.as_bytes()),
            member(EntryType::Regular, "GNUSparseFile.1/a", content),
        ]
        .concat()
    };
    let name = || ("GNU.sparse.name", "a".to_owned());
    let old = {
        let mut header = header(EntryType::GNUSparse, "a", 6);
        let gnu = header.as_gnu_mut().expect("GNU");
        gnu.isextended = [1];
        // Too large for octal digits.
        gnu.realsize = [0x80, 0, 0, 0, 0, 0, 1, 0, 0, 0, 0, 0];
        gnu.sparse[0].offset = *b"00000000100\0";
        gnu.sparse[0].numbytes = *b"00000000002\0";
        let mut more = tar::GnuExtSparseHeader::new();
        more.sparse[0].offset = [0x80, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0xff, 0xff, 0xfc];
        more.sparse[0].numbytes = *b"00000000004\0";
        header.set_cksum();
        let mut archive = [header.as_bytes().as_slice(), more.as_bytes(), b"hitail"].concat();
        archive.resize(archive.len().next_multiple_of(512), 0);
        archive
    };
    let first = {
        let numbers = [("offset", 64), ("numbytes", 2), ("offset", tail), ("numbytes", 4)];
        let keys = ["GNU.sparse.offset", "GNU.sparse.numbytes"];
        let mut records = vec![("GNU.sparse.size", size.to_string()), name()];
        records.extend(numbers.iter().enumerate().map(|(n, (_, v))| (keys[n % 2], v.to_string())));
        with_records(&records, b"hitail")
    };
    let second = with_records(
        &[
            ("GNU.sparse.size", size.to_string()),
            name(),
            ("GNU.sparse.map", format!("64,2,{tail},4")),
        ],
        b"hitail",
    );
    let third = {
        let mut content = format!("2\n64\n2\n{tail}\n4\n").into_bytes();
        content.resize(512, 0);
        content.extend(b"hitail");
        let version =
            [("GNU.sparse.major", "1".to_owned()), ("GNU.sparse.minor", "0".to_owned()), name()];
        let size = [("GNU.sparse.realsize", size.to_string())];
        with_records(&[version.as_slice(), &size].concat(), &content)
    };
    for (what, archive) in [("old", old), ("0.0", first), ("0.1", second), ("1.0", third)] {
        let archive = [archive, member(EntryType::Regular, "next", b"n")].concat();
        let mut tarball = Tarball::new(archive.as_slice());
        let sparse = tarball.next_member().expect(what).expect("a member");
        assert_eq!((sparse.path.to_str(), sparse.kind), (Some("a"), EntryType::Regular), "{what}");
        let mut file = tempfile::tempfile().expect("file");
        assert_eq!(tarball.write_content(&sparse, &mut file).expect(what), 6, "{what}");
        let status = file.metadata().expect("status");
        assert_eq!(status.len(), size, "{what}");
        assert!(status.blocks() < 1000, "{what}: {} blocks", status.blocks());
        let mut text = [0; 4];
        file.seek(SeekFrom::Start(63)).expect("seek");
        file.read_exact(&mut text).expect("read");
        assert_eq!(&text, b"\0hi\0", "{what}");
        file.seek(SeekFrom::Start(tail)).expect("seek");
        assert_eq!(file.read_to_end(&mut Vec::new()).expect("read"), 4, "{what}");
        let next = tarball.next_member().expect(what).expect("a member");
        assert_eq!(next.path.to_str(), Some("next"), "{what}");
        assert!(tarball.next_member().expect(what).is_none(), "{what}");
    }
}

#[test]
fn inconsistent_maps_are_refused() {
    for (map, content, expect) in [
        ("0,2,1,2", "abcd", "overlap or lie outside"),
        ("0,11", "abcd", "overlap or lie outside"),
        ("18446744073709551615,2", "ab", "overlap or lie outside"),
        ("0,2", "abcd", "4 bytes for regions of 2"),
        ("0,4", "ab", "2 bytes for regions of 4"),
        ("0", "", "is incomplete"),
        ("0,x", "", "invalid number"),
    ] {
        let records = record("GNU.sparse.size", "10") + &record("GNU.sparse.map", map);
        let archive = [
            member(EntryType::XHeader, "x", records.as_bytes()),
            member(EntryType::Regular, "a", content.as_bytes()),
        ];
        refused(archive.concat().as_slice(), expect);
    }
    let records = record("GNU.sparse.major", "1") + &record("GNU.sparse.realsize", "10");
    let extension = member(EntryType::XHeader, "x", records.as_bytes());
    let map = |text: &str| {
        let text = format!("{text:\0<512}");
        [extension.clone(), member(EntryType::Regular, "a", text.as_bytes())].concat()
    };
    refused(map("1\n0\n").as_slice(), "invalid number");
    refused(map(&"1\n".repeat(256)).as_slice(), "0 bytes for regions of 1");
    refused(
        map(&("9999999\n".to_owned() + &"1\n".repeat(252))).as_slice(),
        "map of a sparse file is incomplete",
    );
}

#[test]
fn an_archive_may_end_without_its_last_padding() {
    let whole = member(EntryType::Regular, "a", b"hello");
    for length in [517, 600] {
        let members = read(&whole[..length]).expect("an archive");
        assert_eq!(members, [("a".to_owned(), b"hello".to_vec())]);
    }
    refused(&whole[..516], "the archive is truncated");
}

#[test]
fn owners_may_be_negative() {
    let mut negative = header(EntryType::Regular, "a", 0);
    negative.as_old_mut().uid = (-2i64).to_be_bytes();
    let records = member(EntryType::XHeader, "x", record("gid", "-3").as_bytes());
    let archive = [records, blocks(negative, b"")].concat();
    let member =
        Tarball::new(archive.as_slice()).next_member().expect("an archive").expect("a member");
    assert_eq!((member.uid, member.gid), (u32::MAX - 1, u32::MAX - 2));
}

#[test]
fn invalid_archives_are_refused() {
    let good = member(EntryType::Regular, "a", &[1; 600]);
    let mut flipped = good.clone();
    flipped[0] ^= 1;
    let extension = member(EntryType::GNULongName, "long", b"name\0");
    for (archive, expect) in [
        (good[..100].to_vec(), "the archive is truncated"),
        (good[..700].to_vec(), "the archive is truncated"),
        (flipped, "invalid tar header"),
        (b"no archive".repeat(100), "invalid tar header"),
        (extension, "the archive ends after an extension header"),
        (member(EntryType::XHeader, "x", b"9 a=b\n"), "invalid PAX record"),
    ] {
        refused(archive.as_slice(), expect);
    }
    assert!(read([0u8; 1024].as_slice()).expect("nothing").is_empty());
    assert!(read(io::empty()).expect("nothing").is_empty());
}

#[test]
fn numbers_are_read_in_every_notation() {
    for (field, expect) in [
        (b"0000644\0".as_slice(), Some(0o644)),
        (b"  644 \0\0", Some(0o644)),
        (b"\0\0\0\0", Some(0)),
        (b"\x80\0\0\x01\0", Some(256)),
        (b"\xff\xff\xff\xfe", Some(-2)),
        (b"00009", None),
        (b"7777777777777777777777777", None),
        (b"\x81\0\0\0\0\0\0\0\0\0\0\0", None),
    ] {
        assert_eq!(header::number(field).ok(), expect, "{field:?}");
    }
}
