//! Turns pictures into small, upright JPEGs without metadata.

use crate::decode::{self, Picture, Reason};
use bytes::Bytes;
use image::codecs::jpeg::JpegEncoder;
use image::imageops::FilterType;
use image::{Rgb, RgbImage};
use std::sync::LazyLock;

/// The longer side of a thumbnail, in pixels.
const SIDE: u16 = 384;
const PREVIEW_SIDE: u16 = 2048;
const QUALITY: u8 = 80;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Size {
    /// A camera's embedded preview is good enough.
    Quick,
    Thumbnail,
    /// For a whole screen.
    Preview,
}

impl Size {
    /// The longer side, in pixels.
    pub fn side(self) -> u16 {
        if self == Self::Preview { PREVIEW_SIDE } else { SIDE }
    }
}

/// The thumbnail of a whole file.
pub fn thumbnail(file: &[u8], size: Size, is_late: &dyn Fn() -> bool) -> Result<Bytes, Reason> {
    shrink(decode::whole(file, size.side(), is_late)?, size.side())
}

/// The thumbnail from the preview that a camera has embedded at the start of a file.
pub fn embedded(head: &[u8]) -> Result<Bytes, Reason> {
    shrink(decode::embedded(head, SIDE).ok_or(Reason::Unsupported)?, SIDE)
}

fn shrink((mut image, orientation): Picture, side: u16) -> Result<Bytes, Reason> {
    let (side, longer) = (u32::from(side), image.width().max(image.height()));
    // Averaging is fast and needs no large buffer, but looks rough at small ratios.
    if longer > 2 * side {
        image = image.thumbnail(side, side);
    } else if longer > side {
        image = image.resize(side, side, FilterType::Triangle);
    }
    image.apply_orientation(orientation);
    let image = image.into_rgba8();
    let on_white = |x, y| {
        let [red, green, blue, alpha] = image.get_pixel(x, y).0;
        Rgb([red, green, blue].map(|value| !((u16::from(!value) * u16::from(alpha) / 255) as u8)))
    };
    encode(&RgbImage::from_fn(image.width(), image.height(), on_white))
}

fn encode(image: &RgbImage) -> Result<Bytes, Reason> {
    let mut jpeg = Vec::new();
    let (width, height) = image.dimensions();
    let color = image::ExtendedColorType::Rgb8;
    JpegEncoder::new_with_quality(&mut jpeg, QUALITY).encode(image, width, height, color)?;
    // The cache counts the length, so spare capacity is released.
    Ok(jpeg.into_boxed_slice().into())
}

/// A grey drawing of two hills and a sun.
pub fn placeholder() -> Bytes {
    static JPEG: LazyLock<Bytes> = LazyLock::new(|| {
        let pixel = |x: u32, y: u32| {
            let is_hill = |peak: u32, top: u32| y < 250 && y > top + x.abs_diff(peak);
            let is_sun = x.abs_diff(245).pow(2) + y.abs_diff(150).pow(2) < 18 * 18;
            Rgb([if is_hill(170, 170) || is_hill(240, 200) || is_sun { 160 } else { 224 }; 3])
        };
        encode(&RgbImage::from_fn(SIDE.into(), SIDE.into(), pixel)).unwrap_or_default()
    });
    JPEG.clone()
}
