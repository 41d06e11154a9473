//! The proxy between a client and a backend that both speak raw bytes.

use swarm_proto::proxy::{Backend, Backends, Route, RouteOptions, Routing, Update};
use swarm_proto::v1::HttpTarget;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::*;

mod leniency;
mod options;

const OK: &[u8] = b"HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 2\r\n\r\nok";

/// A proxy with the route `a.test/api`.
struct Bench {
    proxy: Arc<Proxy>,
    address: std::net::SocketAddr,
    backend: TcpListener,
}

impl Bench {
    async fn new(trusted: &str) -> io::Result<Self> {
        Self::with(trusted, RouteOptions::default()).await
    }

    async fn with(trusted: &str, options: RouteOptions) -> io::Result<Self> {
        let front = TcpListener::bind("127.0.0.1:0").await?;
        let bench = Self {
            proxy: Arc::default(),
            address: front.local_addr()?,
            backend: TcpListener::bind("127.0.0.1:0").await?,
        };
        tokio::spawn(server::accept(bench.proxy.clone(), front, None));
        let route = Route {
            host: "a.test".into(),
            prefix: "/api".into(),
            options: Some(options),
            ..Route::default()
        };
        let routing = Routing {
            routes: vec![route],
            trusted_proxies: vec![trusted.into()],
            account_thumbprint: "print".into(),
        };
        control::apply(&bench.proxy, Update { routing: Some(routing), ..Update::default() });
        bench.set_backends(1, false)?;
        Ok(bench)
    }

    /// Returns whether the proxy is draining.
    fn set_backends(&self, count: usize, is_h2c: bool) -> io::Result<bool> {
        let address = Ipv4Addr::LOCALHOST.into();
        let target = Some(HttpTarget {
            port: self.backend.local_addr()?.port().into(),
            is_h2c,
            ..HttpTarget::default()
        });
        let all = vec![Backend { address, target, ..Backend::default() }; count];
        let update = Update {
            backends: Some(Backends {
                source: address,
                all,
                leaving: vec![address],
                is_isolated: false,
            }),
            ..Update::default()
        };
        Ok(control::apply(&self.proxy, update).is_draining)
    }

    fn apply(&self, backends: Backends) {
        control::apply(&self.proxy, Update { backends: Some(backends), ..Update::default() });
    }

    /// Waits for a line of the access log.
    async fn logged(&self, end: &str) {
        let found = async {
            while !self.proxy.log.take().lines().any(|line| line.ends_with(end)) {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), found).await.expect(end);
    }

    /// Sends a request line and headers, in which `|` stands for a line break.
    async fn ask(&self, line: &str, rest: &str) -> io::Result<TcpStream> {
        let mut client = TcpStream::connect(self.address).await?;
        let request = format!("{line} HTTP/1.1|Host: A.test:80|{rest}|").replace('|', "\r\n");
        client.write_all(request.as_bytes()).await?;
        Ok(client)
    }

    async fn receive(&self) -> io::Result<(TcpStream, String)> {
        let (mut stream, _) = self.backend.accept().await?;
        let head = read_until(&mut stream, "\r\n\r\n").await?;
        Ok((stream, head))
    }
}

async fn read_until(stream: &mut TcpStream, end: &str) -> io::Result<String> {
    let mut text = String::new();
    while !text.ends_with(end) {
        text.push(tokio::time::timeout(Duration::from_secs(30), stream.read_u8()).await??.into());
    }
    Ok(text)
}

async fn status(client: &mut TcpStream) -> io::Result<String> {
    Ok(read_until(client, "\r\n\r\n").await?[9..12].to_owned())
}

#[tokio::test]
async fn ambiguous_and_oversized_requests_are_refused() -> io::Result<()> {
    let bench = Bench::new("").await?;
    for (line, rest, expected) in [
        ("POST /api", "Content-Length: 5|Transfer-Encoding: chunked||0|", "400"),
        ("POST /api", "Transfer-Encoding: chunked|content-length: 5||0|", "400"),
        ("POST /api", "Transfer-Encoding: gzip, chunked||0|", "400"),
        ("POST /api", "Transfer-Encoding : chunked|", "400"),
        ("POST /api", "Content-Length: 1|Content-Length: 2|", "400"),
        ("GET /api", "Host: b.test|", "400"),
        ("GET /api/%2e%2E%2fadmin", "", "400"),
        ("GET /api/..;/admin", "", "400"),
        ("GET /apiary", "", "404"),
        ("GET http://b.test/api", "", "404"),
        ("GET /.well-known/acme-challenge/x", "", "404"),
        ("GET http://b.test/.well-known/acme-challenge/x", "", "200"),
        ("CONNECT a.test:22", "", "405"),
        ("GET /api", &"A: b|".repeat(501), "431"),
    ] {
        assert_eq!(status(&mut bench.ask(line, rest).await?).await?, expected, "{line} {rest}");
    }
    Ok(())
}

