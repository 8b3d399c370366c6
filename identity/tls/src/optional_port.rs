//! An HTTP port that opens and closes while the node runs.

use http::{HeaderValue, Response, StatusCode, Uri, header};
use std::io;
use std::net::{Ipv6Addr, SocketAddr};
use std::time::Duration;
use stead_module::Host;
use stead_module::api::Body;
use stead_module::standard_ports::HTTPS_PORT;
use stead_net::listen::{self, ListenOptions, Listener, Runtime, Service};
use stead_runtime::{TaskKind, Tasks};

/// A running server. Dropping it closes the port.
pub struct OptionalPort(Tasks);

impl OptionalPort {
    /// Serves on the listener that `configure` returns. An unspecified address includes IPv6, if the machine has it.
    pub async fn open(
        host: &Host,
        address: SocketAddr,
        options: ListenOptions,
        configure: impl FnOnce(Listener) -> Listener,
        service: impl Service,
    ) -> io::Result<Self> {
        let widest = match address.ip().is_unspecified() {
            true => (Ipv6Addr::UNSPECIFIED, address.port()).into(),
            false => address,
        };
        let listener = match Listener::bind(widest).await {
            Err(_) => Listener::bind(address).await?,
            Ok(listener) => listener,
        };
        let tasks = host.tasks().group();
        let runtime = Runtime { tasks: tasks.clone(), ..host.runtime() };
        let name = options.name;
        let server = listen::serve(configure(listener), service, options, runtime);
        tasks.spawn(TaskKind::Listener, name, server);
        Ok(Self(tasks))
    }

    /// Closes the port, and waits for the requests that are running.
    pub async fn close(self, timeout: Duration) {
        self.0.shutdown();
        self.0.drain(TaskKind::Listener, timeout).await;
    }
}

impl Drop for OptionalPort {
    fn drop(&mut self) {
        self.0.shutdown();
    }
}

/// Redirects a request to the same host name and path over HTTPS.
pub fn redirect_to_https(name: &str, port: u16, target: &Uri) -> Response<Body> {
    let port = match port {
        HTTPS_PORT => String::new(),
        port => format!(":{port}"),
    };
    let path = target.path_and_query().map(|path| path.as_str());
    let path = path.filter(|path| path.starts_with('/')).unwrap_or("/");
    let mut response = Response::new(Body::from("This address requires HTTPS.\n"));
    *response.status_mut() = StatusCode::PERMANENT_REDIRECT;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
    // A browser would otherwise keep the redirect after TLS is turned off.
    headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
    let location = HeaderValue::try_from(format!("https://{name}{port}{path}"));
    headers.extend(location.map(|location| (header::LOCATION, location)));
    response
}
