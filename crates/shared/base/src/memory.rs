//! Returns memory to the kernel after a peak.
//!
//! The C library keeps freed memory for reuse: a daemon that once held 100,000 tasks would stay at a gigabyte. Code that
//! ran once, such as that for joining a swarm, stays mapped as well.
#![expect(unsafe_code, reason = "three calls of the C library")]

mod usage;

use std::time::Duration;

use usage::{Release, Usage, Watch};

/// How often the process checks its size.
const PERIOD: Duration = Duration::from_secs(2);

/// Keeps returning memory for as long as the process lives, on a thread of its own: walking a large heap must not
/// block the threads of a runtime.
pub fn keep_trimmed() {
    let watching = std::thread::Builder::new().name("trim".to_owned()).spawn(watch);
    if let Err(error) = watching {
        tracing::warn!(%error, "freed memory is not returned to the kernel");
    }
}

/// Limits the C library to one heap for each processor, instead of eight. Must be called before threads are started.
///
/// Each heap keeps room for the largest job that has run on it, and a pool of threads takes every job to all heaps in
/// turn.
pub fn limit_heaps() {
    #[cfg(target_env = "gnu")]
    if std::env::var_os("MALLOC_ARENA_MAX").is_none() {
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        // SAFETY: the call only sets a number, which the C library reads when a thread first allocates memory.
        unsafe { libc::mallopt(libc::M_ARENA_MAX, processors.try_into().unwrap_or(1)) };
    }
}

fn watch() {
    let mut watch = Watch::default();
    while let Some(usage) = Usage::read() {
        let Release { heap, code } = watch.observe(usage);
        if heap {
            trim_heap();
        }
        if code {
            forget_code();
        }
        std::thread::sleep(PERIOD);
    }
}

/// Returns unused heap and the pages of code, for a process that has little to do from now on.
pub fn release() {
    trim_heap();
    forget_code();
}

fn trim_heap() {
    // SAFETY: the function may be called at any time from any thread; it only returns free pages to the kernel.
    #[cfg(target_env = "gnu")]
    unsafe {
        libc::malloc_trim(0);
    }
}

/// Releases the pages of code and read-only data. They stay in the page cache, shared by all processes, and are mapped
/// again when they are accessed.
fn forget_code() {
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap_or_default();
    let ranges: Vec<(usize, usize)> = maps.lines().filter_map(code_range).collect();
    // Do nothing else in this loop, since code that runs is mapped again.
    for (start, length) in ranges {
        // SAFETY: the range is a private mapping of a file that was never written to, so its pages are read from the
        // file again.
        unsafe { libc::madvise(start as *mut libc::c_void, length, libc::MADV_DONTNEED) };
    }
}

/// The start and length of a mapping of code or constants, from its line in /proc/self/maps.
fn code_range(line: &str) -> Option<(usize, usize)> {
    let mut fields = line.split_ascii_whitespace();
    let range = fields.next()?;
    let rights = fields.next()?;
    let offset = fields.next()?;
    // Relocated data is read-only too, but never at the start of its file; it could not be read again.
    let is_code = rights == "r-xp" || (rights == "r--p" && offset.bytes().all(|b| b == b'0'));
    if !is_code || !fields.nth(2)?.starts_with('/') {
        return None;
    }
    let (start, end) = range.split_once('-')?;
    let start = usize::from_str_radix(start, 16).ok()?;
    let end = usize::from_str_radix(end, 16).ok()?;
    end.checked_sub(start).map(|length| (start, length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn returns_freed_memory() {
        let heap_kb = || Usage::read().expect("the usage").heap_kb;
        let blocks: Vec<Vec<u8>> = (0..20_000).map(|_| vec![1; 4000]).collect();
        // Occupies the top of the heap, so that freeing alone returns nothing.
        let last = vec![1_u8; 4000];
        let peak = heap_kb();
        drop(blocks);
        release();
        let after = heap_kb();
        assert!(after + 32_000 < peak, "{peak} kB before, {after} kB after");
        drop(last);
    }
}
