//! Reads the date on which a photo or video was taken.

use exif::{In, Tag, Value};
use std::io::{BufRead, Read, Seek, SeekFrom};
use std::ops::Range;

/// The seconds from 1904, the epoch of MP4, to 1970.
const MP4_EPOCH: i64 = 2_082_844_800;
/// The number of boxes that are read of a video.
const MAX_BOXES: usize = 32;
const MAX_METADATA_BYTES: u64 = 16 << 10;
const MAX_EXIF_BYTES: u64 = 256 << 10;

/// An RFC 3339 time. It has no offset if the camera has recorded none.
pub fn read(file: &mut (impl BufRead + Seek)) -> Option<String> {
    of_photo(file).or_else(|| of_video(file))
}

fn of_photo(file: &mut (impl BufRead + Seek)) -> Option<String> {
    let mut reader = exif::Reader::new();
    let reader = reader.continue_on_error(true);
    let parsed = match reader.read_from_container(file) {
        Err(exif::Error::InvalidFormat("Exif data too large")) => reader.read_raw(preceding_exif(file)?),
        parsed => parsed,
    };
    let exif = parsed.or_else(|error| error.distill_partial_result(drop)).ok()?;
    let text = |tag| match &exif.get_field(tag, In::PRIMARY)?.value {
        Value::Ascii(texts) => std::str::from_utf8(texts.first()?).ok().map(str::trim),
        _ => None,
    };
    let parse = |tag| jiff::civil::DateTime::strptime("%Y:%m:%d %H:%M:%S", text(tag)?).ok();
    let time = parse(Tag::DateTimeOriginal).or_else(|| parse(Tag::DateTimeDigitized))?;
    let exact = text(Tag::OffsetTimeOriginal).map(|offset| format!("{time}{offset}"));
    let exact = exact.and_then(|text| text.parse::<jiff::Timestamp>().ok());
    Some(exact.map_or_else(|| time.to_string(), |exact| exact.to_string()))
}

/// The EXIF data that ends at the file's position. The library reads and then refuses an HEIF item of more than 128 KiB,
/// which Xiaomi's phones write.
fn preceding_exif(file: &mut (impl Read + Seek)) -> Option<Vec<u8>> {
    let end = file.stream_position().ok()?;
    let start = file.seek(SeekFrom::Start(end.saturating_sub(MAX_EXIF_BYTES))).ok()?;
    let mut bytes = Vec::new();
    file.take(end - start).read_to_end(&mut bytes).ok()?;
    let is_header = |window: &[u8]| window == b"Exif\0\0II" || window == b"Exif\0\0MM";
    let header = bytes.windows(8).position(is_header)?;
    Some(bytes.split_off(header + 6))
}

fn number<const BYTES: usize>(file: &mut impl Read) -> Option<u64> {
    let mut bytes = [0; 8];
    file.read_exact(&mut bytes[8 - BYTES..]).ok()?;
    Some(u64::from_be_bytes(bytes))
}

/// The creation time of an MP4 or QuickTime file. Apple's metadata has priority, because an export or an upload from an
/// iPhone resets the time in the movie header.
fn of_video(file: &mut (impl Read + Seek)) -> Option<String> {
    let (mut start, mut in_header) = (0, None);
    for _ in 0..MAX_BOXES {
        let Some((kind, content)) = box_at(file, start) else {
            break;
        };
        start = content.end;
        match &kind {
            b"moov" => start = content.start,
            b"mvhd" => in_header = creation_time(file),
            b"meta" => {
                let length = (content.end - content.start).min(MAX_METADATA_BYTES);
                if let Some(date) = apple_creation_date(file.take(length)) {
                    return Some(date);
                }
            }
            _ => {}
        }
    }
    in_header
}

/// The type of a box and the range of its content. The file is left at the start of that.
fn box_at(file: &mut (impl Read + Seek), start: u64) -> Option<([u8; 4], Range<u64>)> {
    file.seek(SeekFrom::Start(start)).ok()?;
    let size = number::<4>(file)?;
    let kind = (number::<4>(file)? as u32).to_be_bytes();
    let (size, header) = match size {
        1 => (number::<8>(file)?, 16),
        size => (size, 8),
    };
    let content = start.checked_add(header)?..start.checked_add(size)?;
    (size >= header).then_some((kind, content))
}

/// Of Apple's keys, only the creation date has a time as its value.
fn apple_creation_date(mut metadata: impl Read) -> Option<String> {
    let mut bytes = Vec::new();
    metadata.read_to_end(&mut bytes).ok()?;
    let key = b"com.apple.quicktime.creationdate";
    let after_key = bytes.windows(key.len()).position(|window| window == key)?;
    let mut values = (after_key..bytes.len()).filter(|at| bytes[*at..].starts_with(b"data\0\0\0\x01"));
    values.find_map(|at| {
        // A `data` box has its size before the name, and a type and a locale before the text.
        let size = number::<4>(&mut &bytes[at - 4..])? as usize;
        let text = std::str::from_utf8(bytes[at - 4..].get(16..size)?).ok()?;
        Some(text.parse::<jiff::Timestamp>().ok()?.to_string())
    })
}

fn creation_time(header: &mut impl Read) -> Option<String> {
    let version = number::<4>(header)? >> 24;
    let seconds = match version {
        0 => number::<4>(header)?,
        _ => number::<8>(header)?,
    };
    // Programs without a date write zero, or the start of 1970.
    let unix = Some(i64::try_from(seconds).ok()? - MP4_EPOCH).filter(|unix| *unix > 0)?;
    Some(jiff::Timestamp::from_second(unix).ok()?.to_string())
}

/// Panics unless any date that is found in `input` is valid.
#[doc(hidden)]
pub fn fuzz_date(input: &[u8]) {
    if let Some(date) = of_video(&mut std::io::Cursor::new(input)) {
        assert!(date.parse::<jiff::Timestamp>().is_ok(), "{date}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Cursor;

    /// Its data has a 64-bit size, and precedes the header.
    const VIDEO: &[u8] = b"\0\0\0\x0cftypisom\0\0\0\x01mdat\0\0\0\0\0\0\0\x14data\
        \0\0\0\x18moov\0\0\0\x10mvhd\0\0\0\0\xd9\x43\x9a\xc0";

    #[test]
    fn a_video_has_the_time_of_its_header() {
        assert_eq!(read(&mut Cursor::new(VIDEO)).unwrap(), "2019-07-04T12:00:00Z");
        let undated = [&VIDEO[..VIDEO.len() - 4], &[0; 4]].concat();
        assert_eq!(read(&mut Cursor::new(undated)), None);
    }

    fn with_apple_date() -> Vec<u8> {
        let metadata = b"\0\0\0\x50metacom.apple.quicktime.creationdate\
            \0\0\0\x28data\0\0\0\x01\0\0\0\x002018-02-12T15:27:12+0800";
        [VIDEO, metadata].concat()
    }

    #[test]
    fn apples_date_has_priority() {
        let date = read(&mut Cursor::new(with_apple_date()));
        assert_eq!(date.unwrap(), "2018-02-12T07:27:12Z");
    }

    #[test]
    fn changed_and_truncated_videos_have_a_valid_date_or_none() {
        let rng = stead_runtime::Rng::seeded(73);
        for _ in 0..20_000 {
            let [at, value, cut] = rng.bytes::<3>();
            let mut video = with_apple_date();
            let at = usize::from(at) % video.len();
            video[at] = value;
            video.truncate(usize::from(cut));
            fuzz_date(&video);
        }
    }
}
