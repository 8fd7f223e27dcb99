//! The sets and maps of the table: what each is keyed by and leads to. All that changes while the agent runs is an
//! element of one of them.

use super::{
    attribute::Attributes,
    batch::{Batch, Sees},
};

/// A type of nft's: its number, which `nft list` reads, and its length in bytes.
#[derive(Debug, Clone, Copy)]
struct Field(u32, u32);

const IPV4: Field = Field(7, 4);
const IPV6: Field = Field(8, 16);
const HARDWARE: Field = Field(9, 6);
const PROTOCOL: Field = Field(12, 1);
const PORT: Field = Field(13, 2);
const MARK: Field = Field(19, 4);
const INTERFACE: Field = Field(41, 16);

/// What a key leads to.
#[derive(Debug, Clone, Copy)]
enum Data {
    /// Nothing: it is a set.
    Nothing,
    /// A chain to go to.
    Chain,
    /// A value.
    Value(&'static [Field]),
}

const FLAG_INTERVAL: u32 = 0x4;
const FLAG_MAP: u32 = 0x8;
const FLAG_DYNAMIC: u32 = 0x20;
const FLAG_CONCATENATION: u32 = 0x80;
/// The kernel's mark for maps whose data are verdicts.
const VERDICT_TYPE: u32 = 0xffff_ff00;

/// Makes an enum of the sets with their names, and a list of all.
macro_rules! sets {
    ($($(#[$doc:meta])* $name:ident = $text:literal, $ranges:literal, $key:expr, $data:expr;)*) => {
        /// A set or map of the table.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Set { $($(#[$doc])* $name,)* }

        impl Set {
            pub(super) const ALL: &[Self] = &[$(Self::$name,)*];

            /// Its name in the table.
            pub(super) fn name(self) -> &'static str {
                match self { $(Self::$name => $text,)* }
            }

            /// Whether its keys are ranges, their fields, and what they lead to.
            fn shape(self) -> (bool, &'static [Field], Data) {
                match self { $(Self::$name => ($ranges, &$key, $data),)* }
            }
        }
    };
}

sets! {
    /// The interfaces of this host's own networks.
    Bridges = "bridges", false, [INTERFACE], Data::Nothing;
    /// Those whose containers may reach each other, as pairs of in and out.
    Within = "within", false, [INTERFACE, INTERFACE], Data::Nothing;
    /// Those from which nothing outside is reached.
    Internal = "internal", false, [INTERFACE], Data::Nothing;
    /// Those whose containers go out by the host's address.
    Masqueraded = "masqueraded", false, [INTERFACE], Data::Nothing;
    /// Addresses on bridges.
    Bridged4 = "bridged4", true, [IPV4], Data::Nothing;
    Bridged6 = "bridged6", true, [IPV6], Data::Nothing;
    /// Addresses on networks of the cluster.
    Overlays4 = "overlays4", true, [IPV4], Data::Nothing;
    Overlays6 = "overlays6", true, [IPV6], Data::Nothing;
    /// Both ends on one network of the cluster.
    Pairs4 = "pairs4", true, [IPV4, IPV4], Data::Nothing;
    Pairs6 = "pairs6", true, [IPV6, IPV6], Data::Nothing;
    /// Addresses on networks of the cluster from which nothing outside is reached.
    Closed4 = "closed4", true, [IPV4], Data::Nothing;
    Closed6 = "closed6", true, [IPV6], Data::Nothing;
    /// Addresses on networks of the cluster whose packets are encrypted between nodes.
    Encrypted4 = "encrypted4", true, [IPV4], Data::Nothing;
    Encrypted6 = "encrypted6", true, [IPV6], Data::Nothing;
    /// Addresses on the ingress network, while there are teams.
    Shared4 = "shared4", true, [IPV4], Data::Nothing;
    Shared6 = "shared6", true, [IPV6], Data::Nothing;
    /// This host's containers that may reach all of those.
    Unrestricted4 = "unrestricted4", false, [IPV4], Data::Nothing;
    Unrestricted6 = "unrestricted6", false, [IPV6], Data::Nothing;
    /// The group of a task's address, or of a virtual one.
    Groups4 = "groups4", false, [IPV4], Data::Value(&[MARK]);
    Groups6 = "groups6", false, [IPV6], Data::Value(&[MARK]);
    /// Groups, each with this host's tasks in it.
    Grouped4 = "grouped4", false, [MARK, IPV4], Data::Nothing;
    Grouped6 = "grouped6", false, [MARK, IPV6], Data::Nothing;
    /// The mark of connections that came through another node, by its hardware address.
    Nodes = "nodes", false, [HARDWARE], Data::Value(&[MARK]);
    /// From which port to which one this node leads clients on to others, by protocol.
    Leading = "leading", false, [PROTOCOL], Data::Value(&[PORT, PORT]);
    /// Addresses of the nodes themselves.
    Hosts4 = "hosts4", false, [IPV4], Data::Nothing;
    Hosts6 = "hosts6", false, [IPV6], Data::Nothing;
    /// The UDP port of VXLAN.
    DataPort = "data-port", false, [PORT], Data::Nothing;
    /// From that port to the one of WireGuard, while this node has a tunnel.
    TunnelPort = "tunnel-port", false, [PROTOCOL, PORT], Data::Value(&[PORT]);
    /// The nodes from which plain VXLAN is accepted.
    Plain4 = "plain4", false, [IPV4], Data::Nothing;
    Plain6 = "plain6", false, [IPV6], Data::Nothing;
    /// Those of them that are on a trusted network.
    Trusted4 = "trusted4", false, [IPV4], Data::Nothing;
    Trusted6 = "trusted6", false, [IPV6], Data::Nothing;
    /// This node's address on each interface of VXLAN.
    Own4 = "own4", false, [INTERFACE], Data::Value(&[IPV4]);
    Own6 = "own6", false, [INTERFACE], Data::Value(&[IPV6]);
    /// Where the agent's API listens, if that is one address.
    Api = "api", false, [PROTOCOL, PORT], Data::Value(&[IPV4]);
    /// Ports of this host that no container may connect to.
    Control = "control", false, [PORT], Data::Nothing;
    /// Virtual addresses.
    Services4 = "services4", false, [IPV4], Data::Chain;
    Services6 = "services6", false, [IPV6], Data::Chain;
    /// Virtual addresses of services that sleep.
    Asleep4 = "asleep4", false, [IPV4], Data::Nothing;
    Asleep6 = "asleep6", false, [IPV6], Data::Nothing;
    /// Those of them to which somebody has sent a packet. A rule fills these two.
    Wanted4 = "wanted4", false, [IPV4], Data::Nothing;
    Wanted6 = "wanted6", false, [IPV6], Data::Nothing;
    /// Published ports of one address of the host, with one target.
    Addressed4 = "addressed4", false, [IPV4, PROTOCOL, PORT], Data::Value(&[IPV4, PORT]);
    Addressed6 = "addressed6", false, [IPV6, PROTOCOL, PORT], Data::Value(&[IPV6, PORT]);
    /// Those of all addresses.
    Ports4 = "ports4", false, [PROTOCOL, PORT], Data::Value(&[IPV4, PORT]);
    Ports6 = "ports6", false, [PROTOCOL, PORT], Data::Value(&[IPV6, PORT]);
    /// Many ports in a row that have the same numbers in the container.
    Ranges4 = "ranges4", true, [IPV4, PROTOCOL, PORT], Data::Value(&[IPV4]);
    Ranges6 = "ranges6", true, [IPV6, PROTOCOL, PORT], Data::Value(&[IPV6]);
    /// Published ports with several targets.
    Balanced = "balanced", false, [PROTOCOL, PORT], Data::Chain;
    BalancedAddressed4 = "balanced-addressed4", false, [IPV4, PROTOCOL, PORT], Data::Chain;
    BalancedAddressed6 = "balanced-addressed6", false, [IPV6, PROTOCOL, PORT], Data::Chain;
    /// Who takes turns: address and port.
    Targets4 = "targets4", false, [MARK], Data::Value(&[IPV4, PORT]);
    Targets6 = "targets6", false, [MARK], Data::Value(&[IPV6, PORT]);
    /// Who takes turns: addresses, whatever the port.
    Members4 = "members4", false, [MARK], Data::Value(&[IPV4]);
    Members6 = "members6", false, [MARK], Data::Value(&[IPV6]);
    /// Of the table for bridges: interfaces whose containers could send anything, and what they may send as.
    Watched = "watched", false, [INTERFACE], Data::Nothing;
    Senders = "senders", false, [INTERFACE, HARDWARE], Data::Nothing;
    Sources4 = "sources4", false, [INTERFACE, IPV4], Data::Nothing;
    Sources6 = "sources6", false, [INTERFACE, IPV6], Data::Nothing;
}

/// Number and length of a type made of fields; in a concatenation each starts at a register of four bytes.
fn concatenated(fields: &[Field]) -> (u32, u32) {
    match fields {
        [Field(kind, length)] => (*kind, *length),
        fields => fields.iter().fold((0, 0), |(kind, length), field| {
            ((kind << 6) | field.0, length + field.1.next_multiple_of(4))
        }),
    }
}

/// In which order the bytes of a type are, as `nft` notes it beside a set to show its elements by: 1 the host's, 2 that
/// of packets, 0 for several fields, which it knows by themselves.
fn order(fields: &[Field]) -> u32 {
    match fields {
        [field] if [INTERFACE.0, MARK.0].contains(&field.0) => 1,
        [_] => 2,
        _ => 0,
    }
}

impl Set {
    /// Whether one key is a range over several fields, which the kernel wants as its first and last value. A range
    /// over one field is two keys: where it starts, and where it has ended.
    pub(super) fn has_last_key(self) -> bool {
        let (ranges, key, _) = self.shape();
        ranges && key.len() > 1
    }

    /// In which table it is.
    pub(super) fn of(self) -> Sees {
        match self {
            Self::Watched | Self::Senders | Self::Sources4 | Self::Sources6 => Sees::Bridge,
            _ => Sees::Inet,
        }
    }

    /// Makes those of one table unless they are there.
    pub(super) fn write_all(batch: &mut Batch, sees: Sees) {
        for set in Self::ALL.iter().filter(|set| set.of() == sees) {
            set.write(batch);
        }
    }

    /// Makes it unless it is there.
    fn write(self, batch: &mut Batch) {
        let (ranges, key, data) = self.shape();
        let (key_type, key_length) = concatenated(key);
        let mut flags = if ranges { FLAG_INTERVAL } else { 0 };
        let mut rest = Attributes::default();
        if matches!(self, Self::Wanted4 | Self::Wanted6) {
            flags |= FLAG_DYNAMIC;
        }
        if self.has_last_key() {
            flags |= FLAG_CONCATENATION;
            let length =
                |list: Attributes, field: &Field| list.nest(1, &Attributes::default().number(1, field.1));
            let lengths = key.iter().fold(Attributes::default(), length);
            rest = rest.nest(9, &Attributes::default().nest(2, &lengths));
        }
        match data {
            Data::Nothing => {}
            Data::Chain => {
                flags |= FLAG_MAP;
                rest = rest.number(6, VERDICT_TYPE);
            }
            Data::Value(fields) => {
                flags |= FLAG_MAP;
                let (kind, length) = concatenated(fields);
                rest = rest.number(6, kind).number(7, length);
            }
        }
        let orders = [(0, key), (1, if let Data::Value(fields) = data { fields } else { &[] })];
        let orders = orders.map(|(what, fields)| [&[what, 4], &order(fields).to_ne_bytes()[..]].concat());
        rest = rest.bytes(13, &orders.concat());
        let kind = |with: Attributes| with.number(4, key_type).number(5, key_length);
        batch.add_set(self.name(), flags, &kind(Attributes::default()), &rest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_concatenation_has_its_fields_at_registers() {
        assert_eq!(concatenated(&[HARDWARE]), (9, 6));
        assert_eq!(concatenated(&[PROTOCOL, PORT]), ((12 << 6) | 13, 8));
        assert_eq!(concatenated(&[IPV6, PROTOCOL, PORT]).1, 24);
    }
}
