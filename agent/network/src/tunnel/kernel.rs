//! The kernel's WireGuard, configured over generic netlink. The interface keeps its peers and sessions without the agent.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    io,
};

use ipnet::IpNet;
use netlink_packet_generic::{
    GenlFamily, GenlHeader, GenlMessage,
    ctrl::{GenlCtrl, GenlCtrlCmd, nlas::GenlCtrlAttrs},
};
use netlink_packet_wireguard::{
    WireguardAddressFamily, WireguardAllowedIp, WireguardAllowedIpAttr, WireguardAttribute as Attribute,
    WireguardCmd, WireguardMessage, WireguardPeer, WireguardPeerAttribute as PeerAttribute,
    WireguardPeerFlags,
};
use nix::libc::MSG_DONTWAIT;
use rtnetlink::{
    packet_core::{
        Emitable, NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload, ParseableParametrized,
    },
    sys::{Socket, protocols::NETLINK_GENERIC},
};

use super::{KEEPALIVE_SECONDS, Peer, PrivateKey, PublicKey, Tunnel};

/// An attribute holds less than 64 KiB.
const MAX_RANGES_PER_MESSAGE: usize = 512;
const MAX_REPLY_BYTES: usize = 64 << 10;

/// One interface, in the network namespace of the thread that connected.
#[derive(Debug)]
pub(crate) struct Device {
    socket: Socket,
    family: u16,
    name: &'static str,
    /// What the kernel has.
    peers: BTreeMap<PublicKey, Configured>,
}

#[derive(Debug, Default, PartialEq)]
struct Configured {
    allowed: BTreeSet<IpNet>,
    keepalive: bool,
}

impl Device {
    /// Loads the module if need be. Fails on a kernel without WireGuard.
    pub(crate) fn connect(name: &'static str) -> io::Result<Self> {
        let socket = Socket::new(NETLINK_GENERIC)?;
        let nlas = vec![GenlCtrlAttrs::FamilyName(WireguardMessage::family_name().to_owned())];
        let replies = request(
            &socket,
            GenlMessage::from_payload(GenlCtrl { cmd: GenlCtrlCmd::GetFamily, nlas }),
            NLM_F_ACK,
        )?;
        let family = replies.into_iter().flat_map(|reply| reply.nlas).find_map(|attribute| match attribute {
            GenlCtrlAttrs::FamilyId(id) => Some(id),
            _ => None,
        });
        Ok(Self { socket, family: family.ok_or(io::ErrorKind::Unsupported)?, name, peers: BTreeMap::new() })
    }

    /// Sets the key and port of the interface, which exists by now, and adopts its peers.
    pub(crate) fn open(&mut self, port: u16, key: &PrivateKey) -> io::Result<()> {
        self.call(
            WireguardCmd::SetDevice,
            vec![Attribute::PrivateKey(key.0.to_bytes()), Attribute::ListenPort(port)],
        )?;
        for attribute in
            self.call(WireguardCmd::GetDevice, Vec::new())?.into_iter().flat_map(|reply| reply.attributes)
        {
            if let Attribute::Peers(peers) = attribute {
                peers.iter().for_each(|peer| self.adopt(&peer.0));
            }
        }
        Ok(())
    }

    /// A peer with many ranges is listed in several parts.
    fn adopt(&mut self, attributes: &[PeerAttribute]) {
        let [PeerAttribute::PublicKey(key), rest @ ..] = attributes else { return };
        let peer = self.peers.entry(PublicKey(*key)).or_default();
        for attribute in rest {
            match attribute {
                PeerAttribute::PersistentKeepalive(seconds) => peer.keepalive = *seconds > 0,
                PeerAttribute::AllowedIps(ranges) => {
                    peer.allowed.extend(ranges.iter().filter_map(range_from_wire));
                }
                _ => {}
            }
        }
    }

    fn configure(&mut self, peer: &Peer) -> io::Result<()> {
        let wanted =
            Configured { allowed: peer.allowed.iter().copied().collect(), keepalive: peer.keepalive };
        let mut attributes =
            vec![PeerAttribute::PersistentKeepalive(if peer.keepalive { KEEPALIVE_SECONDS } else { 0 })];
        match self.peers.get(&peer.key) {
            Some(known) if *known == wanted => return Ok(()),
            Some(known) if known.allowed.is_subset(&wanted.allowed) => {}
            Some(_) => attributes.push(PeerAttribute::Flags(WireguardPeerFlags::ReplaceAllowedIps)),
            None => attributes.push(PeerAttribute::Endpoint(peer.endpoint)),
        }
        for ranges in peer.allowed.chunks(MAX_RANGES_PER_MESSAGE) {
            attributes.push(PeerAttribute::AllowedIps(ranges.iter().map(range_to_wire).collect()));
            self.change(peer.key, std::mem::take(&mut attributes))?;
        }
        self.peers.insert(peer.key, wanted);
        Ok(())
    }

