//! Copies directories from our sender to our receiver, and gives the receiver lists that it must refuse.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _, symlink};
use std::path::Path;
use std::time::{Duration, SystemTime};

use tempfile::tempdir;
use tokio::sync::mpsc;

use super::backlog::Backlog;
use super::*;

/// Returns the bytes of content that were sent.
fn sync(from: &Path, to: &Path) -> u64 {
    let (packets, mut incoming) = mpsc::channel(4);
    let (replies, mut answers) = mpsc::channel(1024);
    std::thread::scope(|scope| {
        let sender = scope.spawn(move || send::send(from, &packets, &mut answers));
        let incoming = std::iter::from_fn(move || incoming.blocking_recv().map(Ok));
        receive::receive(to, incoming, move |reply| replies.try_send(reply).unwrap()).unwrap();
        sender.join().unwrap().unwrap()
    })
}

fn write(path: impl AsRef<Path>, content: &str, millis: u64) {
    fs::write(&path, content).unwrap();
    let time = SystemTime::UNIX_EPOCH + Duration::from_millis(millis);
    File::open(path).unwrap().set_modified(time).unwrap();
}

#[test]
fn a_copy_follows_its_directory_and_keeps_unchanged_files() {
    let from = tempdir().unwrap();
    let to = tempdir().unwrap();
    let from = from.path();
    let to = to.path();
    let odd = OsStr::from_bytes(b"a-\xff");
    fs::create_dir_all(from.join("a/gone")).unwrap();
    write(from.join("a/file"), "one", 1500);
    write(from.join(odd), "odd", 1500);
    write(from.join("stamped"), "1", 1000);
    fs::hard_link(from.join("a/file"), from.join("hard")).unwrap();
    symlink("/etc", from.join("link")).unwrap();
    std::os::unix::net::UnixListener::bind(from.join("socket")).unwrap();
    nix::unistd::mkfifo(&from.join("fifo"), nix::sys::stat::Mode::S_IRUSR).unwrap();
    fs::set_permissions(from.join(odd), fs::Permissions::from_mode(0o4751)).unwrap();
    assert_eq!(sync(from, to), 7);
    let metadata = |name: &str| to.join(name).symlink_metadata().unwrap();
    assert_eq!(to.join(odd).metadata().unwrap().mode(), 0o104751);
    assert_eq!(metadata("hard").ino(), metadata("a/file").ino());
    assert_eq!(to.join("link").read_link().unwrap(), Path::new("/etc"));
    assert!(metadata("socket").is_file() && metadata("fifo").file_type().is_fifo());
    assert_eq!(metadata("a").modified().ok(), from.join("a").metadata().unwrap().modified().ok());

    // All files come again, but only those that differ are written.
    write(from.join("large"), &"1".repeat(30_000), 1500);
    write(from.join("stamped"), &"1".repeat(20_000), 1000);
    sync(from, to);
    write(from.join("stamped"), &"2".repeat(20_000), 1000);
    write(from.join(odd), "new", 1500);
    let large = File::open(to.join("large")).unwrap();
    assert_eq!(sync(from, to), 50_006);
    assert_eq!(large.metadata().unwrap().ino(), metadata("large").ino());
    assert_eq!(fs::read(to.join("stamped")).unwrap()[0], b'2');
    assert_eq!(fs::read(to.join(odd)).unwrap(), b"new");

    for name in ["a/file", "link", "fifo"] {
        fs::remove_file(from.join(name)).unwrap();
    }
    write(from.join("a/file"), "two", 2500);
    fs::remove_dir(from.join("a/gone")).unwrap();
    fs::create_dir(from.join("link")).unwrap();
    sync(from, to);
    assert_eq!(fs::read(to.join("a/file")).unwrap(), b"two");
    assert_eq!(fs::read(to.join("hard")).unwrap(), b"one");
    assert!(metadata("link").is_dir() && !to.join("a/gone").exists() && !to.join("fifo").exists());
}

#[test]
fn more_files_than_requests_arrive() {
    let from = tempdir().unwrap();
    let to = tempdir().unwrap();
    (0..1200).for_each(|number| write(from.path().join(number.to_string()), "x", 1500));
    assert_eq!(sync(from.path(), to.path()), 1200);
    assert_eq!(sync(from.path(), to.path()), 1200);

    // The copy gets the same sparse file, which makes the context too large to compare.
    for directory in [&from, &to] {
        let huge = File::create_new(directory.path().join("huge")).unwrap();
        huge.set_len(1 << 30).unwrap();
        huge.set_modified(SystemTime::UNIX_EPOCH + Duration::from_millis(1500)).unwrap();
    }
    assert_eq!(sync(from.path(), to.path()), 1000, "only so many small files come again");
    assert_eq!(fs::read_dir(to.path()).unwrap().count(), 1201);
}

