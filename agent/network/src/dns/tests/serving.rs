//! Real sockets, on loopback addresses: everybody there has the address that the test gives them. Needs root, for port
//! 53. Each test has a range of its own.

use std::{
    io::{Read, Write},
    net::{SocketAddr, TcpStream, UdpSocket},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use hickory_proto::{op::MessageType, rr::Record};

use super::*;
use crate::dns::{DnsConfig, DnsServer, serve};

/// A server that knows every name, by UDP and by TCP, and counts who asked.
struct World {
    asked: Arc<AtomicUsize>,
}

impl World {
    /// Listens on port 53 of the address; by UDP it says that the answer is too long for names that begin with `long`.
    fn start(address: &str) -> Self {
        let asked = Arc::new(AtomicUsize::new(0));
        let at = SocketAddr::new(ip(address), 53);
        let udp = UdpSocket::bind(at).expect("port 53, as root");
        let count = Arc::clone(&asked);
        std::thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok((length, client)) = udp.recv_from(&mut buffer) {
                count.fetch_add(1, Ordering::SeqCst);
                udp.send_to(&say(&buffer[..length], false), client).unwrap();
            }
        });
        let tcp = std::net::TcpListener::bind(at).unwrap();
        let count = Arc::clone(&asked);
        std::thread::spawn(move || {
            for mut stream in tcp.incoming().flatten() {
                count.fetch_add(1, Ordering::SeqCst);
                let question = receive(&mut stream);
                send(&mut stream, &say(&question, true));
            }
        });
        Self { asked }
    }

    fn asked(&self) -> usize {
        self.asked.load(Ordering::SeqCst)
    }
}

fn say(question: &[u8], is_tcp: bool) -> Vec<u8> {
    let mut message = Message::from_vec(question).expect("a question");
    message.metadata.message_type = MessageType::Response;
    let name = message.queries[0].name.clone();
    if name.to_ascii().contains("nowhere") {
        message.metadata.response_code = ResponseCode::NXDomain;
        return message.to_vec().unwrap();
    }
    message.metadata.truncation = !is_tcp && name.to_ascii().starts_with("long");
    let data = RData::A(hickory_proto::rr::rdata::A([192, 0, 2, 7].into()));
    message.answers.push(Record::from_rdata(name, 300, data));
    message.to_vec().unwrap()
}

fn receive(stream: &mut TcpStream) -> Vec<u8> {
    let mut length = [0; 2];
    stream.read_exact(&mut length).expect("a message");
    let mut message = vec![0; usize::from(u16::from_be_bytes(length))];
    stream.read_exact(&mut message).unwrap();
    message
}

fn send(stream: &mut TcpStream, message: &[u8]) {
    let length = u16::try_from(message.len()).unwrap().to_be_bytes();
    stream.write_all(&[&length, message].concat()).unwrap();
}

/// Asks from an address once the server has its socket. `None` if it does not answer.
fn dig(from: &str, server: &str, question: &Message) -> Option<Message> {
    let socket = UdpSocket::bind((ip(from), 0)).unwrap();
    socket.connect((ip(server), 53)).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(120))).unwrap();
    let mut buffer = [0; 4096];
    for _ in 0..6000 {
        match socket.send(&question.to_vec().unwrap()).and_then(|_| socket.recv(&mut buffer)) {
            Err(error) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
                std::thread::sleep(Duration::from_millis(20));
            }
            length => return Some(read(question, &buffer[..length.ok()?])),
        }
    }
    None
}

/// A server for one network `127.78.<range>.0/24` with the container `.2`, whose host asks the given server.
fn start(range: u8, internal: bool, resolver: &str) -> (Directory, DnsServer, tempfile::NamedTempFile) {
    let resolv_conf = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(resolv_conf.path(), format!("nameserver {resolver}\n")).unwrap();
    let directory = Directory::default();
    let config = DnsConfig { resolv_conf: resolv_conf.path().into(), keeper: None };
    let server = serve(directory.clone(), config).unwrap();
    directory.set_network("n", Zone { internal, ..zone("net", &format!("127.78.{range}.1")) });
    directory.join("n", member("c", &format!("127.78.{range}.2"), &["web"]));
    (directory, server, resolv_conf)
}

