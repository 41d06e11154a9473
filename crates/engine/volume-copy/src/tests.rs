//! Passes between two directories of this machine.

mod kept;

use std::fs;
use std::io::Cursor;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};

use nix::sys::stat::SFlag;
use rustix::fs::{XattrFlags, lgetxattr, lremovexattr, lsetxattr};
use tempfile::TempDir;

use crate::error::Result;
use crate::frame::{Attributes, Data, Entry, ExtendedAttribute, Frame, Listing, Range};
use crate::send::CTIME_STEP;
use crate::tree::Tree;
use crate::walk::Walk;
use crate::{Pass, Replica, Wire, attributes, send};

struct Pair {
    root: TempDir,
    source: PathBuf,
    replica: Replica,
    /// Gets each pass too, without a stream.
    mirror: Replica,
}

impl Pair {
    /// `None` without root.
    fn new() -> Option<Self> {
        let root = tempfile::tempdir().expect("a directory");
        let source = root.path().join("source");
        fs::create_dir(&source).expect("a directory");
        let replica = Replica::create(root.path().join("work")).expect("a replica");
        let mirror = Replica::create(root.path().join("mirror")).expect("a replica");
        swarm_testkit::require_root().then_some(Self { root, source, replica, mirror })
    }

    fn change(&self, script: &str) {
        shell(&self.source, script);
    }

    /// Returns the number of bytes written.
    fn pass(&self, pass: Pass) -> Result<u64> {
        self.mirror.mirror(&self.source, pass, &|| false)?;
        let (near, far) = UnixStream::pair().expect("sockets");
        std::thread::scope(|scope| {
            let sender = scope.spawn(move || send(&mut Wire::new(far), &self.source, pass));
            let mut written = 0;
            let received =
                self.replica.receive(&mut Wire::new(near), &mut |bytes| written += bytes);
            sender.join().expect("no panic").and(received).map(|()| written)
        })
    }

    fn assert_equal(&self) {
        assert_eq!(describe(&self.replica.data()), describe(&self.source));
        self.mirror.mirror(&self.source, Pass::Final, &|| false).expect("a pass");
        assert_eq!(describe(&self.mirror.data()), describe(&self.source));
    }
}

fn shell(directory: &Path, script: &str) -> String {
    let output = Command::new("sh").args(["-ec", script]).current_dir(directory).output();
    let output = output.expect("a shell");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy_owned(output.stdout)
}

/// What other programs see of a tree, and its extended attributes.
fn describe(directory: &Path) -> (String, Vec<Attributes>) {
    let script = "find . -printf '%p %y %m %U %G %n %T@ %l\\n' | sort
        find . -type f -exec md5sum {} + | sort
        find . -type c -exec stat -c '%n %t %T' {} +";
    let tree = Tree::new(directory).expect("the tree");
    let mut walk = Walk::new(&tree);
    let mut all = Vec::new();
    while let Some(entry) = walk.next().expect("an entry") {
        let handle = tree.handle(&entry.path).expect("a handle");
        all.push(attributes::read(&handle, &entry).expect("attributes"));
    }
    (shell(directory, script), all)
}

/// Runs a final pass through a relay, and returns how often the sender has asked for digests. `answers_surveys` is what
/// the sender hears from the receiver.
fn count_comparisons(pair: &Pair, answers_surveys: bool) -> usize {
    fn relay(from: &UnixStream, to: &UnixStream, mut inspect: impl FnMut(&mut Frame)) {
        let mut input = Wire::new(from);
        let mut output = Wire::new(to);
        while let Ok(mut frame) = input.receive() {
            inspect(&mut frame);
            output.send(frame).and_then(|()| output.flush()).expect("relayed");
        }
        to.shutdown(std::net::Shutdown::Write).expect("closed");
    }
    let (sender, to_sender) = UnixStream::pair().expect("sockets");
    let (receiver, to_receiver) = UnixStream::pair().expect("sockets");
    let mut comparisons = 0;
    std::thread::scope(|scope| {
        scope.spawn(|| send(&mut Wire::new(sender), &pair.source, Pass::Final).expect("sent"));
        scope.spawn(|| {
            let mut written = 0;
            pair.replica
                .receive(&mut Wire::new(receiver), &mut |bytes| written += bytes)
                .expect("received");
            assert!(written < 4 << 20, "unchanged blocks were sent: {written} bytes");
        });
        scope.spawn(|| {
            relay(&to_receiver, &to_sender, |frame| {
                if let Frame::Wants(wants) = frame {
                    wants.answers_surveys &= answers_surveys;
                }
            });
        });
        relay(&to_sender, &to_receiver, |frame| {
            comparisons += usize::from(matches!(frame, Frame::Survey(_) | Frame::Compare(_)));
        });
    });
    comparisons
}

