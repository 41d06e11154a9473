use super::*;
use crate::labels::labels;

/// The labels `swarm.http=ROUTES` and `swarm.http.OPTION`, with the options separated by `;`.
fn read(routes: &str, options: &str) -> Result<Http, InvalidHttp> {
    let options = options.replace(';', ";http.");
    Ok(Http::read(&labels(&format!("http={routes};http.tls=off;http.{options}")))?.expect("routes"))
}

/// Each route, with the options that are set.
fn shown(http: &Http) -> String {
    let routes = http.options.iter().map(|(name, it)| {
        let mut words = vec![name.to_string()];
        words.extend(it.compresses.then(|| "compress".to_owned()));
        words.extend(it.headers.iter().map(|(name, value)| format!("{name}:{value}")));
        words.extend(it.password.iter().map(|secret| format!("password={secret}")));
        words.extend(it.allowed.iter().map(ToString::to_string));
        words.extend(it.redirect_to.iter().map(|host| format!("to={host}")));
        words.extend(Some(format!("strip={}", it.stripped_prefix)).filter(|it| it != "strip="));
        words.extend(it.port.map(|port| format!(":{port}")));
        words.extend((it.max_body_bytes > 0).then(|| format!("{}B", it.max_body_bytes)));
        words.extend((!it.timeout.is_zero()).then(|| format!("{:?}", it.timeout)));
        words.extend(Some(format!("{:?}", it.stickiness)).filter(|it| it != "None"));
        words.join(" ")
    });
    Vec::from_iter(routes).join(", ")
}

fn assert_plans(cases: &[(&str, &str, &str)]) {
    for (routes, options, expected) in cases {
        assert_eq!(shown(&read(routes, options).expect(options)), *expected, "{routes} {options}");
    }
}

#[test]
fn routes_get_their_normal_form_or_an_error_that_names_the_cause() {
    for (text, expected) in [
        ("http= B.test./Api/ ,a.test/,a.test,", "a.test, b.test/Api"),
        ("http=*.a.test,10.0.0.1;http.tls=off", "*.a.test, 10.0.0.1"),
        ("http=a.test;httpd.user=www", "a.test"),
        ("http=https://a.test", "without a scheme"),
        ("http=a.test:8080", "without a scheme"),
        ("http=a.test b.test", "is not like"),
        ("http=bücher.test", "in ASCII"),
        ("http=a.test/a/../b", "is not like"),
        ("http=a.test/a/*", "drop the final \"/*\""),
        ("http=a.test/a*", "drop the final"),
        ("http=*.a.test", "swarm.http: ACME needs"),
        ("http=10.0.0.1", "ACME needs"),
        ("http=a.test;http.redirect-from=*.a.test", "swarm.http.redirect-from: ACME needs"),
        ("http=a.test;http.port=0", "from 1 to 65535"),
        ("http=a.test;http.prot=80", "no such label"),
        ("http=a.test;https.password=secret:a", "no such label"),
        ("http=a.test;http-allow@/a=10.0.0.1", "no such label"),
        ("http=a.test;http.max-errors=5", "such as 5%"),
        ("http=a.test;http.max-errors=NaN%", "such as 5%"),
    ] {
        match Http::read(&labels(text)) {
            Ok(http) => assert_eq!(shown(&http.expect(text)), expected),
            Err(error) => assert!(error.to_string().contains(expected), "{error}"),
        }
    }
}

#[test]
fn each_label_sets_its_option() {
    assert_plans(&[
        ("a", "compress=On;sticky=yes", "a compress Cookie"),
        ("a", "compress=no;sticky=address", "a Address"),
        ("a", "password=false;allow=all;max-body=off;sticky=off;redirect-from=", "a"),
        ("a", "header.X-A= b c ;header.Server=", "a server: x-a:b c"),
        ("a", "password=secret:users", "a password=users"),
        ("a", "allow=10.1.2.3/8, ::1 ::ffff:10.0.0.1,", "a 10.0.0.0/8 ::1/128 10.0.0.1/32"),
        ("a,a/x/y", "strip-prefix=true", "a, a/x/y strip=/x/y"),
        ("a", "max-body=1KB;timeout=1m", "a 1024B 60s"),
        ("a", "timeout=1m;timeout@/x=off", "a 60s, a/x"),
    ]);
}

