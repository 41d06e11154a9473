//! Removes the packet rules that a stopped dockerd has left. dockerd loads them again when it starts.

use std::process::Command;

use crate::{Error, Result, nft};

/// The table of Docker 29's backend for nftables.
const TABLE: &str = "docker-bridges";
/// The mark with which dockerd selects packets for IPsec.
const IPSEC_MARK: &str = "0xd0c4e3";

/// `bridges` are the names of dockerd's interfaces.
pub(crate) fn remove_rules(bridges: &[&str]) -> Result<()> {
    for program in ["iptables", "ip6tables"] {
        // Without the program, dockerd has not loaded any rule with it either.
        let Ok(saved) = Command::new(format!("{program}-save")).output() else { continue };
        let script = removal(&String::from_utf8_lossy(&saved.stdout), bridges);
        if !script.is_empty() {
            super::run(
                Command::new(format!("{program}-restore")).args(["--wait", "--noflush"]),
                &script,
            )?;
        }
    }
    let tables = ["ip", "ip6"]
        .map(|family| format!("add table {family} {TABLE}\ndelete table {family} {TABLE}\n"));
    match nft::apply(&tables.concat()) {
        Err(Error::NftMissing) => Ok(()),
        removed => removed,
    }
}

/// The input for `iptables-restore` that removes dockerd's rules from those that `iptables-save` has listed.
fn removal(saved: &str, bridges: &[&str]) -> String {
    let mut script = String::new();
    let mut table = "";
    let mut changes = String::new();
    for line in saved.lines() {
        if line.starts_with('*') {
            table = line;
        } else if let Some((chain, _)) =
            line.strip_prefix(':').and_then(|rest| rest.split_once(' '))
        {
            if is_own_chain(chain) {
                changes += &format!("-F {chain}\n");
            }
        } else if let Some(rule) =
            line.strip_prefix("-A ").filter(|rule| is_own_rule(rule, bridges))
        {
            changes += &format!("-D {rule}\n");
        } else if line == "COMMIT" && !changes.is_empty() {
            script += &format!("{table}\n{}COMMIT\n", std::mem::take(&mut changes));
        }
    }
    script
}

/// Users give their own chains such names as `DOCKER-ALLOW`, so the prefix alone proves nothing.
fn is_own_chain(chain: &str) -> bool {
    const ENDINGS: [&str; 8] = [
        "",
        "-BRIDGE",
        "-CT",
        "-FORWARD",
        "-INGRESS",
        "-INTERNAL",
        "-ISOLATION-STAGE-1",
        "-ISOLATION-STAGE-2",
    ];
    chain.strip_prefix("DOCKER").is_some_and(|ending| ENDINGS.contains(&ending))
}

/// Whether a rule of a built-in chain is dockerd's, and would change or drop the packets of another engine.
fn is_own_rule(rule: &str, bridges: &[&str]) -> bool {
    let words: Vec<&str> = rule.split(' ').collect();
    match words[..] {
        ["POSTROUTING", "-s", _, "!", "-o", bridge, "-j", "MASQUERADE"]
        | ["PREROUTING", "-d", _, "!", "-i", bridge, "-j", "DROP"] => bridges.contains(&bridge),
        ["OUTPUT", .., "--set-xmark", mark] => mark.starts_with(IPSEC_MARK),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_dockerds_own_rules_are_removed() {
        let saved = "*raw\n:PREROUTING ACCEPT [0:0]\nCOMMIT\n\
            *filter\n:FORWARD DROP [0:0]\n:DOCKER - [0:0]\n:DOCKER-USER - [0:0]\n:DOCKER-ALLOW - [0:0]\n\
            -A DOCKER ! -i docker0 -o docker0 -j DROP\n-A DOCKER-USER -o docker0 -j DROP\nCOMMIT\n\
            *nat\n-A POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE\n\
            -A POSTROUTING -s 10.8.0.0/24 ! -o tun0 -j MASQUERADE\nCOMMIT\n";
        let expected = "*filter\n-F DOCKER\nCOMMIT\n\
            *nat\n-D POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE\nCOMMIT\n";
        assert_eq!(super::removal(saved, &["docker0"]), expected);
    }
}
