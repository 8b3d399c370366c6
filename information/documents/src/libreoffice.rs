//! Converts old office formats to OpenDocument with LibreOffice.

use crate::office;
use crate::programs::{Tool, program};
use crate::reader::{Gap, Reader};
use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use stead_sandbox::Program;

const LIBREOFFICE: Tool = Tool {
    program: "soffice",
    title: "LibreOffice",
    package: "libreoffice-writer-nogui libreoffice-calc-nogui libreoffice-impress-nogui",
    need: "it has a legacy format, which needs LibreOffice",
};
/// LibreOffice asks for a second start after it has created its profile.
const RESTART: i32 = 81;
/// Debian keeps parts of the installation outside `/usr`. LibreOffice also looks up its user.
const SYSTEM_FILES: [&str; 5] = [
    "/etc/libreoffice",
    "/var/lib/libreoffice",
    "/var/spool/libreoffice",
    "/etc/passwd",
    "/etc/nsswitch.conf",
];

/// Whether the file starts like one that LibreOffice reads.
pub fn is_convertible(bytes: &[u8]) -> bool {
    // The last ones are WordPerfect, Word 2, Excel 2 to 4, and Lotus or Works sheets.
    const SIGNATURES: [&[u8]; 9] = [
        office::COMPOUND_FILE,
        b"PK\x03\x04",
        b"{\\rtf",
        b"\xffWPC",
        b"\xdb\xa5",
        b"\x09\x00",
        b"\x09\x02",
        b"\x09\x04",
        b"\0\0\x02\0",
    ];
    let is_flat_xml = memchr::memmem::find(&bytes[..bytes.len().min(512)], b"<office:document").is_some();
    is_flat_xml || SIGNATURES.iter().any(|start| bytes.starts_with(start))
}

/// LibreOffice imports a file that it does not recognize as plain text, which gives all paragraphs one style.
fn was_recognized(body: &[u8]) -> bool {
    let count = |text: &str| memchr::memmem::find_iter(body, text).count();
    let plain = count("<text:p text:style-name=\"Preformatted_20_Text\"");
    plain == 0 || plain < count("<text:p ")
}

/// The formats to try, the likeliest first. Only the one for the file's own application works.
fn targets(bytes: &[u8]) -> [&'static str; 3] {
    match ["WordDocument", "PowerPoint Document", "Workbook"].map(|name| office::has_stream(bytes, name)) {
        [false, true, _] => ["odp", "odt", "ods"],
        [false, false, true] => ["ods", "odt", "odp"],
        _ => ["odt", "ods", "odp"],
    }
}

impl Reader<'_> {
    pub fn convert(&mut self, bytes: &[u8]) -> Result<String, Gap> {
        // The launcher would start further processes, and look for Java.
        let launcher = self.require(&LIBREOFFICE)?;
        let binary = Some(launcher.with_file_name("soffice.bin")).filter(|path| path.is_file());
        let path = binary.unwrap_or(launcher);
        let broken = |error: io::Error| LIBREOFFICE.broken(&error);
        let parent = self.options.scratch.clone().unwrap_or_default();
        let scratch = tempfile::tempdir_in(parent).map_err(broken)?;
        let input = scratch.path().join("input");
        std::fs::write(&input, bytes).map_err(broken)?;
        std::fs::set_permissions(&input, Permissions::from_mode(0o444)).map_err(broken)?;
        let mut readable = SYSTEM_FILES.map(Path::new).to_vec();
        readable.extend(path.ancestors().nth(2));
        for target in targets(bytes) {
            let arguments = format!("--headless --norestore --convert-to {target} input");
            for _ in 0..2 {
                let program = Program {
                    readable: &readable,
                    scratch: Some(scratch.path()),
                    // It ignores TMPDIR for the socket that detects other instances.
                    sockets: Some(Path::new("/tmp")),
                    ..program(path.clone(), &arguments)
                };
                if LIBREOFFICE.run(program, &[])?.0 != RESTART {
                    break;
                }
            }
            // A program that a file has taken over could leave a link to one of the node's files.
            let output = input.with_extension(target);
            if output.symlink_metadata().is_ok_and(|file| file.is_file()) {
                let text = office::extract_if(&std::fs::read(output).map_err(broken)?, was_recognized)?;
                return text.ok_or_else(|| LIBREOFFICE.refused());
            }
        }
        Err("it has a password or is damaged, unless LibreOffice lacks Writer, Calc or Impress".into())
    }
}
