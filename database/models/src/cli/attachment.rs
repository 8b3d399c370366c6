//! `stead attachment`.

use super::args::Attachment;
use super::{print, show, url};
use crate::attachments::PAGE;
use futures::TryStreamExt;
use http::Method;
use http_body_util::BodyExt;
use serde_json::{Value as Json, json};
use std::io::{ErrorKind, Write};
use stead_cli::client::{self, Client, Url};
use stead_cli::{Global, path, when};
use stead_module::failure::{self, Failure};
use tokio_util::io::ReaderStream;

pub async fn run(global: &Global, client: &Client, action: Attachment) -> Result<u8, Failure> {
    match action {
        Attachment::Add { database, file, object } => {
            let source =
                object.map(|object| path::object(&object)).transpose()?.map(|object| object.to_string());
            let body = match file {
                Some(path) => {
                    let failed = |error| Failure::io(format_args!("cannot read {}", path.display()), &error);
                    let file = tokio::fs::File::open(&path).await.map_err(failed)?;
                    if path.is_dir() {
                        return Err(failed(ErrorKind::IsADirectory.into()));
                    }
                    client::streamed(ReaderStream::with_capacity(file, 1 << 20))
                }
                None => client::empty(),
            };
            let url = url(&database, "attachments").maybe("source", source.as_deref());
            let added = client::read(client.send(client::request(Method::POST, url, body)?).await?).await?;
            print(global, &added, |added| show::lines(&added["cid"]))
        }
        Attachment::Get { database, cid, at } => {
            let url =
                url(&database, "attachments").segment(&cid).maybe("at", when::at(at.as_deref())?.as_deref());
            let response = client.send(client::request(Method::GET, url, client::empty())?).await?;
            let (mut content, mut stdout) = (response.into_body().into_data_stream(), std::io::stdout());
            while let Some(chunk) = content.try_next().await.map_err(|error| client::interrupted(&error))? {
                match stdout.write_all(&chunk).and_then(|()| stdout.flush()) {
                    Err(error) if error.kind() == ErrorKind::BrokenPipe => break,
                    written => {
                        written.map_err(|error| Failure::io("cannot write to standard output", &error))?
                    }
                }
            }
            Ok(failure::OK)
        }
        Attachment::List { database } => {
            let mut all = Vec::<Json>::new();
            loop {
                let after = all.last().and_then(|last| last["cid"].as_str());
                let page: Vec<Json> = client.get(url(&database, "attachments").maybe("after", after)).await?;
                let is_last = page.len() < PAGE;
                all.extend(page);
                if is_last {
                    return print(global, &all.into(), show::attachments);
                }
            }
        }
        Attachment::Sweep => {
            let report = client.post(Url::new("/api/v1/attachments/sweep"), &json!({})).await?;
            print(global, &report, show::fields)
        }
    }
}
