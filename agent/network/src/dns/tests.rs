//! What is answered to whom, without any socket: `judge` is all that a packet meets. `serving` has real sockets,
//! `hostile` packets that nobody honest sends.

use std::net::IpAddr;

use hickory_proto::{
    op::{Edns, Message, OpCode, Query, ResponseCode},
    rr::{Name, RData, RecordType},
};

use super::{
    Directory, Member, Zone,
    answer::{Transport, Verdict, judge},
    directory::{Found, Servers, Subject},
};
use crate::teams::{GroupMember, Teams};

mod hostile;
mod serving;

fn ip(text: &str) -> IpAddr {
    text.parse().expect("an address")
}

fn member(owner: &str, address: &str, names: &[&str]) -> Member {
    Member {
        owner: owner.into(),
        addresses: vec![ip(address)],
        names: names.iter().map(|name| (*name).to_owned()).collect(),
        resolvers: Vec::new(),
        search: None,
        links: Vec::new(),
    }
}

fn zone(name: &str, gateway: &str) -> Zone {
    Zone { name: name.into(), gateways: vec![ip(gateway)], internal: false }
}

fn question(name: &str, kind: RecordType) -> Message {
    let mut message = Message::query();
    message.metadata.id = 4711;
    message.queries.push(Query::query(Name::from_ascii(name).expect("a name"), kind));
    message
}

/// What the client reads, which must be an answer to what it asked.
fn read(question: &Message, reply: &[u8]) -> Message {
    let reply = Message::from_vec(reply).expect("an answer that can be read");
    assert_eq!((reply.id, &reply.queries), (question.id, &question.queries));
    reply
}

fn asked(directory: &Directory, source: &str, question: &Message) -> Message {
    match judge(directory, ip(source), &question.to_vec().unwrap(), Transport::Udp) {
        Verdict::Reply(reply) => read(question, &reply),
        other => panic!("no answer to {source}: {other:?}"),
    }
}

/// Code and data of the answer, sorted, for they come in turn.
fn answer(directory: &Directory, source: &str, name: &str, kind: RecordType) -> String {
    let reply = asked(directory, source, &question(name, kind));
    let mut data: Vec<String> = reply.answers.iter().map(|record| record.data.to_string()).collect();
    assert!(reply.answers.iter().all(|record| record.ttl == 5 && record.name == reply.queries[0].name));
    data.sort();
    data.insert(0, reply.response_code.to_string());
    data.join(" ")
}

/// Two networks; `web` is on both, `db` on the second, which is internal. A service is on the first.
fn town() -> Directory {
    let directory = Directory::default();
    // In an order that no caller would choose.
    directory.join("b", member("w", "10.2.0.2", &["web"]));
    directory.join("a", member("w", "10.1.0.2", &["web", "0123456789ab", "Www"]));
    directory.join("a", member("x", "10.1.0.3", &["other", "www"]));
    directory.join("b", member("d", "10.2.0.3", &["db"]));
    directory.set_network("a", zone("front", "10.1.0.1"));
    directory.set_network("b", Zone { internal: true, ..zone("back", "10.2.0.1") });
    let tasks = vec![ip("10.1.0.10"), ip("10.1.0.11"), ip("fd00::a")];
    let names = vec![
        ("api".to_owned(), vec![ip("10.1.0.9")]),
        ("tasks.api".to_owned(), tasks.clone()),
        ("1.api".to_owned(), vec![tasks[0]]),
        ("idle".to_owned(), Vec::new()),
    ];
    directory.set_names("a", "s", names);
    directory
}

#[test]
fn containers_find_each_other_on_the_networks_they_share() {
    let town = town();
    let a = |source, name| answer(&town, source, name, RecordType::A);
    assert_eq!(a("10.1.0.3", "web."), "No Error 10.1.0.2");
    assert_eq!(a("10.1.0.3", "0123456789AB."), "No Error 10.1.0.2");
    assert_eq!(a("10.1.0.3", "wWw."), "No Error 10.1.0.2 10.1.0.3", "an alias that two share");
    assert_eq!(a("10.2.0.3", "web."), "No Error 10.2.0.2", "the address on the network of who asks");
    assert_eq!(a("10.2.0.3", "web.back."), "No Error 10.2.0.2");
    assert_eq!(a("10.2.0.3", "other."), "Non-Existent Domain", "of a network that db is not on");
    assert_eq!(a("10.2.0.2", "other."), "No Error 10.1.0.3", "web is on both");
    assert_eq!(a("10.1.0.2", "db."), "No Error 10.2.0.3", "whichever address it asks from");
    assert_eq!(a("10.1.0.1", "web."), "No Error 10.1.0.2", "the host, on the network whose gateway it asks");
}

