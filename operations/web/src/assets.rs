//! The console's files, embedded in the binary as they were written: no build step, nothing fetched.
//!
//! Scripts and styles live below a directory that is named by the hash of all of them, so a browser may keep
//! them for ever; the pages name that directory.

use crate::compression::GzipCache;
use crate::navigation::Navigation;
use bytes::Bytes;
use sha2::{Digest, Sha256};
use stead_module::{ConsolePage, Registry};

struct File {
    name: &'static str,
    kind: &'static str,
    text: &'static str,
}

pub(crate) const SCRIPT: &str = "text/javascript; charset=utf-8";
const STYLE: &str = "text/css; charset=utf-8";

macro_rules! files {
    ($($kind:ident $name:literal),* $(,)?) => {
        &[$(File { name: $name, kind: $kind, text: include_str!(concat!("../assets/", $name)) }),*]
    };
}

const FILES: &[File] = files![
    STYLE "style.css",
    SCRIPT "signin.js",
    SCRIPT "js/app.js",
    SCRIPT "js/dom.js",
    SCRIPT "js/format.js",
    SCRIPT "js/api.js",
    SCRIPT "js/ui.js",
    SCRIPT "js/kit.js",
    SCRIPT "js/controls.js",
    SCRIPT "js/config.js",
    SCRIPT "js/schedule.js",
    SCRIPT "js/screen.js",
    SCRIPT "js/hits.js",
    SCRIPT "js/losses.js",
    SCRIPT "js/summary.js",
    SCRIPT "js/passkeys.js",
    SCRIPT "js/chart.js",
    SCRIPT "js/facts.js",
    SCRIPT "js/files/actions.js",
    SCRIPT "js/files/entries.js",
    SCRIPT "js/files/folders.js",
    SCRIPT "js/files/order.js",
    SCRIPT "js/files/picker.js",
    SCRIPT "js/files/places.js",
    SCRIPT "js/files/reopen.js",
    SCRIPT "js/files/rollback.js",
    SCRIPT "js/files/thumbnails.js",
    SCRIPT "js/files/trash.js",
    SCRIPT "js/files/unfinished.js",
    SCRIPT "js/files/versions.js",
    SCRIPT "js/files/viewer.js",
    SCRIPT "js/health.js",
    SCRIPT "js/link.js",
    SCRIPT "js/planned.js",
    SCRIPT "js/preview.js",
    SCRIPT "js/lifecycle.js",
    SCRIPT "js/search.js",
    SCRIPT "js/share.js",
    SCRIPT "js/sharing.js",
    SCRIPT "js/sentences.js",
    SCRIPT "js/travel.js",
    SCRIPT "js/upload/choose.js",
    SCRIPT "js/upload/md5.js",
    SCRIPT "js/upload/plan.js",
    SCRIPT "js/upload/queue.js",
    SCRIPT "js/upload/transfer.js",
    SCRIPT "js/pages/bucket.js",
    SCRIPT "js/pages/bucket-settings.js",
    SCRIPT "js/pages/cluster.js",
    SCRIPT "js/pages/disks.js",
    SCRIPT "js/pages/drive.js",
    SCRIPT "js/pages/guides.js",
    SCRIPT "js/pages/health.js",
    SCRIPT "js/pages/launcher.js",
    SCRIPT "js/pages/log.js",
    SCRIPT "js/pages/object.js",
    SCRIPT "js/pages/overview.js",
    SCRIPT "js/pages/plan.js",
    SCRIPT "js/pages/services.js",
    SCRIPT "js/pages/settings.js",
    SCRIPT "js/setting-tasks.js",
    SCRIPT "js/pages/buckets.js",
    SCRIPT "js/pages/keys.js",
];

const INDEX: &str = include_str!("../assets/index.html");
const SIGN_IN: &str = include_str!("../assets/signin.html");
const ICON: &str = include_str!("../assets/icon.svg");
/// In the pages, stands for the directory's name.
const PLACE: &str = "{{assets}}";

impl File {
    /// The names of the files that this script imports statically.
    fn imports(&self) -> impl Iterator<Item = String> {
        let lines = self.text.lines().take_while(|line| !line.starts_with("export "));
        let targets = lines.filter(|line| line.starts_with("import "));
        targets.filter_map(|line| Some(resolve(self.name, line.split('\'').nth(1)?)))
    }
}

/// The name of the file that a relative path in the file `name` refers to.
fn resolve(name: &str, relative: &str) -> String {
    let mut path = Vec::from_iter(name.split('/'));
    path.pop();
    for part in relative.split('/') {
        match part {
            "." => {}
            ".." => drop(path.pop()),
            part => path.push(part),
        }
    }
    path.join("/")
}

