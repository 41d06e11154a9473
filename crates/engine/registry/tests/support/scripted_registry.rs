//! A server in a thread that answers as a test tells it to, and otherwise accepts pushes like a registry.

use std::collections::HashMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use parking_lot::Mutex;

/// A request that was received.
#[derive(Debug, Clone)]
pub(crate) struct Request {
    pub(crate) method: String,
    /// The path with the query.
    pub(crate) target: String,
    /// By name in lower case.
    pub(crate) headers: HashMap<String, String>,
    pub(crate) body: Vec<u8>,
}

/// A response.
#[derive(Clone, Default)]
pub(crate) struct Reply {
    status: u16,
    headers: String,
    body: Vec<u8>,
    is_endless: bool,
    cut: Option<usize>,
}

/// See the module's description. The thread ends with the test process.
pub(crate) struct ScriptedRegistry {
    pub(crate) address: String,
    requests: Arc<Mutex<Vec<Request>>>,
}

impl Request {
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

impl Reply {
    pub(crate) fn new(status: u16) -> Self {
        Self { status, ..Self::default() }
    }

    pub(crate) fn header(mut self, name: &str, value: &str) -> Self {
        self.headers += &format!("{name}: {value}\r\n");
        self
    }

    pub(crate) fn body(self, body: impl Into<Vec<u8>>) -> Self {
        Self { body: body.into(), ..self }
    }

    /// The connection ends after this many bytes of the body.
    pub(crate) fn cut_after(self, bytes: usize) -> Self {
        Self { cut: Some(bytes), ..self }
    }

    /// The body has no length, and goes on until the client hangs up.
    pub(crate) fn endless(self) -> Self {
        Self { is_endless: true, ..self }
    }
}

impl ScriptedRegistry {
    pub(crate) fn start(
        script: impl Fn(&Request) -> Option<Reply> + Send + Sync + 'static,
    ) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bind");
        let address = listener.local_addr().expect("address").to_string();
        let script = Arc::new(script);
        let requests = Arc::new(Mutex::new(Vec::new()));
        let log = requests.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let script = script.clone();
                let log = log.clone();
                std::thread::spawn(move || {
                    let request = receive(&stream)?;
                    log.lock().push(request.clone());
                    send(&stream, &script(&request).unwrap_or_else(|| usual(&request))).ok()
                });
            }
        });
        Self { address, requests }
    }

    /// The requests so far with this method; with an empty one, all.
    pub(crate) fn requests(&self, method: &str) -> Vec<Request> {
        let mut requests = self.requests.lock().clone();
        requests.retain(|request| request.method.starts_with(method));
        requests
    }
}

fn usual(request: &Request) -> Reply {
    match request.method.as_str() {
        "GET" if request.target == "/v2/" => Reply::new(200),
        "POST" | "PATCH" => Reply::new(202).header("Location", "/upload?state=1"),
        "PUT" => Reply::new(201),
        _ => Reply::new(404),
    }
}

fn receive(stream: &TcpStream) -> Option<Request> {
    let mut reader = BufReader::new(stream);
    // Hang up on a TLS hello, like a server that only speaks plain HTTP.
    reader.fill_buf().ok()?.first().filter(|first| **first != 0x16)?;
    let first = line(&mut reader)?;
    let mut words = first.split(' ').map(str::to_owned);
    let method = words.next()?;
    let target = words.next()?;
    let mut request = Request { method, target, headers: HashMap::new(), body: Vec::new() };
    while let Some((name, value)) = line(&mut reader)?.split_once(": ") {
        request.headers.insert(name.to_lowercase(), value.to_owned());
    }
    if request.header("transfer-encoding").is_empty() {
        let length = request.header("content-length").parse().unwrap_or(0);
        reader.take(length).read_to_end(&mut request.body).ok()?;
        return Some(request);
    }
    loop {
        let length = u64::from_str_radix(&line(&mut reader)?, 16).ok()?;
        reader.by_ref().take(length).read_to_end(&mut request.body).ok()?;
        line(&mut reader)?;
        if length == 0 {
            return Some(request);
        }
    }
}

fn line(reader: &mut impl BufRead) -> Option<String> {
    let mut line = String::new();
    reader.read_line(&mut line).ok().filter(|length| *length > 0)?;
    Some(line.trim_end().to_owned())
}

fn send(mut stream: &TcpStream, reply: &Reply) -> std::io::Result<()> {
    let Reply { status, headers, body, is_endless, cut } = reply;
    let length =
        if *is_endless { String::new() } else { format!("Content-Length: {}\r\n", body.len()) };
    stream.write_all(
        format!("HTTP/1.1 {status} X\r\nConnection: close\r\n{length}{headers}\r\n").as_bytes(),
    )?;
    stream.write_all(&body[..cut.unwrap_or(body.len())])?;
    // A gigabyte is more than any limit.
    (0..if *is_endless { 1 << 14 } else { 0 }).try_for_each(|_| stream.write_all(&[b' '; 1 << 16]))
}
