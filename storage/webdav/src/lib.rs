//! WebDAV classes 1 and 2 (RFC 4918) at `/BUCKET/path`, with an access key and its secret as Basic credentials.

mod file;
mod locks;
mod overwrite;
mod server;
mod session;
mod times;

use stead_files::FileProtocol;
use stead_module::{Failure, Host, Manifest, Module, async_trait};

const NAME: &str = "webdav";

/// Serves buckets over WebDAV.
pub struct WebDavModule;

#[async_trait]
impl Module for WebDavModule {
    fn manifest(&self) -> Manifest {
        Manifest::new(NAME, "Buckets over WebDAV")
            .sentences(
                "",
                &[
                    ("locked", "~took a WebDAV lock in {subject}"),
                    ("unlocked", "~released a WebDAV lock in {subject}"),
                ],
            )
            .listen("http", 7307)
            .state(locks::schema())
            .declare(FileProtocol::WebDav(locks::protocols::path_locks))
            .declare(stead_module::log_archive::RoutineKinds(&["locked", "unlocked"]))
    }

    async fn start(&self, host: &Host) -> Result<(), Failure> {
        let server = server::Server { host: host.clone(), files: host.require()? };
        host.serve(
            NAME,
            stead_module::net::serve(host.listener()?, server, host.listen_options(), host.runtime()),
        );
        Ok(())
    }
}
