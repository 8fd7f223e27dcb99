//! Docker's notation of ports: `--publish` and `--expose`.

use std::ops::RangeInclusive;
use std::str::FromStr;

use super::{PortMapping, Protocol};
use crate::ParseError;

impl FromStr for Protocol {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        match text {
            "tcp" => Ok(Self::Tcp),
            "udp" => Ok(Self::Udp),
            "sctp" => Ok(Self::Sctp),
            other => Err(format!("unknown protocol {other:?}; use tcp, udp or sctp").into()),
        }
    }
}

impl FromStr for PortMapping {
    type Err = ParseError;

    /// Reads `TARGET`, `PUBLISHED:TARGET` or `ADDRESS:PUBLISHED:TARGET`, with `/tcp`, `/udp` or `/sctp`; ports may be
    /// ranges. Without a published port, free ones are chosen.
    fn from_str(text: &str) -> Result<Self, ParseError> {
        let (numbers, protocol) = match text.rsplit_once('/') {
            None => (text, "tcp"),
            Some(both) => both,
        };
        let protocol = protocol.parse()?;
        let (rest, target) = numbers.rsplit_once(':').unwrap_or(("", numbers));
        let (address, published) = match rest.strip_prefix('[').and_then(|rest| rest.split_once(']')) {
            Some((address, published)) => {
                let published = published.strip_prefix(':');
                (
                    address,
                    published.ok_or_else(|| format!("expected [ADDRESS]:PUBLISHED:TARGET, not {text:?}"))?,
                )
            }
            None => rest.rsplit_once(':').unwrap_or(("", rest)),
        };
        let address =
            match address {
                "" => None,
                text => Some(text.parse().map_err(|_| {
                    format!("{text:?} is not an IP address; write an IPv6 address in brackets")
                })?),
            };
        let range =
            |text| range(text).map_err(|rule| format!("{rule}; expected [[ADDRESS:]PUBLISHED:]TARGET[/udp]"));
        let targets = range(target)?;
        let first = match published {
            "" => 0,
            published => {
                let published = range(published)?;
                if published.len() != targets.len() {
                    let here = published.len();
                    let there = targets.len();
                    return Err(
                        format!("{text:?} has {here} ports on one side and {there} on the other").into()
                    );
                }
                *published.start()
            }
        };
        let count = u16::try_from(targets.len()).unwrap_or(1);
        Ok(Self { address, count, ..Self::new(protocol, first, *targets.start()) })
    }
}

/// Reads one port of a container: `80`, `80/tcp` or `53/udp`.
pub fn exposed(text: &str) -> Result<(u16, Protocol), ParseError> {
    let (port, protocol) = text.split_once('/').unwrap_or((text, "tcp"));
    Ok((number(port)?, protocol.parse()?))
}

/// Reads `80` or `8000-8010`.
pub fn range(text: &str) -> Result<RangeInclusive<u16>, ParseError> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let range = number(first)?..=number(last)?;
    if range.is_empty() {
        Err(format!("the port range {text:?} ends before it begins").into())
    } else {
        Ok(range)
    }
}

fn number(text: &str) -> Result<u16, ParseError> {
    text.parse()
        .ok()
        .filter(|port| *port > 0)
        .ok_or_else(|| format!("{text:?} is not a port from 1 to 65535").into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_written_as_in_docker() {
        let port = |text: &str| {
            let port = text.parse::<PortMapping>().expect("it is well formed");
            (
                port.address.map(|address| address.to_string()).unwrap_or_default(),
                port.published,
                port.target,
                port.count,
            )
        };
        assert_eq!(port("8080:80"), (String::new(), 8080, 80, 1));
        assert_eq!(port("127.0.0.1:8080:80/udp"), ("127.0.0.1".into(), 8080, 80, 1));
        assert_eq!(port("[::1]:8080-8081:80-81"), ("::1".into(), 8080, 80, 2));
        assert_eq!(port("20000-29999:20000-29999"), (String::new(), 20_000, 20_000, 10_000));
        assert_eq!(port("80-81"), (String::new(), 0, 80, 2));
        assert_eq!(port("0.0.0.0::80"), ("0.0.0.0".into(), 0, 80, 1));
        assert_eq!("80/sctp".parse::<PortMapping>().unwrap().protocol, Protocol::Sctp);
        let bad = [
            "",
            "0",
            "x",
            "80:",
            "1:2:3:4",
            "80/icmp",
            "8080-8090:80",
            "9-8",
            "70000",
            "[::1]80:80",
            "web:1:2",
        ];
        for bad in bad {
            assert!(bad.parse::<PortMapping>().is_err(), "{bad}");
        }
    }

    #[test]
    fn an_exposed_port_is_tcp_by_default() {
        assert_eq!((exposed("80"), exposed("53/udp")), (Ok((80, Protocol::Tcp)), Ok((53, Protocol::Udp))));
        for bad in ["", "0/tcp", "80/xyz", "70000"] {
            assert!(exposed(bad).is_err(), "{bad}");
        }
    }
}