#[test]
fn a_link_is_a_name_for_one_container_alone() {
    let town = town();
    let links = vec![("Web".to_owned(), "backend".to_owned())];
    town.join("a", Member { links, ..member("y", "10.1.0.4", &["y"]) });
    assert_eq!(answer(&town, "10.1.0.4", "backend.", RecordType::A), "No Error 10.1.0.2");
    assert!(matches!(verdict(&town, "10.1.0.3", "backend."), Verdict::Forward(_)));
}

#[test]
fn services_have_names_for_all_their_tasks_and_each() {
    let town = town();
    let ask = |name, kind| answer(&town, "10.1.0.3", name, kind);
    assert_eq!(ask("api.", RecordType::A), "No Error 10.1.0.9");
    assert_eq!(ask("tasks.api.", RecordType::A), "No Error 10.1.0.10 10.1.0.11");
    assert_eq!(ask("tasks.api.", RecordType::AAAA), "No Error fd00::a");
    assert_eq!(ask("1.api.front.", RecordType::A), "No Error 10.1.0.10");
    assert_eq!(ask("web.", RecordType::AAAA), "No Error", "there, without an address of this family");
    assert_eq!(ask("web.", RecordType::MX), "No Error");
    assert_eq!(ask("idle.", RecordType::A), "No Error", "a name without tasks is asked of nobody else");
}

#[test]
fn addresses_have_names() {
    let town = town();
    let name = |address: &str| {
        let name = Name::from(ip(address)).to_ascii();
        answer(&town, "10.1.0.3", &name, RecordType::PTR)
    };
    assert_eq!(name("10.1.0.2"), "No Error web.front.");
    assert_eq!(name("10.1.0.10"), "No Error 1.api.front.", "the name that says most");
    assert_eq!(name("10.1.0.9"), "No Error api.front.");
}

#[test]
fn several_addresses_come_in_turn() {
    let town = town();
    let question = question("tasks.api.", RecordType::A);
    let first = || match &asked(&town, "10.1.0.3", &question).answers[0].data {
        RData::A(address) => address.0,
        other => panic!("{other}"),
    };
    let firsts: std::collections::BTreeSet<_> = (0..64).map(|_| first()).collect();
    assert_eq!(firsts.len(), 2);
}

#[test]
fn who_leaves_is_forgotten_and_its_address_belongs_to_the_next() {
    let town = town();
    // The next container has the address before the last one is taken off.
    town.join("a", member("y", "10.1.0.3", &["new"]));
    town.leave("a", "x");
    assert_eq!(answer(&town, "10.1.0.3", "new.", RecordType::A), "No Error 10.1.0.3");
    assert_eq!(answer(&town, "10.1.0.3", "www.", RecordType::A), "No Error 10.1.0.2");
    town.set_names("a", "s", vec![("api".into(), vec![ip("10.1.0.8")])]);
    assert_eq!(answer(&town, "10.1.0.3", "api.", RecordType::A), "No Error 10.1.0.8");
    assert!(matches!(verdict(&town, "10.1.0.3", "tasks.api."), Verdict::Forward(_)));
    town.remove_network("a");
    assert_eq!(verdict(&town, "10.1.0.3", "new."), Verdict::Silence);
    assert_eq!(answer(&town, "10.2.0.2", "db.", RecordType::A), "No Error 10.2.0.3");
}

fn verdict(directory: &Directory, source: &str, name: &str) -> Verdict {
    let question = question(name, RecordType::A).to_vec().unwrap();
    judge(directory, ip(source), &question, Transport::Udp)
}

