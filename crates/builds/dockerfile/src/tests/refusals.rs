//! Dockerfiles that are refused, with the message and the line.

use serde_json::json;

use super::{options, plan, plan_on};
use crate::{DOCKERFILE_BYTES_MAX, Options};

#[test]
fn bad_instructions_are_refused_with_their_line() {
    for (text, expect) in [
        (
            "RUNN a",
            "dockerfile parse error on line 2: unknown instruction: RUNN (did you mean RUN?)",
        ),
        ("COPY --chmo=1 a b", "line 2: unknown flag: --chmo (did you mean chmod?)"),
        ("ADD --from=a a b", "unknown flag: --from"),
        ("COPY --link --link a b", "duplicate flag specified: --link"),
        ("COPY --link=1 a b", "expecting boolean value for flag --link, not: 1"),
        ("COPY --chown a b", "missing a value on flag: --chown"),
        ("COPY a", "COPY requires at least two arguments"),
        ("COPY a <<E\nE", "COPY cannot accept a heredoc as a destination"),
        ("COPY <<a/b /\na/b", "is not a file name"),
        ("COPY --chmod=99 a b", "invalid chmod parameter: '99'"),
        ("COPY --exclude=[ a b", "syntax error in pattern"),
        ("COPY --from=$A a b", "variable expansion is not supported for --from"),
        ("COPY --from=1 a b", "invalid stage index 1"),
        ("COPY --from=0 a b", "circular dependency detected on stage: stage-0"),
        ("COPY --from=b a b\nFROM x AS b\nCOPY --from=0 a b", "circular dependency"),
        ("COPY --from=b a b\nFROM x AS b\nFROM x\nCOPY --from=0 a b", "needs to be defined before"),
        ("COPY http://h/a b", "source can't be a URL for COPY"),
        ("COPY git@h:a b", "source can't be a git ref for COPY"),
        ("ADD --checksum=sha256:1 http://h/a b", "invalid checksum digest length"),
        ("ADD --checksum=a a b", "checksum requires HTTP(S) or Git sources"),
        ("ADD git://h/a#-b c", "invalid Git ref"),
        ("RUN <<E\na", "unterminated heredoc"),
        ("RUN [1]", "arrays must be comprised of strings only"),
        ("RUN --network=x a", "invalid network mode \"x\""),
        (
            "RUN --mount=type=cach,target=/a a",
            "unsupported mount type \"cach\" (did you mean cache?)",
        ),
        ("RUN --mount=type=cache a", "invalid mount target \"/\""),
        ("RUN --mount=targt=/a a", "unexpected key 'targt' in 'targt=/a' (did you mean target?)"),
        ("RUN --mount=target=/a,uid=1 a", "unexpected key 'uid' for mount type 'bind'"),
        ("RUN --mount=type=secret a", "one of source, target required"),
        ("RUN --mount=from=$A,target=/a a", "'from' doesn't support variable expansion"),
        ("FROM a b", "FROM requires either one or three arguments"),
        ("FROM a AS 1", "invalid name for build stage"),
        ("FROM $A", "base name ($A) should not be blank"),
        ("FROM Upper", "must be lowercase"),
        ("FROM --platform=$A a", "empty platform value"),
        ("ENV A=1 B", "can't find = in \"B\""),
        ("ENV A=${B:?}", "B: is not allowed to be unset"),
        ("SHELL sh", "SHELL requires the arguments to be in JSON form"),
        ("STOPSIGNAL NO", "invalid signal: NO"),
        ("EXPOSE 1/x", "invalid proto: x"),
        ("VOLUME $A", "can not be an empty string"),
        ("HEALTHCHECK --timeout=1us CMD a", "cannot be less than 1ms"),
        ("ONBUILD ONBUILD RUN a", "Chaining ONBUILD"),
        ("WORKDIR", "WORKDIR requires exactly one argument"),
    ] {
        let error = plan(format!("FROM x\n{text}")).unwrap_err();
        assert!(error.message.contains(expect), "{text}: {error}");
        assert_eq!(error.lines.map(|lines| *lines.start()), Some(2), "{text}");
    }
}

#[test]
fn bad_files_are_refused() {
    for (text, expect) in [
        (&b""[..], "the Dockerfile cannot be empty"),
        (b"# a\n", "file with no instructions"),
        (b"ARG A", "no stages to build"),
        (b"RUN a", "no build stage in current context"),
        (b"# escape=x\nFROM x", "invalid escape token 'x'"),
        (b"#escape=`\n#ESCAPE=`\nFROM x", "only one escape parser directive"),
        (b"# syntax=mydocker/dockerfile:1\nFROM x", "mydocker/dockerfile:1 is not supported"),
        (b"F\0R\0O\0M\0", "UTF-16 without a byte order mark"),
        (b"FROM x\nLABEL a=\xe9", "line 2 of the Dockerfile is not UTF-8"),
        (&vec![b'#'; DOCKERFILE_BYTES_MAX + 1], "larger than 2 MiB"),
    ] {
        let error = plan(text).unwrap_err();
        assert!(error.message.contains(expect), "{expect}: {error}");
    }
    let options = Options { target: Some("bild".to_owned()), ..options() };
    let error = plan_on("FROM x AS build", &options, json!({})).unwrap_err();
    assert_eq!(error.message, "target stage \"bild\" could not be found (did you mean build?)");
    let error = plan_on("FROM x", &super::options(), json!({ "OnBuild": ["FROM y"] })).unwrap_err();
    assert_eq!(error.message, "invalid ONBUILD trigger: FROM isn't allowed as an ONBUILD trigger");
}

#[test]
fn short_files_cannot_ask_for_much_memory() {
    let megabyte = format!("FROM x AS a\nENV A=aaaaaaaa\n{}", "ENV A=$A$A\n".repeat(17));
    for rest in
        ["ENV A=$A$A\n", "RUN a\n", "FROM a AS a\n", "WORKDIR ${A//a/$A}\n", "EXPOSE 1-65535\n"]
    {
        let error = plan(megabyte.clone() + &rest.repeat(100)).unwrap_err();
        assert!(error.message.ends_with("expand to more than 32 MiB"), "{rest}: {error}");
    }
    assert!(plan("FROM x\n".repeat(5001)).unwrap_err().message.contains("more than 5000"));
    assert!(plan("FROM scratch AS a\n".to_owned() + &"FROM a AS a\n".repeat(4999)).is_ok());
}
