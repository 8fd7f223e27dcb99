//! `--publish` of services, in both of Docker's notations.

use std::net::IpAddr;

use proto::v1::{Protocol, PublishedPort, published_port::Mode};

const EXPECTED: &str = "expected PUBLISHED:TARGET[/udp|/sctp] with an optional ADDRESS: before it, or published=PORT,target=PORT[,address=ADDRESS][,protocol=tcp|udp|sctp][,mode=host|ingress]";

/// Reads `8080:80`, `127.0.0.1:8080:80`, `8000-8010:80-90/udp`, `80` (the same port on both sides), or
/// `published=8080,target=80,protocol=tcp,mode=host`.
///
/// # Errors
/// With the notation that is expected.
pub(super) fn read(text: &str) -> Result<PublishedPort, String> {
    if text.contains('=') { long(text) } else { short(text) }
}

fn short(text: &str) -> Result<PublishedPort, String> {
    let (numbers, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    let (rest, target) = numbers.rsplit_once(':').unwrap_or((numbers, numbers));
    let (host, published) = rest.rsplit_once(':').unwrap_or(("", rest));
    Ok(PublishedPort { address: address(host)?, ..port(published, target, protocol, Mode::Mesh)? })
}

fn long(text: &str) -> Result<PublishedPort, String> {
    let mut published = "";
    let mut target = "";
    let mut protocol = "tcp";
    let mut mode = Mode::Mesh;
    let mut host = "";
    for field in text.split(',') {
        match field.split_once('=') {
            Some(("published", value)) => published = value,
            Some(("target", value)) => target = value,
            Some(("address", value)) => host = value,
            Some(("protocol", value)) => protocol = value,
            Some(("mode", "host")) => mode = Mode::Host,
            Some(("mode", "ingress")) => mode = Mode::Mesh,
            Some(("mode", other)) => return Err(format!("mode {other:?} is neither host nor ingress")),
            _ => return Err(format!("unknown field {field:?}; {EXPECTED}")),
        }
    }
    if target.is_empty() {
        return Err(format!("{text:?} names no target; {EXPECTED}"));
    }
    let published = if published.is_empty() { target } else { published };
    Ok(PublishedPort { address: address(host)?, ..port(published, target, protocol, mode)? })
}

/// An address of the nodes in its usual form; empty stands for all.
fn address(text: &str) -> Result<String, String> {
    if text.is_empty() {
        return Ok(String::new());
    }
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    let address: IpAddr = bare.parse().map_err(|_| format!("{text:?} is not an IP address; {EXPECTED}"))?;
    Ok(address.to_string())
}

fn port(published: &str, target: &str, protocol: &str, mode: Mode) -> Result<PublishedPort, String> {
    let protocol = Protocol::from(protocol.parse::<container_spec::port::Protocol>()?);
    let (published, count) = range(published)?;
    let (target, targets) = range(target)?;
    if count != targets {
        return Err(format!("{count} published ports cannot be mapped to {targets}"));
    }
    Ok(PublishedPort {
        protocol: protocol.into(),
        published,
        target,
        count: if count == 1 { 0 } else { count },
        mode: mode.into(),
        ..PublishedPort::default()
    })
}

/// What `--publish-rm` names: `8080`, `80/udp`, `8080:80` or `127.0.0.1:8080:80`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Removal {
    /// Empty: on any address.
    address: String,
    published: u32,
    /// `None` when one number says it all.
    target: Option<u32>,
    protocol: Option<Protocol>,
}

/// Reads which port is to be closed.
///
/// # Errors
/// With the notation that is expected.
pub(super) fn removal(text: &str) -> Result<Removal, String> {
    let port = read(text)?;
    let is_whole = text.contains([':', '=']);
    Ok(Removal {
        published: port.published,
        target: is_whole.then_some(port.target),
        protocol: text.contains(['/', '=']).then(|| port.protocol()),
        address: port.address,
    })
}

