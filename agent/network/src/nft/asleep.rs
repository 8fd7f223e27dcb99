//! The virtual addresses of sleeping services. A packet to one is noted and dropped; its sender repeats it until the service
//! has woken.

use std::collections::BTreeSet;
use std::io;
use std::net::IpAddr;

use super::entry::{self, Key, Value};
use super::set::Set;
use super::state::{Change, State};
use super::{ELEMENTS, Filter, attribute, batch};
use crate::NetworkError;

const ASLEEP: [Set; 2] = [Set::Asleep4, Set::Asleep6];
const WANTED: [Set; 2] = [Set::Wanted4, Set::Wanted6];

fn key(sets: [Set; 2], address: IpAddr) -> Key {
    Key::new(sets[usize::from(address.is_ipv6())], entry::octets(address))
}

impl Filter {
    /// Makes exactly these addresses sleep.
    pub(crate) fn set_asleep(&mut self, addresses: &BTreeSet<IpAddr>) -> Result<(), NetworkError> {
        let entries = addresses.iter().map(|address| (key(ASLEEP, *address), Value::Nothing)).collect();
        let replaced = self.replace(self.state.keys(&ASLEEP), State { entries, ..State::default() });
        // What is noted of a service that has woken would end its next sleep at once.
        replaced
            .and_then(|()| self.take_noted().map(drop))
            .map_err(|error| self.failed("change the sleeping services", error))
    }

    /// Those of `addresses` that got a packet since the last call.
    pub(crate) fn take_wanted(
        &mut self,
        mut addresses: BTreeSet<IpAddr>,
    ) -> Result<BTreeSet<IpAddr>, NetworkError> {
        let noted =
            self.take_noted().map_err(|error| self.failed("read which services are wanted", error))?;
        addresses.retain(|address| noted.contains(&key(WANTED, *address)));
        Ok(addresses)
    }

    fn take_noted(&mut self) -> io::Result<BTreeSet<Key>> {
        let mut noted = BTreeSet::new();
        for set in WANTED {
            let list = |sequence| batch::list_elements(self.sees, &self.table, set, sequence);
            let listed = self.socket.request(list, |message| {
                let elements = attribute::each(attribute::find(message, ELEMENTS).unwrap_or_default());
                noted.extend(elements.filter_map(|(_, element)| Some(entry::decode(set, element)?.0)));
            });
            match listed {
                // Another program has flushed the rules, and they are about to be restored.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                listed => listed?,
            }
        }
        if !noted.is_empty() {
            let change = Change { removed: noted.iter().cloned().collect(), ..Change::default() };
            self.commit(&change, false)?;
            self.state.apply(change);
        }
        Ok(noted)
    }
}
