//! Packets that nobody honest sends. Whatever comes, `judge` returns; what it sends is an answer that can be read, to a
//! member, never larger than the client takes.

use proptest::{collection::vec, prelude::*};

use super::*;
use crate::dns::plain;

/// Bytes of a message's header.
const HEADER: usize = 12;

/// The short way to an answer leads to the same one. Of several addresses each time another one is the first.
fn compare(directory: &Directory, source: IpAddr, packet: &[u8]) -> bool {
    let mut short = Vec::new();
    if plain::answer(directory, source, packet, &mut short).is_none() {
        return false;
    }
    let Verdict::Reply(long) = judge(directory, source, packet, Transport::Udp) else {
        panic!("only the short way has an answer to {packet:?}");
    };
    assert_eq!((short.len(), &short[..HEADER]), (long.len(), &long[..HEADER]));
    let [short, long] = [short, long].map(|reply| {
        let mut message = Message::from_vec(&reply).expect("an answer that can be read");
        message.answers.sort_by_key(|record| record.data.to_string());
        message
    });
    assert_eq!(short, long);
    true
}

/// Holds for every packet from anybody.
fn check(directory: &Directory, packet: &[u8]) {
    assert_eq!(judge(directory, ip("192.0.2.1"), packet, Transport::Udp), Verdict::Silence);
    assert!(!compare(directory, ip("192.0.2.1"), packet));
    compare(directory, ip("10.1.0.3"), packet);
    for transport in [Transport::Udp, Transport::Tcp] {
        match judge(directory, ip("10.2.0.3"), packet, transport) {
            Verdict::Silence => {}
            Verdict::Reply(reply) => {
                let reply = Message::from_vec(&reply).expect("an answer that can be read");
                assert_eq!(reply.id.to_be_bytes(), packet[..2]);
            }
            Verdict::Forward(asked) => panic!("leaves an internal network: {asked:?}"),
        }
        if let Verdict::Reply(reply) = judge(directory, ip("10.1.0.3"), packet, transport) {
            assert!(transport == Transport::Tcp || reply.len() <= 4096);
        }
    }
}

fn honest() -> Vec<Vec<u8>> {
    let mut with_edns = question("tasks.api.front.", RecordType::AAAA);
    with_edns.edns = Some(Edns::new());
    let reverse = Name::from(ip("fd00::a")).to_ascii();
    [question("web.", RecordType::A), question(&reverse, RecordType::PTR), with_edns]
        .iter()
        .map(|message| message.to_vec().unwrap())
        .collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn noise_is_survived(packet in vec(any::<u8>(), 0..600)) {
        check(&town(), &packet);
    }

    /// Noise after a header that looks right gets further.
    #[test]
    fn noise_with_a_header_is_survived(mut packet in vec(any::<u8>(), 12..600), additional in 0..4_u8) {
        packet[2..12].copy_from_slice(&[1, 0, 0, 1, 0, 0, 0, 0, 0, additional]);
        check(&town(), &packet);
    }

    #[test]
    fn names_of_any_bytes_are_survived(labels in vec(vec(any::<u8>(), 1..64), 0..5)) {
        let mut packet = vec![0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        for label in &labels {
            packet.push(u8::try_from(label.len()).unwrap());
            packet.extend(label);
        }
        packet.extend([0, 0, 1, 0, 1]);
        check(&town(), &packet);
    }
}

#[test]
fn every_honest_packet_with_one_byte_changed_or_cut_off_is_survived() {
    let town = town();
    for packet in honest() {
        for place in 0..packet.len() {
            check(&town, &packet[..place]);
            for value in 0..=255 {
                let mut changed = packet.clone();
                changed[place] = value;
                check(&town, &changed);
            }
        }
    }
}

#[test]
fn the_short_way_is_taken_where_it_should_be() {
    let town = town();
    let mut question = question("Tasks.api.", RecordType::A);
    for edns in [None, Some(Edns::new())] {
        question.edns = edns;
        assert!(compare(&town, ip("10.1.0.3"), &question.to_vec().unwrap()));
    }
    for (name, kind) in [("web.", RecordType::AAAA), ("idle.", RecordType::A), ("web.front.", RecordType::A)]
    {
        assert!(compare(&town, ip("10.1.0.3"), &super::question(name, kind).to_vec().unwrap()), "{name}");
    }
}

#[test]
fn a_name_that_points_to_itself_ends() {
    let town = town();
    for pointer in 0..64 {
        let mut packet = vec![0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
        packet.extend([1, b'a', 0xc0, pointer, 0, 1, 0, 1]);
        check(&town, &packet);
    }
}