#[test]
fn new_content_with_the_old_size_and_time_is_noticed() {
    let from = tempdir().unwrap();
    let to = tempdir().unwrap();
    let from = from.path();
    let to = to.path();
    let mut content = "0".repeat(3_000_000);
    write(from.join("file"), &content, 1500);
    fs::hard_link(from.join("file"), from.join("link")).unwrap();
    sync(from, to);
    for offset in [0, 1_500_000, 2_999_999] {
        content.replace_range(offset..=offset, "1");
        write(from.join("file"), &content, 1500);
        sync(from, to);
        for name in ["file", "link"] {
            assert!(fs::read_to_string(to.join(name)).unwrap() == content, "{name} at {offset}");
        }
    }
}

#[test]
fn a_backlog_keeps_its_order_through_its_file() {
    let directory = tempdir().unwrap();
    let mut backlog = Backlog::new(directory.path());
    let mut popped = Vec::new();
    for id in 0..2000 {
        backlog.push(&Packet::new(Kind::Data, id, vec![0; 1000].into())).unwrap();
        if id % 3 == 0 {
            popped.push(backlog.pop().unwrap().unwrap().id);
        }
    }
    popped.extend(std::iter::from_fn(|| backlog.pop().unwrap()).map(|packet| packet.id));
    assert!(popped.into_iter().eq(0..2000));
}

#[test]
fn a_bad_list_is_refused_and_changes_nothing_outside() {
    const FILE: u32 = 0o644;
    const DIRECTORY: u32 = 1 << 31 | 0o755;
    const LINK: u32 = 1 << 27;
    type Entry = (&'static str, u32, &'static str);
    let lists: [(&[Entry], &str); 8] = [
        (&[("../new", FILE, "")], "invalid path"),
        (&[("/", DIRECTORY, "")], "invalid path"),
        (&[("..", DIRECTORY, "")], "invalid path"),
        (&[("a", LINK, ".."), ("a/new", FILE, "")], "not in a folder"),
        (&[("a", DIRECTORY, ""), ("a", LINK, "..")], "out of order"),
        (&[("b", FILE, ""), ("a", FILE, "")], "out of order"),
        (&[("a", FILE, "../outside")], "invalid target of a hard link"),
        (&[("a", LINK, ".."), ("b", FILE, "a/outside")], "invalid target of a hard link"),
    ];
    for (list, expect) in lists {
        let directory = tempdir().unwrap();
        let copy = directory.path().join("copy");
        let outside = directory.path().join("outside");
        fs::create_dir(&copy).unwrap();
        write(&outside, "kept", 1500);
        let (uid, gid) = outside.metadata().map(|it| (it.uid(), it.gid())).unwrap();
        let stats = list.iter().map(|&(path, mode, link)| {
            Some(Stat { path: path.into(), mode, link: link.into(), uid, gid, ..Stat::default() })
        });
        let packets = stats.chain([None]).map(|stat| Ok(Packet { stat, ..Packet::default() }));
        let error = receive::receive(&copy, packets, drop).unwrap_err().to_string();
        assert!(error.contains(expect), "{list:?}: {error}");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 2);
        assert_eq!(outside.metadata().unwrap().nlink(), 1);
    }
}

#[test]
fn the_attributes_of_a_link_do_not_reach_its_target() {
    let copy = tempdir().unwrap();
    let outside = tempfile::NamedTempFile::new().unwrap();
    let before = outside.as_file().metadata().unwrap();
    let link = Stat {
        path: "a".into(),
        mode: 1 << 27 | 0o777,
        link: outside.path().as_os_str().as_bytes().into(),
        uid: before.uid(),
        gid: before.gid(),
        attributes: [CAPABILITY, "user.a"].map(|name| (name.to_owned(), vec![0; 20])).into(),
        ..Stat::default()
    };
    let packets = [Some(link), None].map(|stat| Packet { stat, ..Packet::default() });
    let packets = packets.into_iter().chain([Packet::new(Kind::Finish, 0, Vec::new().into())]);
    receive::receive(copy.path(), packets.map(Ok), drop).unwrap();
    assert_eq!(copy.path().join("a").read_link().unwrap(), outside.path());
    let after = outside.as_file().metadata().unwrap();
    assert_eq!((after.ctime(), after.ctime_nsec()), (before.ctime(), before.ctime_nsec()));
}

#[test]
fn a_sender_that_breaks_the_protocol_is_refused() {
    let copy = tempdir().unwrap();
    for (kind, expect) in [
        (Kind::Data, "file 7 was not asked for"),
        (Kind::Finish, "the sender ended the transfer early"),
        (Kind::Failure, "error from sender: why"),
    ] {
        let packets = [Ok(Packet::new(kind, 7, "why".into()))].into_iter();
        assert_eq!(receive::receive(copy.path(), packets, drop).unwrap_err().to_string(), expect);
    }
}
