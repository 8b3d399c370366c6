//! Interprets one nginx `server` block: the directory behind each URL, and whether it is public.

use super::context::{Context, Place, STEP};
use super::nginx_syntax::Directive;
use crate::Error;

/// Directives that are converted, or that do not change which URLs work. A trailing `_` matches a prefix.
const HANDLED: &[&str] = &[
    "access_log",
    "aio",
    "alias",
    "allow",
    "auth_basic_user_file",
    "autoindex",
    "charset",
    "client_",
    "default_type",
    "directio",
    "disable_symlinks",
    "error_log",
    "gzip",
    "gzip_",
    "keepalive_",
    "listen",
    "location",
    "log_",
    "open_file_",
    "output_buffers",
    "root",
    "send_timeout",
    "sendfile",
    "sendfile_",
    "server",
    "server_name",
    "server_names_",
    "server_tokens",
    "ssl_",
    "tcp_",
    "types",
    "types_",
];

pub enum Pattern {
    Prefix { skips_regexes: bool },
    Exact,
    Regex(regex_lite::Regex),
}

pub struct Location {
    pub place: Place,
    pub pattern: Pattern,
    pub prefix: String,
    /// The path that replaces the prefix.
    pub path: Option<String>,
    /// Whether the block itself has `root` or `alias`.
    pub has_own_path: bool,
    /// The directive that keeps anonymous clients from the files.
    pub blocker: Option<Place>,
}

#[derive(Default)]
pub struct Site {
    pub place: Place,
    pub locations: Vec<Location>,
    pub follows_symlinks: bool,
    pub access_log: Option<Place>,
    pub http_port: Option<u16>,
    pub https_port: Option<u16>,
}

/// The settings that nested blocks inherit.
#[derive(Clone, Default)]
struct Scope {
    /// A URL prefix and the path that replaces it.
    mapping: Option<(String, String)>,
    /// Restrictions, by the name of their directive.
    blockers: Vec<(String, Place)>,
}

impl Site {
    /// A site that serves one directory.
    pub fn plain(place: Place, root: &str) -> Self {
        let scope = Scope {
            mapping: Some((String::new(), root.into())),
            ..Scope::default()
        };
        let locations = vec![scope.location(&place, Pattern::Prefix { skips_regexes: false }, "", false)];
        Self {
            place,
            locations,
            follows_symlinks: true,
            ..Self::default()
        }
    }

    /// `http` is the enclosing block, or an empty one.
    pub fn read(context: &mut Context, http: &Directive, server: &Directive) -> Result<Self, Error> {
        let last = |name| http.children(name).chain(server.children(name)).last();
        let mut site = Self {
            place: server.place.clone(),
            follows_symlinks: last("disable_symlinks").is_none_or(|directive| directive.value() == "off"),
            access_log: last("access_log")
                .filter(|log| log.value() != "off")
                .map(|log| log.place.clone()),
            ..Self::default()
        };
        for listen in server.children("listen") {
            let (address, port) = listen.value().rsplit_once(':').unwrap_or(("*", listen.value()));
            if port.parse::<u16>().is_err() || !["*", "[::]", "0.0.0.0"].contains(&address) {
                context.report(
                    &listen.place,
                    "the listen address is not imported; limit Stead's listener yourself",
                );
            }
            let is_tls = listen.arguments.iter().any(|argument| argument == "ssl");
            let slot = if is_tls {
                &mut site.https_port
            } else {
                &mut site.http_port
            };
            if *slot.get_or_insert(port.parse().unwrap_or(80)) != port.parse().unwrap_or(80) {
                context.report(
                    &listen.place,
                    format_args!("the additional port {port} is not imported"),
                );
            }
        }
        if !lists_directories(http, false) && !lists_directories(server, true) {
            context.report(
                &server.place,
                "this server has no `autoindex`, but Stead lists every directory",
            );
        }
        context.spend(&server.place, STEP * http.block.len())?;
        let scope = Scope::default()
            .enter(context, http, "")
            .enter(context, server, "");
        site.locations.push(scope.location(
            &server.place,
            Pattern::Prefix { skips_regexes: false },
            "",
            false,
        ));
        site.add_locations(context, server, &scope)?;
        Ok(site)
    }

    fn add_locations(
        &mut self,
        context: &mut Context,
        parent: &Directive,
        outer: &Scope,
    ) -> Result<(), Error> {
        for block in parent.children("location") {
            let text = block.arguments.concat();
            let (modifier, prefix) = ["=", "^~", "~*", "~", "@", ""]
                .iter()
                .find_map(|modifier| Some((*modifier, text.strip_prefix(modifier)?)))
                .unwrap_or_default();
            let mut inherited = outer.clone();
            inherited.restrict("handler", None);
            let scope = inherited.enter(context, block, prefix);
            let has_own_path = block
                .children("root")
                .chain(block.children("alias"))
                .next()
                .is_some();
            context.spend(
                &block.place,
                STEP + scope.mapping.as_ref().map_or(0, |(_, path)| path.len()),
            )?;
            let pattern = match modifier {
                "@" => continue,
                "=" => Pattern::Exact,
                "~" | "~*" => {
                    if has_own_path
                        || scope
                            .blockers
                            .iter()
                            .any(|blocker| !outer.blockers.contains(blocker))
                    {
                        let message =
                            "regular expression not imported: matching files in a project become public";
                        context.report(&block.place, message);
                    }
                    let mut builder = regex_lite::RegexBuilder::new(prefix);
                    match builder
                        .case_insensitive(modifier == "~*")
                        .size_limit(64 << 10)
                        .build()
                    {
                        Ok(regex) if has_own_path || !scope.blockers.is_empty() => Pattern::Regex(regex),
                        _ => continue,
                    }
                }
                _ => Pattern::Prefix {
                    skips_regexes: modifier == "^~",
                },
            };
            self.locations
                .push(scope.location(&block.place, pattern, prefix, has_own_path));
            self.add_locations(context, block, &scope)?;
        }
        Ok(())
    }

