//! Names of one word that no container has, looked for in the domains of who asks. Clients are told to ask for a name as it is
//! first (`ndots:0`), so that a container's is never taken for another one; musl then never tries the domains. The answer leads from the
//! name that was asked for to the one that was found, as an alias.

use hickory_proto::{
    op::{Message, Query, ResponseCode},
    rr::{Name, RData, Record, RecordType, rdata::CNAME},
};

use super::{
    TTL,
    answer::{Forwarded, encode},
};

/// Whether a question is for the address of a name of one word.
pub(super) fn is_for(query: &Query) -> bool {
    query.name.iter().len() == 1 && matches!(query.query_type, RecordType::A | RecordType::AAAA)
}

/// The same question in a domain; `None` when that makes no name.
pub(super) fn question(asked: &Forwarded, domain: &str) -> Option<(Vec<u8>, Forwarded)> {
    let mut domain = Name::from_ascii(domain).ok()?;
    domain.set_fqdn(true);
    let mut name = asked.query.name.clone();
    name.set_fqdn(false);
    let name = name.append_domain(&domain).ok().filter(|name| name.iter().len() > 1)?;
    let mut message = Message::query();
    message.metadata.id = asked.id;
    message.metadata.recursion_desired = true;
    message.queries.push(Query::query(name, asked.query.query_type));
    let within = Forwarded { query: message.queries.first()?.clone(), ..asked.clone() };
    Some((message.to_vec().ok()?, within))
}

/// What the client is told of an answer in a domain; `None` when the name is not there.
pub(super) fn answer(asked: &Forwarded, within: &Forwarded, answer: &[u8]) -> Option<Vec<u8>> {
    let mut message = Message::from_vec(answer).ok()?;
    if message.metadata.response_code != ResponseCode::NoError {
        return None;
    }
    let alias = RData::CNAME(CNAME(within.query.name.clone()));
    message.answers.insert(0, Record::from_rdata(asked.query.name.clone(), TTL, alias));
    message.queries = vec![asked.query.clone()];
    encode(&message, asked.room)
}
