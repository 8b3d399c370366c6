//! The UDP services that firmware boots from. Their ports are open only while a listed machine may boot.

pub mod dhcp;
pub mod http;
pub mod refusals;
mod tftp;

use crate::Netboot;
use crate::mac::Mac;
use crate::state::{FILES, Snapshot};
use socket2::{Domain, Socket, Type};
use std::io::{Error, Result};
use std::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::Arc;
use std::time::Duration;
use stead_module::Host;
use stead_module::addresses::primary_address;
use stead_module::state::Blob;
use tokio::net::UdpSocket;

const DHCP_PORT: u16 = 67;
const CLIENT_PORT: u16 = 68;
const TFTP_PORT: u16 = 69;
const PXE_PORT: u16 = 4011;
/// Poll interval for the list, the image and this node's address.
const POLL: Duration = Duration::from_secs(1);

/// The state of the UDP services.
#[derive(Clone, Default)]
pub enum Status {
    #[default]
    Idle,
    Serving(SocketAddrV4),
    Failed(String),
}

/// A file of the image, if the machine with this address may load it.
async fn file(host: &Host, mac: &str, name: &str) -> Option<Blob> {
    let (mac, index) = (mac.parse::<Mac>().ok()?, FILES.iter().position(|file| *file == name)?);
    Some(current_state(host).await?.image_for(mac)?.files[index])
}

/// The boot protocols cannot report the cause of a failure, so it goes to the log.
async fn current_state(host: &Host) -> Option<Snapshot> {
    Snapshot::read(host)
        .await
        .inspect_err(|error| tracing::warn!(%error, "cannot check whether a machine may boot"))
        .ok()
}

impl Netboot {
    /// The address at which other machines reach the HTTP listener.
    pub fn address(&self) -> Result<SocketAddrV4> {
        let ip = match self.listener.ip().is_unspecified() {
            true => primary_address(),
            false => Some(self.listener.ip()),
        };
        match ip {
            Some(IpAddr::V4(ip)) if !ip.is_loopback() => Ok(SocketAddrV4::new(ip, self.listener.port())),
            _ => Err(Error::other(format!(
                "the netboot listener ({}) has no IPv4 address on a network",
                self.listener
            ))),
        }
    }

    fn is_needed(&self) -> bool {
        Snapshot::read_local(&self.host).is_ok_and(|state| {
            state.image.is_some() && state.machines.iter().any(|machine| machine.may_boot())
        })
    }

    async fn serve(&self) -> Result<()> {
        let address = self.address()?;
        let in_use = |port| move |error: Error| Error::other(format!("cannot open UDP port {port}: {error}"));
        let dhcp = broadcast_socket(*address.ip()).map_err(in_use(DHCP_PORT))?;
        let pxe = UdpSocket::bind((*address.ip(), PXE_PORT)).await.map_err(in_use(PXE_PORT))?;
        let tftp = std::net::UdpSocket::bind((*address.ip(), TFTP_PORT)).map_err(in_use(TFTP_PORT))?;
        *self.status.lock() = Status::Serving(address);
        let obsolete = async {
            while self.is_needed() && self.address().is_ok_and(|now| now == address) {
                tokio::time::sleep(POLL).await;
            }
        };
        tokio::select! {
            result = self.answer(&dhcp, address, true) => result,
            result = self.answer(&pxe, address, false) => result,
            result = tftp::serve(self.host.clone(), tftp) => result,
            () = obsolete => Ok(()),
        }
    }

    /// On the DHCP port, only discovery gets a reply: the requests there are for the router.
    async fn answer(&self, socket: &UdpSocket, address: SocketAddrV4, discovery: bool) -> Result<()> {
        let mut buffer = [0; 1500];
        loop {
            let (length, source) = socket.recv_from(&mut buffer).await?;
            let request = dhcp::Request::parse(&buffer[..length]);
            let Some(request) = request.filter(|request| request.is_discover == discovery) else {
                continue;
            };
            let may_boot = |state: Snapshot| state.image_for(request.mac).is_some();
            // The local check spares the cluster a read for each unlisted machine.
            if !Snapshot::read_local(&self.host).is_ok_and(may_boot)
                || !current_state(&self.host).await.is_some_and(may_boot)
            {
                self.ignored.inc();
                continue;
            }
            self.record_request(request.mac, request.firmware.err());
            let Ok(firmware) = request.firmware else {
                continue;
            };
            let client = match discovery {
                true => SocketAddr::from((Ipv4Addr::BROADCAST, CLIENT_PORT)),
                false => source,
            };
            tracing::debug!(mac = %request.mac, ?firmware, "offering the installer");
            match socket.send_to(&request.reply(firmware, address), client).await {
                Ok(_) => drop(self.offers.inc()),
                Err(error) => tracing::warn!(%error, mac = %request.mac, "cannot send a boot offer"),
            }
        }
    }
}

/// Receives the DHCP broadcasts of the one network that has this address.
fn broadcast_socket(address: Ipv4Addr) -> Result<UdpSocket> {
    let mut interfaces = if_addrs::get_if_addrs()?.into_iter();
    let interface = interfaces.find(|interface| interface.ip() == address);
    let interface =
        interface.ok_or_else(|| Error::other(format!("no interface has the address {address}")))?;
    // Without SO_REUSEADDR, so that a DHCP server on this machine causes an error and loses no request.
    let socket = Socket::new(Domain::IPV4, Type::DGRAM, None)?;
    socket.bind_device(interface.name.split(':').next().map(str::as_bytes))?;
    socket.set_broadcast(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&SocketAddr::from((Ipv4Addr::UNSPECIFIED, DHCP_PORT)).into())?;
    UdpSocket::from_std(socket.into())
}

pub async fn run(netboot: Arc<Netboot>) {
    loop {
        let result = match netboot.is_needed() {
            true => netboot.serve().await,
            false => Ok(()),
        };
        *netboot.status.lock() =
            result.map_or_else(|error| Status::Failed(error.to_string()), |()| Status::Idle);
        tokio::time::sleep(POLL).await;
    }
}