    /// The location that nginx selects for a URL path.
    pub fn select(&self, url: &str) -> Option<&Location> {
        let all = || self.locations.iter();
        let exact =
            all().find(|location| matches!(location.pattern, Pattern::Exact) && location.prefix == url);
        let longest = all()
            .filter(|location| {
                matches!(location.pattern, Pattern::Prefix { .. }) && url.starts_with(&location.prefix)
            })
            .max_by_key(|location| location.prefix.len())?;
        // A rule for a directory that does not match its files affects only the index page.
        let file = if url.ends_with('/') {
            format!("{url}file")
        } else {
            url.into()
        };
        let regex = all()
            .filter(|_| !matches!(longest.pattern, Pattern::Prefix { skips_regexes: true }))
            .find(|location| matches!(&location.pattern, Pattern::Regex(regex) if regex.is_match(&file)));
        exact.filter(|_| !url.ends_with('/')).or(regex).or(Some(longest))
    }

    /// The file or directory behind a URL path, regardless of access rules.
    pub fn path(&self, url: &str) -> Option<String> {
        let location = self.select(url)?;
        Some(format!(
            "{}{}",
            location.path.as_ref()?,
            url.strip_prefix(&location.prefix)?
        ))
    }
}

fn lists_directories(block: &Directive, recursive: bool) -> bool {
    block.block.iter().any(|child| {
        (["autoindex", "fancyindex"].contains(&child.name.as_str()) && child.value() == "on")
            || (recursive && lists_directories(child, true))
    })
}

impl Scope {
    fn location(&self, place: &Place, pattern: Pattern, prefix: &str, has_own_path: bool) -> Location {
        let mapping = self
            .mapping
            .as_ref()
            .filter(|_| !matches!(pattern, Pattern::Regex(_)));
        Location {
            place: place.clone(),
            pattern,
            prefix: prefix.into(),
            path: mapping.and_then(|(from, to)| Some(format!("{to}{}", prefix.strip_prefix(from)?))),
            has_own_path,
            blocker: self.blockers.first().map(|(_, place)| place.clone()),
        }
    }

    fn restrict(&mut self, kind: &str, place: Option<&Place>) {
        self.blockers.retain(|(name, _)| name != kind);
        self.blockers
            .extend(place.map(|place| (kind.into(), place.clone())));
    }

    /// Applies the directives of a block, and reports those without an equivalent.
    fn enter(mut self, context: &mut Context, block: &Directive, prefix: &str) -> Self {
        // A block's own `allow` and `deny` rules replace the inherited ones, and the first match wins.
        let mut rules = block
            .block
            .iter()
            .filter(|rule| rule.name == "allow" || rule.name == "deny")
            .peekable();
        if rules.peek().is_some() {
            let general = rules.find(|rule| ["all", "0.0.0.0/0"].contains(&rule.value()));
            self.restrict(
                "deny",
                general.filter(|rule| rule.name == "deny").map(|rule| &rule.place),
            );
        }
        for directive in &block.block {
            let (name, value, place) = (directive.name.as_str(), directive.value(), &directive.place);
            let consequence = match name {
                "root" | "alias" => {
                    let from = if name == "alias" { prefix } else { "" };
                    let usable = value.starts_with('/') && !value.contains('$');
                    self.mapping = usable.then(|| (from.into(), value.into()));
                    if usable {
                        continue;
                    }
                    ": expected an absolute path without variables"
                }
                "auth_basic"
                | "auth_request"
                | "auth_jwt"
                | "auth_pam"
                | "auth_ldap"
                | "auth_digest"
                | "internal"
                | "secure_link"
                | "secure_link_secret"
                | "ssl_verify_client"
                | "access_by_lua_file"
                | "access_by_lua_block" => {
                    self.restrict(name, (value != "off").then_some(place));
                    continue;
                }
                "limit_except" if directive.arguments.iter().any(|method| method == "GET") => continue,
                "limit_except" | "return" | "proxy_pass" | "fastcgi_pass" | "uwsgi_pass" => {
                    // Only a server's `return` applies to nested locations.
                    self.restrict(if block.name == "server" { name } else { "handler" }, Some(place));
                    ""
                }
                "deny" if value == "all" => continue,
                "deny" | "if" => ": requests that it refuses or redirects are now served",
                "try_files"
                    if value == "$uri" && directive.arguments.last().is_some_and(|last| last == "=404") =>
                {
                    continue;
                }
                "ssl_certificate" if context.on_host => "; docs/tls.md describes HTTPS",
                "limit_rate" => "; serve.rate_limit limits each client network",
                _ if HANDLED
                    .iter()
                    .any(|known| name == *known || (known.ends_with('_') && name.starts_with(known))) =>
                {
                    continue;
                }
                _ => "",
            };
            context.report(place, format_args!("`{name}` not imported{consequence}"));
        }
        self
    }
}