#[test]
fn the_narrowest_scope_wins_and_adds_routes() {
    assert_plans(&[
        ("a,b", "password@/x=secret:s", "a, a/x password=s, b, b/x password=s"),
        ("a,b", "password@A./x/=secret:s", "a, a/x password=s, b"),
        ("a,b/y", "password@/x=secret:s", "a, a/x password=s, b/y"),
        ("a/x/y,a/xy", "password@/X=secret:s", "a/x/y password=s, a/xy"),
        ("a,a/X,a/x", "password@/x=secret:s", "a, a/X password=s, a/x password=s"),
        ("a", "password=secret:s;password@/x=off;compress@/X=on", "a password=s, a/X compress"),
        ("a,b", "port@a=1;port@/x=2;port@b/x=3", "a :1, a/x :2, b, b/x :3"),
        ("a", "header.A=1;header.B=2;header.a@/x=", "a a:1 b:2, a/x a: b:2"),
        ("a/x", "strip-prefix=on;port@/x/y=1", "a/x strip=/x, a/x/y strip=/x :1"),
        ("a", "strip-prefix@/x=on;port@/x/y=1", "a, a/x strip=/x, a/x/y strip=/x :1"),
        ("*.t,a.t", "port@*.t=1;port@/=2", "*.t :1, a.t :1"),
        ("*.t,a.t", "port@*.t=1;port@a.t=2", "*.t :1, a.t :2"),
        ("*.t/x", "password@a.t=secret:s", "*.t/x, a.t/x password=s"),
        ("*.t,a.t/y", "port@/x=1", "*.t, *.t/x :1, a.t/y"),
        // The route that one scope adds must not hide the guard of another.
        (
            "*.t",
            "password@/x=secret:s;port@a.t=1",
            "*.t, *.t/x password=s, a.t :1, a.t/x password=s :1",
        ),
    ]);
}

#[test]
fn redirects_are_routes_with_headers_and_addresses_but_no_password() {
    assert_plans(&[
        ("b,a", "redirect-from=W,v", "a, b, v to=b, w to=b"),
        ("b,a", "redirect-from@a=w;header.A@a=1;header.B@b=1", "a a:1, b b:1, w a:1 to=a"),
        ("a", "redirect-from=w;header.A=1;header.A@w=2", "a a:1, w a:2 to=a"),
        ("a/x", "redirect-from@/x=w", "a/x, w/x to=a"),
        ("a,w/api", "redirect-from=w", "a, w to=a, w/api"),
        ("a.t", "redirect-from=*.t", "*.t to=a.t, a.t"),
        (
            "a",
            "redirect-from=w;allow=::1;password=secret:s",
            "a password=s ::1/128, w ::1/128 to=a",
        ),
    ]);
}

#[test]
fn a_host_may_have_its_own_certificate() {
    let read = |text: &str| Http::read(&labels(&format!("http={}", text.replace(';', ";http."))));
    for (text, expected) in [
        ("a.t;redirect-from=w.t;tls@W.t=secret:w", "a.t acme, w.t secret:w"),
        ("a.t;redirect-from=w.t;tls@a.t=secret:a", "a.t secret:a, w.t acme"),
        ("a.t,b.t/x;tls=secret:a;tls@b.t=acme", "a.t secret:a, b.t/x acme"),
        ("a.t;port@/x=1;tls@a.t=secret:a", "a.t secret:a, a.t/x secret:a"),
        ("*.t,b.t;tls@*.t=secret:s;tls@a.t=acme", "*.t secret:s, a.t acme, b.t secret:s"),
        (
            "a.t,*.t;tls=secret:s;redirect-from=w.t;tls@w.t=acme",
            "*.t secret:s, a.t secret:s, w.t acme",
        ),
    ] {
        let http = read(text).expect(text).expect(text);
        let all = Vec::from_iter(http.tls.iter().map(|(route, tls)| format!("{route} {tls}")));
        assert_eq!(all.join(", "), expected);
        assert_eq!(http.secrets().count(), 1, "{text}");
    }
    for (text, expected) in [
        ("a.t;tls@a.t=off", "on or off for the whole service"),
        ("a.t;tls=off;tls@a.t=acme", "on or off for the whole service"),
        ("a.t;tls@a.t=secret:", "expected acme or secret:NAME"),
        ("a.t;tls@a.t/x=acme", "without a path"),
        ("a.t;tls@/=acme", "without a path"),
        ("a.t;tls@b.t=acme", "in none of the routes"),
        ("a.t;tls@a.t=acme;tls@A.t=secret:a", "contradicts"),
        ("*.t;tls=secret:a;tls@*.t=acme", "ACME needs"),
    ] {
        let error = read(text).expect_err(text).to_string();
        assert!(error.contains(expected), "{text}: {error}");
    }
}

