//! `release`: writes a signed release that any static host can serve. `packaging/README.md` describes its layout.
//!
//! The channel file is written last, so an interrupted run offers nothing new, and the next run continues it.

mod directory;
mod images;
mod index;
mod source;

use crate::args::Args;
use crate::package::elf::{ARCHES, Arch, Elf};
use crate::package::{
    self, Format, Package, VERSION, deb, dependencies, oci, portable, rpm, tarball, toolchain,
};
use crate::process::output;
use crate::suite::tools;
use crate::{Outcome, paths};
pub use directory::CHECKSUMS;
use directory::Directory;
use serde_json::{Value, json};
use std::cell::OnceCell;
use std::path::{Path, PathBuf};

const FORMATS: [Format; 3] = [tarball::XZ, deb::FORMAT, rpm::FORMAT];

struct Options {
    key: String,
    out: PathBuf,
    channel: String,
    /// The address of `out` once it is published, which disk images need. Without it, there are no images.
    url: Option<String>,
    binaries: Vec<String>,
    untagged: bool,
    fast: bool,
}

impl Options {
    fn parse(mut args: Args) -> Outcome<Self> {
        let out = args.value("--out")?;
        let options = Self {
            key: args.value("--sign")?.ok_or("a release needs --sign KEY")?,
            out: std::path::absolute(out.map_or_else(|| paths::target().join("site"), PathBuf::from))?,
            channel: args.value("--channel")?.unwrap_or("stable".into()),
            url: args.value("--url")?,
            binaries: args.values("--binary")?,
            untagged: args.flag("--untagged"),
            fast: args.flag("--fast"),
        };
        let no_images = args.flag("--no-images");
        args.done()?;
        if options.url.is_some() == no_images {
            return Err("give either --url, which the disk images use for upgrades, or --no-images".into());
        }
        if !options.url.as_deref().is_none_or(is_site_url) {
            return Err("--url must start with https:// or http://, and have no credentials or query".into());
        }
        if options.channel.is_empty() || !options.channel.bytes().all(|byte| byte.is_ascii_lowercase()) {
            return Err("--channel must be a word in lowercase letters".into());
        }
        if VERSION.contains('-') && options.channel == "stable" {
            return Err(format!("{VERSION} is a prerelease; choose another --channel").into());
        }
        Ok(options)
    }
}

/// Whether nodes accept a channel file below this URL. Their rule is in `core/release`, which xtask cannot import.
fn is_site_url(url: &str) -> bool {
    let rest = url.strip_prefix("https://").or(url.strip_prefix("http://"));
    let is_special = |character: char| "@?#".contains(character) || character.is_whitespace();
    rest.is_some_and(|rest| !rest.is_empty() && !rest.starts_with('/') && !rest.contains(is_special))
}

/// The executable for one architecture.
struct Program {
    path: PathBuf,
    arch: &'static Arch,
    /// The output of `stead version --json`.
    build: Value,
    /// Staging is slow, and a resumed run may not need it.
    package: OnceCell<Package>,
}

impl Program {
    fn open(path: &Path, options: &Options) -> Outcome<Self> {
        let path = std::path::absolute(path)?;
        let Elf { arch, glibc_minor, .. } = Elf::read(&path)?;
        if glibc_minor > portable::GLIBC_MINOR && !options.fast {
            let (name, oldest) = (path.display(), portable::GLIBC_MINOR);
            return Err(format!(
                "{name} needs glibc 2.{glibc_minor}, but a release must run with 2.{oldest}"
            )
            .into());
        }
        if !arch.is_native() {
            tools::programs(&tools::ARM64.map(|(program, _)| program))?;
        }
        let mut stead = toolchain::command(arch, &path).ok_or("qemu-user is not installed")?;
        // With a node's data directory, the command would describe that node's release.
        let build = output(stead.args(["version", "--json", "--data=/nonexistent"]))?;
        let build: Value = serde_json::from_str(&build).unwrap_or_default();
        if build["version"] != VERSION {
            return Err(format!("{} is not stead {VERSION}", path.display()).into());
        }
        Ok(Self { path, arch, build, package: OnceCell::new() })
    }

    fn package(&self, options: &Options) -> Outcome<&Package> {
        if let Some(package) = self.package.get() {
            return Ok(package);
        }
        let package = Package::new(&self.path, options.fast)?;
        Ok(self.package.get_or_init(|| package))
    }
}

/// Compiles or opens the executables, and checks that they belong together.
fn programs(options: &Options, tagged_commit: Option<&str>) -> Outcome<Vec<Program>> {
    let mut paths = Vec::from_iter(options.binaries.iter().map(PathBuf::from));
    if paths.is_empty() {
        // A missing compiler must not surface only after the first build.
        for arch in ARCHES {
            toolchain::compiler(&arch.target())?;
        }
        paths = ARCHES.iter().map(portable::compile).collect::<Outcome<_>>()?;
    }
    let mut programs: Vec<Program> = Vec::new();
    for path in paths {
        let program = Program::open(&path, options)?;
        if programs.iter().any(|other| other.arch.name == program.arch.name) {
            return Err(format!("there are two binaries for {}", program.arch.name).into());
        }
        let expected = tagged_commit.or_else(|| programs.first()?.build["commit"].as_str());
        if let Some(commit) = expected.filter(|commit| program.build["commit"] != *commit) {
            return Err(format!("{} was not built from commit {commit}", path.display()).into());
        }
        programs.push(program);
    }
    programs.sort_by_key(|program| program.arch.name);
    Ok(programs)
}

/// Runs the command.
pub fn run(args: Args) -> Outcome {
    let options = Options::parse(args)?;
    let commit = (!options.untagged).then(|| source::check(&paths::root(), VERSION)).transpose()?;
    tools::programs(&["apt-ftparchive", "gpg", "rpmbuild", "xz"])?;
    let key = index::public_key(&options)?;
    let programs = programs(&options, commit.as_deref())?;
    let mut inputs = json!({ "fast": options.fast });
    for program in &programs {
        inputs[program.arch.name] = package::sha256(&program.path)?.into();
    }
    let directory = Directory::open(&options.out, &options.key, &key, &format!("{inputs:#}\n"))?;

    for program in &programs {
        for format in FORMATS {
            directory
                .add(&(format.name)(program.arch), |file| (format.build)(program.package(&options)?, file))?;
        }
    }
    directory.add(&format!("stead-{VERSION}.oci.tar"), |file| {
        let packages = programs.iter().map(|program| program.package(&options));
        oci::archive(&packages.collect::<Outcome<Vec<_>>>()?, file)
    })?;
    directory
        .add(&format!("stead-{VERSION}.cdx.json"), |file| package::write(file, dependencies::sbom()?))?;
    directory.add(dependencies::NOTICES, |file| package::write(file, dependencies::notices()?))?;
    if let Some(url) = &options.url {
        images::add(&directory, &programs, &options, url)?;
    }
    index::write(&directory, &programs, &options, &key)?;
    println!("Stead {VERSION} is in {}", options.out.display());
    Ok(())
}
