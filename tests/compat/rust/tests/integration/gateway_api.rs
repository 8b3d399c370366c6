//! Public names of `stead_gateway_api` at commit `3c48d1b`.

items! { stead_gateway_api:
    ACTOR_HEADER Api ApiBody ApiError ApiGateway Components Operations Progress REGION REQUEST_HEADER SERVICE
    Vouched operations wire
}
methods! { stead_gateway_api::Api: new }
fields! { stead_gateway_api::ApiError: status body }
methods! { stead_gateway_api::ApiError: status }
methods! { stead_gateway_api::ApiGateway: new }
fields! { stead_gateway_api::Components: read write operations }

items! { stead_gateway_api::operations: Operations Progress }
