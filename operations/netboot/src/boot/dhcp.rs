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

const PXE_CLASS: &[u8] = b"PXEClient";
const HTTP_CLASS: &[u8] = b"HTTPClient";
const DISCOVER: u8 = 1;
const OFFER: u8 = 2;
const REQUEST: u8 = 3;
const ACK: u8 = 5;
/// PXE's discovery control: load the named file without a menu.
const LOAD_BOOT_FILE: [u8; 4] = [6, 1, 8, END];

/// The MAC address prefixes of Raspberry Pi boards. Their boot loader claims to be an x86 BIOS.
const RASPBERRY_PI_PREFIXES: [[u8; 3]; 7] = [
    [0x28, 0xcd, 0xc1],
    [0x2c, 0xcf, 0x67],
    [0x88, 0xa2, 0x9e],
    [0xb8, 0x27, 0xeb],
    [0xd8, 0x3a, 0xdd],
    [0xdc, 0xa6, 0x32],
    [0xe4, 0x5f, 0x01],
];
const RASPBERRY_PI: &str =
    "it is a Raspberry Pi, and the installer is for x86-64; use the Raspberry Pi image";
const ARM64: &str =
    "it is an arm64 machine, and the installer is for x86-64; install Debian and the arm64 package";
const OTHER_ARCHITECTURE: &str =
    "its firmware is not for x86-64, or is 32-bit UEFI; install Debian and the package";
const RELAYED: &str =
    "it asks through a DHCP relay; connect it to a member's network segment, or use a USB stick";

/// The program that asks for a boot file.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Firmware {
    Bios,
    Uefi,
    /// UEFI HTTP boot, which loads iPXE by URL.
    UefiHttp,
    /// A build of iPXE with HTTP. Those in some network cards lack it, and count as their firmware.
    Ipxe,
}

/// A boot request from a machine's firmware.
pub struct Request<'a> {
    pub mac: Mac,
    /// The firmware, or the reason that the installer cannot boot it.
    pub firmware: Result<Firmware, &'static str>,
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

fn firmware(header: &[u8], options: &[u8]) -> Result<Firmware, &'static str> {
    let has_http =
        option(options, IPXE_FEATURES).is_some_and(|features| option(features, IPXE_HTTP).is_some());
    let has_pi_address =
        RASPBERRY_PI_PREFIXES.iter().any(|prefix| header[HARDWARE_ADDRESS].starts_with(prefix));
    let has_pi_id = option(options, CLIENT_UUID).is_some_and(|id| id.starts_with(b"\0RPi"));
    // The numbers are from IANA's registry for RFC 4578. Firmware uses both 7 and 9 for x86-64.
    match option(options, ARCHITECTURE) {
        _ if has_pi_address || has_pi_id => Err(RASPBERRY_PI),
        Some([0, 11 | 19 | 22 | 24, ..]) => Err(ARM64),
        _ if header[RELAY] != [0; 4] => Err(RELAYED),
        Some([0, 0 | 7 | 9, ..]) if has_http => Ok(Firmware::Ipxe),
        Some([0, 0, ..]) => Ok(Firmware::Bios),
        Some([0, 7 | 9, ..]) => Ok(Firmware::Uefi),
        Some([0, 16, ..]) => Ok(Firmware::UefiHttp),
        _ => Err(OTHER_ARCHITECTURE),
    }
}

impl<'a> Request<'a> {
    /// Returns `None` for all other packets.
    pub fn parse(packet: &'a [u8]) -> Option<Self> {
        let (header, options) = packet.split_at_checked(HEADER_BYTES)?;
        let class = option(options, VENDOR_CLASS)?;
        let is_request = header.starts_with(&ETHERNET_REQUEST) && header.ends_with(&COOKIE);
        if !is_request || !(class.starts_with(PXE_CLASS) || class.starts_with(HTTP_CLASS)) {
            return None;
        }
        Some(Self {
            mac: Mac(header[HARDWARE_ADDRESS].try_into().ok()?),
            firmware: firmware(header, options),
            is_discover: match option(options, MESSAGE_TYPE)? {
                [DISCOVER] => true,
                [REQUEST] => false,
                _ => return None,
            },
            packet,
        })
    }

    /// `http` is the module's listener, whose address also serves TFTP.
    pub fn reply(&self, firmware: Firmware, http: SocketAddrV4) -> Vec<u8> {
        let (mac, server) = (hex::encode(self.mac.0), http.ip().octets());
        let file = match firmware {
            Firmware::Bios => format!("{mac}/bios.kpxe"),
            Firmware::Uefi => format!("{mac}/uefi.efi"),
            Firmware::UefiHttp => format!("http://{http}/boot/{mac}/uefi.efi"),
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
        add(VENDOR_CLASS, if firmware == Firmware::UefiHttp { HTTP_CLASS } else { PXE_CLASS });
        if let Some(uuid) = option(&self.packet[HEADER_BYTES..], CLIENT_UUID) {
            add(CLIENT_UUID, uuid);
        }
        // Some UEFI firmware ignores an offer with this option. Without it, all of them ask again on port 4011.
        if matches!(firmware, Firmware::Bios | Firmware::Ipxe) {
            add(VENDOR_OPTIONS, &LOAD_BOOT_FILE);
        }
        reply.push(END);
        reply.resize(reply.len().max(MIN_MESSAGE_BYTES), 0);
        reply
    }
}

/// The entry point of the fuzz target. Panics if a reply assigns an address.
pub fn check(packet: &[u8]) {
    if let Some(request) = Request::parse(packet)
        && let Ok(firmware) = request.firmware
    {
        let reply = request.reply(firmware, SocketAddrV4::new([255; 4].into(), u16::MAX));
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
        [&header, &COOKIE[..], b"\x35\x01\x01\x00\x3c\x09PXEClient", options].concat()
    }

    #[test]
    fn the_options_select_the_firmware() {
        for (options, expected) in [
            (&[93, 2, 0, 0][..], Ok(Firmware::Bios)),
            (&[93, 2, 0, 9], Ok(Firmware::Uefi)),
            (&[93, 2, 0, 16], Ok(Firmware::UefiHttp)),
            (&[93, 2, 0, 7, 175, 3, 19, 1, 1], Ok(Firmware::Ipxe)),
            (&[93, 2, 0, 0, 175, 3, 21, 1, 1], Ok(Firmware::Bios)),
            (&[93, 2, 0, 11, 175, 3, 19, 1, 1], Err(ARM64)),
            (b"\x5d\x02\0\0\x61\x05\0RPi5", Err(RASPBERRY_PI)),
            (&[93, 2, 0, 6], Err(OTHER_ARCHITECTURE)),
            (&[255, 0, 93, 2, 0, 0], Err(OTHER_ARCHITECTURE)),
            (&[93, 9, 0, 0], Err(OTHER_ARCHITECTURE)),
        ] {
            let packet = discover(options);
            assert_eq!(Request::parse(&packet).unwrap().firmware, expected, "{options:?}");
        }
    }

    #[test]
    fn the_header_reveals_a_relay_and_a_raspberry_pi() {
        let mut packet = discover(&[93, 2, 0, 0]);
        packet[RELAY].copy_from_slice(&[192, 0, 2, 1]);
        assert_eq!(Request::parse(&packet).unwrap().firmware, Err(RELAYED));
        packet[HARDWARE_ADDRESS].copy_from_slice(&[0xdc, 0xa6, 0x32, 0, 0, 4]);
        assert_eq!(Request::parse(&packet).unwrap().firmware, Err(RASPBERRY_PI));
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
