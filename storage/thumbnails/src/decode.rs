//! Decodes untrusted images within limits. The content decides the format, not the name or the declared type.

use image::metadata::Orientation;
use image::{DynamicImage, GrayImage, ImageDecoder, ImageError, ImageFormat, ImageReader, Limits, RgbImage};
use jpeg_decoder::{CodingProcess, PixelFormat};
use std::io::{self, BufReader, Cursor, Read};

/// A baseline JPEG is scaled while it is decoded, and is never in memory at full size.
const MAX_BASELINE_PIXELS: u64 = 120_000_000;
const MAX_PIXELS: u64 = 25_000_000;
const MAX_DECODED_BYTES: u64 = 100 << 20;
const MAX_EMBEDDED_PIXELS: u64 = 1_000_000;
/// An embedded preview of another shape has black bars, or predates a crop.
const MAX_ASPECT_DIFFERENCE: f32 = 0.03;

/// The reason for a placeholder.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Reason {
    Unsupported,
    TooLarge,
    Damaged,
}

impl Reason {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unsupported => "unsupported",
            Self::TooLarge => "too-large",
            Self::Damaged => "damaged",
        }
    }
}

impl From<ImageError> for Reason {
    fn from(error: ImageError) -> Self {
        match error {
            ImageError::Unsupported(_) => Self::Unsupported,
            ImageError::Limits(_) => Self::TooLarge,
            _ => Self::Damaged,
        }
    }
}

impl From<jpeg_decoder::Error> for Reason {
    fn from(error: jpeg_decoder::Error) -> Self {
        match error {
            jpeg_decoder::Error::Unsupported(_) => Self::Unsupported,
            jpeg_decoder::Error::Io(error) if error.kind() == io::ErrorKind::TimedOut => Self::TooLarge,
            _ => Self::Damaged,
        }
    }
}

/// Pixels as stored, and the transformation that makes them upright.
pub type Picture = (DynamicImage, Orientation);

/// A reader that fails after a deadline. A small progressive JPEG can have thousands of costly scans.
struct Timed<'a> {
    bytes: &'a [u8],
    is_late: &'a dyn Fn() -> bool,
}

impl Read for Timed<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match (self.is_late)() {
            true => Err(io::ErrorKind::TimedOut.into()),
            false => self.bytes.read(buffer),
        }
    }
}

/// A JPEG whose header has been read.
struct Jpeg<'a> {
    decoder: jpeg_decoder::Decoder<BufReader<Timed<'a>>>,
    info: jpeg_decoder::ImageInfo,
}

impl<'a> Jpeg<'a> {
    fn open(bytes: &'a [u8], is_late: &'a dyn Fn() -> bool) -> Result<Self, Reason> {
        let mut decoder = jpeg_decoder::Decoder::new(BufReader::with_capacity(512, Timed { bytes, is_late }));
        decoder.read_info()?;
        let info = decoder.info().ok_or(Reason::Damaged)?;
        Ok(Self { decoder, info })
    }

    fn pixels(&self) -> u64 {
        u64::from(self.info.width) * u64::from(self.info.height)
    }

    fn aspect(&self) -> f32 {
        f32::from(self.info.width) / f32::from(self.info.height)
    }

    fn orientation(&self) -> Orientation {
        let stored = self.decoder.exif_data().and_then(Orientation::from_exif_chunk);
        stored.unwrap_or(Orientation::NoTransforms)
    }

    /// Decodes at the smallest scale whose longer side has at least `side` pixels.
    fn decode(mut self, side: u16) -> Result<DynamicImage, Reason> {
        let max_pixels = match self.info.coding_process {
            CodingProcess::DctSequential => MAX_BASELINE_PIXELS,
            CodingProcess::DctProgressive => MAX_PIXELS,
            CodingProcess::Lossless => return Err(Reason::Unsupported),
        };
        if self.pixels() > max_pixels {
            return Err(Reason::TooLarge);
        }
        let (width, height) = self.decoder.scale(side, side)?;
        let (width, height, samples) = (width.into(), height.into(), self.decoder.decode()?);
        let image = match self.info.pixel_format {
            PixelFormat::L8 => GrayImage::from_raw(width, height, samples).map(Into::into),
            PixelFormat::RGB24 => RgbImage::from_raw(width, height, samples).map(Into::into),
            PixelFormat::CMYK32 => RgbImage::from_raw(width, height, cmyk_to_rgb(&samples)).map(Into::into),
            PixelFormat::L16 => return Err(Reason::Unsupported),
        };
        image.ok_or(Reason::Damaged)
    }
}

