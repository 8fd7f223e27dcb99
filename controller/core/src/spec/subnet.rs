//! Ranges of addresses of both families. Addresses are numbers here: nothing is ever sent to them.

use core::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::{fmt, str::FromStr};

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// A range such as `10.64.0.0/16` or `fd00:5::/64`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Subnet {
    base: IpAddr,
    prefix: u8,
}

/// A text that is not a range of addresses.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a subnet like 10.5.0.0/16 or fd00:5::/64{hint}")]
pub struct SubnetError {
    text: String,
    hint: String,
}

/// An address as a number.
fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u32::from(address).into(),
        IpAddr::V6(address) => address.into(),
    }
}

/// The address of the family of `like` that has this number; saturates at the family's last one.
fn address(like: IpAddr, number: u128) -> IpAddr {
    match like {
        IpAddr::V4(_) => Ipv4Addr::from(u32::try_from(number).unwrap_or(u32::MAX)).into(),
        IpAddr::V6(_) => Ipv6Addr::from(number).into(),
    }
}

/// The address after this one, or the last of its family.
#[must_use]
pub fn next(of: IpAddr) -> IpAddr {
    address(of, number(of).saturating_add(1))
}

/// The address before this one, or the first of its family.
#[must_use]
pub fn previous(of: IpAddr) -> IpAddr {
    address(of, number(of).saturating_sub(1))
}

/// The address that is half of the range `first..=last` after `of`, going on at `first` when the range ends.
pub(crate) fn opposite(of: IpAddr, first: IpAddr, last: IpAddr) -> IpAddr {
    let half = number(last).saturating_sub(number(first)) / 2;
    let offset = number(of).saturating_sub(number(first));
    address(first, number(first) + if offset < half { offset + half } else { offset - half })
}

/// How many steps it is from one address to a later one of its family.
pub(crate) fn distance(from: IpAddr, to: IpAddr) -> usize {
    usize::try_from(number(to).saturating_sub(number(from))).unwrap_or(usize::MAX)
}

impl Subnet {
    /// The range of this length that holds `address`; `None` when the family has no such length.
    #[must_use]
    pub fn new(address: IpAddr, prefix: u8) -> Option<Self> {
        let host_bits = Self::bits(address).checked_sub(prefix)?;
        let ones = 1_u128.checked_shl(host_bits.into()).map_or(u128::MAX, |size| size - 1);
        let base = self::address(address, number(address) & !ones);
        Some(Self { base, prefix })
    }

    fn bits(address: IpAddr) -> u8 {
        if address.is_ipv4() { 32 } else { 128 }
    }

    /// Its first address, which names the range.
    #[must_use]
    pub fn base(&self) -> IpAddr {
        self.base
    }

    /// Bits that all its addresses share.
    #[must_use]
    pub fn prefix(&self) -> u8 {
        self.prefix
    }

    /// Its last address.
    #[must_use]
    pub fn last(&self) -> IpAddr {
        let host_bits = Self::bits(self.base) - self.prefix;
        let ones = 1_u128.checked_shl(host_bits.into()).map_or(u128::MAX, |size| size - 1);
        address(self.base, number(self.base) | ones)
    }

    /// Whether an address is in it.
    #[must_use]
    pub fn contains(&self, address: IpAddr) -> bool {
        address.is_ipv4() == self.base.is_ipv4() && self.base <= address && address <= self.last()
    }

    /// Whether it shares an address with another range.
    #[must_use]
    pub fn overlaps(&self, other: &Self) -> bool {
        self.contains(other.base) || other.contains(self.base)
    }

    /// The ranges of this length that it consists of, in order; none when it is smaller itself.
    pub fn parts(self, prefix: u8) -> impl Iterator<Item = Self> {
        let bits = Self::bits(self.base);
        let fits = self.prefix <= prefix && prefix <= bits;
        let step = 1_u128.checked_shl(u32::from(bits.saturating_sub(prefix))).unwrap_or(0);
        let next = move |part: &Self| {
            let base = number(part.base).checked_add(step).filter(|_| step > 0)?;
            (base <= number(self.last())).then(|| Self { base: address(self.base, base), prefix })
        };
        std::iter::successors(fits.then_some(Self { base: self.base, prefix }), next)
    }
}

impl FromStr for Subnet {
    type Err = SubnetError;

    fn from_str(text: &str) -> Result<Self, SubnetError> {
        let wrong = |hint| SubnetError { text: text.chars().take(64).collect(), hint };
        let (address, prefix) = text.split_once('/').ok_or_else(|| wrong(String::new()))?;
        let parsed = address.parse::<IpAddr>().ok().zip(prefix.parse().ok());
        let subnet = parsed.and_then(|(address, prefix)| Some((address, Self::new(address, prefix)?)));
        match subnet {
            Some((address, subnet)) if address == subnet.base => Ok(subnet),
            Some((_, subnet)) => Err(wrong(format!("; it lies in {subnet}"))),
            None => Err(wrong(String::new())),
        }
    }
}

impl fmt::Display for Subnet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.base, self.prefix)
    }
}

impl Serialize for Subnet {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Subnet {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = <std::borrow::Cow<'de, str>>::deserialize(deserializer)?;
        text.parse().map_err(de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn subnet(text: &str) -> Subnet {
        text.parse().unwrap()
    }

    #[test]
    fn a_range_knows_its_ends() {
        for (text, last) in [
            ("10.64.0.0/16", "10.64.255.255"),
            ("10.1.2.3/32", "10.1.2.3"),
            ("0.0.0.0/0", "255.255.255.255"),
            ("fd00:5::/64", "fd00:5::ffff:ffff:ffff:ffff"),
            ("::/0", "ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff"),
        ] {
            assert_eq!(subnet(text).last().to_string(), last);
            assert_eq!(subnet(text).to_string(), text);
        }
    }

    #[test]
    fn ranges_overlap_when_one_holds_the_other() {
        let wide = subnet("10.64.0.0/10");
        assert!(wide.overlaps(&subnet("10.100.0.0/16")) && subnet("10.100.0.0/16").overlaps(&wide));
        assert!(!wide.overlaps(&subnet("10.213.0.0/16")) && !wide.overlaps(&subnet("::/0")));
    }

    #[test]
    fn parts_fill_the_whole_and_nothing_else() {
        let parts: Vec<String> = subnet("10.0.0.0/14").parts(16).map(|part| part.to_string()).collect();
        assert_eq!(parts, ["10.0.0.0/16", "10.1.0.0/16", "10.2.0.0/16", "10.3.0.0/16"]);
        assert_eq!(subnet("255.255.255.0/24").parts(25).count(), 2);
        assert_eq!(subnet("::/0").parts(0).count(), 1);
        assert_eq!(subnet("10.0.0.0/24").parts(16).count(), 0);
        assert_eq!(subnet("10.0.0.0/24").parts(33).count(), 0);
    }

    #[test]
    fn other_texts_are_refused_with_what_was_meant() {
        for text in ["", "10.0.0.0", "10.0.0.0/33", "::/129", "a/8", "10.0.0.0/-1", "10.0.0.0/8/8"] {
            assert!(text.parse::<Subnet>().is_err(), "{text}");
        }
        let error = "10.5.0.1/16".parse::<Subnet>().unwrap_err().to_string();
        assert!(error.ends_with("fd00:5::/64; it lies in 10.5.0.0/16"), "{error}");
    }
}
