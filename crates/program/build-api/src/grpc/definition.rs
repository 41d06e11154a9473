//! The few graphs of steps (LLB) that are understood: those that only name a source of files.
//!
//! The plugin sends them to read a Dockerfile, a bake file or a policy at a URL, and to use a result as a context.

use bollard_buildkit_proto::pb::file_action::Action;
use bollard_buildkit_proto::pb::{Definition, FileAction, Input, Op, SourceOp, op};
use prost::Message as _;
use swarm_base::error::Result;
use swarm_docker_values::digest::Digest;
use swarm_http::percent::encoded;

use crate::unsupported;

/// Names what is refused.
pub(super) const LLB: &str = "a graph of steps (LLB) from the client";
/// The scheme of our own nodes.
const RESULT: &str = "result";

/// What a definition stands for.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Source {
    /// What a job has built, by its ID.
    Result(String),
    /// A directory with the one file at this URL.
    Download(String),
    /// The content of the archive at this URL.
    Archive(String),
    /// A directory of a repository. The URL ends in `#REF`.
    Git { url: String, directory: String },
}

impl Source {
    /// The nodes come after their inputs, and the last one only points to the output.
    pub(super) fn of(definition: &Definition) -> Result<Self> {
        let read = || {
            let mut nodes =
                definition.def.split_last()?.1.iter().map(|it| Op::decode(&it[..]).ok()?.op);
            let op::Op::Source(first) = nodes.next()?? else { return None };
            nodes.try_fold(Self::first(&first)?, |source, node| match node? {
                op::Op::File(file) => source.copied(&file.actions),
                _ => None,
            })
        };
        read().ok_or_else(|| unsupported(LLB))
    }

    /// Its URL as a build context.
    pub(super) fn context_url(self) -> Result<String> {
        match self {
            Self::Archive(url) => Ok(url),
            Self::Git { url, directory } => Ok(format!("{url}:{}", encoded(&directory))),
            Self::Result(_) | Self::Download(_) => Err(unsupported(LLB)),
        }
    }

    fn first(source: &SourceOp) -> Option<Self> {
        let attribute = |key: &str| source.attrs.get(key);
        match source.identifier.split_once("://")? {
            (RESULT, id) => Some(Self::Result(id.to_owned())),
            ("http" | "https", _) if source.attrs.keys().all(|key| key == "http.filename") => {
                Some(Self::Download(source.identifier.clone()))
            }
            ("git", id) => {
                let fragment = id.split_once('#').map_or("", |(_, fragment)| fragment);
                let (reference, directory) = fragment.split_once(':').unwrap_or((fragment, ""));
                let query = [
                    attribute("git.checksum").map(|sum| format!("checksum={}", encoded(sum))),
                    attribute("git.keepgitdir").map(|_| "keep-git-dir=true".to_owned()),
                    attribute("git.skipsubmodules").map(|_| "submodules=false".to_owned()),
                ];
                let query = query.into_iter().flatten().collect::<Vec<_>>().join("&");
                let mark = if query.is_empty() { "" } else { "?" };
                let url =
                    format!("{}{mark}{query}#{}", attribute("git.fullurl")?, encoded(reference));
                Some(Self::Git { url, directory: directory.to_owned() })
            }
            _ => None,
        }
    }

    /// A copy into the root of an empty file system.
    fn copied(self, actions: &[FileAction]) -> Option<Self> {
        let [FileAction { input: -1, action: Some(Action::Copy(copy)), .. }] = actions else {
            return None;
        };
        let is_plain = copy.dest == "/"
            && copy.owner.is_none()
            && copy.include_patterns.is_empty()
            && copy.exclude_patterns.is_empty();
        match self {
            Self::Download(url) if is_plain && copy.attempt_unpack_docker_compatibility => {
                Some(Self::Archive(url))
            }
            Self::Git { url, directory } if is_plain && copy.dir_copy_contents => {
                Some(Self::Git { url, directory: format!("{directory}/{}", copy.src) })
            }
            _ => None,
        }
    }
}

/// The definition of a result: a single node with its ID.
pub(super) fn of_result(id: &str) -> Definition {
    let source = SourceOp { identifier: format!("{RESULT}://{id}"), ..SourceOp::default() };
    let source = Op { op: Some(op::Op::Source(source)), ..Op::default() }.encode_to_vec();
    let digest = Digest::of(&source).to_string();
    let last = Op { inputs: vec![Input { digest: digest.clone(), index: 0 }], ..Op::default() };
    Definition {
        def: vec![source, last.encode_to_vec()],
        metadata: [(digest, <_>::default())].into(),
        source: None,
    }
}

#[cfg(test)]
mod tests {
    use bollard_buildkit_proto::pb::{ExecOp, FileActionCopy, FileOp};

    use super::*;

    fn read(identifier: &str, next: op::Op) -> Result<String> {
        let attrs =
            identifier.starts_with("git").then(|| ("git.fullurl".into(), "git://a.test/b".into()));
        let first = SourceOp { identifier: identifier.into(), attrs: attrs.into_iter().collect() };
        let nodes = [Some(op::Op::Source(first)), Some(next), None];
        let def = nodes.map(|op| Op { op, ..Op::default() }.encode_to_vec()).into();
        Source::of(&Definition { def, ..Definition::default() })?.context_url()
    }

    fn copy(copy: FileActionCopy) -> op::Op {
        let action = Some(Action::Copy(FileActionCopy { dest: "/".into(), ..copy }));
        op::Op::File(FileOp { actions: vec![FileAction { input: -1, action, ..<_>::default() }] })
    }

    #[test]
    fn only_sources_are_understood() {
        assert_eq!(Source::of(&of_result("a")).unwrap(), Source::Result("a".into()));
        let unpack =
            copy(FileActionCopy { attempt_unpack_docker_compatibility: true, ..<_>::default() });
        assert_eq!(read("https://a.test/b", unpack.clone()).unwrap(), "https://a.test/b");
        let directory =
            copy(FileActionCopy { src: "d".into(), dir_copy_contents: true, ..<_>::default() });
        assert_eq!(read("git://a.test/b#v1:c", directory).unwrap(), "git://a.test/b#v1:c%2Fd");
        assert!(read("docker-image://a", unpack).is_err());
        assert!(read("https://a.test/b", op::Op::Exec(ExecOp::default())).is_err());
        assert!(Source::of(&Definition::default()).is_err());
    }
}
