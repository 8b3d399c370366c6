//! Uses each released form of the signatures in `api/exceptions.txt`.

use std::sync::Arc;
use stead_gateway_s3::logging::AccessLogs;
use stead_ipfs::IpfsService;
use stead_objects::Objects;

const _: fn() = || {
    fn takes<T>(_: impl AsyncFn(&AccessLogs, &T)) {}
    takes::<IpfsService>(AccessLogs::deliver);
    takes::<Objects>(AccessLogs::deliver);
    takes::<Arc<IpfsService>>(AccessLogs::deliver);
};
