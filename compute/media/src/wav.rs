//! The supported sample formats, and the header of a WAV file.
//!
//! Programs that write WAV to a pipe cannot know its length, and put a placeholder in the header.

use crate::{Result, UNSUPPORTED_AUDIO, error};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::io::{self, Read};
use stead_module::api::ApiError;

const PCM: u16 = 1;
/// The real format code is then at the start of a GUID.
const EXTENSIBLE: u16 = 0xfffe;
/// The placeholders of ffmpeg, SoX and arecord are at least this large.
const UNKNOWN_LENGTH: u32 = 0x7fff_0000;

/// Interleaved, signed 16-bit little-endian samples.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct AudioFormat {
    /// Frames per second, from 8,000 to 192,000.
    pub rate: u32,
    /// 1 or 2.
    pub channels: u16,
}

impl Default for AudioFormat {
    fn default() -> Self {
        Self { rate: 48_000, channels: 2 }
    }
}

fn unsupported(what: impl std::fmt::Display) -> ApiError {
    error(UNSUPPORTED_AUDIO, format!("unsupported audio: {what}"))
}

impl AudioFormat {
    pub fn new(rate: u32, bits: u16, channels: u16) -> Result<Self> {
        match (rate, bits, channels) {
            (8000..=192_000, 16, 1..=2) => Ok(Self { rate, channels }),
            (8000..=192_000, 16, _) => Err(unsupported(format_args!("{channels} channels, not 1 or 2"))),
            (_, 16, _) => Err(unsupported(format_args!("{rate} Hz, not 8,000 to 192,000"))),
            _ => Err(unsupported(format_args!("{bits}-bit samples, not 16-bit"))),
        }
    }

    /// Parses Snapcast's notation, `RATE:BITS:CHANNELS`.
    pub fn parse(text: &str) -> Result<Self> {
        if let [rate, bits, channels] = Vec::from_iter(text.split(':'))[..]
            && let (Ok(rate), Ok(bits), Ok(channels)) = (rate.parse(), bits.parse(), channels.parse())
        {
            return Self::new(rate, bits, channels);
        }
        Err(unsupported(format_args!("{text:.40?}")).next("use RATE:BITS:CHANNELS, such as 44100:16:2"))
    }

    pub fn frame_bytes(self) -> usize {
        2 * usize::from(self.channels)
    }

    pub fn bytes_per_second(self) -> usize {
        self.rate as usize * self.frame_bytes()
    }
}

fn unreadable(cause: io::Error) -> ApiError {
    match cause.kind() {
        io::ErrorKind::UnexpectedEof => unsupported("the input ends before its first sample"),
        _ => stead_module::Failure::io("cannot read the audio", &cause).into(),
    }
}

fn read<const N: usize>(input: &mut impl Read) -> Result<[u8; N]> {
    let mut bytes = [0; N];
    input.read_exact(&mut bytes).map_err(unreadable)?;
    Ok(bytes)
}

fn read_format(chunk: &mut impl Read) -> Result<AudioFormat> {
    let mut code = u16::from_le_bytes(read(chunk)?);
    let (channels, rate) = (u16::from_le_bytes(read(chunk)?), u32::from_le_bytes(read(chunk)?));
    let [.., low, high] = read::<8>(chunk)?;
    if code == EXTENSIBLE {
        let [.., low, high] = read::<10>(chunk)?;
        code = u16::from_le_bytes([low, high]);
    }
    match code {
        PCM => AudioFormat::new(rate, u16::from_le_bytes([low, high]), channels),
        _ => Err(unsupported(format_args!("WAV format {code}, not integer PCM"))),
    }
}

/// Reads up to the first sample. Returns the format, and the length of the samples if it is known.
pub fn read_header(input: &mut impl Read) -> Result<(AudioFormat, Option<u64>)> {
    let header = read::<12>(input)?;
    if !header.starts_with(b"RIFF") || !header.ends_with(b"WAVE") {
        return Err(unsupported("the input is not a WAV file"));
    }
    let mut format = None;
    loop {
        let (name, length) = (read::<4>(input)?, u32::from_le_bytes(read(input)?));
        if &name == b"data" {
            let format = format.ok_or_else(|| unsupported("the WAV file has no format"))?;
            return Ok((format, (1..UNKNOWN_LENGTH).contains(&length).then_some(length.into())));
        }
        let mut chunk = input.by_ref().take(u64::from(length).next_multiple_of(2));
        if &name == b"fmt " {
            format = Some(read_format(&mut chunk)?);
        }
        io::copy(&mut chunk, &mut io::sink()).map_err(unreadable)?;
    }
}

/// The fuzz target of the header parser.
pub fn fuzz(mut input: &[u8]) {
    if let Ok((format, _)) = read_header(&mut input) {
        assert!(AudioFormat::new(format.rate, 16, format.channels).is_ok());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use stead_runtime::Rng;

    fn chunk(name: &[u8], body: &[u8]) -> Vec<u8> {
        [name, &(body.len() as u32).to_le_bytes(), body, &[0][..body.len() % 2]].concat()
    }

    #[test]
    fn generated_headers_parse_and_damaged_ones_do_not_panic() {
        for seed in 0..2000 {
            let rng = Rng::seeded(seed);
            let format =
                AudioFormat::new(8000 + rng.below(184_001) as u32, 16, 1 + rng.below(2) as u16).unwrap();
            let code = [PCM, EXTENSIBLE][rng.below(2) as usize];
            let mut fields = [code.to_le_bytes(), format.channels.to_le_bytes()].concat();
            fields.extend(format.rate.to_le_bytes().into_iter().chain([0, 0, 0, 0, 0, 0, 16, 0]));
            if code == EXTENSIBLE {
                fields.extend([0; 8].into_iter().chain([1]).chain([0; 15]));
            }
            let (length, expected) = [(4, Some(4)), (0, None), (u32::MAX, None)][rng.below(3) as usize];
            let other = chunk(b"LIST", &vec![7; rng.below(9) as usize]);
            let parts: [&[u8]; 6] = [
                b"RIFF\0\0\0\0WAVE",
                &other,
                &chunk(b"fmt ", &fields),
                &other,
                b"data",
                &length.to_le_bytes(),
            ];
            let mut header = parts.concat();
            let mut rest = &[&header[..], b"1234"].concat()[..];
            assert_eq!(read_header(&mut rest).unwrap(), (format, expected), "seed {seed}");
            assert_eq!(rest, b"1234");
            let position = rng.below(header.len() as u64) as usize;
            assert!(read_header(&mut &header[..position]).is_err(), "seed {seed}");
            header[position] = rng.below(256) as u8;
            fuzz(&header);
        }
    }
}
