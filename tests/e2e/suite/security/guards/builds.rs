//! Dockerfiles, their images and the servers that they name, against the builder.

use swarm_e2e::{IMAGE, PATIENCE};
use swarm_testkit::{Engine, require_buildkit_client, require_command, wait_until};

use super::{Site, assert_refused};

fn site() -> Option<Site> {
    (require_buildkit_client() && require_command("git")).then(|| Site::start(&[]))?
}

/// A site that serves the directory `served` with Git's protocol, with HTTP on port 8080, and with a password on 8081.
/// It has the repository `sub.git`. `script` makes more, with the functions `commit` and `publish NAME`.
fn site_with_servers(script: &str) -> Option<Site> {
    let site = site()?;
    site.sh(&format!(
        "export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1; served=$PWD/served
         git() {{ command git -c user.name=test -c user.email=test@example.org -c protocol.file.allow=always \"$@\"; }}
         commit() {{ git add .; git commit -qm change; }}
         publish() {{ git clone -q --bare . $served/$1; git -C $served/$1 update-server-info; }}
         mkdir served sub work; echo /:me:pass@word > httpd.conf
         (cd sub; git init -q -b main; echo inner > inner; commit; publish sub.git)
         (cd work; git init -q -b main; echo one > version; commit\n{script})
         busybox httpd -p 127.0.0.1:8080 -h served; busybox httpd -p 127.0.0.1:8081 -h served -c $PWD/httpd.conf
         git daemon --detach --export-all --listen=127.0.0.1 --base-path=$served"
    ));
    wait_until(PATIENCE, "the Git server", || {
        site.daemon.host().shell("git ls-remote git://127.0.0.1/sub.git").success().then_some(())
    });
    Some(site)
}

#[test]
fn an_archive_stays_in_its_destination() {
    let Some(site) = site() else { return };
    site.sh("mkdir -p context one/etc one/tmp two/conf two/up; ln -s /etc one/conf; ln -s ../../tmp one/up
             echo new | tee two/conf/new > two/up/new
             tar -C one -cf context/x.tar .; tar -C two -rf context/x.tar conf/new up/new");
    site.build(&format!("FROM {IMAGE}\nADD x.tar /opt/app/")).ok();
    let found = site.daemon.docker(&[
        "run",
        "--rm",
        "built",
        "sh",
        "-c",
        "find /etc /tmp /opt -name new | sort",
    ]);
    assert_eq!(found.ok(), "/opt/app/etc/new\n/opt/app/tmp/new");
}

#[test]
fn the_source_of_a_mount_stays_in_its_stage() {
    let Some(site) = site() else { return };
    // The last link has the name that a lossy conversion to text gives the directory.
    let links = r"ln -s $OUTSIDE out; mkdir $(printf '\377'); ln -s $(printf '\377') odd
                  ln -s $OUTSIDE $(printf '\357\277\275')";
    site.image("links", links, &[]);
    for (source, why) in [("out", "not found"), ("odd", "is not UTF-8")] {
        let mount = format!("--mount=from=links,source=/{source},target=/m,rw");
        assert_refused(site.build(&format!("FROM {IMAGE}\nRUN {mount} touch /m/new")), why);
        site.assert_outside_is_unchanged(source);
    }
}

#[test]
fn removing_mount_points_follows_no_link() {
    let Some(site) = site() else { return };
    let swap = format!("mv /a /moved && ln -s {} /a", site.outside.display());
    site.build(&format!("FROM {IMAGE}\nRUN --mount=source=Dockerfile,target=/a/b/marker {swap}"))
        .ok();
    site.assert_outside_is_unchanged("the step");
}

#[test]
fn unknown_modes_and_devices_fail_only_their_build() {
    let Some(site) = site() else { return };
    assert_refused(site.build(&format!("FROM {IMAGE}\nRUN --security=other true")), "other");
    site.build(&format!("FROM {IMAGE}\nRUN --device=example.org/a=b,required true")).refused();
    site.build(&format!("FROM {IMAGE}\nRUN true")).ok();
}

#[test]
fn an_image_with_the_same_history_is_no_cache() {
    let Some(site) = site() else { return };
    site.sh("mkdir context; echo forged > context/file");
    let dockerfile = format!("FROM {IMAGE}\nCOPY file /\n");
    site.build(&dockerfile).ok();
    site.docker_line("tag built forged").ok();
    site.docker_line("builder prune --all --force").ok();
    site.sh("echo true > context/file");
    site.docker_line(&format!("build --cache-from forged --tag built {}", site.path("context")))
        .ok();
    assert_eq!(site.docker_line("run --rm built cat /file").ok(), "true");
}

#[test]
fn the_password_of_a_repository_stays_out_of_the_image() {
    let submodule = "git remote add origin $served/top.git; git submodule -q add ../sub.git sub; commit; publish top.git";
    let Some(site) = site_with_servers(submodule) else { return };
    let add = |login: &str| {
        site.build(&format!(
            "FROM {IMAGE}\nADD --keep-git-dir=true http://{login}@127.0.0.1:8081/top.git /r"
        ))
    };
    assert!(!add("me:wrong-word").refused().contains("wrong-word"));
    add("me:pass%40word").ok();
    assert_eq!(site.docker_line("run --rm built cat /r/sub/inner").ok(), "inner");
    site.docker_line("run --rm built test -f /r/.git/modules/sub/config").ok();
    assert_eq!(site.sh("grep -rlE 'pass(%40|@)word' data daemon.log || true"), "");
}

#[test]
fn a_repository_brings_no_file_of_the_host() {
    let script = "ln -s $OUTSIDE out; commit; publish link.git
                  git submodule -q add $served/sub.git sub; commit; publish local.git";
    let Some(site) = site_with_servers(script) else { return };
    for (source, why) in [
        ("git://127.0.0.1/link.git#main:out", "has no folder"),
        ("git://127.0.0.1/local.git", "transport 'file' not allowed"),
        ("git://127.0.0.1/link.git#--upload-pack=true", "invalid Git ref"),
    ] {
        assert_refused(site.build(&format!("FROM scratch\nADD {source} /")), why);
    }
    site.sh("cd served/sub.git; git update-ref refs/heads/--upload-pack=false main; git symbolic-ref HEAD refs/heads/--upload-pack=false");
    site.build(
        "FROM scratch
ADD git://127.0.0.1/sub.git /",
    )
    .ok();
    site.assert_outside_is_unchanged("the builds");
}

#[test]
fn a_git_server_can_neither_defeat_a_checksum_nor_fill_the_memory() {
    let script = "git tag -am one v1; echo two > version; commit; publish honest.git; publish lying.git
                  sed -i \"s/^.*\\(\trefs.tags.v1^{}\\)/$(git rev-parse main)\\1/\" $served/lying.git/info/refs";
    let Some(site) = site_with_servers(script) else { return };
    let tag = site.sh("git -C work rev-parse v1");
    let add = |name: &str| {
        site.build(&format!(
            "FROM {IMAGE}\nADD --checksum={tag} http://127.0.0.1:8080/{name}.git#v1 /r"
        ))
    };
    assert_refused(add("lying"), "does not lead to commit");
    add("honest").ok();
    assert_eq!(site.docker_line("run --rm built cat /r/version").ok(), "one");

    // Git shows what a server sends as plain text with an error.
    site.sh("mkdir served/cgi-bin; cd served/cgi-bin
             printf '#!/bin/sh\\necho Status: 500; echo Content-Type: text/plain; echo; yes | head -c 3000000' > loud.git
             chmod +x loud.git");
    let loud = site.build("FROM scratch\nADD http://127.0.0.1:8080/cgi-bin/loud.git /");
    assert_refused(loud, "git has printed more than 1 MiB");
}
