//! The protobuf schema of Bitswap 1.2. Its two-valued enums are declared as `bool`, which has the same encoding.

use bytes::Bytes;

#[derive(prost::Message)]
pub(crate) struct Message {
    #[prost(message, optional, tag = "1")]
    pub wantlist: Option<Wantlist>,
    /// Bitswap 1.0 blocks, which have no CID prefix.
    #[prost(bytes = "bytes", repeated, tag = "2")]
    pub legacy_blocks: Vec<Bytes>,
    #[prost(message, repeated, tag = "3")]
    pub blocks: Vec<Block>,
    #[prost(message, repeated, tag = "4")]
    pub presences: Vec<Presence>,
}

#[derive(prost::Message)]
pub(crate) struct Wantlist {
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<Entry>,
    #[prost(bool, tag = "2")]
    pub full: bool,
}

#[derive(prost::Message)]
pub(crate) struct Entry {
    #[prost(bytes = "bytes", tag = "1")]
    pub cid: Bytes,
    #[prost(int32, required, tag = "2")]
    pub priority: i32,
    #[prost(bool, tag = "3")]
    pub cancel: bool,
    #[prost(bool, tag = "4")]
    pub want_have: bool,
    #[prost(bool, tag = "5")]
    pub send_dont_have: bool,
}

#[derive(prost::Message)]
pub(crate) struct Block {
    #[prost(bytes = "bytes", tag = "1")]
    pub prefix: Bytes,
    #[prost(bytes = "bytes", required, tag = "2")]
    pub data: Bytes,
}

#[derive(prost::Message)]
pub(crate) struct Presence {
    #[prost(bytes = "bytes", tag = "1")]
    pub cid: Bytes,
    #[prost(bool, tag = "2")]
    pub dont_have: bool,
}