#[tokio::test]
async fn only_a_trusted_proxy_can_name_the_client() -> io::Result<()> {
    let claims = "X-Forwarded-For: 192.0.2.1, 192.0.2.2|X-Forwarded-Proto: https|X_Real_IP: forged|\
                  Connection: upgrade, x-hop|X-Hop: forged|Upgrade: h2c, forged|Cookie: a=1|Cookie: b=2|";
    for (trusted, expected) in [
        ("", ["For: 127.0.0.1\r", "Ip: 127.0.0.1\r", "Proto: http\r"]),
        (
            "127.0.0.0/8",
            ["For: 192.0.2.1, 192.0.2.2, 127.0.0.1\r", "Ip: 192.0.2.2\r", "Proto: https\r"],
        ),
    ] {
        let bench = Bench::new(trusted).await?;
        let _client = bench.ask("GET /api?q", claims).await?;
        let (_, head) = bench.receive().await?;
        assert!(expected.iter().all(|it| head.contains(it)) && !head.contains("forged"), "{head}");
        assert!(head.starts_with("GET /api?q ") && head.contains("a=1; b=2"), "{head}");
    }
    Ok(())
}

#[tokio::test]
async fn a_request_waits_for_a_backend_and_delays_its_stop() -> io::Result<()> {
    let bench = Bench::new("").await?;
    assert!(!bench.set_backends(0, false)?);
    let mut client = bench.ask("POST /api", "Transfer-Encoding: chunked||5|first").await?;
    assert!(tokio::time::timeout(Duration::from_millis(100), client.read_u8()).await.is_err());
    bench.set_backends(1, false)?;
    let (mut backend, _) = bench.receive().await?;
    // The body is streamed: its beginning arrives before its end is sent.
    read_until(&mut backend, "first").await?;
    assert!(bench.set_backends(0, false)?);
    client.write_all(b"0\r\n\r\n").await?;
    backend.write_all(OK).await?;
    read_until(&mut client, "ok").await?;
    assert!(!bench.set_backends(0, false)?);
    Ok(())
}

#[tokio::test]
async fn only_an_idempotent_request_is_repeated() -> io::Result<()> {
    let bench = Bench::new("").await?;
    let mut client = bench.ask("POST /api", "").await?;
    drop(bench.receive().await?);
    assert_eq!(status(&mut client).await?, "502");
    let mut client = bench.ask("GET /api", "").await?;
    drop(bench.receive().await?);
    bench.receive().await?.0.write_all(OK).await?;
    assert_eq!(status(&mut client).await?, "200");
    Ok(())
}

#[tokio::test]
async fn a_request_stays_with_a_task_that_leaves_but_not_with_one_that_is_lost() -> io::Result<()> {
    let bench = Bench::new("").await?;
    let mut client = bench.ask("GET /api", "").await?;
    let _silent = bench.receive().await?;
    let next = TcpListener::bind("127.0.0.2:0").await?;
    let target =
        Some(HttpTarget { port: next.local_addr()?.port().into(), ..HttpTarget::default() });
    let all =
        vec![Backend { address: Ipv4Addr::new(127, 0, 0, 2).into(), target, ..Backend::default() }];
    let source = Ipv4Addr::LOCALHOST.into();
    let backends = Backends { source, all, ..Backends::default() };
    bench.apply(Backends { leaving: vec![source], ..backends.clone() });
    assert!(tokio::time::timeout(Duration::from_secs(3), next.accept()).await.is_err());
    bench.apply(backends);
    Bench { backend: next, ..bench }.receive().await?.0.write_all(OK).await?;
    assert_eq!(status(&mut client).await?, "200");
    Ok(())
}

#[tokio::test]
async fn a_websocket_carries_bytes_both_ways() -> io::Result<()> {
    let bench = Bench::new("").await?;
    let mut client =
        bench.ask("GET /api", "Connection: keep-alive, Upgrade|Upgrade: websocket|").await?;
    let (mut backend, head) = bench.receive().await?;
    assert!(head.contains("Upgrade: websocket"), "{head}");
    backend
        .write_all(b"HTTP/1.1 101 OK\r\nConnection: upgrade\r\nUpgrade: websocket\r\n\r\nping")
        .await?;
    assert_eq!(status(&mut client).await?, "101");
    client.write_all(b"pong").await?;
    assert_eq!(read_until(&mut client, "g").await?, "ping");
    assert_eq!(read_until(&mut backend, "g").await?, "pong");
    assert!(bench.set_backends(0, false)?, "an open websocket delays the stop of its task");
    Ok(())
}

#[tokio::test]
async fn a_backend_can_speak_http2() -> io::Result<()> {
    let bench = Bench::new("").await?;
    bench.set_backends(1, true)?;
    let mut client = bench.ask("GET /api", "TE: trailers|").await?;
    let stream = hyper_util::rt::TokioIo::new(bench.backend.accept().await?.0);
    let echo = hyper::service::service_fn(|request: http::Request<hyper::body::Incoming>| {
        std::future::ready(http::Response::builder().body(format!(
            "{} {:?};",
            request.uri(),
            request.headers()["te"]
        )))
    });
    tokio::spawn(
        hyper::server::conn::http2::Builder::new(hyper_util::rt::TokioExecutor::new())
            .serve_connection(stream, echo),
    );
    assert_eq!(status(&mut client).await?, "200");
    assert_eq!(read_until(&mut client, ";").await?, "http://A.test:80/api \"trailers\";");
    Ok(())
}
