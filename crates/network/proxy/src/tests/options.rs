//! The options of a route.

use std::io::Write as _;

use base64::Engine as _;
use swarm_proto::proxy::route_options::Stickiness;
use swarm_proto::proxy::user::Password;
use swarm_proto::proxy::{Header, Passwords, User};

use super::*;

#[tokio::test]
async fn only_the_right_password_passes() -> io::Result<()> {
    let hash = bcrypt::hash("right", 4).map_err(|it| io::Error::other(it.to_string()))?;
    let users = vec![User { name: "admin".into(), password: Some(Password::Bcrypt(hash)) }];
    let options = RouteOptions { passwords: Some(Passwords { users }), ..RouteOptions::default() };
    let bench = Bench::with("", options).await?;
    let basic =
        |it| format!("Authorization: Basic {}|", base64::prelude::BASE64_STANDARD.encode(it));
    let mut client = bench.ask("GET /api", &basic("admin:right")).await?;
    bench.receive().await?.0.write_all(OK).await?;
    assert_eq!(status(&mut client).await?, "200");
    let twice = basic("admin:right") + &basic("root:");
    for rest in ["", &basic("admin:wrong"), &basic("other:right"), &basic("admin"), &twice] {
        let head = read_until(&mut bench.ask("GET /%41PI", rest).await?, "\r\n\r\n").await?;
        assert!(head.contains(" 401 ") && head.contains("authenticate: Basic"), "{rest}: {head}");
    }
    Ok(())
}

#[tokio::test]
async fn only_allowed_addresses_pass() -> io::Result<()> {
    let options = RouteOptions {
        allowed: vec!["192.0.2.0/24".into()],
        redirect_to: "b.test".into(),
        ..RouteOptions::default()
    };
    for (trusted, claim, expected) in [
        ("", "192.0.2.1", "403"),
        ("127.0.0.0/8", "192.0.2.1, 198.51.100.1", "403"),
        ("127.0.0.0/8", "192.0.2.1:5000", "location: http://b.test/api?q\r"),
        ("127.0.0.0/8", "::ffff:192.0.2.1", "308"),
    ] {
        let bench = Bench::with(trusted, options.clone()).await?;
        let mut client = bench.ask("GET /api?q", &format!("X-Forwarded-For: {claim}|")).await?;
        let head = read_until(&mut client, "\r\n\r\n").await?;
        assert!(head.contains(expected), "{claim}: {head}");
    }
    Ok(())
}

#[tokio::test]
async fn a_prefix_is_stripped_and_headers_are_set() -> io::Result<()> {
    let headers = [("a", "1"), ("server", ""), ("strict-transport-security", "max-age=1")]
        .map(|(name, value)| Header { name: name.into(), value: value.into() });
    let options = RouteOptions {
        stripped_prefix: "/api".into(),
        headers: headers.into(),
        ..Default::default()
    };
    let bench = Bench::with("", options).await?;
    let mut client = bench.ask("GET /api/a?q", "").await?;
    let (mut backend, head) = bench.receive().await?;
    assert!(head.starts_with("GET /a?q ") && head.contains("Forwarded-Prefix: /api\r"), "{head}");
    backend.write_all(b"HTTP/1.1 204 OK\r\nA: 2\r\nServer: x\r\n\r\n").await?;
    let head = read_until(&mut client, "\r\n\r\n").await?;
    assert!(
        head.contains("a: 1") && !["a: 2", "server", "strict"].iter().any(|it| head.contains(it)),
        "{head}"
    );
    Ok(())
}

#[tokio::test]
async fn bodies_and_waiting_are_limited() -> io::Result<()> {
    let options = RouteOptions { max_body_bytes: 4, timeout_ms: 1000, ..RouteOptions::default() };
    let bench = Bench::with("", options).await?;
    for (rest, expected) in [
        ("Content-Length: 5|", "413"),
        ("Transfer-Encoding: chunked||3|abc|2|de|0|", "413"),
        ("Transfer-Encoding: chunked||4|abcd|0|", "504"),
    ] {
        assert_eq!(status(&mut bench.ask("POST /api", rest).await?).await?, expected, "{rest}");
    }
    let mut slow = bench.ask("POST /api", "Content-Length: 1|").await?;
    assert!(tokio::time::timeout(Duration::from_millis(2500), slow.read_u8()).await.is_err());
    Ok(())
}

