//! Public names of `stead_gateway_web` at commit `3c48d1b`.

items! { stead_gateway_web: Answer Backend Failure Link SignIn Web WebGateway WebOptions Who boxed headers }
fields! { stead_gateway_web::Link: token expires_micros }
methods! { stead_gateway_web::SignIn: link new }
methods! { stead_gateway_web::Web: new }
methods! { stead_gateway_web::WebGateway: new }
fields! { stead_gateway_web::WebOptions: hosts owner_key }
items! { stead_gateway_web::Who: Owner Key }

items! { stead_gateway_web::headers: DATA_POLICY PAGE_POLICY }