#[test]
fn sockets_come_and_go_with_networks() {
    let (directory, server, _file) = start(1, false, "127.78.1.53");
    let web = question("web.", RecordType::A);
    let ask = |gateway| dig("127.78.1.2", gateway, &web).map(|reply| reply.answers.len());
    assert_eq!(ask("127.78.1.1"), Some(1));
    directory.set_network("n", zone("net", "127.78.1.9"));
    assert_eq!(ask("127.78.1.9"), Some(1));
    let bind = |address: &str| UdpSocket::bind((ip(address), 53)).is_ok();
    assert!(bind("127.78.1.1") && !bind("127.78.1.9"));
    drop(server);
    assert!(bind("127.78.1.9"), "a server that was dropped has no sockets");
}

#[test]
fn the_world_is_asked_for_what_is_not_ours() {
    let world = World::start("127.78.2.53");
    let (directory, _server, _file) = start(2, false, "127.78.2.53");
    let ask = |name| dig("127.78.2.2", "127.78.2.1", &question(name, RecordType::A)).unwrap();
    assert_eq!(ask("web.").answers[0].data.to_string(), "127.78.2.2");
    assert_eq!(world.asked(), 0);
    assert_eq!(ask("example.org.").answers[0].data.to_string(), "192.0.2.7");
    assert_eq!(world.asked(), 1);
    // Too long for UDP: the client comes by TCP, and so do we.
    let long = question("long.example.org.", RecordType::A);
    assert!(dig("127.78.2.2", "127.78.2.1", &long).unwrap().truncation);
    // Unless it has more room than the server would use.
    let mut roomy = long.clone();
    roomy.edns.insert(Edns::new()).set_max_payload(4096);
    let reply = dig("127.78.2.2", "127.78.2.1", &roomy).unwrap();
    assert_eq!((reply.truncation, reply.answers.len()), (false, 1));
    // Which the kernel calls from.
    directory.join("n", member("l", "127.0.0.1", &[]));
    let mut stream = TcpStream::connect("127.78.2.1:53").unwrap();
    for _ in 0..2 {
        send(&mut stream, &long.to_vec().unwrap());
        let reply = read(&long, &receive(&mut stream));
        assert_eq!((reply.truncation, reply.answers.len()), (false, 1));
    }
}

#[test]
fn nothing_leaves_an_internal_network() {
    let world = World::start("127.78.3.53");
    let (_directory, _server, _file) = start(3, true, "127.78.3.53");
    for (name, kind) in [
        ("example.org.", RecordType::A),
        ("secret.example.org.", RecordType::TXT),
        ("web.", RecordType::MX),
        ("1.2.0.192.in-addr.arpa.", RecordType::PTR),
        ("web.example.org.", RecordType::AAAA),
    ] {
        let reply = dig("127.78.3.2", "127.78.3.1", &question(name, kind)).expect("an answer");
        assert!(reply.answers.is_empty(), "{name}");
    }
    // Nor by taking the address of the gateway.
    assert!(dig("127.78.3.1", "127.78.3.1", &question("a.", RecordType::A)).unwrap().answers.is_empty());
    assert_eq!(world.asked(), 0);
}

#[test]
fn a_name_of_one_word_is_looked_for_in_the_domains_of_who_asks() {
    let _world = World::start("127.78.30.53");
    let (directory, _server, file) = start(30, false, "127.78.30.53");
    std::fs::write(file.path(), "nameserver 127.78.30.53\nsearch nowhere.test corp.test\n").unwrap();
    let ask = |name, from| {
        let reply = dig(from, "127.78.30.1", &question(name, RecordType::A)).expect("an answer");
        reply.answers.iter().map(|record| format!("{} {}", record.name, record.data)).collect::<Vec<_>>()
    };
    assert_eq!(ask("nas.", "127.78.30.2"), ["nas. nas.corp.test.", "nas.corp.test. 192.0.2.7"]);
    assert_eq!(ask("web.", "127.78.30.2"), ["web. 127.78.30.2"], "a container's name is never another's");
    assert_eq!(ask("a.b.", "127.78.30.2"), ["a.b. 192.0.2.7"], "as it is");
    let own = Member { search: Some(vec!["own.test".into()]), ..member("d", "127.78.30.3", &[]) };
    directory.join("n", own);
    assert_eq!(ask("nas.", "127.78.30.3")[0], "nas. nas.own.test.");
    directory.join("n", Member { search: Some(Vec::new()), ..member("e", "127.78.30.4", &[]) });
    assert_eq!(ask("nas.", "127.78.30.4"), ["nas. 192.0.2.7"]);
}