#[test]
fn changed_files_share_a_round_trip_unless_the_receiver_is_older() {
    for (answers_surveys, expect) in [(true, 1), (false, 11)] {
        let Some(pair) = Pair::new() else { return };
        pair.change("for n in $(seq 10); do head -c 2M /dev/urandom > $n; done");
        pair.pass(Pass::Live).expect("a pass");
        pair.change(
            "for n in $(seq 10); do echo new | dd of=$n bs=100K seek=$n conv=notrunc; done
            echo longer >> 1; truncate -s 1500000 2; echo island | dd of=3 bs=1M seek=9; echo small > 35",
        );
        assert_eq!(count_comparisons(&pair, answers_surveys), expect);
        pair.assert_equal();
    }
}

#[test]
fn everything_arrives_and_later_passes_send_only_changes() {
    let Some(pair) = Pair::new() else { return };
    pair.change(
        "mkdir -p a/deep b many gone/inner becomes-file; echo one > a/same; echo two > b/same
        for n in $(seq 1500); do echo $n > many/$n; done
        echo x > a.txt; chown 7:8 a.txt .; chmod 4751 a.txt; chmod 1770 .
        echo linked > first; ln first a/deep/second; ln first z; echo old > stealthy
        ln -s /etc/passwd link; chown -h 5:6 link; ln -P link link2; mkfifo pipe; mknod null c 1 3
        head -c 8M /dev/urandom > large; truncate -s 64M sparse
        echo island | dd of=sparse bs=1M seek=30 conv=notrunc; echo f > becomes-dir",
    );
    for (path, name) in [("a.txt", "user.one"), ("a", "user.two"), ("link", "trusted.three")] {
        lsetxattr(pair.source.join(path), name, b"value", XattrFlags::empty()).expect("set");
    }
    std::thread::sleep(CTIME_STEP);
    assert!(pair.pass(Pass::Live).expect("a pass") < 9 << 20);
    pair.assert_equal();
    let blocks = |name| pair.replica.data().join(name).metadata().expect("copied").blocks();
    assert!(blocks("sparse") < 100);
    assert_eq!(pair.pass(Pass::Live).expect("a pass"), 0);

    lremovexattr(pair.source.join("a.txt"), "user.one").expect("removed");
    pair.change(
        "touch -r stealthy time; echo new > stealthy; touch -r time stealthy
        mv a c; mv b a; mv c b; rm -r gone many/7* z; echo other > z
        rmdir becomes-file; echo f > becomes-file; rm becomes-dir; mkdir becomes-dir; ln first becomes-dir/third
        echo patch | dd of=large bs=1M seek=5 conv=notrunc; fallocate -p -o 1M -l 2M large",
    );
    assert!(pair.pass(Pass::Final).expect("a pass") < 300 << 10);
    pair.assert_equal();
    assert!(blocks("large") * 512 < 7 << 20);
}

