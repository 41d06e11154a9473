//! Dockerfiles that work, with their nodes, configs and histories.

use std::collections::BTreeMap;

use expect_test::expect;
use serde_json::json;

use super::{options, plan, plan_on};
use crate::graph::Operation;
use crate::{Dockerfile, Options, Plan, Planning};

/// Each node with its title, and with what differs from the default.
fn nodes(plan: &Plan) -> String {
    let mut text = String::new();
    for (index, node) in plan.nodes.iter().enumerate() {
        let inputs: Vec<usize> = node.operation.inputs().iter().map(|input| input.0).collect();
        let mut value = match &node.operation {
            Operation::Run(_, run) => json!(run),
            Operation::Copy(_, copy) => json!(copy),
            Operation::Directory(_, directory) => json!(directory),
            Operation::Files(files) => json!(files),
            other => json!(format!("{other:?}").replace('"', "'")),
        };
        let defaults = json!([null, false, "", [], "/", "Default", ["PATH=/bin"]]);
        if let Some(fields) = value.as_object_mut() {
            fields.retain(|_, value| !defaults.as_array().unwrap().contains(value));
            fields.sort_keys();
        }
        let title = node.title.as_deref().unwrap_or("-");
        let fresh = if node.ignores_cache { " (no cache)" } else { "" };
        text += &format!("{index} {inputs:?} {title}{fresh}\n    {value}\n");
    }
    text
}

fn history(plan: &Plan) -> String {
    plan.history.iter().map(|entry| format!("{}\n", entry.created_by)).collect()
}

