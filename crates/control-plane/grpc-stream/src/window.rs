//! Decides when the reading end returns credit, and when its window grows, without I/O.

/// The bytes that an end may send before it gets credit. All versions agree on this number.
pub(crate) const WINDOW_BYTES_FIRST: usize = 256 << 10;
/// The largest window, and so the most that waits for a reader. Linux lets a TCP connection have as much under way.
pub(crate) const WINDOW_BYTES_MAX: usize = 4 << 20;
/// Credit is returned in portions of at least this size, so that small writes cause no answers.
const CREDIT_BYTES_MIN: usize = WINDOW_BYTES_FIRST / 4;

/// The further bytes that the other end may send.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Grant {
    /// The bytes that the reader has consumed.
    pub(crate) credit: usize,
    /// The bytes by which the window has grown.
    pub(crate) growth: usize,
}

/// The window of the reading end.
#[derive(Debug)]
pub(crate) struct Window {
    size: usize,
    /// The bytes that were consumed since the last grant.
    owed: usize,
    /// The bytes that were consumed since the window got its size.
    consumed: usize,
}

impl Window {
    pub(crate) fn new() -> Self {
        Self { size: WINDOW_BYTES_FIRST, owed: 0, consumed: 0 }
    }

    /// Records that the reader has taken some bytes. If it has taken a whole window and nothing is left for it, the
    /// window may be what holds it back, and doubles.
    pub(crate) fn consume(&mut self, bytes: usize, is_drained: bool) -> Option<Grant> {
        self.owed += bytes;
        self.consumed = self.consumed.saturating_add(bytes);
        let mut growth = 0;
        // The sender waits until it has credit for a whole chunk, so it may not use the end of a window.
        if is_drained && self.consumed >= self.size - CREDIT_BYTES_MIN {
            growth = self.size.min(WINDOW_BYTES_MAX - self.size);
            self.size += growth;
            self.consumed = 0;
        }
        (growth > 0 || self.owed >= CREDIT_BYTES_MIN)
            .then(|| Grant { credit: std::mem::take(&mut self.owed), growth })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grows_up_to_its_limit_but_not_for_a_slow_reader() {
        for (is_drained, size) in [(true, WINDOW_BYTES_MAX), (false, WINDOW_BYTES_FIRST)] {
            let mut window = Window::new();
            let grants: Vec<Grant> =
                (0..1000).filter_map(|_| window.consume(CREDIT_BYTES_MIN, is_drained)).collect();
            assert!(grants.iter().all(|grant| grant.credit == CREDIT_BYTES_MIN));
            let growth: usize = grants.iter().map(|grant| grant.growth).sum();
            assert_eq!(WINDOW_BYTES_FIRST + growth, size);
        }
    }
}
