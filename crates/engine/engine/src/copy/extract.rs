//! Unpacks an archive among files that a container may be using and changing.
//!
//! Names stay below the destination, and links are followed within the container's root. A file takes the place of the
//! old one only when it is complete. Unlike in a layer, no name has a special meaning.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags, OFlag, openat, renameat};
use nix::sys::stat::Mode;
use nix::unistd::linkat;
use swarm_archive::layer::{Place, Unpacker, apply_attributes, is_directory, shown};
use swarm_archive::tarball::{Member, inside};
use swarm_base::error::{Result, io as io_error};
use swarm_docker_values::copy::ExtractOptions;
use swarm_files::root::through_proc;
use swarm_oci::spec::user;
use tar::EntryType;

use super::view::{MountView, ROOT};

/// Unpacks `archive` into `directory`. `user` is the container's `user[:group]`.
pub(super) fn extract(
    view: &MountView,
    directory: &Path,
    archive: impl Read,
    options: ExtractOptions,
    user: &str,
) -> Result<()> {
    let owner = (options.chown_to_user && !user.is_empty()).then(|| ids(view, user)).transpose()?;
    extract_below(Path::new(ROOT), directory, archive, options, owner, |_| true)
}

/// Unpacks `archive` into `directory`, a path in `root`. `owner` replaces the archive's owners. Members that
/// are not wanted are skipped.
pub(crate) fn extract_below(
    root: &Path,
    directory: &Path,
    archive: impl Read,
    options: ExtractOptions,
    owner: Option<(u32, u32)>,
    is_wanted: impl Fn(&Member) -> bool,
) -> Result<()> {
    let unpacker = Unpacker::new(archive, root).map_err(io_error(directory.display()))?;
    let mut extractor = Extractor { unpacker, directory, options };
    let unreadable = || io_error("Error processing tar file");
    while let Some(mut member) = extractor.unpacker.tarball.next_member().map_err(unreadable())? {
        // The destination keeps its own attributes.
        if member.path.as_os_str().is_empty() || !is_wanted(&member) {
            continue;
        }
        member.path = inside(directory).join(&member.path);
        if member.kind == EntryType::Link {
            member.target = directory.join(inside(&member.target));
        }
        if let Some(owner) = owner {
            (member.uid, member.gid) = owner;
        }
        extractor.member(&member).map_err(io_error(shown(&member)))?;
    }
    Ok(())
}

struct Extractor<'a, R> {
    unpacker: Unpacker<R>,
    directory: &'a Path,
    options: ExtractOptions,
}

impl<R: Read> Extractor<'_, R> {
    fn member(&mut self, member: &Member) -> io::Result<()> {
        let place = self.unpacker.locate(&member.path)?;
        // The archive has the times of all directories but the destination.
        if member.path.parent() == Some(&inside(self.directory)) {
            self.replace(member, &place)
        } else {
            place.keeping_time(|| self.replace(member, &place))
        }
    }

    fn replace(&mut self, member: &Member, place: &Place) -> io::Result<()> {
        let changes_kind =
            place.status()?.is_some_and(|old| is_directory(&old) != member.kind.is_dir());
        if changes_kind && self.options.keep_kinds {
            return Err(io::Error::other(if member.kind.is_dir() {
                "cannot overwrite non-directory with directory"
            } else {
                "cannot overwrite directory with non-directory"
            }));
        }
        let make_way = || if changes_kind { place.remove() } else { Ok(()) };
        if member.kind.is_dir() {
            return make_way().and_then(|()| self.create(member, place));
        }
        let draft = place.sibling(format!(".copy-{:016x}", rand::random::<u64>()).as_ref())?;
        let replaced = self.create(member, &draft).and_then(|()| {
            make_way()?;
            Ok(renameat(draft.directory(), draft.name(), place.directory(), place.name())?)
        });
        // Also after a success, since renaming does nothing if both names are links to one file.
        let _ = draft.remove();
        replaced
    }

    fn create(&mut self, member: &Member, place: &Place) -> io::Result<()> {
        match member.kind {
            EntryType::Link => return self.unpacker.create(member, place),
            EntryType::Regular => self.create_file(member, place)?,
            _ => self.unpacker.create(member, place)?,
        }
        apply_attributes(member, place)
    }

    /// Where the file system allows it, the file has no name while it is written, so a crash leaves nothing of it.
    fn create_file(&mut self, member: &Member, place: &Place) -> io::Result<()> {
        let flags = OFlag::O_TMPFILE | OFlag::O_WRONLY | OFlag::O_CLOEXEC;
        let mut file = match openat(place.directory(), ".", flags, Mode::S_IRUSR | Mode::S_IWUSR) {
            Err(Errno::EOPNOTSUPP) => return self.unpacker.create(member, place),
            file => File::from(file?),
        };
        self.unpacker.tarball.write_content(member, &mut file)?;
        let follow = AtFlags::AT_SYMLINK_FOLLOW;
        Ok(linkat(AT_FDCWD, &through_proc(&file), place.directory(), place.name(), follow)?)
    }
}

fn ids(view: &MountView, user: &str) -> Result<(u32, u32)> {
    let text = |path| view.root().read_text(Path::new(path)).map_err(io_error(path));
    let user = user::resolve(user, &[], &text("/etc/passwd")?, &text("/etc/group")?)?;
    Ok((user.uid, user.gid))
}
