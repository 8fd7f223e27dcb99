//! Ports: `[[ADDRESS:]PUBLISHED:]TARGET[/PROTOCOL]`, where both sides may be ranges.

use std::net::IpAddr;
use std::ops::RangeInclusive;

use super::Long;
use crate::node::{Node, Tag, Value};
use crate::shape::Context;

/// A range becomes one item for each port.
pub(crate) fn ports(node: Node, context: &Context<'_>) -> Long {
    let Value::List(items) = node.value else {
        return Ok(node);
    };
    let mut ports = Vec::new();
    for item in items.into_iter().filter(|item| item.tag != Tag::Reset) {
        let long = match item.scalar() {
            Some(text) => {
                parse(&text, &item).map_err(|why| context.error(&item, format!("{text:?}: {why}")))?
            }
            None => vec![item],
        };
        for mut port in long {
            port.set_default("mode", "ingress");
            port.set_default("protocol", "tcp");
            context.session.spend(port.weight(), &port.at)?;
            ports.push(port);
        }
    }
    Ok(Node::new(node.at, Value::List(ports)))
}

fn parse(text: &str, item: &Node) -> Result<Vec<Node>, &'static str> {
    let mut parts = text.rsplitn(3, ':');
    let inside = parts.next().unwrap_or("");
    let outside = parts.next().unwrap_or("");
    let address = parts.next();
    let (inside, protocol) = inside.split_once('/').unwrap_or((inside, ""));
    let protocol = if protocol.is_empty() { "tcp".to_owned() } else { protocol.to_ascii_lowercase() };
    if !["tcp", "udp", "sctp"].contains(&protocol.as_str()) {
        return Err("the protocol must be tcp, udp or sctp");
    }
    let address = address.unwrap_or("").trim_start_matches('[').trim_end_matches(']');
    if !address.is_empty() && address.parse::<IpAddr>().is_err() {
        return Err("expected [[ADDRESS:]PUBLISHED:]TARGET with an IP address");
    }
    let wrong = "expected ports from 0 to 65535, as in 8080:80 or 8000-8009:8000-8009";
    let targets = range(inside).ok_or(wrong)?;
    let published: Vec<String> = match outside {
        "" => vec![String::new(); targets.len()],
        _ => match range(outside).ok_or(wrong)? {
            ports if ports.len() == targets.len() => ports.map(|port| port.to_string()).collect(),
            ports if targets.len() == 1 => vec![format!("{}-{}", ports.start(), ports.end())],
            _ => return Err("both ranges must have the same length"),
        },
    };
    let long = |(target, published): (u16, String)| {
        let mut port =
            item.object([("target", Value::Int(target.into())), ("protocol", protocol.as_str().into())]);
        for (key, value) in [("published", published.as_str()), ("host_ip", address)] {
            if !value.is_empty() {
                port.set(key, value);
            }
        }
        port
    };
    Ok(targets.zip(published).map(long).collect())
}

/// `80` or `80-89`.
pub(crate) fn range(text: &str) -> Option<RangeInclusive<u16>> {
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    Some(first.parse().ok()?..=last.parse().ok()?).filter(|range| !range.is_empty())
}
