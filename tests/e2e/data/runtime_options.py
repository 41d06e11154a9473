"""Log drivers and changes to containers, through Docker's library. Passes on a stock engine too.

Usage: runtime_options.py SOCKET IMAGE. The working directory is empty, and /run belongs to this host alone.
"""
import gzip, json, os, queue, re, socket, ssl, subprocess, sys, threading, time, zlib
import docker
from docker.types import IPAMConfig, IPAMPool, LogConfig

client, IMAGE = docker.DockerClient("unix://" + sys.argv[1], version="1.41"), sys.argv[2]
PATIENCE = 30
# The pause keeps the two streams in order.
SCRIPT = "echo out; sleep 0.2; echo err >&2"


def refused(status, text, action):
    try:
        action()
    except docker.errors.APIError as error:
        assert error.status_code == status and text in str(error), error
    else:
        raise AssertionError("must fail: " + text)


def logged(driver, options, script=SCRIPT):
    container = client.containers.run(
        IMAGE, ["sh", "-c", script], detach=True, network_mode="none", labels={"a.b": "1"}, environment=["E=2"],
        log_config=LogConfig(type=driver, config=options))
    container.wait()
    return container


def datagrams(family=socket.AF_INET, address=("127.0.0.1", 0)):
    server = socket.socket(family, socket.SOCK_DGRAM)
    server.bind(address)
    server.settimeout(PATIENCE)
    return server


def stream(serve=lambda file: file.read(), wrap=lambda connection: connection):
    """Serves one connection. Returns the address, and a function that waits for the result."""
    server, result = socket.create_server(("127.0.0.1", 0)), queue.Queue()
    threading.Thread(daemon=True, target=lambda: result.put(serve(wrap(server.accept()[0]).makefile("rwb")))).start()
    return "127.0.0.1:%d" % server.getsockname()[1], lambda: result.get(timeout=PATIENCE)


def syslog():
    server = datagrams()
    container = logged("syslog", {"syslog-address": "udp://127.0.0.1:%d" % server.getsockname()[1], "tag": "{{.ImageName}}/{{.ID}}"})
    for priority, text in [(30, "out"), (27, "err")]:
        line = server.recv(65536).decode()
        assert re.fullmatch(r"<%d>\w+ +\d+ [\d:]+ %s/%s\[\d+\]: %s\n" % (priority, IMAGE, container.id[:12], text), line), line
    assert container.logs() == b"out\nerr\n"

    subprocess.run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key -out cert -subj /CN=a "
                   "-addext subjectAltName=IP:127.0.0.1".split(), check=True, capture_output=True)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain("cert", "key")

    def secure(connection):
        try:
            return context.wrap_socket(connection, server_side=True)
        except OSError:
            sys.exit()

    address, received = stream(lambda file: file.readline(), secure)
    options = {"syslog-format": "rfc5424", "syslog-facility": "local0", "tag": "t"}
    container = logged("syslog", {**options, "syslog-address": "tcp+tls://" + address, "syslog-tls-ca-cert": os.path.abspath("cert")})
    length, line = received().split(b" ", 1)
    assert int(length) == len(line) and re.fullmatch(rb"<134>1 \S+ \S+ t \d+ t - out\n", line), line
    container = logged("syslog", {"syslog-address": "udp://127.0.0.1:%d" % server.getsockname()[1], "cache-disabled": "true"})
    refused(501, "does not support reading", container.logs)
    refused(500, "certificate", lambda: logged("syslog", {"syslog-address": "tcp+tls://" + stream(wrap=secure)[0]}))
    refused(500, "failed to initialize logging driver: dial tcp 127.0.0.1:1: connect: connection refused",
            lambda: logged("syslog", {"syslog-address": "tcp://127.0.0.1:1"}))


def gelf():
    server = datagrams()
    options = {"gelf-address": "udp://127.0.0.1:%d" % server.getsockname()[1], "labels-regex": "^a", "env": "E"}
    container = logged("gelf", options)
    first, second = (json.loads(gzip.decompress(server.recv(65536))) for _ in range(2))
    expect = {"version": "1.1", "short_message": "out", "level": 6, "_container_id": container.id, "_a.b": "1", "_E": "2",
              "_container_name": container.name, "_image_name": IMAGE, "_command": "sh -c " + SCRIPT}
    assert expect.items() <= first.items() and second["level"] == 3 and abs(first["timestamp"] - time.time()) < 600, first
    logged("gelf", {**options, "gelf-compression-type": "zlib", "gelf-compression-level": "0"}, "printf '%03000d\\n' 0")
    chunks = [server.recv(65536) for _ in range(3)]
    assert [chunk[10:12] for chunk in chunks] == [b"\0\3", b"\1\3", b"\2\3"]
    assert json.loads(zlib.decompress(b"".join(chunk[12:] for chunk in chunks)))["short_message"] == "0" * 3000
    address, received = stream()
    logged("gelf", {"gelf-address": "tcp://" + address})
    assert [json.loads(text)["short_message"] for text in received().split(b"\0")[:-1]] == ["out", "err"]