/// Takes ports away, then publishes others. One number means the published port that is called so, and if there is none
/// the port of the tasks, as with Docker. What is published anew under a number that the service has, changes that.
pub(super) fn change(ports: &mut Vec<PublishedPort>, removed: &[Removal], added: &[PublishedPort]) {
    for Removal { address, published, target, protocol } in removed {
        let of_protocol = |port: &PublishedPort| protocol.is_none_or(|wanted| wanted == port.protocol());
        let is_published = |port: &PublishedPort| {
            of_protocol(port)
                && port.published == *published
                && (address.is_empty() || port.address == *address)
        };
        let by_target = target.is_none() && !ports.iter().any(is_published);
        ports.retain(|port| match target {
            _ if by_target => !(of_protocol(port) && port.target == *published),
            Some(target) => !(is_published(port) && port.target == *target),
            None => !is_published(port),
        });
    }
    let place = |port: &PublishedPort| (port.published, port.count.max(1), port.protocol());
    ports.retain(|port| !added.iter().any(|new| place(new) == place(port)));
    ports.extend(added.iter().cloned());
}

/// The first port and how many there are.
fn range(text: &str) -> Result<(u32, u32), String> {
    let range = container_spec::port::range(text).map_err(|rule| format!("{rule}; {EXPECTED}"))?;
    Ok((u32::from(*range.start()), u32::from(range.end() - range.start()) + 1))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_read_in_both_notations() {
        let read = |text: &str| {
            let port = super::read(text).expect(text);
            (port.published, port.target, port.count, port.protocol(), port.mode())
        };
        assert_eq!(read("8080:80"), (8080, 80, 0, Protocol::Tcp, Mode::Mesh));
        assert_eq!(read("53:5353/udp"), (53, 5353, 0, Protocol::Udp, Mode::Mesh));
        assert_eq!(read("80"), (80, 80, 0, Protocol::Tcp, Mode::Mesh));
        assert_eq!(read("8000-8010:80-90/sctp"), (8000, 80, 11, Protocol::Sctp, Mode::Mesh));
        assert_eq!(read("published=8080,target=80"), (8080, 80, 0, Protocol::Tcp, Mode::Mesh));
        assert_eq!(read("mode=host,target=53,protocol=udp"), (53, 53, 0, Protocol::Udp, Mode::Host));
        assert_eq!(read("published=8080,target=80,mode=ingress").4, Mode::Mesh);
        assert_eq!(read("127.0.0.1:8080:80"), (8080, 80, 0, Protocol::Tcp, Mode::Mesh));
        for (text, address) in
            [("127.0.0.1:1:2", "127.0.0.1"), ("[::1]:1:2/udp", "::1"), ("target=2,address=::1", "::1")]
        {
            assert_eq!(super::read(text).expect(text).address, address);
        }
    }

    #[test]
    fn a_port_is_taken_away_by_its_published_side_or_by_that_of_the_tasks() {
        let left = |removed: &[&str], added: &[&str]| {
            let all = |texts: &[&str]| texts.iter().map(|text| read(text).expect(text)).collect::<Vec<_>>();
            let mut ports = all(&["8080:80", "80:8080", "53:53/udp", "54:53/tcp"]);
            let removed: Vec<_> = removed.iter().map(|text| removal(text).expect(text)).collect();
            change(&mut ports, &removed, &all(added));
            ports
                .iter()
                .map(|port| format!("{}:{}", port.published, port.target))
                .collect::<Vec<_>>()
                .join(" ")
        };
        assert_eq!(left(&["8080"], &[]), "80:8080 53:53 54:53", "its published side comes first");
        assert_eq!(left(&["8080", "8080"], &[]), "53:53 54:53", "then that of the tasks");
        assert_eq!(left(&["53/tcp"], &[]), "8080:80 80:8080 53:53");
        assert_eq!(left(&["80:8080", "80:1"], &[]), "8080:80 53:53 54:53");
        assert_eq!(left(&[], &["8080:81", "9000:80"]), "80:8080 53:53 54:53 8080:81 9000:80");
        assert!(removal("web").is_err());
    }

    #[test]
    fn what_is_no_port_is_refused_with_the_notation() {
        for text in [
            "0:80",
            "80:0",
            "65536:1",
            "a:1",
            "",
            ":",
            "80/icmp",
            "1:2:3",
            "9-8",
            "1-3:1-2",
            "published=80",
            "target=80,mode=mesh",
            "target=80,colour=red",
            "localhost:80:80",
        ] {
            assert!(read(text).is_err(), "{text}");
        }
    }
}
