//! Recognizes the text in pictures and scanned pages with Tesseract.

use crate::PAGE_BREAK;
use crate::programs::{TESSERACT, Tool, program};
use crate::reader::{Gap, Reader};
use std::path::Path;
use stead_sandbox::Program;

/// The reason for an ordinary photo.
pub const NO_TEXT_IN_PICTURE: &str = "it is a picture without text";

const POPPLER: Tool =
    Tool { program: "pdftoppm", title: "Poppler", package: "poppler-utils", need: "it needs OCR" };
const HEIF: Tool = Tool {
    program: "heif-thumbnailer",
    title: "libheif",
    package: "heif-thumbnailer",
    need: "it is a HEIF picture",
};
const MAX_PAGES: usize = 500;
/// Each language adds time and memory to every page.
const MAX_DEFAULT_LANGUAGES: usize = 6;
const DOTS_PER_INCH: f32 = 300.0;
/// The longest side of a page or a HEIF picture, which is that of A3 at full resolution.
const MAX_SIDE_PIXELS: f32 = 5000.0;
/// Tesseract rates each word from 0 to 100. Below the first value it is noise, and above the second it is certain.
const NOISE: f32 = 15.0;
const CERTAIN: f32 = 70.0;
/// A page with this many letters has writing, even if few are certain. The textures in photos yield fewer.
const WRITING_LETTERS: usize = 200;
/// The starts of the formats that Tesseract decodes. It would read any other file as a list of paths and URLs.
const SIGNATURES: [&[u8]; 13] = [
    b"\xff\xd8\xff",
    b"\x89PNG\r\n\x1a\n",
    b"II*\0",
    b"MM\0*",
    b"BM",
    b"GIF87a",
    b"GIF89a",
    b"\0\0\0\x0cjP  \r\n\x87\n",
    b"P1",
    b"P2",
    b"P4",
    b"P5",
    b"P6",
];

/// The words that Tesseract found on one page.
#[derive(Debug, Default, PartialEq)]
pub struct Recognized {
    text: String,
    letters: usize,
    certain_letters: usize,
}

/// Reads Tesseract's table, which has one row for each page, block, paragraph, line and word.
pub fn parse(table: &str) -> Vec<Recognized> {
    let mut pages = Vec::<Recognized>::new();
    for row in table.lines() {
        let cells = Vec::from_iter(row.splitn(12, '\t'));
        match (&cells[..], pages.last_mut()) {
            (["1", ..], _) => pages.push(Recognized::default()),
            (["3", ..], Some(page)) => page.text.push_str("\n\n"),
            (["4", ..], Some(page)) => {
                page.text.truncate(page.text.trim_end_matches(' ').len());
                page.text.push('\n');
            }
            (["5", .., confidence, word], Some(page)) => {
                let confidence = confidence.parse().unwrap_or(0.0);
                let letters = word.chars().filter(|one| one.is_alphanumeric()).count();
                page.letters += letters;
                page.certain_letters += if confidence >= CERTAIN { letters } else { 0 };
                // The rating of a long word is that of its worst letter, so it is often too low.
                if confidence >= NOISE || letters > 5 {
                    word.chars().for_each(|character| crate::text::push_joined(&mut page.text, character));
                    page.text.push(' ');
                }
            }
            _ => {}
        }
    }
    pages
}