#[tokio::test]
async fn a_compressed_answer_holds_nothing_back() -> io::Result<()> {
    let bench = Bench::with("", RouteOptions { compresses: true, ..Default::default() }).await?;
    let mut client = TcpStream::connect(bench.address).await?;
    // Answers in HTTP/1.0 have no chunks.
    client.write_all(b"GET /api HTTP/1.0\r\nHost: a.test\r\nAccept-Encoding: gzip\r\n\r\n").await?;
    let (mut backend, _) = bench.receive().await?;
    backend
        .write_all(b"HTTP/1.1 200 OK\r\nContent-Type: text/html\r\nETag: \"a\"\r\n\r\nfirst")
        .await?;
    let head = read_until(&mut client, "\r\n\r\n").await?;
    let expected = ["encoding: gzip", "vary: Accept-Encoding", "etag: W/\"a\""];
    assert!(expected.iter().all(|it| head.contains(it)), "{head}");
    let mut decoder = flate2::write::GzDecoder::new(Vec::new());
    while decoder.get_ref() != b"first" {
        decoder.write_all(&[
            tokio::time::timeout(Duration::from_secs(30), client.read_u8()).await??
        ])?;
        decoder.flush()?;
    }
    let text: String = (0..100_000_u64).map(|it| (it * it).to_string()).collect();
    let sent = text.clone();
    tokio::spawn(async move { backend.write_all(sent.as_bytes()).await });
    let mut rest = Vec::new();
    client.read_to_end(&mut rest).await?;
    decoder.write_all(&rest)?;
    assert!(decoder.finish()? == format!("first{text}").as_bytes() && rest.len() < text.len() / 2);
    Ok(())
}

#[tokio::test]
async fn a_cookie_keeps_a_client_with_its_task_on_the_port_of_the_route() -> io::Result<()> {
    let first = TcpListener::bind("127.0.0.1:0").await?;
    let port = first.local_addr()?.port();
    let second = TcpListener::bind((Ipv4Addr::new(127, 0, 0, 2), port)).await?;
    let stickiness = Stickiness::Cookie.into();
    let bench =
        Bench::with("", RouteOptions { stickiness, port: port.into(), ..Default::default() })
            .await?;
    let target = Some(HttpTarget { port: 1, is_h2c: false, more_ports: vec![port.into()] });
    let task = |host: u32| Backend {
        address: 127 << 24 | host,
        target: target.clone(),
        ..Backend::default()
    };
    let serve = async |cookie: &str| {
        let mut client = bench.ask("GET /api", &format!("Cookie: a=1; {cookie}|")).await?;
        let (mut backend, _) =
            tokio::select! { it = first.accept() => it?, it = second.accept() => it? };
        read_until(&mut backend, "\r\n\r\n").await?;
        backend.write_all(OK).await?;
        let head = read_until(&mut client, "\r\n\r\n").await?;
        let cookie = head.split_once("set-cookie: ").and_then(|(_, it)| it.split(';').next());
        io::Result::Ok((backend.local_addr()?, cookie.map(str::to_owned)))
    };
    bench.apply(Backends { all: vec![task(1)], ..Backends::default() });
    let cookie = serve("").await?.1.expect("a cookie");
    bench.apply(Backends { all: vec![task(1), task(2)], ..Backends::default() });
    for _ in 0..4 {
        assert_eq!(serve(&cookie).await?, (first.local_addr()?, None));
    }
    bench.apply(Backends { all: vec![task(2)], ..Backends::default() });
    assert!(serve(&cookie).await?.1.is_some_and(|new| new != cookie));
    Ok(())
}

#[test]
fn a_prefix_of_a_host_leaves_the_other_paths_to_the_wildcard() {
    let route = |(host, prefix): (&str, &str)| Route {
        host: host.into(),
        prefix: prefix.into(),
        ..Route::default()
    };
    let routes = [("a.b.test", "/api"), ("c.b.test", ""), ("*.b.test", ""), ("*.b.test", "/x")]
        .map(route)
        .into();
    let routing = Routing { routes, ..Routing::default() };
    let table = table::Table::default().successor(routing, &upstreams::Upstreams::default());
    for (host, path, expected) in [
        ("a.b.test", "/api/a", "a.b.test/api"),
        ("a.b.test", "/", "*.b.test"),
        ("a.b.test", "/x", "*.b.test/x"),
        ("c.b.test", "/x", "c.b.test"),
    ] {
        let (route, _) = table.route(host, path).expect(path);
        assert_eq!(format!("{}{}", route.spec.host, route.spec.prefix), expected);
    }
}

#[tokio::test]
async fn a_route_stays_on_its_former_port_until_a_task_has_the_new_one() -> io::Result<()> {
    let bench = Bench::with("", RouteOptions { port: 9, ..RouteOptions::default() }).await?;
    let mut client = bench.ask("GET /api", "").await?;
    bench.receive().await?.0.write_all(OK).await?;
    assert_eq!(status(&mut client).await?, "200");
    Ok(())
}