#[test]
fn extended_attributes_access_lists_and_capabilities_arrive() {
    /// `user::rw- user:70:rw- group::--- mask::rw- other::---`
    const ACL: &[u8] = b"\x02\0\0\0\x01\0\x06\0\xff\xff\xff\xff\x02\0\x06\0\x46\0\0\0\
        \x04\0\0\0\xff\xff\xff\xff\x10\0\x06\0\xff\xff\xff\xff\x20\0\0\0\xff\xff\xff\xff";
    /// `cap_net_raw=ep`
    const CAPABILITY: &[u8] = b"\x01\0\0\x02\0\x20\0\0\0\0\0\0\0\0\0\0\0\0\0\0";
    let Some(pair) = Pair::new() else { return };
    pair.change("mkdir d; echo x > d/plain; echo x > acl; ln -s acl link; head -c 8M /dev/urandom > large; chown 7 large");
    let all: [(&str, &str, &[u8]); 7] = [
        ("large", "user.removed", b"\0\xff"),
        ("large", "user.empty", b""),
        ("large", "security.capability", CAPABILITY),
        ("acl", "system.posix_acl_access", ACL),
        ("d", "system.posix_acl_default", ACL),
        ("link", "trusted.link", b"link"),
        (".", "user.root", b"root"),
    ];
    let copied = |path: &str, name: &str| {
        let mut value = [0; 64];
        let length = lgetxattr(pair.replica.data().join(path), name, &mut value[..]).ok()?;
        Some(value[..length].to_vec())
    };
    let check = |pass, expected: &[(&str, &str, &[u8])]| {
        for (path, name, value) in expected {
            lsetxattr(pair.source.join(path), *name, value, XattrFlags::empty()).expect(name);
        }
        pair.pass(pass).expect("a pass");
        for (path, name, value) in expected {
            assert_eq!(copied(path, name).as_deref(), Some(*value), "{name}");
        }
        assert_eq!(copied("d/plain", "system.posix_acl_access"), None, "inherited");
    };
    check(Pass::Live, &all);

    // A write clears the capability on both nodes.
    pair.change("echo patch | dd of=large conv=notrunc");
    lremovexattr(pair.source.join("large"), "user.removed").expect("removed");
    check(Pass::Final, &all[1..]);
    assert_eq!(copied("large", "user.removed"), None);
}

#[test]
fn attributes_of_the_file_system_are_neither_sent_nor_set() {
    const OF_XFS: &str = "trusted.SGI_DMI_state";
    let Some(pair) = Pair::new() else { return };
    pair.change("touch file");
    lsetxattr(pair.source.join("file"), OF_XFS, b"x", XattrFlags::empty()).expect("set");
    assert!(describe(&pair.source).1.iter().all(|read| read.extended.is_empty()));

    // An older version sends them.
    let names = [OF_XFS, "btrfs.compression", "system.nfs4_acl"];
    let extended = names.map(|name| ExtendedAttribute { name: name.into(), value: vec![1] }).into();
    let path = pair.root.path().join("received");
    let handle = fs::File::create(&path).expect("a file");
    let entry = Entry { mode: 0o100_600, ..Entry::default() };
    attributes::apply(&handle, &entry, &Attributes { extended, target: vec![] }).expect("applied");
    assert!(lgetxattr(&path, OF_XFS, &mut [0; 1][..]).is_err());
}

#[test]
fn the_final_pass_is_exact_after_passes_over_a_changing_tree() {
    let Some(pair) = Pair::new() else { return };
    fs::create_dir(pair.root.path().join("outside")).expect("a directory");
    fs::write(pair.root.path().join("outside/file"), "secret").expect("a file");
    let is_done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            pair.change(
                "for n in $(seq 60); do
                    mkdir d; echo $n > d/file; ln d/file kept$((n % 7))-$n; rm -f kept$((n % 5))-*
                    mv d moved; ln -s ../outside d; rm -r moved; rm d
                done",
            );
            is_done.store(true, Ordering::Relaxed);
        });
        while !is_done.load(Ordering::Relaxed) && !std::thread::panicking() {
            pair.pass(Pass::Live).expect("a pass");
            assert_eq!(shell(&pair.replica.data(), "grep -rl secret . || true"), "");
        }
    });
    pair.pass(Pass::Final).expect("a pass");
    pair.assert_equal();
}

