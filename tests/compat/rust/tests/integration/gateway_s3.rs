//! Public names of `stead_gateway_s3` at commit `3c48d1b`.

items! { stead_gateway_s3: S3 S3Options Service lifecycle logging notify service }
methods! { stead_gateway_s3::S3: new }
fields! { stead_gateway_s3::S3Options: region domains webhooks lifecycle_day access_logs }

items! { stead_gateway_s3::lifecycle: Day Lifecycle Report }
methods! { stead_gateway_s3::lifecycle::Day: due next of_seconds }
methods! { stead_gateway_s3::lifecycle::Lifecycle: new pass run }
fields! { stead_gateway_s3::lifecycle::Report: deleted aborted }

items! { stead_gateway_s3::logging: AccessLogs DOCUMENT Logged Logging Seen bad_target }
// `signatures.rs` names `deliver`, which needs an argument type.
methods! { stead_gateway_s3::logging::AccessLogs: note of spawn }
fields! { stead_gateway_s3::logging::Logged: bucket owner logging }
fields! { stead_gateway_s3::logging::Logging: target prefix grants form }
methods! { stead_gateway_s3::logging::Logging: from_s3 key to_s3 }
fields! { stead_gateway_s3::logging::Seen: logged at }
methods! { stead_gateway_s3::logging::Seen: line new }

items! { stead_gateway_s3::notify: ARN State Webhook Webhooks cursor document }
fields! { stead_gateway_s3::notify::State: position delivered failing }
fields! { stead_gateway_s3::notify::Webhook: name url ca secret allow_private }
methods! { stead_gateway_s3::notify::Webhook: check }
methods! { stead_gateway_s3::notify::Webhooks: knows new spawn states }

items! { stead_gateway_s3::notify::document: DOCUMENT Notification Target }
methods! { stead_gateway_s3::notify::document::Notification: is_empty to_s3 told webhooks }
fields! { stead_gateway_s3::notify::document::Target: id webhook }
