"""A volume and log plugin for the tests: plugin.py SOCKET FOLDER.

Volumes are folders in FOLDER/volumes. With TMPFS=1 a volume is a tmpfs while it is mounted. FOLDER/calls gets a line
for each call. While FOLDER/hang exists, calls get no answer. The log of a container goes to FOLDER/logs/ID.
"""
import http.server
import json
import os
import shutil
import signal
import socketserver
import struct
import subprocess
import sys
import threading
import time

SOCKET, FOLDER = sys.argv[1:3]
VOLUMES, LOGS = FOLDER + "/volumes", FOLDER + "/logs"
users = {}


def path(request):
    folder = os.path.join(VOLUMES, request["Name"])
    if not os.path.isdir(folder):
        raise LookupError("no such volume")
    return folder


def create(request):
    if "fail" in (request.get("Opts") or {}):
        raise ValueError("the storage is full")
    os.makedirs(os.path.join(VOLUMES, request["Name"]))


def mount(request):
    folder = path(request)
    if os.environ.get("TMPFS") == "1" and not os.path.ismount(folder):
        subprocess.run(["mount", "-t", "tmpfs", "of-the-plugin", folder], check=True)
    users.setdefault(folder, set()).add(request["ID"])
    return {"Mountpoint": folder}


def unmount(request):
    folder = path(request)
    users.setdefault(folder, set()).discard(request["ID"])
    if not users[folder] and os.path.ismount(folder):
        subprocess.run(["umount", folder], check=True)


def get(request):
    status = {"greeting": os.environ.get("GREETING", ""), "fuse": os.path.exists("/dev/fuse")}
    return {"Volume": {"Name": request["Name"], "Mountpoint": path(request), "Status": status}}


def start_logging(request):
    if "fail" in (request["Info"]["Config"] or {}):
        raise ValueError("unknown option")

    def copy():
        with open(request["File"], "rb") as pipe, open(log_of(request), "ab", buffering=0) as log:
            while size := pipe.read(4):
                log.write(size + pipe.read(struct.unpack(">I", size)[0]))

    threading.Thread(target=copy, daemon=True).start()


def log_of(request):
    return os.path.join(LOGS, request["Info"]["ContainerID"])


METHODS = {
    "Plugin.Activate": lambda _: {"Implements": ["VolumeDriver", "LogDriver"]},
    "VolumeDriver.Capabilities": lambda _: {"Capabilities": {"Scope": "global"}},
    "VolumeDriver.Create": create,
    "VolumeDriver.Get": get,
    "VolumeDriver.List": lambda _: {"Volumes": [{"Name": name} for name in os.listdir(VOLUMES)]},
    "VolumeDriver.Mount": mount,
    "VolumeDriver.Path": lambda request: {"Mountpoint": path(request)},
    "VolumeDriver.Remove": lambda request: shutil.rmtree(path(request)),
    "VolumeDriver.Unmount": unmount,
    "LogDriver.Capabilities": lambda _: {"Cap": {"ReadLogs": False}},
    "LogDriver.StartLogging": start_logging,
    "LogDriver.StopLogging": lambda _: None,
}


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        request = json.loads(body or "null") or {}
        with open(FOLDER + "/calls", "a") as calls:
            print(self.path[1:], request.get("Name", ""), file=calls)
        while os.path.exists(FOLDER + "/hang"):
            time.sleep(0.05)
        try:
            status, answer = 200, METHODS[self.path[1:]](request) or {}
        except Exception as error:
            status, answer = 500, {"Err": str(error)}
        self.send_response(status)
        self.end_headers()
        self.wfile.write(json.dumps(answer).encode())

    def log_message(self, *_):
        pass


for folder in VOLUMES, LOGS:
    os.makedirs(folder, exist_ok=True)
signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
socketserver.ThreadingUnixStreamServer(SOCKET, Handler).serve_forever()
