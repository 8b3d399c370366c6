//! The formats that other programs decode: HEIC and AVIF with libheif, and video with ffmpeg.

use crate::decode::Reason;
use crate::render::Size;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;
use stead_sandbox::{Limits, Program};

const LIMITS: Limits = Limits { cpu_seconds: 20, memory_bytes: 512 << 20, file_bytes: 32 << 20 };
/// A video's first frame is near its start, and its index is there or at the end.
const VIDEO_HEAD_BYTES: u64 = 12 << 20;
const VIDEO_TAIL_BYTES: u64 = 8 << 20;
const HEIF_BRANDS: [&[u8; 4]; 8] = [b"heic", b"heix", b"heim", b"heis", b"mif1", b"msf1", b"avif", b"avis"];

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Decoder {
    Heif,
    /// With the name of ffmpeg's demuxer. Without one, ffmpeg would also follow playlists.
    Video(&'static str),
}

impl Decoder {
    /// Chooses by the start of a file.
    pub fn of(head: &[u8]) -> Option<Self> {
        let has = |at: usize, bytes: &[u8]| head.get(at..at + bytes.len()) == Some(bytes);
        let is_transport_stream =
            |start: usize, step: usize| (0..3).all(|packet| has(start + packet * step, b"G"));
        Some(match () {
            () if has(4, b"ftyp") && HEIF_BRANDS.iter().any(|brand| has(8, *brand)) => Self::Heif,
            () if [b"ftyp", b"moov", b"mdat", b"wide"].iter().any(|kind| has(4, *kind)) => Self::Video("mov"),
            () if has(0, b"\x1a\x45\xdf\xa3") => Self::Video("matroska"),
            () if has(0, b"RIFF") && has(8, b"AVI ") => Self::Video("avi"),
            () if is_transport_stream(0, 188) || is_transport_stream(4, 192) => Self::Video("mpegts"),
            () => return None,
        })
    }

    /// The program, whose Debian package has the same name.
    pub fn program(self) -> &'static str {
        match self {
            Self::Heif => "heif-thumbnailer",
            Self::Video(_) => "ffmpeg",
        }
    }

    /// The parts of a file that the program needs. It reads zeros between them.
    pub fn ranges(self, size: u64) -> [Range<u64>; 2] {
        let head = match self {
            Self::Heif => size,
            Self::Video(_) => size.min(VIDEO_HEAD_BYTES),
        };
        [0..head, size.saturating_sub(VIDEO_TAIL_BYTES).max(head)..size]
    }

    fn arguments(self, size: Size) -> String {
        let side = size.side();
        match self {
            Self::Heif if size == Size::Preview => format!("-p -s {side} /dev/stdin /dev/stdout"),
            // Without `-p`, it uses an embedded thumbnail. It scales roughly, so the last step is left to the caller.
            Self::Heif => format!("-s {} /dev/stdin /dev/stdout", 2 * side),
            Self::Video(demuxer) => format!(
                "-nostdin -threads 1 -max_pixels 40000000 -protocol_whitelist file -f {demuxer} -i /dev/stdin \
                 -map 0:v:0 -frames:v 1 -filter_threads 1 -threads 1 \
                 -vf scale=iw*sar:ih,scale='min({side},iw)':'min({side},ih)':force_original_aspect_ratio=decrease \
                 -pix_fmt rgb24 -c:v png -compression_level 1 -f image2pipe pipe:1"
            ),
        }
    }

    /// Returns an upright PNG. The outer error says nothing about the file. Blocking.
    pub fn decode(
        self,
        program: &Path,
        file: File,
        size: Size,
        is_late: &dyn Fn() -> bool,
    ) -> io::Result<Result<Vec<u8>, Reason>> {
        let program = Program {
            path: program.to_owned(),
            arguments: self.arguments(size).split(' ').map(str::to_owned).collect(),
            limits: LIMITS,
            ..Program::default()
        };
        let (status, png) = program.run(file, is_late)?;
        Ok(match status.code() {
            Some(0) if !png.is_empty() => Ok(png),
            Some(_) => Err(Reason::Damaged),
            // A limit ends the program with a signal.
            None => Err(Reason::TooLarge),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_content_chooses_the_decoder() {
        assert_eq!(Decoder::of(b"\0\0\0\x18ftypheic"), Some(Decoder::Heif));
        assert_eq!(Decoder::of(b"\0\0\0\x14ftypqt  "), Some(Decoder::Video("mov")));
        assert_eq!(Decoder::of(b"#EXTM3U\nfile:///etc/passwd"), None);
        assert_eq!(Decoder::of(b""), None);
    }

    #[test]
    fn only_the_ends_of_a_long_video_are_read() {
        let video = Decoder::Video("mov");
        assert_eq!(video.ranges(100), [0..100, 100..100]);
        assert_eq!(video.ranges(1 << 30), [0..12 << 20, 1016 << 20..1 << 30]);
    }
}
