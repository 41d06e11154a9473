//! As much of Hetzner's API and metadata service as its CSI driver uses. The disks are loop devices.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use serde_json::{Value, json};
use swarm_testkit::{Host, Output};

/// Whatever size was asked for.
const DEVICE_BYTES: u64 = 64 << 20;

/// One project of the provider.
pub(super) struct Cloud(Arc<Mutex<Project>>);

#[derive(Default)]
pub(super) struct Project {
    directory: PathBuf,
    last_id: u64,
    pub(super) disks: BTreeMap<u64, Disk>,
    /// As with the token of another project.
    pub(super) hides_servers: bool,
}

pub(super) struct Disk {
    pub(super) name: String,
    pub(super) server: Option<u64>,
    device: String,
}

impl Drop for Disk {
    fn drop(&mut self) {
        Output::of(Command::new("losetup").args(["--detach", &self.device]));
    }
}

impl Drop for Cloud {
    fn drop(&mut self) {
        self.project().disks.clear();
    }
}

impl Cloud {
    pub(super) fn new(directory: &Path) -> Self {
        let project = Project { directory: directory.to_owned(), ..Project::default() };
        Self(Arc::new(Mutex::new(project)))
    }

    pub(super) fn project(&self) -> MutexGuard<'_, Project> {
        self.0.lock()
    }

    /// Answers on a host's loopback address, as the API and as a proxy for the metadata of the server with this ID.
    pub(super) fn serve(&self, host: &Host, server: u64) -> SocketAddr {
        let listener = host.in_network(|| TcpListener::bind("127.0.0.1:0")).expect("a port");
        let address = listener.local_addr().expect("an address");
        let project = self.0.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let _ = respond(&stream, &project, server);
            }
        });
        address
    }
}

fn respond(mut stream: &TcpStream, project: &Mutex<Project>, server: u64) -> io::Result<()> {
    let mut reader = BufReader::new(stream);
    let head = reader.by_ref().lines().map_while(Result::ok).take_while(|it| !it.is_empty());
    let head = Vec::from_iter(head);
    let length = head.iter().find_map(|it| it.strip_prefix("Content-Length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    reader.read_exact(&mut body)?;
    let mut words = head.iter().flat_map(|line| line.split(' '));
    let (method, target) = words.next().zip(words.next()).unwrap_or_default();
    let (status, text) = match target.split_once("/hetzner/v1/metadata/") {
        Some((_, "instance-id")) => (200, server.to_string()),
        Some((_, "availability-zone")) => (200, "nbg1-dc3".to_owned()),
        Some(_) => (200, "server".to_owned()),
        None => {
            let body = serde_json::from_slice(&body).unwrap_or_default();
            let (status, answer) = match project.lock().answer(method, target, &body) {
                Ok(answer) => (200, answer),
                Err(code) => (400, json!({ "error": { "code": code, "message": code } })),
            };
            (status, answer.to_string())
        }
    };
    let headers = "Content-Type: application/json\r\nConnection: close";
    write!(stream, "HTTP/1.1 {status} -\r\n{headers}\r\n\r\n{text}")
}

impl Project {
    /// Returns the disk's ID.
    pub(super) fn add(&mut self, name: &str, server: Option<u64>) -> u64 {
        self.last_id += 1;
        let path = self.directory.join(format!("disk{}", self.last_id));
        File::create(&path).and_then(|file| file.set_len(DEVICE_BYTES)).expect("a file");
        let device = Output::of(Command::new("losetup").args(["--find", "--show"]).arg(path)).ok();
        self.disks.insert(self.last_id, Disk { name: name.to_owned(), server, device });
        self.last_id
    }

    fn find(&self, name: &str) -> Option<u64> {
        self.disks.iter().find(|(_, disk)| disk.name == name).map(|(id, _)| *id)
    }

    fn shown(&self, id: u64) -> Result<Value, &'static str> {
        let Disk { name, server, device } = self.disks.get(&id).ok_or("not_found")?;
        Ok(json!({
            "id": id, "name": name, "size": 10, "server": server, "linux_device": device, "location": { "name": "nbg1" },
        }))
    }

    /// An error is the API's code for it.
    fn answer(&mut self, method: &str, target: &str, body: &Value) -> Result<Value, &'static str> {
        let action = json!({ "id": 1, "status": "success" });
        let parts = Vec::from_iter(target.split(['/', '?', '=']).skip(1));
        let id = parts.get(1).and_then(|id| id.parse().ok()).unwrap_or(0);
        match (method, &parts[..]) {
            ("GET", ["servers", _]) if !self.hides_servers => Ok(json!({ "server": { "id": id } })),
            ("GET", ["volumes", "name", name]) => {
                Ok(json!({ "volumes": [self.shown(self.find(name).ok_or("not_found")?)?] }))
            }
            ("GET", ["volumes", _]) => Ok(json!({ "volume": self.shown(id)? })),
            ("POST", ["volumes"]) => {
                let name = body["name"].as_str().ok_or("invalid_input")?;
                if self.find(name).is_some() {
                    return Err("uniqueness_error");
                }
                let id = self.add(name, None);
                Ok(json!({ "volume": self.shown(id)?, "action": action }))
            }
            ("POST", ["volumes", _, "actions", "attach" | "detach"]) => {
                self.disks.get_mut(&id).ok_or("not_found")?.server = body["server"].as_u64();
                Ok(json!({ "action": action }))
            }
            ("DELETE", ["volumes", _]) => {
                self.disks.remove(&id).map(|_| json!({})).ok_or("not_found")
            }
            _ => Err("not_found"),
        }
    }
}
