//! Downloads a model into the user's cache. It continues after an outage, and when the command is repeated.

use super::add::{Input, open};
use super::hub::{self, File};
use crate::DOWNLOAD;
use crate::upload::read_header;
use futures::{StreamExt, TryStreamExt};
use sha2::{Digest, Sha256};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use stead_cli::{Global, output, progress};
use stead_module::Failure;
use tokio::time::{sleep, timeout};

const STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// The pauses between attempts that make no progress.
const RETRY_SECONDS: [u64; 7] = [1, 2, 4, 8, 15, 30, 30];
/// A first request that fails probably has a wrong address, which the user should learn soon.
const FIRST_RETRIES: usize = 3;
/// Enough to refuse a file that is not a model.
const SIGNATURE_BYTES: u64 = 4096;

/// A downloaded file, or its start. No other command uses it while this value exists.
pub struct Copy {
    path: PathBuf,
    file: std::fs::File,
}

impl Copy {
    /// The name depends on the content, so a file that has changed on the hub starts again.
    fn open(response: &Input) -> Result<Self, Failure> {
        let absolute = |name| std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let cache = absolute("XDG_CACHE_HOME").or_else(|| Some(absolute("HOME")?.join(".cache")));
        let cache = cache.ok_or_else(|| Failure::usage("a download needs HOME or XDG_CACHE_HOME"))?;
        let directory = cache.join("stead/downloads");
        let identity = format!("{} {:?} {:?}", response.origin, response.sha256, response.size);
        let path = directory.join(hex::encode(Sha256::digest(identity)));
        let open = || {
            std::fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory)?;
            let file = std::fs::File::options().create(true).append(true).open(&path)?;
            file.try_lock().map_err(|_| io::Error::other("another command is downloading this model"))?;
            // Without a digest, nothing would detect the start of another file.
            if response.sha256.is_none() || Some(file.metadata()?.len()) > response.size {
                file.set_len(0)?;
            }
            Ok(file)
        };
        let file = open().map_err(|error| unwritable(&directory, &error))?;
        Ok(Self { path, file })
    }

    pub fn remove(self) {
        if let Err(error) = std::fs::remove_file(&self.path) {
            output::notice(format_args!("warning: cannot delete {}: {error}", self.path.display()));
        }
    }
}

fn unwritable(path: &Path, error: &io::Error) -> Failure {
    Failure::io(path.display(), error)
        .next("repeat the command; XDG_CACHE_HOME chooses another disk for downloads")
}

/// Waits for the next attempt, unless there should be none.
async fn pause(file: &File, error: &io::Error, seconds: Option<&u64>) -> Result<(), Failure> {
    let failure = Failure::new(DOWNLOAD, format!("cannot download {}: {error}", file.source));
    match seconds {
        _ if !hub::is_temporary(error) => return Err(failure),
        None => return Err(failure.next("repeat the command, which continues the download")),
        Some(seconds) => sleep(Duration::from_secs(*seconds)).await,
    }
    Ok(())
}

async fn first_response(file: &File) -> Result<Input, Failure> {
    let mut pauses = RETRY_SECONDS[..FIRST_RETRIES].iter();
    loop {
        match file.get(0).await {
            Ok(response) => return Ok(response),
            Err(error) => pause(file, &error, pauses.next()).await?,
        }
    }
}

/// Fails if the start of the copy shows that it is not a model.
async fn check_signature(origin: &str, path: &Path) -> Result<(), Failure> {
    let start = open(path).await?.content.try_next().await;
    let start = start.map_err(|error| unwritable(path, &error))?.unwrap_or_default();
    match start.starts_with(b"GGUF") {
        true => Ok(()),
        false => read_header(origin, open(path).await?.content).await.map(drop),
    }
}

/// Returns the file to upload. The node verifies its size and digest.
pub async fn fetch(global: &Global, file: &File) -> Result<(Input, Copy), Failure> {
    let mut response = first_response(file).await?;
    let mut copy = Copy::open(&response)?;
    let mut offset = copy.file.metadata().map_err(|error| unwritable(&copy.path, &error))?.len();
    let mut content = (offset == 0).then_some(response.content);
    let bar = progress::bytes("downloading", response.size.unwrap_or(0), global.json);
    let mut pauses = RETRY_SECONDS.iter();
    while Some(offset) != response.size {
        bar.set_position(offset);
        let next = async {
            let stream = match content.take() {
                Some(stream) => content.insert(stream),
                None => match file.get(offset).await? {
                    rest if rest.sha256 == response.sha256 => content.insert(rest.content),
                    _ => {
                        return Err(io::Error::new(
                            io::ErrorKind::InvalidData,
                            "the file has changed on the hub",
                        ));
                    }
                },
            };
            timeout(STALL_TIMEOUT, stream.try_next()).await?
        };
        match next.await {
            Ok(None) => break,
            Ok(Some(chunk)) => {
                copy.file.write_all(&chunk).map_err(|error| unwritable(&copy.path, &error))?;
                let needs_check = offset < SIGNATURE_BYTES;
                offset += chunk.len() as u64;
                pauses = RETRY_SECONDS.iter();
                if needs_check
                    && offset >= SIGNATURE_BYTES
                    && let Err(failure) = check_signature(&file.source, &copy.path).await
                {
                    copy.remove();
                    return Err(failure);
                }
            }
            Err(error) => {
                content = None;
                if let Err(failure) = pause(file, &error, pauses.next()).await {
                    // A hub that cannot continue would refuse the next command too.
                    if !hub::is_temporary(&error) {
                        copy.remove();
                    }
                    return Err(failure);
                }
            }
        }
    }
    bar.finish_and_clear();
    response.content = open(&copy.path).await?.content.boxed();
    Ok((response, copy))
}
