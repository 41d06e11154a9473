use std::time::{Duration, Instant};

use super::*;
use crate::protocol::{Claim, Endpoint, Record, ZoneChange};
use crate::search::Search;

fn sandbox(network: &str, names: &str, addresses: &str) -> Sandbox {
    let endpoint = Endpoint {
        network: network.into(),
        zone: format!("id of {network}"),
        names: names.split(' ').map(Into::into).collect(),
        addresses: addresses.split(' ').map(|text| text.parse().expect("an address")).collect(),
        links: [("linked".to_owned(), "Web".to_owned())].into(),
    };
    Sandbox { endpoints: vec![endpoint], ..Sandbox::default() }
}

fn query(name: &str, kind: TYPE) -> Vec<u8> {
    let mut query = Packet::new_query(7);
    query.questions.push(Question::new(
        Name::new_unchecked(name),
        kind.into(),
        CLASS::IN.into(),
        false,
    ));
    query.build_bytes_vec().expect("a query")
}

/// The outcome of a message from a client on the network `Front`, as words.
fn ask(directory: &Directory, message: &[u8], transport: Transport) -> String {
    let client = sandbox("Front", "client", "10.0.0.99");
    let bytes = match decide(directory, &client, message, transport, 1) {
        Decision::Respond(bytes) => bytes,
        other => return format!("{other:?}"),
    };
    assert!(transport == Transport::Tcp || bytes.len() <= 512);
    let response = Packet::parse(&bytes).expect("a response");
    assert_eq!(response.id(), 7);
    let records = response.answers.iter().map(|record| match &record.rdata {
        RData::A(data) => Ipv4Addr::from_bits(data.address).to_string(),
        RData::AAAA(data) => Ipv6Addr::from_bits(data.address).to_string(),
        RData::PTR(data) => data.0.to_string(),
        other => panic!("{other:?}"),
    });
    let code = (response.rcode() != RCODE::NoError).then(|| format!("{:?}", response.rcode()));
    let truncated = response.has_flags(PacketFlag::TRUNCATION).then(|| "truncated".to_owned());
    records.chain(code).chain(truncated).collect::<Vec<_>>().join(" ")
}

#[test]
fn answers_for_shared_networks_only() {
    let mut directory = Directory::default();
    directory.set("1".into(), sandbox("Front", "Web pool", "10.0.0.2 fd00::2"));
    directory.set("2".into(), sandbox("Front", "app_web.1 pool", "10.0.0.3"));
    directory.set("3".into(), sandbox("back", "db pool", "10.0.1.2"));
    directory.set("4".into(), sandbox("Front", &"x".repeat(64), "10.0.0.4"));
    for (name, kind, expect) in [
        ("wEB", TYPE::A, "10.0.0.2"),
        ("web", TYPE::AAAA, "fd00::2"),
        ("web.front", TYPE::A, "10.0.0.2"),
        ("linked", TYPE::A, "10.0.0.2"),
        ("pool", TYPE::A, "10.0.0.3 10.0.0.2"),
        ("app_web.1", TYPE::AAAA, ""),
        ("web", TYPE::MX, ""),
        ("web", TYPE::TXT, "Forward"),
        ("web", TYPE::Unknown(4000), "Forward"),
        ("webfront", TYPE::A, "Forward"),
        ("db", TYPE::A, "Forward"),
        ("db.back", TYPE::A, "Forward"),
        ("3.0.0.10.in-addr.arpa", TYPE::PTR, "app_web.1.Front"),
        ("4.0.0.10.in-addr.arpa", TYPE::PTR, ""),
        ("2.1.0.10.in-addr.arpa", TYPE::PTR, "Forward"),
        (&format!("2.{}d.f.ip6.arpa", "0.".repeat(29)), TYPE::PTR, "Web.Front"),
    ] {
        assert_eq!(ask(&directory, &query(name, kind), Transport::Udp), expect, "{name} {kind:?}");
    }
    directory.set("1".into(), sandbox("Front", "renamed", "10.0.0.2"));
    assert_eq!(ask(&directory, &query("web", TYPE::A), Transport::Udp), "Forward");
    assert_eq!(ask(&directory, &query("pool", TYPE::A), Transport::Udp), "10.0.0.3");
}

