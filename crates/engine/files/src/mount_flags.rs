//! Sorts the options of mount(8) into flags, propagation, and what the file system reads itself.

use nix::mount::MsFlags;

/// The options that are flags of mount(2): the one that sets a flag, the one that clears it, and the flag.
const FLAGS: [(&str, Option<&str>, MsFlags); 16] = [
    ("defaults", None, MsFlags::empty()),
    ("auto", None, MsFlags::empty()),
    ("ro", Some("rw"), MsFlags::MS_RDONLY),
    ("nosuid", Some("suid"), MsFlags::MS_NOSUID),
    ("nodev", Some("dev"), MsFlags::MS_NODEV),
    ("noexec", Some("exec"), MsFlags::MS_NOEXEC),
    ("sync", Some("async"), MsFlags::MS_SYNCHRONOUS),
    ("dirsync", None, MsFlags::MS_DIRSYNC),
    ("remount", None, MsFlags::MS_REMOUNT),
    ("mand", Some("nomand"), MsFlags::MS_MANDLOCK),
    ("noatime", Some("atime"), MsFlags::MS_NOATIME),
    ("nodiratime", Some("diratime"), MsFlags::MS_NODIRATIME),
    ("relatime", Some("norelatime"), MsFlags::MS_RELATIME),
    ("strictatime", Some("nostrictatime"), MsFlags::MS_STRICTATIME),
    ("bind", None, MsFlags::MS_BIND),
    ("rbind", None, MsFlags::MS_BIND.union(MsFlags::MS_REC)),
];
/// Each also has a recursive form, which begins with `r`.
const PROPAGATIONS: [(&str, MsFlags); 4] = [
    ("private", MsFlags::MS_PRIVATE),
    ("shared", MsFlags::MS_SHARED),
    ("slave", MsFlags::MS_SLAVE),
    ("unbindable", MsFlags::MS_UNBINDABLE),
];

/// The meaning of a list of options.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MountFlags {
    /// The flags of mount(2).
    pub flags: MsFlags,
    /// The propagation, which needs a call of its own.
    pub propagation: Option<MsFlags>,
    /// The options that the file system reads itself.
    pub data: Vec<String>,
}

impl MountFlags {
    /// Reads the options in their order.
    pub fn parse(options: impl IntoIterator<Item = String>) -> Self {
        let mut parsed = Self { flags: MsFlags::empty(), propagation: None, data: Vec::new() };
        options.into_iter().for_each(|word| parsed.add(word));
        parsed
    }

    /// Of two options that contradict each other, the later one counts.
    fn add(&mut self, word: String) {
        let propagation =
            PROPAGATIONS.iter().find_map(|(name, flag)| match word.strip_suffix(name)? {
                "" => Some(*flag),
                "r" => Some(*flag | MsFlags::MS_REC),
                _ => None,
            });
        match FLAGS.iter().find(|(set, clear, _)| *set == word || *clear == Some(&word)) {
            Some((set, _, flag)) => self.flags.set(*flag, *set == word),
            None if propagation.is_some() => self.propagation = propagation,
            None => self.data.push(word),
        }
    }
}
