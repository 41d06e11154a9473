//! Clients and tasks that bend the rules, or leave.

use super::*;

#[tokio::test]
async fn what_other_proxies_accept_passes() -> io::Result<()> {
    let bench = Bench::new("").await?;
    let mut client = bench.ask(r#"GET /api?q={"a":1}"#, &"Cookie: a=1|".repeat(120)).await?;
    let (mut backend, head) = bench.receive().await?;
    assert!(head.starts_with("GET /api?q={%22a%22:1} "), "{head}");
    let cookies = "Set-Cookie: a=1\r\n".repeat(120);
    let answer =
        format!("HTTP/1.1 200 OK\r\nA : 1\r\nB: 2\r\n 3\r\n{cookies}Content-Length: 0\r\n\r\n");
    backend.write_all(answer.as_bytes()).await?;
    let head = read_until(&mut client, "\r\n\r\n").await?;
    assert!(head.contains("a: 1\r\nb: 2 3\r\n"), "{head}");
    assert_eq!(head.matches("set-cookie").count(), 120);
    Ok(())
}

#[tokio::test]
async fn a_body_that_looks_like_a_request_is_not_escaped() -> io::Result<()> {
    let bench = Bench::new("").await?;
    let mut client = bench.ask("POST /api", "Content-Length: 8|").await?;
    let (mut backend, _) = bench.receive().await?;
    backend.write_all(b"HTTP/1.1 204 OK\r\n\r\n").await?;
    assert_eq!(status(&mut client).await?, "204");
    client.write_all(b"GET /<>;").await?;
    assert_eq!(read_until(&mut backend, ";").await?, "GET /<>;");
    client.write_all(b"GET /other?<> HTTP/1.1\r\nHost: a.test\r\n\r\n").await?;
    assert_eq!(status(&mut client).await?, "404");
    Ok(())
}

#[tokio::test]
async fn a_malformed_answer_is_no_reason_to_repeat_a_request() -> io::Result<()> {
    let bench = Bench::new("").await?;
    for answer in
        ["hello\r\n\r\n", "HTTP/1.1 200 OK\r\nContent-", "HTTP/1.1 101 OK\r\nUpgrade: a\r\n\r\n"]
    {
        let mut client = bench.ask("GET /api", "").await?;
        bench.receive().await?.0.write_all(answer.as_bytes()).await?;
        assert_eq!(status(&mut client).await?, "502", "{answer}");
    }
    Ok(())
}

#[tokio::test]
async fn another_protocol_than_websockets_is_passed_on() -> io::Result<()> {
    let bench = Bench::new("").await?;
    let mut client = bench.ask("POST /api", "Connection: Upgrade|Upgrade: tcp|").await?;
    let (mut backend, head) = bench.receive().await?;
    assert!(head.contains("Upgrade: tcp"), "{head}");
    backend.write_all(b"HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: tcp\r\n\r\n").await?;
    assert!(read_until(&mut client, "\r\n\r\n").await?.contains("upgrade: tcp"));
    client.write_all(b"GET /<>;").await?;
    assert_eq!(read_until(&mut backend, ";").await?, "GET /<>;");
    Ok(())
}

#[tokio::test]
async fn a_client_that_leaves_ends_its_request() -> io::Result<()> {
    let bench = Bench::new("").await?;
    let client = bench.ask("GET /api", "User-Agent: a \"b\"|").await?;
    let (mut backend, _) = bench.receive().await?;
    drop(client);
    let error = read_until(&mut backend, "anything").await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    bench.logged(r#"0B "a \"b\"" The client left before the end of the answer."#).await;
    Ok(())
}

#[tokio::test]
async fn a_client_that_closes_only_its_side_gets_the_answer() -> io::Result<()> {
    let bench = Bench::new("").await?;
    let mut client = bench.ask("GET /api", "").await?;
    client.shutdown().await?;
    bench.receive().await?.0.write_all(OK).await?;
    read_until(&mut client, "ok").await?;
    bench.logged(r#"2B "-""#).await;
    Ok(())
}

#[tokio::test]
async fn a_broken_answer_is_logged_as_such() -> io::Result<()> {
    let bench = Bench::new("").await?;
    let _client = bench.ask("GET /api", "").await?;
    bench.receive().await?.0.write_all(&OK[..OK.len() - 1]).await?;
    bench.logged(r#"1B "-" The task broke off its answer."#).await;
    Ok(())
}

#[tokio::test]
async fn an_isolated_proxy_turns_clients_away() -> io::Result<()> {
    let bench = Bench::new("").await?;
    let health = "GET /.well-known/swarm/health";
    assert_eq!(status(&mut bench.ask(health, "").await?).await?, "200");
    let other = Backend { service_id: "other".into(), ..Backend::default() };
    bench.apply(Backends { all: vec![other], is_isolated: true, ..Backends::default() });
    assert_eq!(status(&mut bench.ask(health, "").await?).await?, "503");
    read_until(&mut bench.ask("GET /api", "").await?, "cut off").await?;
    for is_isolated in [true, false] {
        bench.apply(Backends { is_isolated, ..Backends::default() });
        let changed = async {
            while TcpStream::connect(bench.address).await.is_ok() == is_isolated {
                tokio::task::yield_now().await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), changed).await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_cut_answer_never_looks_complete() -> io::Result<()> {
    let bench = Bench::new("").await?;
    bench.set_backends(1, true)?;
    for (version, is_cut) in [("1.1", false), ("1.1", true), ("1.0", false), ("1.0", true)] {
        let mut client = TcpStream::connect(bench.address).await?;
        let request =
            format!("POST /api HTTP/{version}\r\nHost: a.test\r\nConnection: close\r\n\r\n");
        client.write_all(request.as_bytes()).await?;
        let stream = bench.backend.accept().await?.0;
        let mut task = h2::server::handshake(stream).await.map_err(io::Error::other)?;
        let (_, mut answer) = task.accept().await.expect("a request").map_err(io::Error::other)?;
        let task = tokio::spawn(async move { task.accept().await.is_some() });
        let mut body = answer.send_response(http::Response::new(()), false).expect("a head");
        body.send_data("part".into(), false).expect("a part");
        read_until(&mut client, "part").await?;
        if is_cut {
            body.send_reset(h2::Reason::NO_ERROR);
        } else {
            body.send_data("end".into(), true).expect("the end");
        }
        let mut rest = String::new();
        let is_orderly = client.read_to_string(&mut rest).await.is_ok();
        let looks_complete = is_orderly && (version == "1.0" || rest.ends_with("0\r\n\r\n"));
        assert_eq!(looks_complete, !is_cut, "{version} {rest}");
        // The next request gets a new connection.
        bench.set_backends(0, true)?;
        bench.set_backends(1, true)?;
        task.abort();
    }
    Ok(())
}