def unpack(file):
    """Reads the parts of MessagePack that events have."""
    kind, number = file.read(1)[0], lambda size: int.from_bytes(file.read(size), "big")
    if kind >> 4 == 8:
        return {unpack(file): unpack(file) for _ in range(kind & 15)}
    if kind >> 4 == 9:
        return [unpack(file) for _ in range(kind & 15)]
    if kind in (0xce, 0xd2):
        return number(4)
    return file.read(kind & 31 if kind >> 5 == 5 else number({0xd9: 1, 0xda: 2, 0xdb: 4}[kind])).decode()


def fluentd():
    def acknowledge(file):
        events = []
        for _ in range(2):
            events.append(unpack(file))
            chunk = events[-1][3]["chunk"].encode()
            file.write(b"\x81\xa3ack\xd9" + bytes([len(chunk)]) + chunk)
            file.flush()
        return events

    address, received = stream(acknowledge)
    container = logged("fluentd", {"fluentd-address": address, "fluentd-request-ack": "true", "tag": "t"}, "printf '%016385d\\n' 0")
    (tag, _, first, _), (_, _, second, _) = received()
    assert (tag, first["container_name"], first["source"]) == ("t", "/" + container.name, "stdout"), first
    assert (len(first["log"]), first["partial_last"], second["log"], second["partial_ordinal"]) == (16384, "false", "0", "2")
    refused(500, "connection refused", lambda: logged("fluentd", {}))


def journald():
    refused(500, "journald is not enabled on this host", lambda: logged("journald", {}))
    os.makedirs("/run/systemd/journal")
    server = datagrams(socket.AF_UNIX, "/run/systemd/journal/socket")
    container = logged("journald", {"labels": "a.b", "tag": "t"})
    fields = set(server.recv(65536).decode().splitlines())
    assert {"MESSAGE=out", "PRIORITY=6", "A_B=1", "SYSLOG_IDENTIFIER=t", "CONTAINER_ID_FULL=" + container.id} <= fields, fields


def files():
    for driver in ["local", "json-file"]:
        container = logged(driver, {"max-size": "20k", "max-file": "9", "compress": "true"}, "seq 1000")
        assert container.logs().split() == [b"%d" % number for number in range(1, 1001)]
        assert container.logs(tail=900).split() == [b"%d" % number for number in range(101, 1001)]
    container = logged("json-file", {"labels": "a.b"})
    with open(client.api.inspect_container(container.id)["LogPath"]) as file:
        assert json.loads(file.readline())["attrs"] == {"a.b": "1"}


def changes():
    run = lambda command, **options: client.containers.run(IMAGE, ["sh", "-c", command], network_mode="none", **options)
    first = run("echo a >/v/f; echo b >/dev/shm/f; exec sleep 600", detach=True, volumes=["shared:/v"], ipc_mode="shareable")
    while first.exec_run("test -s /dev/shm/f").exit_code:
        time.sleep(0.05)
    other = "container:" + first.name
    seen = run("cat /v/f /dev/shm/f /proc/1/comm; touch /v/g 2>&1 || true", volumes_from=[first.name + ":ro"], ipc_mode=other, pid_mode=other)
    assert seen == b"a\nb\nsleep\ntouch: /v/g: Read-only file system\n", seen
    assert not first.update(mem_limit="32m", memswap_limit="64m", cpu_shares=512, restart_policy={"Name": "always"})["Warnings"]
    limit = first.exec_run("sh -c 'cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null'")
    assert limit.output == b"33554432\n", limit
    refused(400, "Minimum memory limit", lambda: first.update(mem_limit="1m"))
    first.pause()
    first.reload()
    assert (first.status, first.attrs["HostConfig"]["RestartPolicy"]["Name"]) == ("paused", "always")
    refused(409, "is paused", lambda: first.exec_run("true"))
    first.unpause()
    first.remove(force=True)
    pools = IPAMConfig(pool_configs=[IPAMPool("10.77.0.0/24", iprange="10.77.0.192/26", gateway="10.77.0.254")])
    network = client.networks.create("lan", driver="macvlan", options={"parent": "eth0"}, ipam=pools)
    assert b"default via 10.77.0.254" in client.containers.run(IMAGE, "ip route", network="lan")
    network.remove()


for part in [syslog, gelf, fluentd, journald, files, changes]:
    part()