fn cmyk_to_rgb(samples: &[u8]) -> Vec<u8> {
    let light = |ink: u8, black: u8| (u16::from(!ink) * u16::from(!black) / 255) as u8;
    let pixels = samples.as_chunks().0.iter();
    pixels.flat_map(|&[c, m, y, k]| [c, m, y].map(|ink| light(ink, k))).collect()
}

/// Whether the start of a file is that of a format with a decoder.
pub fn is_supported(head: &[u8]) -> bool {
    image::guess_format(head).is_ok_and(|format| format.reading_enabled())
}

/// Decodes a whole file. The longer side of a JPEG may be reduced to no less than `side` pixels.
pub fn whole(file: &[u8], side: u16, is_late: &dyn Fn() -> bool) -> Result<Picture, Reason> {
    let format = image::guess_format(file)?;
    if format == ImageFormat::Jpeg {
        let jpeg = Jpeg::open(file, is_late)?;
        let orientation = jpeg.orientation();
        return Ok((jpeg.decode(side)?, orientation));
    }
    let (mut reader, mut limits) = (ImageReader::with_format(Cursor::new(file), format), Limits::default());
    limits.max_alloc = Some(MAX_DECODED_BYTES);
    reader.limits(limits);
    let mut decoder = reader.into_decoder()?;
    let (width, height) = decoder.dimensions();
    if u64::from(width) * u64::from(height) > MAX_PIXELS || decoder.total_bytes() > MAX_DECODED_BYTES {
        return Err(Reason::TooLarge);
    }
    // Many programs write JPEG's marker before the EXIF data of a WebP file.
    let exif = decoder.exif_metadata().ok().flatten().unwrap_or_default();
    let stored = Orientation::from_exif_chunk(exif.strip_prefix(b"Exif\0\0").unwrap_or(&exif));
    Ok((DynamicImage::from_decoder(decoder)?, stored.unwrap_or(Orientation::NoTransforms)))
}

/// Decodes the EXIF preview at the start of a JPEG, if it has one that matches the photo.
pub fn embedded(head: &[u8], side: u16) -> Option<Picture> {
    let photo = Jpeg::open(head, &|| false).ok()?;
    let exif = exif::Reader::new().read_raw(photo.decoder.exif_data()?.to_vec()).ok()?;
    let number = |tag| Some(exif.get_field(tag, exif::In::THUMBNAIL)?.value.get_uint(0)? as usize);
    let (start, len) =
        (number(exif::Tag::JPEGInterchangeFormat)?, number(exif::Tag::JPEGInterchangeFormatLength)?);
    let preview = Jpeg::open(exif.buf().get(start..)?.get(..len)?, &|| false).ok()?;
    let is_usable = preview.info.coding_process == CodingProcess::DctSequential
        && preview.pixels() <= MAX_EMBEDDED_PIXELS
        && (preview.aspect() / photo.aspect() - 1.0).abs() <= MAX_ASPECT_DIFFERENCE;
    Some((is_usable.then(|| preview.decode(side).ok())??, photo.orientation()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jpeg_stops_at_its_deadline() {
        let jpeg = crate::render::placeholder();
        assert!(whole(&jpeg, 100, &|| false).is_ok());
        assert_eq!(whole(&jpeg, 100, &|| true).err(), Some(Reason::TooLarge));
    }

    #[test]
    fn a_webp_has_its_orientation_with_or_without_the_exif_marker() {
        use image::ImageEncoder;
        let exif = b"MM\0\x2a\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0\x06\0\0\0\0\0\0";
        for marker in [&b""[..], b"Exif\0\0"] {
            let mut file = Vec::new();
            let mut encoder = image::codecs::webp::WebPEncoder::new_lossless(&mut file);
            encoder.set_exif_metadata([marker, exif].concat()).unwrap();
            encoder.write_image(&[0; 6], 2, 1, image::ExtendedColorType::Rgb8).unwrap();
            assert_eq!(whole(&file, 100, &|| false).unwrap().1, Orientation::Rotate90);
        }
    }
}