#[test]
fn a_bad_option_is_refused_with_its_cause() {
    let many = |count, each: fn(usize) -> String| Vec::from_iter((0..count).map(each)).join(";");
    for (routes, options, expected) in [
        ("a", "compress=gzip", "swarm.http.compress: expected true or false"),
        ("a", "pasword=secret:s", "valid labels are: swarm.http, swarm.http.port,"),
        ("a", "header=a", "swarm.http.header.NAME"),
        ("a", "header.=a", "the name of a header"),
        ("a", "header.-Server=", "the name of a header"),
        ("a", "header.A B=c", "the name of a header"),
        ("a", "header.A=b\r\nC: d", "one line"),
        ("a", "header.Content-LENGTH=1", "can't be set"),
        ("a", "header.A=1;header.a=2", "contradicts the label swarm.http.header.A"),
        ("a", &format!("header.A={}", "a".repeat(20_000)), "bytes of headers"),
        ("a", &many(101, |it| format!("header.A{it}=")), "at most 100 labels"),
        ("a,b,c,d", &many(90, |it| format!("port@/{it}=1")), "more than 300 routes"),
        ("a", "password=", "secret:NAME or off"),
        ("a", "password=true", "secret:NAME or off"),
        ("a", "password=secret:", "secret:NAME or off"),
        ("a", "password=secret:s~1", "secret:NAME or off"),
        ("a", "password@/x=secret:s;password@/X=off", "contradicts"),
        ("a", "allow=", "expected addresses"),
        ("a", "allow= , ", "expected addresses"),
        ("a", "allow=off", "is not like"),
        ("a", "allow=10.0.0.1,all", "\"all\" is not like"),
        ("a", "allow=10.0.0.0/33", "is not like"),
        ("a", "max-body=0", "a size"),
        ("a", "timeout=30", "from 1s to 24h"),
        ("a", "timeout=25h", "from 1s to 24h"),
        ("a", "sticky=ip", "cookie, address or off"),
        ("a", "port@/x=0", "from 1 to 65535"),
        ("a", "protocol@a=h2c", "takes no scope"),
        ("a", "compress@=on", "expected a scope"),
        ("a", "compress@/x/*=on", "drop the final"),
        ("a", "password@admin=secret:s", "in none of the routes"),
        ("a/x", "password@/y=secret:s", "in none of the routes"),
        ("*.t", "password@a.b.t=secret:s", "in none of the routes"),
        ("a", "redirect-from=w;password@w=secret:s", "in none of the routes"),
        ("a", "redirect-from@b=w", "in none of the routes"),
        ("a", "redirect-from=https://w", "without a scheme"),
        ("*.t,a", "redirect-from=w", "is a wildcard"),
        ("a,b", "redirect-from=b", "both served and redirected"),
        ("a,b", "redirect-from@a=w;redirect-from@b=w", "two hosts"),
        ("a/x", "redirect-from=a", "loop"),
        ("a.t/x", "redirect-from=*.t", "loop"),
        ("a/x,b/x", "redirect-from@a=b;redirect-from@b=a", "loop"),
    ] {
        let error = read(routes, options).expect_err(options).to_string();
        assert!(error.contains(expected), "{options}: {error}");
    }
    assert!(!read("a", "password=hunter2").expect_err("no secret").to_string().contains("hunter2"));
}

