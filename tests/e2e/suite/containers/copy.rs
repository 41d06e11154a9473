//! `docker cp` with bad archives, changing files, stalled clients, full disks and killed daemons. The usual cases are
//! in `data/like-docker/engine/copy.txt`.

use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::MetadataExt;
use std::os::unix::net::UnixStream;

use swarm_e2e::{IMAGE, PATIENCE, can_run, file, request, single};
use swarm_testkit::{Daemon, Engine, wait_until};
use tar::EntryType::{self, Link, Regular, Symlink};

/// An archive of members with their content or target. Names are not checked.
fn archive(members: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut archive = tar::Builder::new(Vec::new());
    for &(kind, name, text) in members {
        let (content, target) = if kind == Regular { (text, "") } else { ("", text) };
        let mut header = tar::Header::new_ustar();
        header.set_entry_type(kind);
        header.set_mode(0o777);
        header.set_size(content.len() as u64);
        header.set_cksum();
        let records = [("path", name.as_bytes()), ("linkpath", target.as_bytes())];
        archive.append_pax_extensions(records).expect("records");
        archive.append(&header, content.as_bytes()).expect("a member");
    }
    archive.into_inner().expect("an archive")
}

/// Unpacks an archive in the container `web`; returns the error message.
fn put(daemon: &Daemon, path: &str, archive: &[u8]) -> Result<(), String> {
    match request(daemon, "PUT", &format!("/containers/web/archive?path={path}"), archive) {
        (200, _) => Ok(()),
        (_, error) => Err(error["message"].as_str().expect("a message").to_owned()),
    }
}

/// Sends the head of a request.
fn begin(daemon: &Daemon, method: &str, path: &str, length: usize) -> UnixStream {
    let mut stream = UnixStream::connect(daemon.socket()).expect("connected");
    stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    let head = format!("Host: d\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n");
    write!(stream, "{method} /containers/web/archive?path={path} HTTP/1.1\r\n{head}")
        .expect("sent");
    stream
}

fn rest(mut stream: UnixStream) -> String {
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).expect("the end of the response");
    String::from_utf8_lossy_owned(bytes)
}

fn shell_in_web(daemon: &Daemon, script: &str) -> String {
    daemon.docker(&["exec", "web", "sh", "-c", script]).ok()
}

/// How many mounts there are in the daemon's data root.
fn mounts(daemon: &Daemon) -> usize {
    let table = fs::read_to_string(format!("/proc/{}/mounts", daemon.pid())).expect("mounts");
    let inside = format!(" {}/", daemon.data_root().display());
    table.lines().filter(|line| line.contains(&inside)).count()
}

/// A download of `/large` and an upload of `/tmp/file`, both stuck in the middle.
fn stall(daemon: &Daemon) -> (UnixStream, UnixStream) {
    let mut download = begin(daemon, "GET", "/large", 0);
    download.read_exact(&mut [0; 4096]).expect("the beginning");
    let large = archive(&[(Regular, "file", &"x".repeat(8 << 20))]);
    let mut upload = begin(daemon, "PUT", "/tmp", large.len());
    // More than all buffers hold, so the daemon has begun to write.
    upload.write_all(&large[..4 << 20]).expect("sent");
    (download, upload)
}