#[test]
fn long_responses_are_truncated_over_udp() {
    let mut directory = Directory::default();
    for number in 0..100 {
        directory.set(number.to_string(), sandbox("Front", "pool", &format!("10.0.0.{number}")));
    }
    let query = query("pool", TYPE::A);
    assert!(ask(&directory, &query, Transport::Udp).ends_with("10.0.0.30 truncated"));
    assert_eq!(ask(&directory, &query, Transport::Tcp).split(' ').count(), 100);
}

#[test]
fn only_queries_are_forwarded() {
    let directory = Directory::default();
    for (index, byte, expect) in
        [(2, 0x80, "Ignore"), (2, 5 << 3, "NotImplemented"), (5, 2, "FormatError")]
    {
        let mut message = query("web", TYPE::A);
        message[index] = byte;
        assert_eq!(ask(&directory, &message, Transport::Udp), expect);
    }
    assert_eq!(ask(&directory, &[0, 7, 0], Transport::Udp), "Ignore");
}

#[test]
fn zones_answer_for_all_nodes() {
    let record = |names: &str, addresses: &str, has_reverse| Record {
        names: names.split(' ').map(Into::into).collect(),
        addresses: addresses
            .split_terminator(' ')
            .map(|a| a.parse().expect("an address"))
            .collect(),
        has_reverse,
        ..Record::default()
    };
    let change = |zone: &str, removed: &[&str], records: Vec<(&str, Record)>| ZoneChange {
        zone: format!("id of {zone}"),
        is_complete: false,
        removed: removed.iter().map(ToString::to_string).collect(),
        records: records.into_iter().map(|(key, record)| (key.to_owned(), record)).collect(),
    };
    let mut directory = Directory::default();
    directory.set("1".into(), sandbox("Front", "here pool", "10.0.0.2"));
    directory.change(change("Back", &[], vec![("db", record("db", "10.0.1.2", false))]));
    let records = vec![
        ("a", record("here pool", "10.0.0.2", true)),
        ("b", record("There pool", "10.0.0.3", true)),
        ("idle", record("tasks.idle", "", false)),
    ];
    directory.change(change("Front", &[], records));
    let answer =
        |directory: &Directory, name, kind| ask(directory, &query(name, kind), Transport::Udp);
    for (name, kind, expected) in [
        ("there.front", TYPE::A, "10.0.0.3"),
        ("pool", TYPE::A, "10.0.0.3 10.0.0.2"),
        ("tasks.idle", TYPE::A, ""),
        ("db", TYPE::A, "Forward"),
        ("3.0.0.10.in-addr.arpa", TYPE::PTR, "There.Front"),
    ] {
        assert_eq!(answer(&directory, name, kind), expected, "{name}");
    }
    directory.change(change("Front", &["b"], Vec::new()));
    assert_eq!(answer(&directory, "pool", TYPE::A), "10.0.0.2");
    assert_eq!(answer(&directory, "3.0.0.10.in-addr.arpa", TYPE::PTR), "Forward");
}

#[test]
fn a_deployers_name_neither_wins_over_another_nor_joins_it() {
    let words = |text: &str| text.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
    let mut directory = Directory::default();
    let chosen = "app_web WEB db api both bank_web pay.example.test app_x.example.test app_cache";
    for (network, names, last, stacks) in [
        ("app_default", chosen, 1, "app blog"),
        ("proxy", chosen, 2, "app blog"),
        ("proxy", "db", 3, ""),
        ("bank_default", "bank_web web app_cache", 4, ""),
        ("wiki_default", "wiki_web both", 5, "wiki"),
    ] {
        let record = Record {
            names: words(names),
            addresses: vec![[10, 0, 0, last].into()],
            has_reverse: false,
            confined_to: words(stacks),
            ..Record::default()
        };
        directory.change(ZoneChange {
            zone: format!("id of {network}"),
            records: [(last.to_string(), record)].into(),
            ..ZoneChange::default()
        });
    }
    directory.set(
        "task".into(),
        Sandbox { is_task: true, ..sandbox("proxy", "app_web.1.x starting", "10.0.0.6") },
    );
    let all = "app_default proxy bank_default wiki_default";
    for (client, networks, name, expected) in [
        ("edge", all, "web", "[10.0.0.4] Trusted"),
        ("edge", all, "Bank_Web.", "[10.0.0.4] Trusted"),
        ("edge", all, "app_cache", "[10.0.0.4] Trusted"),
        ("edge", all, "db", "[10.0.0.3] Trusted"),
        ("edge", all, "db.proxy", "[10.0.0.3] Trusted"),
        ("edge", all, "app_web", "[10.0.0.1] Qualified"),
        ("edge", all, "web.app_default", "[10.0.0.1] Qualified"),
        ("edge", all, "api", "[10.0.0.1] Short"),
        ("edge", all, "both", ""),
        ("edge", all, "pay.example.test", ""),
        ("edge", all, "app_x.example.test", ""),
        ("edge", all, "starting", ""),
        ("edge", "app_default", "bank_web", ""),
        ("edge", "proxy", "api", ""),
        ("edge", "proxy", "api.proxy", ""),
        ("app_job.1.x", "proxy", "starting", "[10.0.0.6] Trusted"),
        ("app_job.1.x", all, "pay.example.test", "[10.0.0.1] Trusted"),
        ("blog_web.1.x", "proxy", "api", "[10.0.0.2] Trusted"),
    ] {
        let endpoints =
            networks.split(' ').flat_map(|it| sandbox(it, client, "10.0.0.99").endpoints).collect();
        let found = directory.addresses(&Sandbox { endpoints, ..Sandbox::default() }, name);
        let found = found.map(|(addresses, rank)| format!("{addresses:?} {rank:?}"));
        assert_eq!(found.unwrap_or_default(), expected, "{client} asks for {name}");
    }
}

