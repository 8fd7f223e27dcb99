//! Which addresses a new network has, in Docker's options: each of them belongs to the subnet that it lies in.

use std::net::IpAddr;

use ipnet::IpNet;
use proto::v1::AddressPool;

use crate::error::{CommandError, Kind};

/// Which addresses a network has.
#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Addresses")]
pub(super) struct Addresses {
    /// Subnet in CIDR notation, such as 10.5.0.0/16 (default: a free range)
    #[arg(long, value_name = "RANGE")]
    subnet: Vec<IpNet>,
    /// Gateway address, which the host takes (default: the first address of the subnet)
    #[arg(long, value_name = "ADDRESS")]
    gateway: Vec<IpAddr>,
    /// Allocate container addresses from this part of the subnet
    #[arg(long, value_name = "RANGE")]
    ip_range: Vec<IpNet>,
    /// Reserve an address so that no container gets it: NAME=ADDRESS
    #[arg(long, value_name = "NAME=ADDRESS", value_parser = reserved)]
    aux_address: Vec<(String, IpAddr)>,
}

fn reserved(text: &str) -> Result<(String, IpAddr), String> {
    let (name, address) = text.split_once('=').ok_or("expected NAME=ADDRESS")?;
    let address = address.parse().map_err(|_| format!("{address:?} is not an IP address"))?;
    Ok((name.to_owned(), address))
}

impl Addresses {
    /// Each subnet with what of the other options lies in it.
    pub(super) fn pools(self) -> Result<Vec<AddressPool>, CommandError> {
        let subnets = self.subnet;
        let mut pools: Vec<AddressPool> = subnets
            .iter()
            .map(|subnet| AddressPool { subnet: subnet.to_string(), ..AddressPool::default() })
            .collect();
        let home = |option: &str, first: IpAddr, last: IpAddr| {
            let at = subnets.iter().position(|subnet| subnet.contains(&first) && subnet.contains(&last));
            at.ok_or_else(|| {
                usage(format!("--{option}: {first} is not in any --subnet; add the subnet that contains it"))
            })
        };
        for gateway in self.gateway {
            once("gateway", &mut pools[home("gateway", gateway, gateway)?].gateway, &gateway)?;
        }
        for range in self.ip_range {
            once(
                "ip-range",
                &mut pools[home("ip-range", range.network(), range.broadcast())?].range,
                &range,
            )?;
        }
        for (name, address) in self.aux_address {
            pools[home("aux-address", address, address)?].reserved.insert(name, address.to_string());
        }
        Ok(pools)
    }
}

fn once(option: &str, place: &mut String, value: &dyn std::fmt::Display) -> Result<(), CommandError> {
    if !place.is_empty() {
        return Err(usage(format!(
            "--{option}: {place} and {value} are in the same subnet, which can have only one"
        )));
    }
    *place = value.to_string();
    Ok(())
}

fn usage(message: String) -> CommandError {
    CommandError::new(Kind::Usage, message)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pools(gateways: &[&str], ranges: &[&str], others: &[&str]) -> Result<Vec<AddressPool>, String> {
        let addresses = Addresses {
            subnet: ["10.5.0.0/16", "fd00:5::/64"].map(|text| text.parse().expect("a range")).into(),
            gateway: gateways.iter().map(|text| text.parse().expect("an address")).collect(),
            ip_range: ranges.iter().map(|text| text.parse().expect("a range")).collect(),
            aux_address: others.iter().map(|text| reserved(text).expect("an address with a name")).collect(),
        };
        addresses.pools().map_err(|error| error.to_string())
    }

    #[test]
    fn each_option_belongs_to_the_subnet_that_it_lies_in() {
        let pools =
            pools(&["fd00:5::9", "10.5.0.9"], &["10.5.7.0/24"], &["printer=10.5.0.3"]).expect("pools");
        assert_eq!((pools[0].gateway.as_str(), pools[1].gateway.as_str()), ("10.5.0.9", "fd00:5::9"));
        assert_eq!(
            (pools[0].range.as_str(), pools[0].reserved["printer"].as_str()),
            ("10.5.7.0/24", "10.5.0.3")
        );
        assert!(pools[1].range.is_empty() && pools[1].reserved.is_empty());
    }

    #[test]
    fn what_lies_in_none_or_is_there_twice_is_refused() {
        assert!(pools(&["10.6.0.1"], &[], &[]).expect_err("outside").contains("10.6.0.1"));
        assert!(pools(&[], &["10.5.0.0/8"], &[]).is_err(), "it is larger than the subnet");
        assert!(pools(&["10.5.0.1", "10.5.0.2"], &[], &[]).expect_err("two").contains("10.5.0.1"));
        assert!(reserved("10.5.0.3").is_err() && reserved("a=b").is_err());
    }
}
