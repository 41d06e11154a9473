//! Loads rules in a time that does not depend on the host's other tables.
//!
//! Before it changes a rule, `nft` reads every chain and set of its namespace. With the tables of a hundred bridges, that
//! takes far longer than the change. So on a crowded host, `nft` loads the script into an empty namespace, and the
//! result is copied from there over netlink, in one transaction. The numbers are those of `linux/netfilter/nf_tables.h`.

use std::io;

use rtnetlink::packet_core::{NLM_F_APPEND, NLM_F_CREATE};
use rtnetlink::sys::{Socket, protocols::NETLINK_NETFILTER};

use crate::nfnetlink::{self, attribute, attributes_of, request, value};
use crate::{Error, Result, netns};

/// Up to this many tables, the empty namespace would cost more than it saves.
const TABLES_MAX: usize = 8;

/// The first attribute of every object names its table.
const TABLE: u16 = 1;
/// The second one of a set and of a list of elements names the set.
const SET_NAME: u16 = 2;
const SET_ID: u16 = 10;
const ELEMENT_LIST: u16 = 3;
const RULE_CHAIN: u16 = 2;
const RULE_HANDLE: u16 = 3;
const RULE_EXPRESSIONS: u16 = 4;
/// An element of that list, and its two attributes.
const EXPRESSION: u16 = 1;
const EXPRESSION_NAME: u16 = 1;
const EXPRESSION_DATA: u16 = 2;
/// The attributes of an expression that writes an option of TCP: the type, the offset, the length, the kind of option, and
/// the source. The kernel also lists flags, but refuses them.
const OPTION_WRITE: [u16; 5] = [2, 3, 4, 6, 7];

