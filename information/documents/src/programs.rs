//! Runs the optional programs that read scans and old office formats, each in the sandbox.

use crate::reader::{Gap, Reader};
use std::io::{self, Seek, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use stead_sandbox::{self as sandbox, Limits, Program};

/// For each run, which is one page of a PDF file or one other file.
const LIMITS: Limits = Limits { cpu_seconds: 300, memory_bytes: 1 << 30, file_bytes: 256 << 20 };
/// Generous, because the programs have a low priority.
const TIMEOUT: Duration = Duration::from_secs(1800);
/// The settings and caches of fonts.
const FONT_PATHS: [&str; 2] = ["/etc/fonts", "/var/cache/fontconfig"];

/// An optional program.
pub struct Tool {
    /// Its name in `PATH`.
    pub(crate) program: &'static str,
    /// Its name for people.
    pub(crate) title: &'static str,
    /// The Debian packages that its task needs.
    pub(crate) package: &'static str,
    /// The reason in a [`Gap`] while it does not run.
    pub(crate) need: &'static str,
}

/// The OCR engine.
pub const TESSERACT: Tool = Tool {
    program: "tesseract",
    title: "Tesseract",
    package: "tesseract-ocr poppler-utils",
    need: "it needs OCR",
};

impl Tool {
    /// The program's real path, or the packages to install.
    pub fn find(&self) -> Result<PathBuf, Gap> {
        let path = sandbox::find(self.program).and_then(|path| path.canonicalize().ok());
        path.ok_or_else(|| Gap { reason: self.need.to_owned(), package: Some(self.package.to_owned()) })
    }

    /// The gap for an error that says nothing about the file.
    pub(crate) fn broken(&self, error: &io::Error) -> Gap {
        format!("{} cannot run ({error})", self.title).into()
    }

    pub(crate) fn refused(&self) -> Gap {
        format!("it is damaged, or {} cannot read it", self.title).into()
    }

    /// Returns the exit code and the output.
    pub(crate) fn run(&self, program: Program<'_>, input: &[u8]) -> Result<(i32, Vec<u8>), Gap> {
        let fonts = FONT_PATHS.map(Path::new);
        let readable = [program.readable, &fonts].concat();
        let program = Program { limits: LIMITS, readable: &readable, ..program };
        #[allow(clippy::disallowed_methods)] // The child process has no runtime, and so no other clock.
        let now = Instant::now;
        let deadline = now() + TIMEOUT;
        let parent = rustix::process::getppid();
        let is_orphan = || rustix::process::getppid() != parent;
        let run = || {
            let mut file = sandbox::memory_file()?;
            file.write_all(input)?;
            file.rewind()?;
            program.run(file, &|| now() > deadline || is_orphan())
        };
        let (status, output) = run().map_err(|error| self.broken(&error))?;
        if is_orphan() {
            // The node was killed. Unwinding deletes the temporary files, and starts no further page.
            std::panic::resume_unwind(Box::new(()));
        }
        let exceeded = || format!("it exceeds the time or memory that {} may use", self.title);
        Ok((status.code().ok_or_else(exceeded)?, output))
    }

    /// The output of a run that must succeed.
    pub(crate) fn output(&self, program: Program<'_>, input: &[u8]) -> Result<Vec<u8>, Gap> {
        match self.run(program, input)? {
            (0, output) => Ok(output),
            _ => Err(self.refused()),
        }
    }
}

/// A program whose arguments have no spaces.
pub fn program(path: PathBuf, arguments: &str) -> Program<'static> {
    Program { path, arguments: arguments.split(' ').map(str::to_owned).collect(), ..Program::default() }
}

impl Reader<'_> {
    /// The path of a program, if it is installed and this extraction may run it.
    pub fn require(&mut self, tool: &Tool) -> Result<PathBuf, Gap> {
        let path = tool.find()?;
        if self.options.scratch.is_none() {
            self.needs_programs = true;
            return Err(tool.need.into());
        }
        Ok(path)
    }
}