#[test]
fn a_route_is_opened_if_it_is_still_served_without_its_guard() {
    for (before, after, expected) in [
        (("a", "password=secret:s"), ("a", "compress=on"), "a"),
        (("a", "allow@/x=::1"), ("a", "compress=on"), "a/x"),
        (("a", "password=secret:s;allow=::1"), ("a", "password=secret:s"), "a"),
        (("a", "password@/x=secret:s"), ("a", "password=secret:t"), ""),
        (("a,b", "password@b=secret:s"), ("a", "compress=on"), ""),
    ] {
        let [old, new] =
            [before, after].map(|(routes, options)| read(routes, options).expect("valid labels"));
        let opened = Vec::from_iter(old.opened_by(&new).map(ToString::to_string));
        assert_eq!(opened.join(","), expected, "{before:?} to {after:?}");
    }
}

#[test]
fn no_stripped_prefix_leads_around_a_guard() {
    for (routes, options, bypass) in [
        ("a,a/v1", "strip-prefix=on;password@/x=secret:s", Some("a/v1/x")),
        ("a,a/v1", "strip-prefix=on;allow@/v1/x=::1", Some("a/x")),
        ("a/v1,b/v2", "strip-prefix=on;allow@/v1/x=::1", Some("b/v2/x")),
        ("a", "strip-prefix@/v1=on;password=secret:all;password@/x=secret:s", Some("a/v1/x")),
        ("a,a/v1", "strip-prefix=on;password@/x=secret:s;allow@/v1/x=::1", Some("a/v1/x")),
        ("a,a/v1", "strip-prefix=on;password@/x=secret:s;password@/v1/x=secret:s", None),
        ("a,a/v1", "strip-prefix=on;password@/x=secret:s;password@/v1=off", None),
        ("a,a/v1", "strip-prefix=on;allow@/x=::1;allow@/v1/x=all", None),
        ("a,a/v1", "strip-prefix=on;password@/x=secret:s;port@/v1=81", None),
        ("a,a/v1", "strip-prefix=on;password@/v1=secret:s", None),
        ("a,a/v1", "password@/x=secret:s", None),
        ("a,b/v1", "strip-prefix=on;password@a/x=secret:s", None),
        ("a/v1", "strip-prefix=on;password@/v1/x=secret:s", None),
    ] {
        let found = match read(routes, options) {
            Ok(_) => None,
            Err(InvalidHttp::Option(_, OptionProblem::Bypassed(place))) => Some(place.to_string()),
            Err(error) => panic!("{options}: {error}"),
        };
        assert_eq!(found.as_deref(), bypass, "{routes} {options}");
    }
}

#[test]
fn tasks_need_only_the_ports_that_routes_lead_to() {
    for (routes, options, port, more_ports) in [
        ("a", "port=8080", 8080, &[][..]),
        ("a", "port@/x=90;port@/y=70;port@/z=80", 80, &[70, 80, 90]),
        ("a,b", "port@a=91;port@b=90;redirect-from=w", 90, &[90, 91]),
    ] {
        let target = read(routes, options).expect(options).target;
        assert_eq!((target.port, &target.more_ports[..]), (port, more_ports), "{options}");
    }
}

#[test]
fn invalid_labels_still_claim_the_routes_that_can_be_read() {
    let claim = Claim::of(&labels("http=a.test/x,:;http.later=1;http.redirect-from=w.test"));
    assert_eq!(Vec::from_iter(claim.routes.iter().map(ToString::to_string)), ["a.test/x"]);
    assert_eq!(Vec::from_iter(claim.tls.into_values()), [Tls::Acme]);
    assert_eq!(Vec::from_iter(Claim::of(&labels("http=*.a.test")).tls.into_values()), [Tls::Off]);
}
