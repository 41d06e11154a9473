//! Replicas that are kept for many passes, or that begin with files.

use std::io::{self, Read, Write};
use std::os::fd::AsRawFd as _;
use std::thread::sleep;

use nix::libc;

use super::*;
use crate::Changes;

const FILL: &str = "mkdir -p a/deep b empty many; echo one > a/same; echo two > b/same; touch -r a/same b/same
    echo deep > a/deep/file; echo linked > first; ln first a/deep/second; ln -s first link; mkfifo pipe
    for n in $(seq 200); do echo $n > many/$n; done; head -c 40M /dev/urandom > large; truncate -s 9M sparse";

fn mirror(replica: &Replica, source: &Path, pass: Pass) -> Changes {
    replica.mirror(source, pass, &|| false).expect("a pass")
}

/// What `send` goes by.
fn versions(directory: &Path) -> String {
    shell(directory, "find . -printf '%p %i %C@\\n' | sort")
}

#[test]
fn a_copy_of_unchanged_data_is_not_touched() {
    let Some(pair) = Pair::new() else { return };
    let work = pair.root.path().join("kept");
    let data = pair.mirror.data();
    let pass = |pass| {
        let replica = Replica::in_place(work.clone(), data.clone()).expect("a replica");
        mirror(&replica, &pair.source, pass)
    };
    pair.change(FILL);
    assert_eq!([pass(Pass::Live), pass(Pass::Live)], [Changes::Some; 2], "nothing is settled");
    sleep(CTIME_STEP);
    assert_eq!(pass(Pass::Live), Changes::Some);
    let before = (versions(&data), shell(&work, "find . -printf '%p %s\\n' | sort"));
    assert_eq!([Pass::Live, Pass::Final, Pass::Live].map(pass), [Changes::None; 3]);
    assert_eq!((versions(&data), shell(&work, "find . -printf '%p %s\\n' | sort")), before);

    // A crash may lose the content of a file, and keep its status.
    let small = versions(&data.join("many"));
    shell(&data, "echo xxx > a/same; touch -r b/same a/same");
    fs::write(work.join("subject"), "another boot").expect("written");
    assert_eq!([pass(Pass::Live), pass(Pass::Live)], [Changes::Some, Changes::None]);
    assert_eq!(describe(&data), describe(&pair.source));
    assert_eq!(versions(&data.join("many")), small);

    pair.change("rm many/7");
    assert_eq!(pass(Pass::Final), Changes::Some);
}

#[test]
fn a_final_pass_finds_every_kind_of_change() {
    let swap = "mv a c; mv b a; mv c b";
    let changes = [
        ("echo new > a/same; touch -r b/same a/same", ""),
        ("chmod 700 . a/deep; chown 5 many/9", ""),
        ("rm -r many/1* empty; mkdir -p many/new/inner; echo x > many/new/inner/file", "rm -r many/new"),
        ("rm -r many; ln -s b many; rm pipe; mkdir pipe; touch pipe/file", ""),
        ("rm -r many; mkdir many; echo 1 > many/1; touch many/other", ""),
        ("mv many moved; mv b many", "mv many b; mv moved many"),
        ("mv a/deep b", "mv b/deep a"),
        ("mv b c; mv empty b", "mv b empty; mv c b"),
        ("echo more >> first; ln many/5 empty/five", "rm first"),
        (swap, swap),
        (
            "for n in 0 3 17 39; do echo new | dd of=large bs=1M seek=$n conv=notrunc; done; echo end >> large
            fallocate -p -o 5M -l 1M large; echo island | dd of=sparse bs=1M seek=4 conv=notrunc",
            "truncate -s 20000001 large",
        ),
    ];
    let Some(pairs) = changes.iter().map(|_| Pair::new()).collect::<Option<Vec<_>>>() else {
        return;
    };
    for (pair, (change, _)) in pairs.iter().zip(changes) {
        pair.change(&if change.contains("large") {
            FILL.to_owned()
        } else {
            FILL.replace("40M", "1K")
        });
    }
    sleep(CTIME_STEP);
    for (pair, (change, later)) in pairs.iter().zip(changes) {
        mirror(&pair.mirror, &pair.source, Pass::Live);
        for script in [change, later] {
            pair.change(script);
            assert_eq!(mirror(&pair.mirror, &pair.source, Pass::Final), Changes::Some);
            assert_eq!(describe(&pair.mirror.data()), describe(&pair.source), "{script}");
        }
    }
}

/// The files in a renamed directory keep their versions, so the manifest seems right again when it is renamed back.
#[test]
fn what_a_final_pass_has_replaced_is_no_longer_known() {
    let Some(pair) = Pair::new() else { return };
    pair.change("mkdir a b; echo one > a/same; echo two > b/same; touch -r a/same b/same");
    sleep(CTIME_STEP);
    for pass in [Pass::Live, Pass::Final, Pass::Live] {
        mirror(&pair.mirror, &pair.source, pass);
        assert_eq!(describe(&pair.mirror.data()), describe(&pair.source));
        pair.change("mv a c; mv b a; mv c b");
    }
}