#[test]
fn a_path_that_is_too_long_fails_the_pass() {
    let Some(pair) = Pair::new() else { return };
    pair.change(&format!("mkdir -p {}", format!("{}/", "d".repeat(20)).repeat(200)));
    let error = pair.pass(Pass::Live).expect_err("too long").to_string();
    assert!(error.contains("File name too long"), "{error}");
}

#[test]
fn invalid_frames_change_nothing_outside() {
    let entry = |path: &str, kind: SFlag| Entry {
        path: path.into(),
        mode: kind.bits() | 0o777,
        size: 4,
        ..Entry::default()
    };
    let root = || entry("", SFlag::S_IFDIR);
    let file = |path| entry(path, SFlag::S_IFREG);
    let listing = |entries| Frame::Listing(Listing { entries });
    let begin =
        |target: &str| Frame::Attributes(Attributes { target: target.into(), extended: vec![] });
    let to_file =
        |frame| vec![listing(vec![root(), file("f")]), begin(""), Frame::End(()), begin(""), frame];
    let link = entry("link", SFlag::S_IFLNK);
    for (frames, expect) in [
        (vec![listing(vec![])], "without a root"),
        (vec![listing(vec![file("")])], "invalid entry"),
        (vec![listing(vec![root(), file("..")])], "invalid entry"),
        (vec![listing(vec![root(), file("../../source/f")])], "invalid entry"),
        (vec![listing(vec![root(), file("/f")])], "invalid entry"),
        (vec![listing(vec![root(), file("f"), file("f")])], "invalid entry"),
        (
            vec![
                listing(vec![root(), link]),
                begin(""),
                Frame::End(()),
                begin("../../source"),
                Frame::End(()),
                listing(vec![file("link/f")]),
            ],
            "invalid entry",
        ),
        (to_file(Frame::Data(Data { offset: u64::MAX, bytes: vec![1] })), "part of the file"),
        (to_file(Frame::Compare(Range { start: 0, end: u64::MAX })), "part of the file"),
        (to_file(Frame::Digests(vec![0; 3 << 20])), "too large"),
        (to_file(Frame::End(())), "connection was lost"),
    ] {
        let Some(pair) = Pair::new() else { return };
        let before = describe(&pair.source);
        let mut wire = Wire::new(Replay(Cursor::new(encode(frames))));
        let error = pair.replica.receive(&mut wire, &mut drop).expect_err(expect).to_string();
        assert!(error.contains(expect), "{expect}: {error}");
        assert_eq!(describe(&pair.source), before);
    }
}

#[test]
fn a_damaged_frame_is_noticed() {
    let mut bytes = encode(vec![Frame::Digests(vec![0; 32])]);
    bytes[20] ^= 1;
    let error = Wire::new(Replay(Cursor::new(bytes))).receive().expect_err("damaged");
    assert_eq!(error.to_string(), "the other node has sent a frame with a wrong checksum");
}

#[test]
fn a_live_pass_does_not_count_as_the_final_one() {
    let mut sender = Wire::new(Cursor::new(Vec::new()));
    sender.announce(Vec::new(), Pass::Live).expect("memory");
    let bytes = sender.stream().get_ref();
    let announced = |needs| Wire::new(Replay(Cursor::new(bytes.clone()))).announced(needs);
    assert!(announced(Pass::Live).is_ok());
    assert!(announced(Pass::Final).is_err());
}

fn encode(frames: Vec<Frame>) -> Vec<u8> {
    let mut wire = Wire::new(Cursor::new(Vec::new()));
    frames.into_iter().for_each(|frame| wire.send(frame).expect("memory"));
    wire.flush().expect("memory");
    wire.stream().get_ref().clone()
}

/// A sender that says the same whatever it is asked.
struct Replay(Cursor<Vec<u8>>);

impl std::io::Read for Replay {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        self.0.read(buffer)
    }
}

impl std::io::Write for Replay {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        Ok(bytes.len())
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }
}
