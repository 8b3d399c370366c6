//! An MQTT 3.1.1 connection that subscribes at QoS 0 and reads only the topics of messages.

use bytes::BytesMut;
use mqttbytes::v4::{
    Connect, ConnectReturnCode, Login, Packet, PingReq, Publish, Subscribe, SubscribeFilter,
    SubscribeReasonCode,
};
use mqttbytes::{Error, FixedHeader, PacketType, QoS};
use std::path::Path;
use std::time::Duration;
use stead_mirror_fleet::options::Mqtt;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::{Interval, MissedTickBehavior, timeout};

/// The rest of a larger message is discarded. The limit leaves room for the longest possible topic.
const MAX_PACKET_BYTES: usize = 128 << 10;
const PING_INTERVAL: Duration = Duration::from_secs(20);
const KEEP_ALIVE_SECS: u16 = 60;

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

pub struct Connection {
    stream: Box<dyn Stream>,
    buffer: BytesMut,
    /// Bytes of an oversized message that have yet to be discarded.
    skip: usize,
    ping: Interval,
    /// Whether the broker has sent anything since the last ping.
    alive: bool,
}

fn protocol_error(error: Error) -> String {
    format!("invalid MQTT packet ({error:?}); check the port, and whether it needs mqtts://")
}

impl Connection {
    /// Returns once the broker has accepted every topic filter. `data` is the base of a relative `ca_file`.
    pub async fn subscribe(
        mqtt: &Mqtt,
        data: &Path,
        id: String,
        password: Option<String>,
    ) -> Result<Self, String> {
        let (host, port) = mqtt.address();
        let tcp = TcpStream::connect((host, port)).await;
        let tcp = tcp.map_err(|error| format!("cannot connect: {error}"))?;
        let ca = mqtt.ca_file.as_ref().map(|file| data.join(file));
        let mut this = Self {
            stream: match mqtt.is_encrypted() {
                true => Box::new(stead_net::client::start_tls(tcp, host, ca).await?),
                false => Box::new(tcp),
            },
            buffer: BytesMut::new(),
            skip: 0,
            ping: tokio::time::interval(PING_INTERVAL),
            alive: true,
        };
        this.ping.set_missed_tick_behavior(MissedTickBehavior::Delay);
        this.ping.reset();

        let mut connect = Connect::new(id);
        connect.keep_alive = KEEP_ALIVE_SECS;
        connect.login = mqtt.user.clone().map(|user| Login::new(user, password.unwrap_or_default()));
        this.send(|buffer| connect.write(buffer)).await?;
        let Packet::ConnAck(response) = this.next_packet().await? else {
            return Err(protocol_error(Error::IncorrectPacketFormat));
        };
        match response.code {
            ConnectReturnCode::Success => {}
            ConnectReturnCode::BadUserNamePassword | ConnectReturnCode::NotAuthorized => {
                return Err("the login was refused; check `user` and `password_secret`".into());
            }
            code => return Err(format!("the connection was refused ({code:?})")),
        }

        let filters = mqtt.filters().map(|filter| SubscribeFilter::new(filter.clone(), QoS::AtMostOnce));
        let mut subscribe = Subscribe::new_many(filters);
        subscribe.pkid = 1;
        this.send(|buffer| subscribe.write(buffer)).await?;
        loop {
            if let Packet::SubAck(response) = this.next_packet().await? {
                let mut results = mqtt.filters().zip(response.return_codes);
                return match results.find(|(_, code)| *code == SubscribeReasonCode::Failure) {
                    Some((filter, _)) => Err(format!("the subscription to {filter} was refused")),
                    None => Ok(this),
                };
            }
        }
    }

    /// Waits for a new message. Retained ones predate the subscription, and are skipped.
    pub async fn next_topic(&mut self) -> Result<String, String> {
        loop {
            if let Packet::Publish(message) = self.next_packet().await?
                && !message.retain
            {
                return Ok(message.topic);
            }
        }
    }

    async fn send(
        &mut self,
        encode: impl FnOnce(&mut BytesMut) -> Result<usize, Error>,
    ) -> Result<(), String> {
        let mut packet = BytesMut::new();
        encode(&mut packet).map_err(protocol_error)?;
        let write = async {
            self.stream.write_all(&packet).await?;
            self.stream.flush().await
        };
        let result = timeout(PING_INTERVAL, write).await;
        result
            .unwrap_or_else(|elapsed| Err(elapsed.into()))
            .map_err(|error| format!("connection lost: {error}"))
    }

    async fn next_packet(&mut self) -> Result<Packet, String> {
        loop {
            if let Some(packet) = decode(&mut self.buffer, &mut self.skip).map_err(protocol_error)? {
                return Ok(packet);
            }
            self.buffer.reserve(16 << 10);
            tokio::select! {
                read = self.stream.read_buf(&mut self.buffer) => match read {
                    Ok(0) => return Err("the broker closed the connection".into()),
                    Ok(_) => self.alive = true,
                    Err(error) => return Err(format!("connection lost: {error}")),
                },
                _ = self.ping.tick() => {
                    if !std::mem::take(&mut self.alive) {
                        return Err("the broker does not respond to pings".into());
                    }
                    self.send(|buffer| PingReq.write(buffer)).await?;
                }
            }
        }
    }
}

/// Takes one packet from the buffer. An oversized message is truncated, because disconnecting would repeat
/// forever if the message is retained.
fn decode(buffer: &mut BytesMut, skip: &mut usize) -> Result<Option<Packet>, Error> {
    *skip -= buffer.split_to(buffer.len().min(*skip)).len();
    let length = match mqttbytes::v4::read(buffer, MAX_PACKET_BYTES) {
        Ok(packet) => return Ok(Some(packet)),
        Err(Error::InsufficientBytes(_)) => return Ok(None),
        Err(Error::PayloadSizeLimitExceeded(length)) => length,
        Err(error) => return Err(error),
    };
    let length_bytes = 1 + buffer[1..].iter().take_while(|byte| **byte >= 0x80).count();
    let header = FixedHeader::new(buffer[0], length_bytes, length);
    if header.packet_type()? != PacketType::Publish {
        return Err(Error::PayloadTooLong);
    }
    if buffer.len() < MAX_PACKET_BYTES {
        return Ok(None);
    }
    *skip = header.frame_length() - MAX_PACKET_BYTES;
    let message = Publish::read(header, buffer.split_to(MAX_PACKET_BYTES).freeze())?;
    Ok(Some(Packet::Publish(message)))
}
