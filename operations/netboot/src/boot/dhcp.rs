//! The proxyDHCP messages of the PXE specification, on top of RFC 2131. No I/O.
//!
//! A reply names a boot file and never an address, so the router remains the only DHCP server.

use crate::mac::Mac;
use std::net::SocketAddrV4;
use std::ops::Range;

const HEADER_BYTES: usize = 240;
/// Some firmware ignores a message that is shorter than BOOTP's.
const MIN_MESSAGE_BYTES: usize = 300;
const ETHERNET_REQUEST: [u8; 3] = [1, 1, 6];
const COOKIE: [u8; 4] = [99, 130, 83, 99];
const TRANSACTION: Range<usize> = 4..8;
const FLAGS_AND_CLIENT: Range<usize> = 10..16;
const NEXT_SERVER: Range<usize> = 20..24;
const RELAY: Range<usize> = 24..28;
const HARDWARE_ADDRESS: Range<usize> = 28..34;
const BOOT_FILE: usize = 108;

const VENDOR_OPTIONS: u8 = 43;
const MESSAGE_TYPE: u8 = 53;
const SERVER_ID: u8 = 54;
const VENDOR_CLASS: u8 = 60;
const ARCHITECTURE: u8 = 93;
const CLIENT_UUID: u8 = 97;
const IPXE_FEATURES: u8 = 175;
const IPXE_HTTP: u8 = 19;
const END: u8 = 255;

const DISCOVER: u8 = 1;
const OFFER: u8 = 2;
const REQUEST: u8 = 3;
const ACK: u8 = 5;
/// PXE's discovery control: load the named file without a menu.
const LOAD_BOOT_FILE: [u8; 4] = [6, 1, 8, END];

/// The program that asks for a boot file.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Firmware {
    Bios,
    Uefi,
    /// A build of iPXE with HTTP. Those in some network cards lack it, and count as their firmware.
    Ipxe,
}

/// A request from the firmware of an x86-64 machine on the local network.
pub struct Request<'a> {
    pub mac: Mac,
    pub firmware: Firmware,
    /// Whether it is the first broadcast, rather than the request that follows the offer.
    pub is_discover: bool,
    packet: &'a [u8],
}

fn option(mut options: &[u8], wanted: u8) -> Option<&[u8]> {
    loop {
        options = match options {
            [0, rest @ ..] => rest,
            [code, length, rest @ ..] if *code != END => {
                let (value, rest) = rest.split_at_checked(usize::from(*length))?;
                if *code == wanted {
                    return Some(value);
                }
                rest
            }
            _ => return None,
        }
    }
}

impl<'a> Request<'a> {
    /// Returns `None` for all other packets.
    pub fn parse(packet: &'a [u8]) -> Option<Self> {
        let (header, options) = packet.split_at_checked(HEADER_BYTES)?;
        let is_local_request =
            header.starts_with(&ETHERNET_REQUEST) && header.ends_with(&COOKIE) && header[RELAY] == [0; 4];
        if !is_local_request || !option(options, VENDOR_CLASS)?.starts_with(b"PXEClient") {
            return None;
        }
        let has_http =
            option(options, IPXE_FEATURES).is_some_and(|features| option(features, IPXE_HTTP).is_some());
        Some(Self {
            mac: Mac(header[HARDWARE_ADDRESS].try_into().ok()?),
            // The numbers are from RFC 4578. Firmware uses both 7 and 9 for x86-64.
            firmware: match option(options, ARCHITECTURE)? {
                [0, 0 | 7 | 9, ..] if has_http => Firmware::Ipxe,
                [0, 0, ..] => Firmware::Bios,
                [0, 7 | 9, ..] => Firmware::Uefi,
                _ => return None,
            },
            is_discover: match option(options, MESSAGE_TYPE)? {
                [DISCOVER] => true,
                [REQUEST] => false,
                _ => return None,
            },
            packet,
        })
    }

    /// `http` is the module's listener, whose address also serves TFTP.
    pub fn reply(&self, http: SocketAddrV4) -> Vec<u8> {
        let (mac, server) = (hex::encode(self.mac.0), http.ip().octets());
        let file = match self.firmware {
            Firmware::Bios => format!("{mac}/bios.kpxe"),
            Firmware::Uefi => format!("{mac}/uefi.efi"),
            Firmware::Ipxe => format!("http://{http}/boot/{mac}/script"),
        };
        let mut reply = vec![0; HEADER_BYTES - COOKIE.len()];
        reply[..3].copy_from_slice(&[2, 1, 6]);
        for field in [TRANSACTION, FLAGS_AND_CLIENT, HARDWARE_ADDRESS] {
            reply[field.clone()].copy_from_slice(&self.packet[field]);
        }
        reply[NEXT_SERVER].copy_from_slice(&server);
        reply[BOOT_FILE..][..file.len()].copy_from_slice(file.as_bytes());
        reply.extend(COOKIE);
        let mut add = |code: u8, value: &[u8]| reply.extend([code, value.len() as u8].iter().chain(value));
        add(MESSAGE_TYPE, &[if self.is_discover { OFFER } else { ACK }]);
        add(SERVER_ID, &server);
        add(VENDOR_CLASS, b"PXEClient");
        if let Some(uuid) = option(&self.packet[HEADER_BYTES..], CLIENT_UUID) {
            add(CLIENT_UUID, uuid);
        }
        // Some UEFI firmware ignores an offer with this option. Without it, all of them ask again on port 4011.
        if self.firmware != Firmware::Uefi {
            add(VENDOR_OPTIONS, &LOAD_BOOT_FILE);
        }
        reply.push(END);
        reply.resize(reply.len().max(MIN_MESSAGE_BYTES), 0);
        reply
    }
}

/// The entry point of the fuzz target. Panics if a reply assigns an address.
pub fn check(packet: &[u8]) {
    if let Some(request) = Request::parse(packet) {
        let reply = request.reply(SocketAddrV4::new([255; 4].into(), u16::MAX));
        assert_eq!(reply[16..20], [0; 4]);
        assert!(option(&reply[HEADER_BYTES..], SERVER_ID).is_some() && Request::parse(&reply).is_none());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    fn discover(options: &[u8]) -> Vec<u8> {
        let mut header = vec![0; HEADER_BYTES - COOKIE.len()];
        header[..3].copy_from_slice(&ETHERNET_REQUEST);
        [
            &header,
            &COOKIE[..],
            b"\x35\x01\x01\x00\x3c\x09PXEClient",
            options,
        ]
        .concat()
    }

    #[test]
    fn the_options_select_the_firmware() {
        for (options, expected) in [
            (&[93, 2, 0, 0][..], Some(Firmware::Bios)),
            (&[93, 2, 0, 9], Some(Firmware::Uefi)),
            (&[93, 2, 0, 7, 175, 3, 19, 1, 1], Some(Firmware::Ipxe)),
            (&[93, 2, 0, 0, 175, 3, 21, 1, 1], Some(Firmware::Bios)),
            (&[93, 2, 0, 11, 175, 3, 19, 1, 1], None),
            (&[255, 0, 93, 2, 0, 0], None),
            (&[93, 9, 0, 0], None),
        ] {
            let packet = discover(options);
            assert_eq!(
                Request::parse(&packet).map(|request| request.firmware),
                expected,
                "{options:?}"
            );
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(42), ..ProptestConfig::default() })]

        #[test]
        fn no_packet_gets_an_address(options in prop::collection::vec(any::<u8>(), 0..600), length in 0..900_usize) {
            let packet = discover(&[&[93, 2, 0, 0][..], &options].concat());
            check(&packet[..length.min(packet.len())]);
        }
    }
}
