"""Looks inside containers with docker-py. Runs against stock Docker too, so it asserts only what Docker does.

Arguments: the daemon's address (tcp://…, since docker-py has no websockets on unix sockets) and an image of busybox.
"""

import io
import socket
import sys
import tarfile

import docker
from docker.utils.socket import frames_iter

client = docker.DockerClient(base_url=sys.argv[1], version="1.41")
api = client.api
image = sys.argv[2]


def equal(found, expected):
    assert found == expected, f"{found!r} is not {expected!r}"


def read_until(receive, text):
    output = b""
    while text not in output:
        piece = receive()
        assert piece, f"{text!r} is not in {output!r}"
        output += piece
    return output


def execs(container):
    script = "echo $A $(id -u) $PWD; echo err >&2; exit 3"
    result = container.exec_run(["sh", "-c", script], environment={"A": "1"}, user="7", workdir="/tmp", demux=True)
    equal(result, (3, (b"1 7 /tmp\n", b"err\n")))
    # A child that keeps the output open does not keep the client waiting.
    equal(container.exec_run(["sh", "-c", "sleep 1000 & echo left"]), (0, b"left\n"))


def half_closed_exec(container):
    stream = container.exec_run("wc -c", stdin=True, socket=True).output
    stream._sock.sendall(b"12345")
    stream._sock.shutdown(socket.SHUT_WR)
    equal(list(frames_iter(stream, tty=False)), [(1, b"5\n")])


def exec_with_terminal(container):
    process = api.exec_create(container.id, ["sh", "-c", "read x; stty size; read x"], stdin=True, tty=True)
    stream = api.exec_start(process, tty=True, socket=True)
    api.exec_resize(process, height=33, width=77)
    stream._sock.sendall(b"\n")
    read_until(lambda: stream.read(100), b"33 77")


def archives(container):
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:bz2") as archive:
        member = tarfile.TarInfo("new/file")
        member.size = 2
        capabilities = "\x01\0\0\x02\0\x04" + "\0" * 14
        member.pax_headers = {"SCHILY.xattr.security.capability": capabilities}
        archive.addfile(member, io.BytesIO(b"hi"))
    assert container.put_archive("/tmp", packed.getvalue())
    pieces, stat = container.get_archive("/tmp/new/file")
    equal((stat["name"], stat["size"], stat["mode"]), ("file", 2, 0o644))
    with tarfile.open(fileobj=io.BytesIO(b"".join(pieces))) as archive:
        equal(archive.extractfile("file").read(), b"hi")
        equal(archive.getmember("file").pax_headers, member.pax_headers)
    assert {"Path": "/tmp/new/file", "Kind": 1} in container.diff()
    with tarfile.open(fileobj=io.BytesIO(b"".join(container.export()))) as archive:
        assert "tmp/new/file" in archive.getnames()
    actions = ["extract-to-dir", "archive-path", "export"]
    events = client.events(since=1, filters={"event": actions}, decode=True)
    equal([next(events)["Action"] for _ in actions], actions)


def usage(container):
    equal(container.top(ps_args="-o pid,comm")["Titles"], ["PID", "COMMAND"])
    samples = container.stats(decode=True)
    first, second = next(samples), next(samples)
    equal(second["precpu_stats"], first["cpu_stats"])
    assert second["memory_stats"]["usage"] > 0


def websocket_with_terminal(container):
    container.resize(height=44, width=88)
    stream = container.attach_socket(params={"stream": 1, "detachKeys": "ctrl-x"}, ws=True)
    # Docker attaches after its response, so only an answer shows that the output is connected.
    stream.send("while true; do stty size; sleep 0.1; done\n")
    read_until(stream.recv, b"44 88")
    stream.send("\x18")
    while stream.recv():
        pass
    container.reload()
    equal(container.status, "running")


def websocket_before_the_start():
    script = "read x; echo got $x >&2; exit 4"
    container = client.containers.create(image, ["sh", "-c", script], stdin_open=True, network_mode="none")
    stream = container.attach_socket(params={"stream": 1}, ws=True)
    container.start()
    stream.send_binary(b"it\n")
    equal(read_until(stream.recv, b"\n"), b"got it\n")
    equal(stream.recv(), "")
    equal(container.wait()["StatusCode"], 4)
    equal(container.attach_socket(params={"logs": 1}, ws=True).recv(), b"got it\n")


equal(client.info()["Debug"], True)
shell = client.containers.run(image, "sh", detach=True, tty=True, stdin_open=True, network_mode="none")
for check in [execs, half_closed_exec, exec_with_terminal, archives, usage, websocket_with_terminal]:
    check(shell)
shell.remove(force=True)
websocket_before_the_start()
# docker-py opens the log, removes the container, and only then reads the log.
for _ in range(5):
    equal(client.containers.run(image, "echo hi", remove=True, network_mode="none"), b"hi\n")