impl Reader<'_> {
    /// The text of each page of a picture.
    fn recognize(&mut self, picture: &[u8]) -> Result<Vec<String>, Gap> {
        let path = self.require(&TESSERACT)?;
        let data = std::env::var("TESSDATA_PREFIX").ok();
        let mut environment = vec![("OMP_THREAD_LIMIT", "1")];
        environment.extend(data.as_deref().map(|data| ("TESSDATA_PREFIX", data)));
        let shared = path.parent().unwrap_or(&path).with_file_name("share");
        let readable = Vec::from_iter(data.as_deref().map(Path::new).into_iter().chain([&*shared]));
        let run = |arguments: &str, input| {
            let program = Program {
                environment: &environment,
                readable: &readable,
                ..program(path.clone(), arguments)
            };
            let output = TESSERACT.output(program, input)?;
            Ok::<_, Gap>(String::from_utf8_lossy(&output).into_owned())
        };
        let chosen = match self.ocr_arguments.clone() {
            Some(chosen) => chosen,
            None => choose(&run("--list-langs", &[])?, self.options.ocr_languages.as_deref())?,
        };
        // Adaptive thresholds cope with the shadows on a photographed letter.
        let arguments = format!("stdin stdout {chosen} -c thresholding_method=2 -c tessedit_create_tsv=1");
        self.ocr_arguments = Some(chosen);
        let pages = parse(&run(&arguments, picture)?);
        Ok(pages.into_iter().map(|page| self.assess(page)).collect())
    }

    /// Drops what Tesseract has imagined in a photo, and reports writing that it could not read.
    fn assess(&mut self, page: Recognized) -> String {
        let is_legible = page.certain_letters * 2 >= page.letters;
        if !is_legible && page.letters >= WRITING_LETTERS {
            self.note(Gap {
                reason: "it has writing that is hard to read, or in a language that OCR lacks".to_owned(),
                package: Some("tesseract-ocr-LANGUAGE".to_owned()),
            });
        }
        match (is_legible && page.certain_letters >= 4) || page.certain_letters >= 30 {
            true => page.text,
            false => String::new(),
        }
    }

    pub fn picture(&mut self, bytes: &[u8]) -> Result<String, Gap> {
        let is_webp = bytes.starts_with(b"RIFF") && bytes.get(8..12) == Some(b"WEBP");
        let png;
        let picture = if bytes.get(4..8) == Some(b"ftyp") {
            let arguments = format!("-p -s {MAX_SIDE_PIXELS} /dev/stdin /dev/stdout");
            png = HEIF.output(program(self.require(&HEIF)?, &arguments), bytes)?;
            checked(&png).ok_or_else(|| HEIF.refused())?
        } else {
            let picture = checked(bytes).or(is_webp.then_some(bytes));
            picture.ok_or("it is damaged, or is not a picture")?
        };
        // The gap of an earlier attachment says nothing about this picture.
        let earlier = self.gap.take();
        let pages = self.recognize(picture);
        let own = std::mem::replace(&mut self.gap, earlier);
        let pages = pages?;
        if pages.is_empty() {
            return Err(TESSERACT.refused());
        }
        match own {
            Some(gap) => self.note(gap),
            None if pages.iter().all(String::is_empty) => return Err(NO_TEXT_IN_PICTURE.into()),
            None => {}
        }
        Ok(pages.join(&PAGE_BREAK.to_string()))
    }

    /// The text of one page of a PDF file. The first has number 1, and `side` is its longer side in points.
    pub fn scanned_page(&mut self, pdf: &[u8], number: usize, side: f32) -> Result<String, Gap> {
        TESSERACT.find()?;
        let path = self.require(&POPPLER)?;
        self.scanned_pages += 1;
        if self.scanned_pages > MAX_PAGES {
            return Err(format!("it has more than {MAX_PAGES} scanned pages").into());
        }
        let resolution = DOTS_PER_INCH.min(MAX_SIDE_PIXELS * 72.0 / side).ceil();
        let arguments = format!("-f {number} -l {number} -r {resolution} -gray -singlefile -");
        let picture = POPPLER.output(program(path, &arguments), pdf)?;
        Ok(self.recognize(checked(&picture).ok_or_else(|| POPPLER.refused())?)?.concat())
    }
}

fn checked(picture: &[u8]) -> Option<&[u8]> {
    let is_known = SIGNATURES.iter().any(|start| picture.starts_with(start));
    // Tesseract needs this much to recognize a format.
    (is_known && picture.len() >= 12).then_some(picture)
}

/// The arguments for the languages, given the output of `--list-langs`.
fn choose(list: &str, wanted: Option<&str>) -> Result<String, Gap> {
    let mut installed = Vec::from_iter(list.lines().skip(1));
    // With this data, Tesseract also turns a page upright.
    let mode = if installed.contains(&"osd") { 1 } else { 3 };
    installed.retain(|name| *name != "osd");
    let languages = match wanted.filter(|wanted| wanted.contains(char::is_alphabetic)) {
        Some(wanted) => Vec::from_iter(wanted.split(['+', ',', ' ']).filter(|name| !name.is_empty())),
        None if installed.is_empty() => vec!["eng"],
        None if installed.len() > MAX_DEFAULT_LANGUAGES => {
            return Err("it needs OCR, which has too many languages; set search.ocr_languages".into());
        }
        None => installed.clone(),
    };
    match languages.iter().find(|name| !installed.contains(name)) {
        Some(name) => Err(Gap {
            reason: format!("it needs OCR, which lacks the language {name}"),
            package: Some(format!("tesseract-ocr-{}", name.replace('_', "-"))),
        }),
        None => Ok(format!("-l {} --psm {mode}", languages.join("+"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_becomes_pages_without_noise() {
        let rows =
            ["level\tconf\ttext", "1", "3", "4", "5\t96\tmain-", "4", "5\t91\ttenance", "5\t3\t~x", "1"];
        let pages = parse(&rows.join("\n"));
        assert_eq!(pages.len(), 2);
        assert_eq!(pages[0].text.trim(), "maintenance");
        assert_eq!((pages[0].letters, pages[0].certain_letters), (12, 11));
    }

    #[test]
    fn a_missing_language_names_its_package() {
        let list = "List of available languages:\ndeu\neng\nosd\n";
        assert_eq!(choose(list, None).unwrap(), "-l deu+eng --psm 1");
        let gap = choose(list, Some("eng+chi_sim")).unwrap_err();
        assert_eq!(gap.package.unwrap(), "tesseract-ocr-chi-sim");
    }
}