/// The built-in scripts that a page needs. Without this list, a browser needs a round trip for each level of imports.
fn scripts_of(page: &str) -> Vec<&'static str> {
    let page = page.strip_prefix('/').filter(|page| !page.is_empty());
    let mut pending = vec![format!("js/pages/{}.js", page.unwrap_or("overview")), "js/app.js".to_owned()];
    let mut scripts = Vec::new();
    while let Some(name) = pending.pop() {
        if let Some(file) = FILES.iter().find(|file| file.name == name && !scripts.contains(&file.name)) {
            scripts.push(file.name);
            pending.extend(file.imports());
        }
    }
    scripts
}

/// The files, ready to be served.
pub(crate) struct Assets {
    directory: String,
    pub(crate) modules: Registry,
    pub(crate) gzip: GzipCache,
    index: String,
    sign_in: Bytes,
}

impl Assets {
    pub(crate) fn new(modules: Registry) -> Self {
        let mut hash = Sha256::new();
        for file in FILES {
            hash.update(file.name);
            hash.update(file.text);
        }
        for (_, page) in modules.declared::<ConsolePage>() {
            hash.update(page.script);
        }
        let directory = format!("/assets/{}", &hex::encode(hash.finalize())[..16]);
        let page = |text: &str| text.replace(PLACE, &directory);
        Self {
            index: page(INDEX),
            sign_in: page(SIGN_IN).into(),
            gzip: GzipCache::default(),
            modules,
            directory,
        }
    }

    pub(crate) fn index(&self, path: &str, navigation: &Navigation) -> Bytes {
        let link = |name| format!(r#"<link rel="modulepreload" href="{}/{name}">"#, self.directory);
        let preloads: String = scripts_of(path).into_iter().map(link).collect();
        let page = self.index.replace("{{preloads}}", &preloads);
        let page = page.replace("{{groups}}", &navigation.groups);
        page.replace("{{tabs}}", &navigation.tabs).into()
    }

    /// The pages of the running modules.
    fn module_pages(&self) -> impl Iterator<Item = (&'static str, &ConsolePage)> {
        self.modules.declared().filter(|(name, _)| self.modules.is_running(name))
    }

    pub(crate) fn sign_in(&self) -> Bytes {
        self.sign_in.clone()
    }

    /// The entry point for the pages of share links, which do not know the directory's name.
    pub(crate) fn link_script(&self) -> Bytes {
        format!("import '{}/js/link.js';\n", self.directory).into()
    }

    pub(crate) fn icon() -> Bytes {
        Bytes::from_static(ICON.as_bytes())
    }

    /// The file at a path, and its type.
    pub(crate) fn find(&self, path: &str) -> Option<(&'static str, Bytes)> {
        let name = path.strip_prefix(&self.directory)?.strip_prefix('/')?;
        if let Some((_, page)) =
            self.module_pages().find(|(module, _)| name == format!("js/pages/{module}.js"))
        {
            return Some((SCRIPT, page.script.into()));
        }
        let file = FILES.iter().find(|file| file.name == name)?;
        Some((file.kind, Bytes::from_static(file.text.as_bytes())))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pages_name_files_that_are_there() {
        let assets = Assets::new(Registry::default());
        for page in [assets.index("/", &Navigation::default()), assets.sign_in()] {
            let page = String::from_utf8(page.to_vec()).unwrap();
            assert!(!page.contains(PLACE));
            let named: Vec<&str> = page.split('"').filter(|word| word.starts_with("/assets/")).collect();
            assert!(named.len() >= 2, "{named:?}");
            for path in named {
                assert!(assets.find(path).is_some(), "{path}");
            }
        }
    }

    #[test]
    fn a_page_preloads_its_indirect_imports_and_no_other_page() {
        let scripts = scripts_of("/drive");
        assert!(scripts.contains(&"js/search.js") && scripts.contains(&"js/passkeys.js"));
        assert!(!scripts.contains(&"js/pages/overview.js"));
    }

    #[test]
    fn imports_name_files_that_are_there_and_no_other_host() {
        for file in FILES {
            let quoted = file.text.split(['"', '\'']).filter(|word| word.ends_with(".js"));
            for word in quoted.filter(|word| word.starts_with("./") || word.starts_with("../")) {
                let path = resolve(file.name, word);
                assert!(FILES.iter().any(|file| file.name == path), "{}: {word}", file.name);
            }
            for forbidden in
                ["innerHTML", "outerHTML", "insertAdjacentHTML", "document.write", "eval(", "https://"]
            {
                assert!(!file.text.contains(forbidden), "{} has {forbidden}", file.name);
            }
        }
    }
}