/// A kind of object: its message that creates one, and the attributes to copy. The next two messages read and delete.
#[derive(Clone, Copy)]
struct Kind(u16, &'static [u16]);

const TABLES: Kind = Kind(0xa00, &[TABLE]);
/// The name, the hook, the policy and the type.
const CHAINS: Kind = Kind(0xa03, &[TABLE, 3, 4, 5, 7]);
/// The expressions and the comment.
const RULES: Kind = Kind(0xa06, &[TABLE, RULE_CHAIN, RULE_EXPRESSIONS, 7]);
/// The flags, the types and lengths of keys and values, their description, and what `nft` needs to list them.
const SETS: Kind = Kind(0xa09, &[TABLE, SET_NAME, 3, 4, 5, 6, 7, 9, 13]);
const ELEMENTS: Kind = Kind(0xa0c, &[TABLE, SET_NAME, ELEMENT_LIST]);

/// An object as the kernel lists it: netfilter's header, and attributes.
struct Object(Vec<u8>);

/// What a script has made of an empty namespace.
struct Staged {
    tables: Vec<Object>,
    chains: Vec<Object>,
    sets: Vec<Object>,
    elements: Vec<Object>,
    rules: Vec<Object>,
}

/// Like [`super::apply`], for a script that declares whole tables, and flushes their rules and sets. Its rules must have no
/// anonymous sets.
pub(crate) fn replace_tables(script: &str) -> Result<()> {
    let copied = copy(script, |staged| {
        let mut batch = Vec::new();
        // The table may not exist yet, so it is created before its rules are deleted. Deleting the table itself would
        // unregister its hooks.
        for table in &staged.tables {
            batch.extend([table.create(TABLES, 0), table.delete(RULES, &[TABLE])]);
        }
        batch.extend(staged.chains.iter().map(|chain| chain.create(CHAINS, 0)));
        for (set, id) in staged.sets.iter().zip(1u32..) {
            // The kernel refuses a request to create a set unless the request has an ID.
            let payload = [set.select(SETS.1), attribute(SET_ID, &id.to_be_bytes())].concat();
            batch.extend([
                request(SETS.0, NLM_F_CREATE, &payload),
                set.delete(ELEMENTS, &[TABLE, SET_NAME]),
            ]);
        }
        batch.extend(staged.elements.iter().map(|list| list.create(ELEMENTS, 0)));
        // Rules go last, since they refer to chains and sets. Without the flag, each rule would go to the beginning of
        // its chain, which would reverse their order.
        batch.extend(staged.rules.iter().map(|rule| rule.create(RULES, NLM_F_APPEND)));
        batch
    });
    // A failed copy has changed nothing, so `nft` can still load the script the slow way.
    if copied { Ok(()) } else { super::apply(script) }
}

/// Deletes the rules with these handles from a chain, and puts others at its beginning. The script declares the chain, and
/// has only those rules. Returns false, and changes nothing, if the caller has to use `nft` instead.
pub(crate) fn prepend_rules(script: &str, deleted: &[u64]) -> bool {
    copy(script, |staged| {
        let Some(first) = staged.rules.first() else { return Vec::new() };
        let delete = |handle: &u64| {
            let payload =
                [first.select(&[TABLE, RULE_CHAIN]), attribute(RULE_HANDLE, &handle.to_be_bytes())];
            request(RULES.0 + 2, 0, &payload.concat())
        };
        let inserted = staged.rules.iter().rev().map(|rule| rule.create(RULES, 0));
        deleted.iter().map(delete).chain(inserted).collect()
    })
}

/// Stages a script if the host is crowded, and sends the requests that `plan` makes of it. Returns whether it did.
fn copy(script: &str, plan: impl FnOnce(&Staged) -> Vec<Vec<u8>>) -> bool {
    let attempt = || -> Result<bool> {
        let host = Socket::new(NETLINK_NETFILTER).map_err(failed)?;
        if list(&host, TABLES, &nfnetlink::payload(0, &[]))?.len() <= TABLES_MAX {
            return Ok(false);
        }
        let requests = plan(&netns::run_in_empty(|| Staged::load(script))??);
        nfnetlink::transact(&host, &requests.concat()).map_err(failed)?;
        Ok(!requests.is_empty())
    };
    attempt().unwrap_or_else(|error| {
        tracing::info!(error = swarm_base::log::causes(&error), "can't copy staged rules");
        false
    })
}

impl Staged {
    fn load(script: &str) -> Result<Self> {
        super::apply(script)?;
        let socket = Socket::new(NETLINK_NETFILTER).map_err(failed)?;
        let all = |kind| list(&socket, kind, &nfnetlink::payload(0, &[]));
        let sets = all(SETS)?;
        let mut elements = Vec::new();
        for set in &sets {
            elements.extend(list(&socket, ELEMENTS, &set.select(&[TABLE, SET_NAME]))?);
        }
        // The kernel ends each list of elements with an empty one.
        elements.retain(|list| {
            value(attributes_of(&list.0), &[ELEMENT_LIST]).is_some_and(|list| !list.is_empty())
        });
        let rules = all(RULES)?.iter().map(Object::loadable_rule).collect();
        Ok(Self { tables: all(TABLES)?, chains: all(CHAINS)?, sets, elements, rules })
    }
}

impl Object {
    /// A payload with the object's family, and these of its attributes.
    fn select(&self, kinds: &[u16]) -> Vec<u8> {
        let copied = |kind: &u16| Some(attribute(*kind, value(attributes_of(&self.0), &[*kind])?));
        let family = self.0.first().copied().unwrap_or_default();
        nfnetlink::payload(family, &kinds.iter().filter_map(copied).collect::<Vec<_>>())
    }

    /// This rule in a form that the kernel accepts.
    fn loadable_rule(&self) -> Self {
        let list = value(attributes_of(&self.0), &[RULE_EXPRESSIONS]).unwrap_or_default();
        let list: Vec<_> = nfnetlink::values(list, EXPRESSION).map(loadable_expression).collect();
        let others: Vec<_> = RULES.1.iter().copied().filter(|it| *it != RULE_EXPRESSIONS).collect();
        Self([self.select(&others), nfnetlink::nested(RULE_EXPRESSIONS, &list)].concat())
    }

    fn create(&self, kind: Kind, flags: u16) -> Vec<u8> {
        request(kind.0, NLM_F_CREATE | flags, &self.select(kind.1))
    }

    /// A request that deletes all objects of a kind within this one.
    fn delete(&self, kind: Kind, names: &[u16]) -> Vec<u8> {
        request(kind.0 + 2, 0, &self.select(names))
    }
}

fn loadable_expression(expression: &[u8]) -> Vec<u8> {
    let field = |kind| Some(attribute(kind, value(expression, &[EXPRESSION_DATA, kind])?));
    let is_option = value(expression, &[EXPRESSION_NAME]) == Some(b"exthdr\0");
    match OPTION_WRITE.into_iter().map(field).collect::<Option<Vec<_>>>().filter(|_| is_option) {
        Some(data) => {
            let name = nfnetlink::text(EXPRESSION_NAME, "exthdr");
            nfnetlink::nested(EXPRESSION, &[name, nfnetlink::nested(EXPRESSION_DATA, &data)])
        }
        None => attribute(EXPRESSION, expression),
    }
}

fn list(socket: &Socket, kind: Kind, payload: &[u8]) -> Result<Vec<Object>> {
    let mut objects = Vec::new();
    let listed = nfnetlink::dump(socket, kind.0 + 1, payload, |object| {
        objects.push(Object(object.to_vec()));
        Ok(())
    });
    listed.map(|()| objects).map_err(failed)
}

fn failed(source: io::Error) -> Error {
    Error::Netlink { operation: "copy packet rules".to_owned(), source }
}