    fn remove(&mut self, key: PublicKey) -> io::Result<()> {
        self.change(key, vec![PeerAttribute::Flags(WireguardPeerFlags::RemoveMe)])?;
        self.peers.remove(&key);
        Ok(())
    }

    fn change(&self, key: PublicKey, mut attributes: Vec<PeerAttribute>) -> io::Result<()> {
        attributes.push(PeerAttribute::PublicKey(key.0));
        self.call(WireguardCmd::SetDevice, vec![Attribute::Peers(vec![WireguardPeer(attributes)])]).map(drop)
    }

    fn call(&self, cmd: WireguardCmd, mut attributes: Vec<Attribute>) -> io::Result<Vec<WireguardMessage>> {
        attributes.push(Attribute::IfName(self.name.to_owned()));
        let flags = if cmd == WireguardCmd::GetDevice { NLM_F_DUMP } else { NLM_F_ACK };
        let mut message = GenlMessage::from_payload(WireguardMessage { cmd, attributes });
        message.set_resolved_family_id(self.family);
        request(&self.socket, message, flags)
    }
}

impl Tunnel for Device {
    fn set_peers(&mut self, peers: &[Peer]) -> io::Result<()> {
        let mut stale: BTreeSet<PublicKey> = self.peers.keys().copied().collect();
        for peer in peers {
            stale.remove(&peer.key);
            self.configure(peer)?;
        }
        stale.into_iter().try_for_each(|key| self.remove(key))
    }

    fn redial(&mut self, peer: &Peer) -> io::Result<()> {
        self.remove(peer.key)?;
        self.configure(peer)
    }

    fn is_open(&self) -> bool {
        rustix::net::netdevice::name_to_index(&self.socket, self.name).is_ok()
    }
}

fn range_to_wire(range: &IpNet) -> WireguardAllowedIp {
    let family =
        if range.addr().is_ipv4() { WireguardAddressFamily::Ipv4 } else { WireguardAddressFamily::Ipv6 };
    WireguardAllowedIp(vec![
        WireguardAllowedIpAttr::Family(family),
        WireguardAllowedIpAttr::IpAddr(range.addr()),
        WireguardAllowedIpAttr::Cidr(range.prefix_len()),
    ])
}

fn range_from_wire(range: &WireguardAllowedIp) -> Option<IpNet> {
    let mut address = None;
    let mut prefix = None;
    for attribute in &range.0 {
        match attribute {
            WireguardAllowedIpAttr::IpAddr(value) => address = Some(*value),
            WireguardAllowedIpAttr::Cidr(value) => prefix = Some(*value),
            _ => {}
        }
    }
    IpNet::new(address?, prefix?).ok()
}

/// The kernel replies within the `send`, so nothing is waited for.
fn request<F>(socket: &Socket, message: GenlMessage<F>, flags: u16) -> io::Result<Vec<F>>
where
    F: GenlFamily + Emitable + ParseableParametrized<[u8], GenlHeader> + Debug,
{
    let mut message = NetlinkMessage::from(message);
    message.header.flags = NLM_F_REQUEST | flags;
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    socket.send(&bytes, 0)?;
    let mut replies = Vec::new();
    loop {
        let mut bytes = Vec::with_capacity(MAX_REPLY_BYTES);
        socket.recv(&mut bytes, MSG_DONTWAIT)?;
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            // The library's error may quote the private key.
            let reply = NetlinkMessage::<GenlMessage<F>>::deserialize(rest)
                .map_err(|_| io::ErrorKind::InvalidData)?;
            rest = rest.get((reply.header.length as usize).next_multiple_of(4)..).unwrap_or_default();
            match reply.payload {
                NetlinkPayload::InnerMessage(inner) => replies.push(inner.payload),
                NetlinkPayload::Error(error) if error.code.is_some() => return Err(error.to_io()),
                _ => return Ok(replies),
            }
        }
    }
}
