//! Changes single bytes at every position of every file. The log must either be recovered unchanged or be refused with
//! the position. It must never be recovered with other contents.

use super::*;

/// Segments that a few records fill.
const TINY_BYTES: u64 = 1024;

/// The changes, used in turn from one position to the next.
const CHANGES: [fn(u8) -> u8; 3] = [|byte| byte ^ 1, |_| 0, |byte| byte ^ 0xff];

fn tiny(dir: &Path) -> DiskLog {
    DiskLog::with_segments(dir, Arc::new(Plain), TINY_BYTES).expect("opens")
}

/// At least two segments with every kind of record. No other record refers to the last entry.
fn written() -> tempfile::TempDir {
    let dir = tempfile::tempdir().expect("a directory");
    let mut log = tiny(dir.path());
    for index in 1..9 {
        let taken = snapshot(index, 1);
        let batch = [entry(index, 1, &[b'x'; 90])];
        let committed = state(1, index - 1);
        let compact = Compact { to: Position { index: 2, term: 1 }, all: false };
        log.write(LogBatch {
            entries: &batch,
            hard_state: Some(&committed),
            snapshot: (index == 3).then_some(&taken),
            compact: (index == 4).then_some(compact),
            ..LogBatch::default()
        })
        .expect("writes");
    }
    let last = [entry(9, 1, b"last")];
    log.write(LogBatch { entries: &last, ..LogBatch::default() }).expect("writes");
    drop(log);
    dir
}

/// Whether the log is refused after a change at this position. Panics if the log is recovered with other contents.
fn refused(dir: &Path, sound: &Recovered, path: &Path, bytes: &[u8], at: usize) -> bool {
    fs::write(path, bytes).expect("writes");
    match tiny(dir).recover() {
        Ok(found) => {
            assert_eq!(found, *sound, "{} at {at}", path.display());
            false
        }
        Err(LogError::Corrupt { place, .. }) => {
            // The error may refer to the log's latest record, which requires a newer snapshot.
            assert!(place.contains(".wal byte ") || place.contains("snapshot-"), "{place}");
            true
        }
        Err(error) => panic!("{error} for {} at {at}", path.display()),
    }
}

#[test]
fn one_changed_byte_never_changes_the_recovered_log() {
    let dir = written();
    let sound = tiny(dir.path()).recover().expect("is sound");
    assert_eq!(indexes(&sound), [3, 4, 5, 6, 7, 8, 9]);
    let held = [files(dir.path(), ".wal"), files(dir.path(), "snapshot-")].concat();
    assert!(held.len() >= 3, "{held:?}");
    for path in held {
        let whole = fs::read(&path).expect("reads");
        let end = whole.iter().rposition(|byte| *byte != 0).expect("has content") + 1;
        let mut damaged = 0;
        let mut tried = 0;
        for at in 0..whole.len().min(end + 64) {
            let mut bytes = whole.clone();
            bytes[at] = CHANGES[at % CHANGES.len()](whole[at]);
            if bytes != whole {
                tried += 1;
                damaged += usize::from(refused(dir.path(), &sound, &path, &bytes, at));
                fs::write(&path, &whole).expect("writes");
            }
        }
        // The other bytes have no meaning: padding between records, and unwritten space.
        assert!(damaged * 10 > tried * 6, "{damaged} of {tried} in {}", path.display());
    }
    assert_eq!(tiny(dir.path()).recover().expect("is sound"), sound);
}
