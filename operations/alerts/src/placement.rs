//! Offers the sender's role, and delivers through the node that has a receiver on its loopback interface.

use crate::destination::TIMEOUT;
use crate::message::Message;
use crate::receivers::Receiver;
use crate::service::Alerts;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use stead_module::MemberError;
use stead_module::roles::{Fit, Role};

/// The state of a listening socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";
const RELAY_TIMEOUT: Duration = TIMEOUT.saturating_add(Duration::from_secs(2));

stead_module::requests! {
    /// Sends a message to a receiver from the member. Returns the error, if that fails.
    AlertsRelay { receiver: String, message: Message } -> Option<String>;
}

/// Parses an address in `/proc/net/tcp` or `tcp6`, which consists of 32-bit words in the machine's byte order.
fn parse_address(hex: &str) -> Option<IpAddr> {
    let mut octets = Vec::new();
    for start in (0..hex.len()).step_by(8) {
        let word = u32::from_str_radix(hex.get(start..start + 8)?, 16).ok()?;
        octets.extend(word.to_ne_bytes());
    }

    match <[u8; 4]>::try_from(octets.as_slice()) {
        Ok(octets) => Some(IpAddr::from(octets)),
        Err(_) => <[u8; 16]>::try_from(octets.as_slice()).ok().map(IpAddr::from),
    }
}

/// Whether a socket that is bound to this address of the kernel's table accepts connections to loopback.
fn accepts_loopback(hex: &str) -> bool {
    let address = parse_address(hex).map(|address| address.to_canonical());
    address.is_some_and(|address| address.is_loopback() || address.is_unspecified())
}

/// Whether a program on this machine listens on a loopback port. A test connection would appear in that program's log.
fn has_listener(port: u16) -> bool {
    let suffix = format!(":{port:04X}");
    // A kernel without IPv6 lacks the second table.
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"].into_iter().filter_map(|path| File::open(path).ok());

    for table in tables {
        for row in BufReader::new(table).lines().map_while(Result::ok).skip(1) {
            match Vec::from_iter(row.split_whitespace())[..] {
                [_, address, _, LISTEN, ..]
                    if address.strip_suffix(suffix.as_str()).is_some_and(accepts_loopback) =>
                {
                    return true;
                }
                [_, _, _, LISTEN, ..] => {}
                // The listening sockets come first.
                _ => break,
            }
        }
    }
    false
}

fn local_role(receiver: &Receiver, port: u16) -> Role {
    let role = Role::new(format!("alerts to {}", receiver.name));
    match has_listener(port) {
        true => role,
        false => role.limit(Fit::Unable, format!("nothing listens on its local port {port}")),
    }
}

impl Alerts {
    pub fn offer_roles(self: &Arc<Self>) {
        let offered = self.clone();
        self.host.offer_roles(move || offered.roles());
        self.host.handle(self, Self::handle_relay);
    }

    fn roles(&self) -> Vec<Role> {
        let receivers = self.state.lock().receivers.clone();
        if receivers.is_empty() {
            return Vec::new();
        }

        let sender = Role::new("alerts").held(self.is_sender.load(Ordering::Relaxed));
        let local = receivers.iter().filter_map(|receiver| {
            let port = receiver.destination(&self.host).ok()?.loopback_port()?;
            Some(local_role(receiver, port))
        });
        local.chain([sender]).collect()
    }

    /// Sends a message from this node, unless only another node can reach the receiver.
    pub async fn deliver(&self, receiver: &Receiver, message: &Message) -> Result<(), String> {
        let destination = receiver.destination(&self.host)?;
        let holder = match destination.loopback_port() {
            Some(port) if !has_listener(port) => self.host.role_holder(&local_role(receiver, port)).await,
            _ => None,
        };
        // Without a holder, this node's own attempt gives the error. A NAT rule can also serve a port without a listener.
        let Some(holder) = holder else {
            return destination.send(message, self.host.tasks()).await;
        };

        let request = AlertsRelay { receiver: receiver.name.clone(), message: message.clone() };
        let response = self.host.request(&holder, &request, RELAY_TIMEOUT).await;
        match response.unwrap_or_else(|error: MemberError| Some(error.to_string())) {
            None => Ok(()),
            Some(error) => {
                Err(format!("through node {}: {error}", self.host.cluster().display_name(&holder)))
            }
        }
    }

    async fn handle_relay(self: Arc<Self>, request: AlertsRelay) -> Result<Option<String>, String> {
        let receivers = self.state.lock().receivers.clone();
        let receiver = receivers.iter().find(|receiver| receiver.name == request.receiver);
        let destination = receiver.ok_or("the receiver is not known there yet")?.destination(&self.host)?;

        Ok(destination.send(&request.message, self.host.tasks()).await.err())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_on_another_address_does_not_serve_loopback() {
        let accepts = |text: &str| {
            let octets = match text.parse::<IpAddr>().unwrap() {
                IpAddr::V4(address) => address.octets().to_vec(),
                IpAddr::V6(address) => address.octets().to_vec(),
            };
            let words = octets.chunks(4).map(|word| u32::from_ne_bytes(word.try_into().unwrap()));
            accepts_loopback(&Vec::from_iter(words.map(|word| format!("{word:08X}"))).concat())
        };

        assert_eq!(["127.0.0.1", "0.0.0.0", "::1", "::", "::ffff:127.0.0.1"].map(accepts), [true; 5]);
        assert_eq!(["10.0.0.2", "10.0.0.127", "fd00::1", "::ffff:10.0.0.2"].map(accepts), [false; 4]);
    }
}
