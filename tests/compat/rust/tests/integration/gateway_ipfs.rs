//! Public names of `stead_gateway_ipfs` at commit `3c48d1b`.

items! { stead_gateway_ipfs: Ipfs IpfsBody IpfsGateway NAME }
methods! { stead_gateway_ipfs::Ipfs: answer new }
methods! { stead_gateway_ipfs::IpfsGateway: new }