#[test]
fn names_and_links_stay_in_the_container() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let daemon = &cluster[0];
    let outside = file(&cluster, "outside", b"of the host");
    let status = || fs::metadata(&outside).map(|s| (s.ino(), s.ctime(), s.ctime_nsec())).ok();
    let before = status();
    let directory = outside.parent().expect("a directory").display().to_string();
    let up = format!("{}{directory}/outside", "../".repeat(20));
    let bind = format!("{directory}/bound:/ro:ro");
    daemon.docker(&["run", "-d", "--name", "web", "-v", &bind, IMAGE, "sleep", "1000"]).ok();

    put(daemon, "/tmp", &archive(&[(Link, "hard", &up)])).expect_err("no such file");
    put(daemon, "/etc", &archive(&[(Regular, &up, "below")])).expect("unpacked");
    assert_eq!(
        shell_in_web(daemon, &format!("mkdir -p {directory}; cat /etc{directory}/outside")),
        "below"
    );
    let through = |target| archive(&[(Symlink, "link", target), (Regular, "link/outside", "own")]);
    put(daemon, "/tmp", &through(&directory)).expect("unpacked");
    assert_eq!(shell_in_web(daemon, &format!("cat {directory}/outside")), "own");
    let refused = put(daemon, "/tmp", &through("/ro"));
    assert_eq!(refused, Err("/tmp/link/outside: read-only file system".to_owned()));
    put(daemon, "/tmp", &through("link")).expect_err("a loop");

    // The container keeps replacing a directory with a link.
    let swap = format!(
        "mkdir -p /w/folder; cd /w; ln -s {directory} link; \
         while true; do for x in folder link; do mv -T $x d || rm -rf d; mv -T d $x; done; done"
    );
    daemon.docker(&["exec", "-d", "web", "sh", "-c", &swap]).ok();
    wait_until(PATIENCE, "the folder", || put(daemon, "/w", &[]).ok());
    for _ in 0..30 {
        let _ = put(daemon, "/w/d", &archive(&[(Regular, "outside", "own")]));
        assert_eq!(request(daemon, "GET", "/containers/web/changes", b"").0, 200);
        for path in ["/w", "/w/d/outside"] {
            assert!(!rest(begin(daemon, "GET", path, 0)).contains("of the host"));
        }
    }
    assert_eq!(status(), before);
    daemon.docker(&["rm", "-f", "web"]).ok();

    // The container replaces the source of one bind through another.
    let outer = format!("{directory}/bound:/a");
    let inner = format!("{directory}/bound/b:/b");
    let script = "mv /a/b /a/old; ln -s .. /a/b";
    daemon
        .docker(&["run", "--name", "web", "-v", &outer, "-v", &inner, IMAGE, "sh", "-c", script])
        .ok();
    let refused = daemon.docker(&["cp", "web:/b/outside", "-"]).refused();
    assert!(refused.contains("leads out of"), "{refused}");
}

#[test]
fn a_copy_that_fails_damages_and_leaks_nothing() {
    if !can_run() {
        return;
    }
    let mut cluster = single();
    let daemon = &cluster[0];
    let small = "dst=/small,volume-opt=type=tmpfs,volume-opt=device=tmpfs,volume-opt=o=size=1m";
    daemon
        .docker(&[
            "run", "-d", "--name", "web", "-u", "0:8", "--mount", small, IMAGE, "sleep", "1000",
        ])
        .ok();
    shell_in_web(daemon, "truncate -s 100G /large; echo old >/tmp/file");
    put(daemon, "/small&copyUIDGID=1", &archive(&[(Regular, "file", "old")])).expect("unpacked");
    let large = archive(&[(Regular, "file", &"x".repeat(2 << 20))]);
    for (sent, error) in
        [(&large[..], "no space left on device"), (&large[..9000], "the archive is truncated")]
    {
        assert_eq!(put(daemon, "/small", sent), Err(format!("/small/file: {error}")));
    }
    assert_eq!(shell_in_web(daemon, "cd /small; ls -A; stat -c %g file; cat file"), "file\n8\nold");

    // Stalled clients keep the files mounted, and hold up nothing else.
    let stalled = stall(daemon);
    daemon.docker(&["restart", "-t", "0", "web"]).ok();
    daemon.docker(&["stop", "-t", "0", "web"]).ok();
    assert_eq!(mounts(daemon), 2);
    drop(stalled);
    wait_until(PATIENCE, "the mounts to go", || (mounts(daemon) == 0).then_some(()));

    let _stalled = stall(daemon);
    cluster[0].kill();
    cluster[0].restart();
    let daemon = &cluster[0];
    // The daemon listens before it has cleaned up, but answers only afterwards.
    daemon.docker(&["ps"]).ok();
    assert_eq!(mounts(daemon), 0);
    assert!(rest(begin(daemon, "GET", "/tmp/file", 0)).contains("old\n"));

    let (download, upload) = stall(daemon);
    daemon.docker(&["rm", "-v", "web"]).ok();
    assert_eq!(mounts(daemon), 0);
    let download = rest(download);
    assert!(download.len() < 8 << 20, "the daemon has read {} bytes ahead", download.len());
    assert!(!download.ends_with("\r\n0\r\n\r\n"), "the response looks complete");
    upload.shutdown(std::net::Shutdown::Write).ok();
    assert!(!rest(upload).contains("200 OK"));
}

#[test]
fn times_before_1970_leave_the_container() {
    if !can_run() {
        return;
    }
    let cluster = single();
    let daemon = &cluster[0];
    daemon
        .docker_line(&format!("run --name web --network none {IMAGE} touch -t 196912310000 /old"))
        .ok();
    let archive = daemon.docker_command(&["cp", "web:/old", "-"]).output().expect("docker").stdout;
    let directory = cluster.lab().directory();
    file(&cluster, "old.tar", &archive);
    daemon.host().strict_shell(&format!("cd {}; tar -xf old.tar", directory.display())).ok();
    assert_eq!(fs::metadata(directory.join("old")).expect("the file").mtime(), -24 * 60 * 60);
}
