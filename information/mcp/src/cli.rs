//! `stead mcp`, which relays messages between standard input and the node's endpoint.

use crate::endpoint::{MAX_REQUEST_BYTES, PATH, USER, WRITE};
use crate::grant::Grant;
use clap::Subcommand;
use futures::{StreamExt, TryStreamExt, stream};
use http::header::ACCEPT;
use http::{HeaderValue, Method};
use serde_json::{Value, json};
use std::cell::RefCell;
use stead_cli::client::{self, Client, Needs, Url, find};
use stead_cli::{Global, confirm, output, path};
use stead_module::failure::{self, Failure};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, BufReader, Stdin};

const CONCURRENT_REQUESTS: usize = 8;
/// A request that is too large is still parsed up to this size, because its refusal needs its id.
const MAX_LINE_BYTES: usize = 16 * MAX_REQUEST_BYTES;
/// The error codes of JSON-RPC.
const PARSE_ERROR: i32 = -32700;
const INVALID_REQUEST: i32 = -32600;
const INTERNAL_ERROR: i32 = -32603;

#[derive(Subcommand)]
pub enum Command {
    /// Serve an assistant with the Model Context Protocol, on standard input
    #[command(
        after_help = "Examples:\n  stead mcp --context home\n  stead mcp --user ana --write home/ana/Notes/\n\n\
        An assistant runs this command. It acts with its key, or on a node as --user.\nThe node needs `stead module enable mcp`."
    )]
    Mcp {
        /// Act with this user's access; required on a node, where no key is used
        #[arg(long, value_name = "[TENANT/]NAME")]
        user: Option<String>,
        /// Allow changes to the files in this folder; repeatable
        #[arg(long, value_name = "BUCKET[/FOLDER]")]
        write: Vec<String>,
    },
}

struct Relay {
    client: Client,
    url: Url,
    /// The version of the protocol that the handshake has chosen. Newer versions name it in each request.
    version: RefCell<Value>,
}

fn error(id: &Value, code: i32, message: String) -> Value {
    json!({ "jsonrpc": "2.0", "id": id, "error": { "code": code, "message": message } })
}

impl Relay {
    /// Returns the response, unless the message is a notification.
    async fn exchange(&self, message: &Value) -> Result<Option<Value>, Failure> {
        let mut request = client::json_request(Method::POST, self.url.clone(), message)?;
        let own = &message["params"]["_meta"]["io.modelcontextprotocol/protocolVersion"];
        let version = if own.is_null() { self.version.borrow().clone() } else { own.clone() };
        let headers = request.headers_mut();
        headers.insert(ACCEPT, HeaderValue::from_static("application/json, text/event-stream"));
        // Over HTTP, the protocol repeats these parts of a message in headers.
        let repeated = [
            ("mcp-protocol-version", &version),
            ("mcp-method", &message["method"]),
            ("mcp-name", &message["params"]["name"]),
        ];
        for (name, value) in repeated {
            if let Some(Ok(value)) = value.as_str().map(HeaderValue::try_from) {
                headers.insert(name, value);
            }
        }
        let bytes = client::read_bytes(self.client.send(request).await?).await?;
        let response: Option<Value> = serde_json::from_slice(&bytes).ok();
        if let Some(response) = response.as_ref().filter(|_| message["method"] == "initialize") {
            self.version.replace(response["result"]["protocolVersion"].clone());
        }
        Ok(response)
    }

    async fn answer(&self, line: &[u8]) -> Option<Value> {
        let message: Value = match serde_json::from_slice(line) {
            Ok(message) => message,
            Err(_) if line.trim_ascii().is_empty() => return None,
            Err(cause) => return Some(error(&Value::Null, PARSE_ERROR, format!("invalid JSON: {cause}"))),
        };
        let id = message.get("id").filter(|_| message.get("method").is_some());
        if line.len() > MAX_REQUEST_BYTES {
            return Some(error(id?, INVALID_REQUEST, "the request exceeds 4 MiB".into()));
        }
        match self.exchange(&message).await {
            Ok(response) => {
                response.or_else(|| Some(error(id?, INTERNAL_ERROR, "the node sent no response".into())))
            }
            Err(failure) => {
                // Assistants show this stream in their logs.
                output::notice(&failure);
                Some(error(id?, INTERNAL_ERROR, failure.to_string()))
            }
        }
    }
}

async fn next_line(mut input: BufReader<Stdin>) -> Result<Option<(Vec<u8>, BufReader<Stdin>)>, Failure> {
    let mut line = Vec::new();
    let read = (&mut input).take(MAX_LINE_BYTES as u64 + 1).read_until(b'\n', &mut line).await;
    match read.map_err(|error| Failure::io("cannot read standard input", &error))? {
        0 => Ok(None),
        length if length > MAX_LINE_BYTES => Err(Failure::usage("a message exceeds 64 MiB").next("")),
        _ => Ok(Some((line, input))),
    }
}

pub async fn run(global: &Global, Command::Mcp { user, write }: Command) -> Result<u8, Failure> {
    let grant = Grant::new(write.iter().map(|folder| path::strip_scheme(folder).unwrap_or(folder)))?;
    let url = user.iter().fold(Url::new(PATH), |url, user| url.with(USER, user));
    let relay = &Relay {
        client: find(global, Needs::Node).await?,
        url: grant.0.iter().fold(url, |url, folder| url.with(WRITE, folder)),
        version: RefCell::default(),
    };
    if confirm::is_interactive() {
        output::notice("Waiting for an assistant on standard input. See docs/reference/assistants.md.");
    }
    let lines = stream::try_unfold(BufReader::new(tokio::io::stdin()), next_line).boxed_local();
    let serve = lines.try_for_each_concurrent(CONCURRENT_REQUESTS, async |line| {
        if let Some(response) = relay.answer(&line).await {
            output::json(&response);
        }
        Ok(())
    });
    serve.await.map(|()| failure::OK)
}
