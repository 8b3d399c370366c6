//! Limits the connections of each client, so that one client cannot occupy a listener.

use ipnet::IpNet;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::IpAddr;

/// Counts open connections by IPv4 address or IPv6 /64.
pub(crate) struct ClientLimit {
    limit: usize,
    open: Mutex<HashMap<IpNet, usize>>,
}

/// One counted connection.
pub(crate) struct Slot<'a>(&'a ClientLimit, IpNet);

impl ClientLimit {
    /// Gives each client half of a listener's connections.
    pub fn new(max_connections: usize) -> Self {
        Self { limit: max_connections.div_ceil(2), open: Mutex::default() }
    }

    pub fn acquire(&self, address: IpAddr) -> Option<Slot<'_>> {
        let address = address.to_canonical();
        let client = IpNet::new_assert(address, if address.is_ipv4() { 32 } else { 64 }).trunc();
        let mut open = self.open.lock();
        let count = open.entry(client).or_default();
        (*count < self.limit).then(|| {
            *count += 1;
            Slot(self, client)
        })
    }
}

impl Drop for Slot<'_> {
    fn drop(&mut self) {
        if let Entry::Occupied(mut count) = self.0.open.lock().entry(self.1) {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
            }
        }
    }
}