/// A network on which the name `db2` has records with these claims. Their addresses end in 1, 2 and so on.
fn claimed(claims: &[Claim]) -> Directory {
    let records = claims.iter().zip(1..).map(|(claim, last): (_, u8)| {
        let record = Record {
            names: vec![format!("task{last}"), "db2".into()],
            addresses: vec![[10, 0, 0, last].into()],
            has_reverse: true,
            claim: *claim,
            subnets: vec![([10, 0, 0, 0].into(), 24)],
            ..Record::default()
        };
        (last.to_string(), record)
    });
    let mut directory = Directory::default();
    let zone = "id of Front".into();
    directory.change(ZoneChange { zone, records: records.collect(), ..ZoneChange::default() });
    directory
}

#[test]
fn the_best_claim_to_a_name_answers() {
    use Claim::{Serving, Started, Vacant};
    for (claims, is_here, expected) in [
        (&[Started, Serving, Vacant][..], true, "10.0.0.2"),
        (&[Vacant, Started], true, "10.0.0.2"),
        (&[Started, Started], false, "10.0.0.2 10.0.0.1"),
        (&[Vacant], true, "10.0.0.9"),
        (&[Vacant], false, ""),
        (&[], false, "Forward"),
    ] {
        let mut directory = claimed(claims);
        if is_here {
            directory.set("here".into(), sandbox("Front", "db2", "10.0.0.9"));
        }
        assert_eq!(ask(&directory, &query("db2", TYPE::A), Transport::Udp), expected, "{claims:?}");
    }
}

#[test]
fn reverse_lookups_in_a_zones_subnet_stay_here() {
    let directory = claimed(&[Claim::Started, Claim::Vacant]);
    for (address, expected) in [
        ("1.0.0.10", "task1.Front"),
        ("2.0.0.10", "task2.Front"),
        ("255.0.0.10", ""),
        ("0.1.0.10", "Forward"),
    ] {
        let query = query(&format!("{address}.in-addr.arpa"), TYPE::PTR);
        assert_eq!(ask(&directory, &query, Transport::Udp), expected, "{address}");
    }
}

#[test]
fn the_search_for_a_vacant_name_stays_here() {
    let directory = claimed(&[Claim::Vacant, Claim::Vacant]);
    let search = vec!["a.test".into(), "B.test.".into()];
    let client = Sandbox { search, ..sandbox("Front", "client", "10.0.0.99") };
    let mut search = Search::default();
    let start = Instant::now();
    for (milliseconds, name, is_forwarded) in [
        (0, "db2.a.test", true),
        (1, "DB2", false),
        (2, "db2.a.test", false),
        (3, "db2.b.test", false),
        (4, "db2.c.test", true),
        (5, "task1.a.test", true),
        (1001, "db2.a.test", true),
    ] {
        let query = query(name, TYPE::A);
        let now = start + Duration::from_millis(milliseconds);
        let decision = decide(&directory, &client, &query, Transport::Udp, 0);
        let decision = search.follow(now, &directory, &client, &query, decision);
        assert_eq!(decision == Decision::Forward, is_forwarded, "{name} at {milliseconds}");
    }
}