#[test]
fn only_who_has_a_network_to_the_world_asks_the_world() {
    let town = town();
    let servers = |source| match verdict(&town, source, "example.org.") {
        Verdict::Forward(asked) => Some(asked.servers),
        Verdict::Reply(_) => None,
        Verdict::Silence => panic!("silence for {source}"),
    };
    assert_eq!(servers("10.1.0.3"), Some(Servers::Host));
    assert_eq!(servers("10.2.0.2"), Some(Servers::Host), "web is on a network that is not internal, too");
    assert_eq!(servers("10.2.0.3"), None);
    let own = Member { resolvers: vec![ip("9.9.9.9")], ..member("x", "10.1.0.3", &[]) };
    town.join("a", own);
    assert_eq!(servers("10.1.0.3"), Some(Servers::These([ip("9.9.9.9")].into())));
    assert_eq!(verdict(&town, "192.0.2.1", "web."), Verdict::Silence, "a stranger");
}

#[test]
fn an_answer_has_the_size_that_the_client_takes() {
    let town = town();
    let many: Vec<IpAddr> = (0..=255).map(|last| IpAddr::from([10, 1, 1, last])).collect();
    town.set_names("a", "m", vec![("many".into(), many)]);
    let mut question = question("many.", RecordType::A);
    let reply = asked(&town, "10.1.0.3", &question);
    assert!(reply.truncation && reply.answers.len() > 25, "{}", reply.answers.len());
    let mut edns = Edns::new();
    edns.set_max_payload(1232);
    question.edns = Some(edns.clone());
    let reply = asked(&town, "10.1.0.3", &question);
    assert!(reply.truncation && reply.edns.is_some() && reply.answers.len() > 70, "{}", reply.answers.len());
    let packet = question.to_vec().unwrap();
    let Verdict::Reply(reply) = judge(&town, ip("10.1.0.3"), &packet, Transport::Tcp) else { panic!() };
    let reply = read(&question, &reply);
    assert_eq!((reply.truncation, reply.answers.len()), (false, 256));
    edns.set_version(1);
    question.edns = Some(edns);
    // BADVERS, whose number is that of BADSIG as well.
    assert_eq!(u16::from(asked(&town, "10.1.0.3", &question).response_code), 16);
}

#[test]
fn what_is_no_question_is_refused_in_the_words_of_the_protocol() {
    let town = town();
    let code =
        |message: &Message| match judge(&town, ip("10.1.0.3"), &message.to_vec().unwrap(), Transport::Udp) {
            Verdict::Reply(reply) => Some(Message::from_vec(&reply).unwrap().response_code),
            _ => None,
        };
    let mut message = question("web.", RecordType::A);
    message.queries.push(message.queries[0].clone());
    assert_eq!(code(&message), Some(ResponseCode::FormErr));
    message.queries.clear();
    assert_eq!(code(&message), Some(ResponseCode::FormErr));
    message.metadata.op_code = OpCode::Notify;
    assert_eq!(code(&message), Some(ResponseCode::NotImp));
    assert_eq!(code(&question("web.", RecordType::A).into_response()), None, "answers are not answered");
}

#[test]
fn a_team_neither_resolves_others_nor_has_the_host_ask_them() {
    let directory = Directory::default();
    directory.set_network("i", zone("ingress", "10.1.0.1"));
    directory.join("i", member("d", "10.1.0.3", &["db"]));
    directory.join("other", member("o", "10.2.0.3", &["dns"]));
    let resolvers = ["10.1.0.3", "::ffff:10.2.0.3", "192.0.2.1"].map(ip).into();
    directory.join("i", Member { resolvers, ..member("t", "10.1.0.2", &["db"]) });
    let blog = GroupMember { name: "blog".into(), is_team: true, ..GroupMember::default() };
    let services = [("s".to_owned(), blog)].into();
    let local_tasks = [(ip("10.1.0.2"), "s".to_owned())].into();
    directory.set_teams(Teams { network: "i".into(), services, local_tasks, ..Teams::default() }.into());
    for own in ["10.1.0.2", "10.1.0.3"] {
        assert_eq!(directory.find(ip(own), Subject::Name("db")), Found::Addresses(vec![ip(own)]));
    }
    let reverse = directory.find(ip("10.1.0.2"), Subject::Address(ip("10.1.0.3")));
    assert_eq!(reverse, Found::Elsewhere(Servers::These([ip("192.0.2.1")].into())));
}