#[test]
fn a_pass_that_is_cancelled_at_any_point_is_made_up_for() {
    let Some(pair) = Pair::new() else { return };
    pair.change("mkdir a; echo old > a/file; head -c 9M /dev/urandom > large");
    sleep(CTIME_STEP);
    for steps in 0.. {
        mirror(&pair.mirror, &pair.source, Pass::Live);
        assert_eq!(describe(&pair.mirror.data()), describe(&pair.source));
        pair.change(&format!(
            "echo {steps} | tee a/file a/{steps} | dd of=large bs=1M seek=8 conv=notrunc"
        ));
        let asked = std::cell::Cell::new(0);
        let is_cancelled = || asked.replace(asked.get() + 1) >= steps;
        if pair.mirror.mirror(&pair.source, Pass::Final, &is_cancelled).is_ok() {
            break;
        }
        // Keeps the number of steps the same.
        pair.change(&format!("rm a/{steps}"));
    }
    assert_eq!(describe(&pair.mirror.data()), describe(&pair.source));
}

#[test]
#[expect(unsafe_code, reason = "mmap has no safe wrapper")]
fn writes_to_a_mapped_page_that_is_dirty_are_not_missed() {
    let Some(pair) = Pair::new() else { return };
    pair.change("head -c 4096 /dev/zero > mapped; sync mapped");
    let file = fs::File::options().read(true).write(true).open(pair.source.join("mapped"));
    let file = file.expect("a file");
    let access = libc::PROT_READ | libc::PROT_WRITE;
    // SAFETY: the kernel chooses the address.
    let page = unsafe {
        libc::mmap(std::ptr::null_mut(), 4096, access, libc::MAP_SHARED, file.as_raw_fd(), 0)
    };
    assert_ne!(page, libc::MAP_FAILED);
    // SAFETY: the page stays mapped, and the file keeps its size.
    let write = |value: u8| unsafe { page.cast::<u8>().write_volatile(value) };
    write(1);
    sleep(CTIME_STEP);
    // Each pass finds a ctime that is old enough, until one has cleaned the page.
    for (value, pass) in (1..).zip([Pass::Final, Pass::Final, Pass::Live, Pass::Final]) {
        write(value);
        mirror(&pair.mirror, &pair.source, pass);
        assert_eq!(fs::read(pair.mirror.data().join("mapped")).expect("copied")[0], value);
    }
}

/// Counts the bytes in both directions.
struct Counted(UnixStream, usize);

impl Read for Counted {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.0.read(buffer).inspect(|count| self.1 += count)
    }
}

impl Write for Counted {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes).inspect(|count| self.1 += count)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the number of bytes that have crossed the link.
fn traffic(source: &Path, replica: &Replica) -> usize {
    let (near, far) = UnixStream::pair().expect("sockets");
    std::thread::scope(|scope| {
        scope.spawn(|| send(&mut Wire::new(far), source, Pass::Final).expect("sent"));
        let mut wire = Wire::new(Counted(near, 0));
        replica.receive(&mut wire, &mut drop).expect("received");
        assert_eq!(describe(&replica.data()), describe(source));
        wire.stream().1
    })
}

#[test]
fn a_replica_that_begins_with_a_standby_gets_only_the_differences() {
    let Some(pair) = Pair::new() else { return };
    pair.change("head -c 8M /dev/urandom > large; head -c 16000K /dev/urandom | split -b 16K -a 3 -d - small");
    let whole = traffic(&pair.source, &pair.replica);
    assert!(whole > 24_000_000, "{whole}");
    let standby = pair.replica.data();
    let before = (describe(&standby), versions(&standby));
    pair.change(
        "echo new | dd of=large bs=1M seek=5 conv=notrunc; echo new > small001; rm small002
        echo new | dd of=small003 conv=notrunc; touch -r ../work/data/small003 small003",
    );
    let moved = Replica::create(pair.root.path().join("moved")).expect("a replica");
    moved.seed(&standby, &|| false).expect("seeded");
    let bytes = traffic(&pair.source, &moved);
    assert!(bytes < 500_000, "{bytes}");
    assert_eq!((describe(&standby), versions(&standby)), before);

    // After a reboot, the standby has files but no manifest.
    let rebooted = Replica::in_place(pair.root.path().join("new"), standby).expect("a replica");
    let bytes = traffic(&pair.source, &rebooted);
    assert!(bytes < 500_000, "{bytes}");
}

#[test]
fn many_small_files_share_a_round_trip() {
    let Some(pair) = Pair::new() else { return };
    pair.change("head -c 1000K /dev/urandom | split -b 1K -a 3 -d");
    pair.replica.seed(&pair.source, &|| false).expect("seeded");
    assert_eq!(count_comparisons(&pair, true), 1);
}
