//! Public names of `stead_gateway_bitswap` at commit `3c48d1b`.

items! { stead_gateway_bitswap: Bitswap Blocks FetchError NAME check_listen check_peer ledger message }
methods! { stead_gateway_bitswap::Bitswap: addresses connected fetch peer_id start with_usual }
items! { stead_gateway_bitswap::FetchError: Start Address NoPeers Unreachable Absent Wrong Silent }

items! { stead_gateway_bitswap::ledger: Ledger Rate Recent WANTS_MAX }
methods! { stead_gateway_bitswap::ledger::Ledger: apply clear is_empty pop }
methods! { stead_gateway_bitswap::ledger::Rate: new take }
methods! { stead_gateway_bitswap::ledger::Recent: contains note }

items! { stead_gateway_bitswap::message: Block ENTRIES_MAX Entry MESSAGE_MAX Message Presence Want v1 }
fields! { stead_gateway_bitswap::message::Block: prefix data }
methods! { stead_gateway_bitswap::message::Block: cid of }
fields! { stead_gateway_bitswap::message::Entry: cid priority cancel want say_absent }
fields! { stead_gateway_bitswap::message::Message: full wants blocks presences }
methods! { stead_gateway_bitswap::message::Message: decode encode is_empty }
fields! { stead_gateway_bitswap::message::Presence: cid have }
items! { stead_gateway_bitswap::message::Want: Block Have }
