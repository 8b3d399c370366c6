//! Encrypts a build's context, which may hold secrets such as `.env`. Only the sealed ticket has the key.

use crate::digest_of;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::io::{self, Read, Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;

const CHUNK_BYTES: usize = 1 << 20;

/// A context that is encrypted with AES-256 in counter mode.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct EncryptedContext {
    /// The digest of the ciphertext.
    pub digest: String,
    /// The key, as 64 hexadecimal digits. The counter starts at zero, so a key must not be used twice.
    pub key: String,
}

impl EncryptedContext {
    /// Encrypts an archive into a temporary file, with a new key. Blocks.
    pub fn create(mut archive: &File) -> io::Result<(Self, File)> {
        let key = stead_runtime::Rng::system().bytes::<32>();
        let mut encrypted = tempfile::tempfile()?;
        let mut buffer = vec![0; CHUNK_BYTES];
        let mut offset = 0;
        while let length @ 1.. = archive.read(&mut buffer)? {
            stead_cipher::apply(&key, offset, &mut buffer[..length]);
            encrypted.write_all(&buffer[..length])?;
            offset += length as u64;
        }
        archive.rewind()?;

        encrypted.rewind()?;
        let digest = digest_of(&encrypted)?;
        encrypted.rewind()?;
        Ok((Self { digest, key: hex::encode(key) }, encrypted))
    }

    pub fn key(&self) -> io::Result<[u8; 32]> {
        let mut key = [0; 32];
        // The parser's message would quote a part of the key.
        hex::decode_to_slice(&self.key, &mut key)
            .map_err(|_| io::Error::other("the context's key must have 64 hexadecimal digits"))?;
        Ok(key)
    }

    /// Decrypts a file in place. Later builds reuse the image by `digest`, so the plaintext must match it. Blocks.
    pub fn decrypt(&self, path: &Path, digest: &str) -> io::Result<()> {
        let key = self.key()?;
        let file = File::options().read(true).write(true).open(path)?;
        let mut buffer = vec![0; CHUNK_BYTES];
        let mut offset = 0;
        while let length @ 1.. = file.read_at(&mut buffer, offset)? {
            stead_cipher::apply(&key, offset, &mut buffer[..length]);
            file.write_all_at(&buffer[..length], offset)?;
            offset += length as u64;
        }

        match digest_of(&file)? == digest {
            true => Ok(()),
            false => Err(io::Error::other("it does not match its digest")),
        }
    }
}
