//! The kinds of files that have text, by their name and content type.

use crate::Format;

const PICTURES: &str = "jpg jpeg jpe jfif png tif tiff bmp gif webp jp2 pbm pgm ppm pnm heic heif avif";
const MAIL: &str = "eml mbox mbx mht mhtml";
/// Besides those of [`Format::Office`]. Most of them need LibreOffice.
const OTHER_OFFICE: &str = "\
    dot dotm xlt xltx xlsb pot potx pps ots otp fodt fods fodp sxw sxc sxi wpd wps wks pages numbers";

/// A [`Format`], or a container of text that is not one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A document.
    Document(Format),
    /// A scan or a photo.
    Picture,
    /// A message or a mailbox.
    Mail,
}

impl Kind {
    /// Returns `None` for a file without readable text, such as a video.
    pub fn of(name: &str, content_type: &str, size: u64) -> Option<Self> {
        let leaf = name.rsplit('/').next().unwrap_or(name);
        let extension = leaf.rsplit_once('.').map(|(_, last)| last.to_ascii_lowercase());
        let is_in = |list: &str| list.split(' ').any(|known| Some(known) == extension.as_deref());
        let media_type = content_type.split(';').next().unwrap_or_default();
        let media_type = media_type.trim().to_ascii_lowercase();
        match media_type.split_once('/').unwrap_or_default() {
            _ if size == 0 => None,
            _ if is_in(PICTURES) => Some(Self::Picture),
            // The name of a message in a Maildir ends with its flags.
            _ if is_in(MAIL) || leaf.contains(":2,") => Some(Self::Mail),
            _ if is_in(OTHER_OFFICE) => Some(Self::Document(Format::Office)),
            _ if let Some(format) = Format::of(name, content_type, size) => Some(Self::Document(format)),
            ("image", "jpeg" | "png" | "tiff" | "heic") => Some(Self::Picture),
            ("message", "rfc822") | ("application", "mbox") => Some(Self::Mail),
            ("application", "msword" | "rtf" | "vnd.ms-excel" | "vnd.ms-powerpoint") => {
                Some(Self::Document(Format::Office))
            }
            _ => None,
        }
    }

    /// The size of the largest file that is read.
    pub fn max_file_bytes(self) -> u64 {
        match self {
            Self::Document(format) => format.max_file_bytes(),
            Self::Picture | Self::Mail => Format::Pdf.max_file_bytes(),
        }
    }

    /// A stable name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Document(format) => format.name(),
            Self::Picture => "picture",
            Self::Mail => "mail",
        }
    }

    /// The inverse of [`Self::name`].
    pub fn named(name: &str) -> Option<Self> {
        let mut others = [Self::Picture, Self::Mail].into_iter();
        let format = Format::named(name).map(Self::Document);
        format.or_else(|| others.find(|kind| kind.name() == name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pictures_and_mail_are_recognized() {
        let kind = |name, content_type| Kind::of(name, content_type, 9);
        assert_eq!(kind("IMG_1.HEIC", ""), Some(Kind::Picture));
        assert_eq!(kind("scan", "image/tiff"), Some(Kind::Picture));
        assert_eq!(kind("cur/17.M4P2.nas:2,S", ""), Some(Kind::Mail));
        assert_eq!(kind("a.pdf", "image/png"), Some(Kind::Document(Format::Pdf)));
        assert_eq!(kind("film.mp4", "video/mp4"), None);
    }
}
