"""Commits, saves, loads, pushes, logs in and searches with docker-py. Runs against stock Docker too.

Arguments: the daemon's socket, an image of busybox, and a repository for the user `user` with the password `secret`.
"""

import http.server
import json
import sys
import threading

import docker

client = docker.DockerClient(base_url=f"unix://{sys.argv[1]}", version="1.41")
image, repository = sys.argv[2:]
registry = repository.split("/")[0]


def equal(found, expected):
    assert found == expected, f"{found!r} is not {expected!r}"


def refusal(call):
    try:
        call()
    except docker.errors.APIError as error:
        return error
    raise AssertionError("it was not refused")


class Index(http.server.BaseHTTPRequestHandler):
    """Answers searches, which Debian's registry does not."""

    def handle(self):
        if self.connection.recv(1, 2) != b"\x16":  # Peeks for a TLS hello.
            super().handle()

    def do_GET(self):
        results = [{"name": self.path, "star_count": 7, "is_official": True}, {"name": "few", "description": None}]
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps({"standalone": True, "results": results}).encode())


def commit():
    container = client.containers.run(image, ["touch", "/made"], detach=True, environment=["A=1"], network_mode="none")
    container.wait()
    made = container.commit(repository, "1", conf={"Cmd": ["ls", "/made"], "Env": ["B=2"]}, changes="USER 7")
    config = made.attrs["Config"]
    equal((config["Cmd"], config["Env"][:2], config["User"]), (["ls", "/made"], ["B=2", "A=1"], "7"))
    container.remove()
    equal(refusal(container.commit).status_code, 404)
    return made


def save_and_load(made):
    archive = b"".join(made.save(named=True))
    client.images.remove(made.id)
    equal([(loaded.id, loaded.tags) for loaded in client.images.load(archive)], [(made.id, made.tags)])


def push(made):
    lines = list(client.images.push(made.tags[0], stream=True, decode=True))
    assert "no basic auth credentials" in lines[-1]["error"], lines
    assert "401 Unauthorized" in str(refusal(lambda: client.login("user", "wrong", registry=registry)))
    equal(client.login("user", "secret", registry=registry)["Status"], "Login Succeeded")
    aux = list(client.images.push(made.tags[0], stream=True, decode=True))[-1]["aux"]
    made.reload()
    equal((aux["Tag"], made.attrs["RepoDigests"]), ("1", [f"{repository}@{aux['Digest']}"]))


def search():
    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Index)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    term = f"127.0.0.1:{server.server_port}/a b"
    found = client.images.search(term, limit=5)
    equal([(one["name"], one["star_count"]) for one in found], [("/v1/search?q=a+b&n=5", 7), ("few", 0)])
    for filters, names in [({"stars": ["8"]}, []), ({"is-official": ["false"]}, ["few"])]:
        answer = client.api.get(client.api._url("/images/search"), params={"term": term, "filters": json.dumps(filters)})
        equal([one["name"] for one in answer.json()], names)
    assert "outside the range" in str(refusal(lambda: client.images.search(term, limit=101)))


made = commit()
save_and_load(made)
push(made)
search()