#[test]
fn settings_reach_the_config_and_the_history() {
    let text = r#"FROM x
        MAINTAINER Ann
        ARG P=80 NONE
        ENV A=1 B="two words" C=$A
        env D a  b
        LABEL "a b"=$B
        EXPOSE $P 7-8/UDP 1:2
        VOLUME ["/v", "/w"]
        USER 1:2
        WORKDIR /a
        WORKDIR ../b/
        STOPSIGNAL SIGINT
        HEALTHCHECK --interval=90s --retries=2 CMD test -e /x
        SHELL ["bash", "-ec"]
        RUN make
        ENTRYPOINT run $A
        ONBUILD RUN a"#;
    let plan = plan(text).unwrap();
    let expected = json!({ "os": "linux", "author": "Ann", "config": {
        "Env": ["PATH=/bin", "A=1", "B=two words", "C=", "D=a  b"],
        "Labels": { "a b": "two words" },
        "ExposedPorts": { "80/tcp": {}, "7/udp": {}, "8/udp": {}, "2/tcp": {} },
        "Volumes": { "/v": {}, "/w": {} },
        "User": "1:2",
        "WorkingDir": "/b",
        "StopSignal": "SIGINT",
        "Healthcheck": { "Test": ["CMD-SHELL", "test -e /x"], "Interval": 90_000_000_000u64, "Retries": 2 },
        "Shell": ["bash", "-ec"],
        "Entrypoint": ["bash", "-ec", "run $A"],
        "OnBuild": ["RUN a"],
    }});
    assert_eq!(json!(plan.config), expected);
    expect![[r#"
        MAINTAINER Ann
        ARG P=80 NONE
        ENV A=1 B=two words C=
        ENV D=a  b
        LABEL a b=two words
        EXPOSE [80/tcp 2/tcp 7/udp 8/udp]
        VOLUME [/v /w]
        USER 1:2
        WORKDIR /a
        WORKDIR /b
        STOPSIGNAL SIGINT
        HEALTHCHECK {Test:[CMD-SHELL test -e /x] Interval:1m30s Timeout:0s StartPeriod:0s StartInterval:0s Retries:2}
        SHELL [bash -ec]
        RUN |2 P=80 NONE= bash -ec make # buildkit
        ENTRYPOINT ["bash" "-ec" "run $A"]
    "#]].assert_eq(&history(&plan));
}

#[test]
fn an_entrypoint_removes_only_an_inherited_command() {
    for (text, expect) in [
        ("FROM x\nCMD [\"a\"]\nENTRYPOINT [\"b\"]", json!(["a"])),
        ("FROM x AS a\nCMD [\"a\"]\nFROM a\nENTRYPOINT [\"b\"]", json!(null)),
        ("FROM x\nCMD []", json!(null)),
    ] {
        assert_eq!(plan(text).unwrap().config["config"]["Cmd"], expect, "{text}");
    }
}

#[test]
fn only_needed_stages_are_planned() {
    let text = "ARG BASE=x V=1
        FROM --platform=$BUILDPLATFORM $BASE AS Build
        ARG V TARGETVARIANT GIVEN=default
        RUN echo $V '$V' $OTHER
        FROM unused
        RUN false
        FROM replaced AS files
        RUN false
        FROM build AS test
        ONBUILD COPY --from=y a b
        FROM test AS final
        COPY --from=files a b
        COPY --from=0 a b
        FROM final";
    let options = Options {
        target: Some("final".to_owned()),
        arguments: [("GIVEN", "$V"), ("http_proxy", "p")].map(|(a, b)| (a.into(), b.into())).into(),
        contexts: ["files".to_owned()].into(),
        no_cache: Some(vec!["build".to_owned()]),
        ..options()
    };
    let file = Dockerfile::parse(text.as_bytes()).unwrap();
    let Ok(Planning::Needs(bases)) = file.plan(&options, &BTreeMap::new()) else { panic!() };
    assert_eq!(bases.iter().map(|(_, lines)| *lines.start()).collect::<Vec<_>>(), [2, 11, 7]);
    let plan = plan_on(text, &options, json!({ "Env": ["PATH=/bin"] })).unwrap();
    expect![[r#"
        0 [] [build 1/2] FROM docker.io/library/x:latest
            "Base(Image { name: 'x', platform: Some('linux/amd64') })"
        1 [0] [build 2/2] RUN echo 1 '$V' $OTHER (no cache)
            {"arguments":["/bin/sh","-c","echo $V '$V' $OTHER"],"environment":["PATH=/bin","V=1","TARGETVARIANT=v7","GIVEN=$V"]}
        2 [] [files 1/1] FROM files
            "Base(Context('files'))"
        3 [] -
            "Base(Image { name: 'y', platform: None })"
        4 [1, 3] [final 1/3] ONBUILD COPY --from=y a b
            {"destination":"/b","sources":[{"is_literal":false,"source":{"path":"/a"},"unpacks":false}]}
        5 [4, 2] [final 2/3] COPY --from=files a b
            {"destination":"/b","sources":[{"is_literal":false,"source":{"path":"/a"},"unpacks":false}]}
        6 [5, 1] [final 3/3] COPY --from=0 a b
            {"destination":"/b","sources":[{"is_literal":false,"source":{"path":"/a"},"unpacks":false}]}
        ARG V=1 TARGETVARIANT=v7 GIVEN=$V
        RUN |3 V=1 TARGETVARIANT=v7 GIVEN=$V /bin/sh -c echo $V '$V' $OTHER # buildkit
        COPY a b # buildkit
        COPY a b # buildkit
        COPY a b # buildkit
    "#]].assert_eq(&(nodes(&plan) + &history(&plan)));
    let Operation::Run(_, run) = &plan.nodes[1].operation else { panic!() };
    assert_eq!(run.proxies, ["HTTP_PROXY=p", "http_proxy=p"]);
    assert_eq!(plan.config["config"], json!({ "Env": ["PATH=/bin"] }));
}

#[test]
fn sources_of_copies() {
    let text = r#"FROM scratch
        WORKDIR /w
        COPY --chown=1:2 --link ../a* ["b"] .
        COPY --parents --exclude=*.md ./a/./b/c github.com/d e/
        ADD ["a b", "c"]
        ADD --unpack http://h/a%20b?c https://h /d/.
        ADD --keep-git-dir --checksum=AB git@h:a.git#v1:d /"#;
    let plan = plan(text).unwrap();
    expect![[r#"
        0 [] -
            "Scratch"
        1 [0] [1/6] WORKDIR /w
            {"path":"/w"}
        2 [] -
            "Context"
        3 [1, 2, 2] [2/6] COPY --chown=1:2 --link ../a* [b] .
            {"destination":"/w/","is_linked":true,"owner":"1:2","sources":[{"is_literal":false,"source":{"path":"/a*"},"unpacks":false},{"is_literal":false,"source":{"path":"/[b]"},"unpacks":false}]}
        4 [3, 2, 2] [3/6] COPY --parents --exclude=*.md ./a/./b/c github.com/d e/
            {"destination":"/w/e/","exclude":["*.md"],"keeps_parents":true,"sources":[{"is_literal":false,"source":{"path":"/a/./b/c"},"unpacks":false},{"is_literal":false,"source":{"path":"/github.com/d"},"unpacks":false}]}
        5 [4, 2] [4/6] ADD [a b, c]
            {"destination":"/w/c","sources":[{"is_literal":false,"source":{"path":"/a b"},"unpacks":true}]}
        6 [] [5/6] ADD --unpack http://h/a%20b?c https://h /d/.
            "Download(Download { url: 'http://h/a%20b?c', name: 'a b', checksum: None })"
        7 [] [5/6] ADD --unpack http://h/a%20b?c https://h /d/.
            "Download(Download { url: 'https://h', name: '__unnamed__', checksum: None })"
        8 [5, 6, 7] [5/6] ADD --unpack http://h/a%20b?c https://h /d/.
            {"destination":"/d/","sources":[{"is_literal":true,"source":{"path":"/a b"},"unpacks":true},{"is_literal":true,"source":{"path":"/__unnamed__"},"unpacks":true}]}
        9 [] [6/6] ADD --keep-git-dir --checksum=AB git@h:a.git#v1:d /
            "Git(Git { remote: 'git@h:a.git', reference: 'v1', directory: 'd', keeps_git_directory: true, skips_submodules: false, checksum: Some('ab') })"
        10 [8, 9] [6/6] ADD --keep-git-dir --checksum=AB git@h:a.git#v1:d /
            {"sources":[{"is_literal":true,"source":{"path":"/"},"unpacks":false}]}
        WORKDIR /w
        COPY --chown=1:2 ../a* [b] . # buildkit
        COPY --parents ./a/./b/c github.com/d e/ # buildkit
        ADD a b c # buildkit
        ADD http://h/a%20b?c https://h /d/. # buildkit
        ADD git@h:a.git#v1:d / # buildkit
    "#]].assert_eq(&(nodes(&plan) + &history(&plan)));
    assert_eq!([&plan.config["architecture"], &plan.config["variant"]], ["arm", "v7"]);
}

#[test]
fn mounts() {
    let text = "FROM x
        RUN --mount=target=b,src=s,rw --mount=type=cache,target=/c/,from=y,uid=1,sharing=locked a
        RUN --mount=type=secret,id=d/s --mount=type=secret,id=t,env=T,required echo $T
        RUN --mount=type=ssh --mount=type=tmpfs,dst=/t,size=1k --network=none --device=v/c=n,required [\"a\"]";
    expect![[r#"
        0 [] [stage-0 1/4] FROM docker.io/library/x:latest
            "Base(Image { name: 'x', platform: None })"
        1 [] -
            "Context"
        2 [] -
            "Base(Image { name: 'y', platform: None })"
        3 [0, 1, 2] [stage-0 2/4] RUN --mount=target=b,src=s,rw --mount=type=cache,target=/c/,from=y,uid=1,sharing=locked a
            {"arguments":["/bin/sh","-c","a"],"mounts":[{"Bind":{"is_writable":true,"source":{"path":"/s"},"target":"/b"}},{"Cache":{"access":{"gid":0,"mode":493,"uid":1},"id":"/c","is_writable":true,"seed":{"path":"/"},"sharing":"Locked","target":"/c"}}]}
        4 [3] [stage-0 3/4] RUN --mount=type=secret,id=d/s --mount=type=secret,id=t,env=T,required echo ****
            {"arguments":["/bin/sh","-c","echo $T"],"mounts":[{"Secret":{"access":{"gid":0,"mode":256,"uid":0},"id":"d/s","is_required":false,"target":"/run/secrets/s","variable":null}},{"Secret":{"access":{"gid":0,"mode":256,"uid":0},"id":"t","is_required":true,"target":null,"variable":"T"}}]}
        5 [4] [stage-0 4/4] RUN --mount=type=ssh --mount=type=tmpfs,dst=/t,size=1k --network=none --device=v/c=n,required ["a"]
            {"arguments":["a"],"devices":[["v/c=n",true]],"mounts":[{"Ssh":{"access":{"gid":0,"mode":384,"uid":0},"id":"default","is_required":false,"target":"/run/buildkit/ssh_agent.0"}},{"Tmpfs":{"size_bytes":1024,"target":"/t"}}],"network":"None"}
    "#]].assert_eq(&nodes(&plan(text).unwrap()));
}

const HEREDOCS: &str = "# syntax=mirror.example/docker/dockerfile:1-labs
# check=skip=all
FROM x
RUN <<EOF
# kept
a \\
EOF
RUN <<-EOF
\t#!/bin/awk
\tEOF
RUN cat <<A >a && cat << 'B' # é
1
A
2
B
RUN echo $(( 1 << 2 )) '<<A' \\
# dropped

  b
COPY <<a <<\"b\" /d/
'$PATH' \\$PATH
a
$PATH
b
";

#[test]
fn heredocs_and_continued_lines() {
    let plan = plan(HEREDOCS).unwrap();
    expect![[r##"
        0 [] [1/6] FROM docker.io/library/x:latest
            "Base(Image { name: 'x', platform: None })"
        1 [0] [2/6] RUN <<EOF (# kept...)
            {"arguments":["/bin/sh","-c","# kept\na \\\n"]}
        2 [] -
            [{"content":"#!/bin/awk\n","mode":493,"name":"EOF"}]
        3 [1, 2] [3/6] RUN <<-EOF (#!/bin/awk)
            {"arguments":["/bin/sh","-c","/dev/pipes/EOF"],"mounts":[{"Bind":{"is_writable":false,"source":{"path":"/"},"target":"/dev/pipes"}}]}
        4 [3] [4/6] RUN cat <<A >a && cat << 'B' # é
            {"arguments":["/bin/sh","-c","cat <<A >a && cat << 'B' # é\n1\nA\n2\nB"]}
        5 [4] [5/6] RUN echo $(( 1 << 2 )) '<<A'   b
            {"arguments":["/bin/sh","-c","echo $(( 1 << 2 )) '<<A'   b"]}
        6 [] -
            [{"content":"'/bin' $PATH\n","mode":420,"name":"a"}]
        7 [] -
            [{"content":"$PATH\n","mode":420,"name":"b"}]
        8 [5, 6, 7] [6/6] COPY <<a <<b /d/
            {"destination":"/d/","sources":[{"is_literal":true,"source":{"path":"/a"},"unpacks":false},{"is_literal":true,"source":{"path":"/b"},"unpacks":false}]}
    "##]].assert_eq(&nodes(&plan));
    assert_eq!(plan.nodes[1].lines, Some(4..=7));
    assert_eq!(plan.warnings[0].lines, Some(18..=18));
}

#[test]
fn files_from_windows_give_the_same_plan() {
    let windows = format!("\u{feff}{}", HEREDOCS.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    let latin1 = [windows.as_bytes(), b"# caf\xe9"].concat();
    for bytes in [windows.as_bytes(), &utf16, &latin1] {
        assert_eq!(plan(bytes).unwrap().nodes, plan(HEREDOCS).unwrap().nodes);
    }
    let plan = plan("# escape=`\nFROM x\nENV A=c:\\ `\n B=`$A").unwrap();
    assert_eq!(history(&plan), "ENV A=c:\\ B=$A\n");
}
