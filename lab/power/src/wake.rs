//! Wake-on-LAN: the packet that switches a machine on, and where it is sent.
//!
//! Sources: AMD, "Magic Packet Technology" (publication 20213, 1995): six bytes of `FF`, then the card's address sixteen
//! times, anywhere in a frame; Microsoft, \[MS-DLNHND\] 2.2.5: in UDP, to the broadcast address of the subnet.
//! Promises: a packet is sent on every IPv4 network that this machine is in. Never: knows whether anybody woke.

use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::str::FromStr;
use tokio::net::UdpSocket;

/// The port of `discard`, which nobody answers: cards look at the bytes alone.
const PORT: u16 = 9;
/// How often each packet is sent: a broadcast may be lost.
const TIMES: usize = 3;
/// Where Linux says which networks there are.
const ROUTES: &str = "/proc/net/route";

/// The hardware address of a network card.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CardAddress([u8; 6]);

impl CardAddress {
    /// What the card looks for.
    pub fn magic_packet(self) -> [u8; 102] {
        let mut packet = [0xff; 102];
        for place in packet[6..].chunks_exact_mut(6) {
            place.copy_from_slice(&self.0);
        }
        packet
    }
}

impl fmt::Display for CardAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [a, b, c, d, e, g] = self.0;
        write!(f, "{a:02x}:{b:02x}:{c:02x}:{d:02x}:{e:02x}:{g:02x}")
    }
}

impl FromStr for CardAddress {
    type Err = String;

    /// `a4:bb:6d:00:11:22`, also with `-`. An address of nobody or of a group is none.
    fn from_str(text: &str) -> Result<Self, String> {
        let wrong = || format!("{text:?} is not a MAC address such as a4:bb:6d:00:11:22");
        let mut address = [0; 6];
        let mut parts = text.split([':', '-']);
        for byte in &mut address {
            let is_byte = |part: &&str| part.len() == 2 && part.bytes().all(|it| it.is_ascii_hexdigit());
            let part = parts.next().filter(is_byte).ok_or_else(wrong)?;
            *byte = u8::from_str_radix(part, 16).map_err(|_| wrong())?;
        }
        let of_one_card = address[0] & 1 == 0 && address != [0; 6];
        match parts.next() {
            None if of_one_card => Ok(Self(address)),
            _ => Err(wrong()),
        }
    }
}

/// Sends magic packets for these cards on every network that this machine is in, and to `more`. Answers where to.
///
/// # Errors
/// Where nothing could be sent to anybody.
pub async fn wake(cards: &[CardAddress], more: &[SocketAddr]) -> io::Result<Vec<SocketAddr>> {
    let routes = tokio::fs::read_to_string(ROUTES).await.unwrap_or_default();
    let own = broadcasts(&routes).into_iter();
    let mut places: Vec<SocketAddr> = own.map(|to| SocketAddr::new(IpAddr::V4(to), PORT)).collect();
    places.extend(more);
    let (mut reached, mut failed) = (Vec::new(), None);
    for place in places {
        match send(cards, place).await {
            Ok(()) => reached.push(place),
            Err(error) => failed = Some(error),
        }
    }
    match (reached.is_empty(), failed) {
        (true, Some(error)) => Err(error),
        (true, None) => Err(io::Error::other("this machine has no IPv4 network")),
        (false, _) => Ok(reached),
    }
}

async fn send(cards: &[CardAddress], place: SocketAddr) -> io::Result<()> {
    let from: SocketAddr = match place {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (std::net::Ipv6Addr::UNSPECIFIED, 0).into(),
    };
    let socket = UdpSocket::bind(from).await?;
    socket.set_broadcast(true)?;
    for card in cards {
        for _ in 0..TIMES {
            socket.send_to(&card.magic_packet(), place).await?;
        }
    }
    Ok(())
}

