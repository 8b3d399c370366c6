//! All settings of a program: those of the core and of its modules.

use crate::settings::{FILE, Settings};
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use stead_module::settings::{Declaration, Scope, Setting, Values};
use stead_module::{Failure, Manifest, Registry, codes};
use stead_net::listen::AllowList;

/// The declared settings.
pub struct Schema {
    settings: BTreeMap<String, Setting>,
    sections: Vec<Declaration>,
    /// The `listen` settings of the modules that always run.
    listeners: Vec<Setting>,
    allow_lists: Vec<Setting>,
    pub(super) modules: Vec<&'static str>,
}

impl Schema {
    /// Collects the declarations. Fails if they conflict.
    pub fn new(registry: &Registry) -> Result<Self, Failure> {
        let modules = registry.manifests();
        let mut sections = Settings::declarations();
        sections.extend(registry.declared::<Declaration>().map(|(_, section)| section.clone()));
        let declared = sections.iter().flat_map(|section| section.settings.clone());
        let allow_lists: Vec<_> = modules.iter().filter_map(allow_setting).collect();
        let mut settings = BTreeMap::new();
        for setting in
            declared.chain(modules.iter().filter_map(listen_setting)).chain(allow_lists.iter().cloned())
        {
            let name = setting.name.clone();
            let invalid =
                |why| Failure::usage(format!("the setting {name} {why}")).next("correct its declaration");
            if setting.secret && setting.scope != Scope::Local {
                return Err(invalid("is secret, so it must be local"));
            }
            if settings.insert(name.clone(), setting).is_some() {
                return Err(invalid("is declared twice"));
            }
        }
        Ok(Self {
            settings,
            sections,
            allow_lists,
            listeners: modules.iter().filter(|module| module.always_on).filter_map(listen_setting).collect(),
            modules: modules.iter().map(|module| module.name).collect(),
        })
    }

    /// All settings, sorted by name.
    pub fn settings(&self) -> impl Iterator<Item = &Setting> {
        self.settings.values()
    }

    /// The setting with this full name.
    pub fn get(&self, name: &str) -> Option<&Setting> {
        self.settings.get(name)
    }

    /// Whether the shared document may contain this setting.
    pub fn is_shared(&self, name: &str) -> bool {
        self.get(name).is_some_and(|setting| setting.scope != Scope::Local)
    }

    /// Reads and validates `stead.toml`, and returns its values and text. A missing file counts as empty.
    pub(crate) fn read_file(&self, data: &Path) -> Result<(Values, String), Failure> {
        let path = data.join(FILE);
        let text = match std::fs::read(&path).and_then(stead_module::encoding::utf8) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            Err(error) => {
                return Err(Failure::io(format_args!("cannot read {}", path.display()), &error));
            }
        };
        let invalid = |why| Failure::new(codes::SETTINGS, format!("{} is not valid: {why}", path.display()));
        Ok((self.parse_local(&text).map_err(invalid)?, text))
    }

    /// Applies the rules that go beyond one setting's type and range.
    pub(super) fn validate(&self, values: &Values) -> Result<(), String> {
        self.sections.iter().try_for_each(|section| (section.check)(values))?;
        for setting in &self.allow_lists {
            let entries: Vec<String> = serde_json::from_value(values.of(setting).clone()).unwrap_or_default();
            AllowList::default().set(&entries).map_err(|why| format!("{}: {why}", setting.name))?;
        }
        let mut used = BTreeMap::new();
        for setting in &self.listeners {
            let (name, address) = (&setting.name, values.of(setting).as_str().unwrap_or_default());
            if !address.ends_with(":0")
                && let Some(other) = used.insert(address, name)
            {
                return Err(format!("{other} and {name} are both {address}; each needs its own port"));
            }
        }
        Ok(())
    }
}

fn listen_setting(module: &Manifest) -> Option<Setting> {
    let default = SocketAddr::from((Ipv4Addr::LOCALHOST, module.port?.number));
    let description =
        format!("{}: the address to listen on. It needs its own port; 0 picks a free one.", module.summary);
    Some(Setting::new(module.name, "listen", Scope::Local, &default, &description).format("address and port"))
}

fn allow_setting(module: &Manifest) -> Option<Setting> {
    let description = "The client networks that may use this service. Empty allows all.";
    let setting = Setting::new(module.name, "allow", Scope::Live, &Vec::<String>::new(), description);
    module.port.map(|_| setting.format("list of addresses and CIDR networks"))
}
