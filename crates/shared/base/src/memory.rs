//! Returns memory to the kernel after a peak.
//!
//! The C library keeps freed memory for reuse: a daemon that once held 100,000 tasks would stay at a gigabyte. Trimming
//! takes milliseconds, so it only happens when there is memory to return.
#![expect(unsafe_code, reason = "one call of the C library")]

use std::fs;
use std::time::Duration;

/// How often the process checks its size.
const PERIOD: Duration = Duration::from_secs(20);
/// A heap is trimmed when it has grown by a sixteenth, or by this much.
const GROWTH_KB_MAX: u64 = 32 << 10;

/// Keeps trimming the heap for as long as the process lives, on a thread of its own: walking a large heap must not
/// block the threads of a runtime.
pub fn keep_trimmed() {
    let watching = std::thread::Builder::new().name("trim".to_owned()).spawn(watch);
    if let Err(error) = watching {
        tracing::warn!(%error, "freed memory is not returned to the kernel");
    }
}

fn watch() {
    let mut least = resident_anonymous_kb().unwrap_or_default();
    loop {
        std::thread::sleep(PERIOD);
        let Some(size) = resident_anonymous_kb() else { return };
        if size < least + (least / 16).min(GROWTH_KB_MAX) {
            least = least.min(size);
            continue;
        }
        trim();
        least = resident_anonymous_kb().unwrap_or(size);
        tracing::debug!(before_kb = size, after_kb = least, "trimmed the heap");
    }
}

fn trim() {
    // SAFETY: the function may be called at any time from any thread; it only returns free pages to the kernel.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::malloc_trim(0);
    }
}

/// The process's own memory, without files that it has mapped.
fn resident_anonymous_kb() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    line.trim().trim_end_matches("kB").trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_freed_memory() {
        let blocks: Vec<Vec<u8>> = (0..20_000).map(|_| vec![1; 4000]).collect();
        // Occupies the top of the heap, so that freeing alone returns nothing.
        let last = vec![1_u8; 4000];
        let peak = resident_anonymous_kb().expect("the size");
        drop(blocks);
        trim();
        let after = resident_anonymous_kb().expect("the size");
        assert!(after + GROWTH_KB_MAX < peak, "{peak} kB before, {after} kB after");
        drop(last);
    }
}