/// The broadcast addresses of the networks that a machine is in, by its table of routes: those without a gateway, of
/// more than two addresses.
fn broadcasts(routes: &str) -> Vec<Ipv4Addr> {
    // The kernel prints the four bytes as the number that they are in this machine's memory.
    let address = |text: &str| Some(u32::from_be_bytes(u32::from_str_radix(text, 16).ok()?.to_ne_bytes()));
    let network = |line: &str| {
        let mut columns = line.split_whitespace().skip(1);
        let (destination, gateway) = (address(columns.next()?)?, address(columns.next()?)?);
        let mask = address(columns.nth(4)?)?;
        let is_network = gateway == 0 && mask != 0 && mask < u32::MAX - 1;
        is_network.then_some(Ipv4Addr::from(destination | !mask))
    };
    let mut found: Vec<Ipv4Addr> = routes.lines().skip(1).filter_map(network).collect();
    found.sort_unstable();
    found.dedup();
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::time::Duration;

    #[test]
    fn a_packet_is_six_times_ff_and_sixteen_times_the_address() {
        let card: CardAddress = "A4-bb-6d-00-11-22".parse().unwrap();
        assert_eq!(card.to_string(), "a4:bb:6d:00:11:22");
        let packet = card.magic_packet();
        assert_eq!(packet[..6], [0xff; 6]);
        assert_eq!(packet[6..], [0xa4, 0xbb, 0x6d, 0x00, 0x11, 0x22].repeat(16));
        for wrong in [
            "",
            "a4:bb:6d:00:11",
            "a4:bb:6d:00:11:22:33",
            "a4:bb:6d:00:11:2",
            "+4:bb:6d:00:11:22",
            "00:00:00:00:00:00",
            "ff:ff:ff:ff:ff:ff",
            "01:00:5e:00:00:01",
        ] {
            assert!(wrong.parse::<CardAddress>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn networks_are_those_that_need_no_gateway() {
        let line = |device: &str, destination: [u8; 4], gateway: [u8; 4], mask: [u8; 4]| {
            let [destination, gateway, mask] = [destination, gateway, mask].map(u32::from_ne_bytes);
            format!("{device}\t{destination:08X}\t{gateway:08X}\t0001\t0\t0\t0\t{mask:08X}\t0\t0\t0\n")
        };
        let none = [0; 4];
        let table = [
            "Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT\n"
                .to_owned(),
            line("eth0", none, [10, 0, 0, 1], none),
            line("eth0", [10, 0, 0, 0], none, [255, 255, 254, 0]),
            line("eth1", [192, 168, 7, 0], none, [255, 255, 255, 0]),
            line("eth2", [192, 168, 7, 0], none, [255, 255, 255, 0]),
            line("wg0", [10, 9, 0, 2], none, [255, 255, 255, 255]),
            line("eth0", [172, 16, 0, 0], [10, 0, 0, 1], [255, 240, 0, 0]),
            "rubbish\n".to_owned(),
        ];
        let found = broadcasts(&table.concat());
        assert_eq!(found, [Ipv4Addr::new(10, 0, 1, 255), Ipv4Addr::new(192, 168, 7, 255)]);
    }

    #[tokio::test]
    async fn a_listener_gets_what_is_sent_by_broadcast() {
        let listener = UdpSocket::bind("0.0.0.0:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let card: CardAddress = "a4:bb:6d:00:11:22".parse().unwrap();
        let place = SocketAddr::from(([127, 255, 255, 255], port));
        assert!(wake(&[card], &[place]).await.unwrap().contains(&place));
        let mut packet = [0; 200];
        let got = tokio::time::timeout(Duration::from_secs(10), listener.recv(&mut packet)).await;
        let length = got.unwrap().unwrap();
        assert_eq!(packet[..length], card.magic_packet());
    }

    proptest! {
        #[test]
        fn any_text_is_an_address_that_is_written_the_same_or_none(text in "[0-9a-f:x-]{0,20}") {
            if let Ok(card) = text.parse::<CardAddress>() {
                prop_assert_eq!(card.to_string(), text.replace('-', ":"));
            }
        }

        #[test]
        fn any_table_of_routes_is_read(text in ".{0,300}") {
            broadcasts(&text);
        }
    }
}
