//! Interprets one nginx `server` block: the directory behind each URL, and whether it is public.

use super::audit::{Extent, Restriction};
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

/// Directives that are not converted, but cannot hide files. Every other one counts as a restriction.
const HARMLESS: &[&str] = &[
    "absolute_redirect",
    "add_",
    "aio_",
    "autoindex_",
    "brotli",
    "brotli_",
    "charset_",
    "directio_",
    "error_page",
    "etag",
    "expires",
    "fancyindex",
    "fancyindex_",
    "fastcgi_",
    "geo",
    "geoip_",
    "geoip2",
    "http2",
    "http2_",
    "http3",
    "if_modified_since",
    "index",
    "large_client_header_buffers",
    "limit_conn",
    "limit_conn_",
    "limit_rate",
    "limit_rate_",
    "limit_req",
    "limit_req_",
    "lingering_",
    "map",
    "map_",
    "max_ranges",
    "more_",
    "port_in_redirect",
    "proxy_",
    "read_ahead",
    "real_ip_",
    "reset_timedout_connection",
    "resolver",
    "resolver_",
    "satisfy",
    "scgi_",
    "server_name_in_redirect",
    "set",
    "set_real_ip_from",
    "ssl",
    "stub_status",
    "sub_filter",
    "sub_filter_",
    "upstream",
    "uwsgi_",
    "variables_",
    "vhost_traffic_status_",
];

fn is_listed(names: &[&str], name: &str) -> bool {
    names.iter().any(|known| name == *known || (known.ends_with('_') && name.starts_with(known)))
}

/// Whether an unconverted directive can keep clients from files.
fn may_restrict(directive: &Directive) -> bool {
    match directive.name.as_str() {
        "if" => directive.block.iter().any(may_restrict),
        "return" => directive.arguments.last().is_none_or(|url| url != "https://$host$request_uri"),
        "try_files" => directive.value() != "$uri",
        name => name.ends_with("_pass") || !is_listed(HARMLESS, name),
    }
}

fn compile(expression: &str, ignore_case: bool) -> Option<regex_lite::Regex> {
    let mut builder = regex_lite::RegexBuilder::new(expression);
    builder.case_insensitive(ignore_case).size_limit(64 << 10).build().ok()
}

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
    pub restrictions: Vec<Restriction>,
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
        let scope = Scope { mapping: Some((String::new(), root.into())), ..Scope::default() };
        let locations = vec![scope.location(&place, Pattern::Prefix { skips_regexes: false }, "", false)];
        Self { place, locations, follows_symlinks: true, ..Self::default() }
    }

    /// `http` is the enclosing block, or an empty one.
    pub fn read(context: &mut Context, http: &Directive, server: &Directive) -> Result<Self, Error> {
        let last = |name| http.children(name).chain(server.children(name)).last();
        let mut site = Self {
            place: server.place.clone(),
            follows_symlinks: last("disable_symlinks").is_none_or(|directive| directive.value() == "off"),
            access_log: last("access_log").filter(|log| log.value() != "off").map(|log| log.place.clone()),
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
            let slot = if is_tls { &mut site.https_port } else { &mut site.http_port };
            if *slot.get_or_insert(port.parse().unwrap_or(80)) != port.parse().unwrap_or(80) {
                context.report(&listen.place, format_args!("the additional port {port} is not imported"));
            }
        }
        if !lists_directories(http, false) && !lists_directories(server, true) {
            context.report(&server.place, "this server has no `autoindex`, but Stead lists every directory");
        }
        context.spend(&server.place, STEP * http.block.len())?;
        let mut unconverted = Vec::new();
        let scope = Scope::default().enter(context, http, "", &mut unconverted).enter(
            context,
            server,
            "",
            &mut unconverted,
        );
        site.add_restrictions(&unconverted, &Extent::Prefix(String::new()));
        site.locations.push(scope.location(
            &server.place,
            Pattern::Prefix { skips_regexes: false },
            "",
            false,
        ));
        site.add_locations(context, server, &scope)?;
        site.add_overlays(context)?;
        Ok(site)
    }

    /// `extent` is that of the enclosing block.
    fn add_restrictions(&mut self, directives: &[&Directive], extent: &Extent) {
        for directive in directives {
            let own = (directive.name == "rewrite").then(|| compile(directive.value(), false)).flatten();
            self.restrictions.push(Restriction {
                place: directive.place.clone(),
                name: directive.name.clone(),
                extent: own.map_or_else(|| extent.clone(), Extent::Regex),
            });
        }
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
            let mut unconverted = Vec::new();
            let scope = inherited.enter(context, block, prefix, &mut unconverted);
            let has_own_path = block.children("root").chain(block.children("alias")).next().is_some();
            context.spend(&block.place, STEP + scope.mapping.as_ref().map_or(0, |(_, path)| path.len()))?;
            let is_regex = modifier.starts_with('~');
            let regex = is_regex.then(|| compile(prefix, modifier == "~*")).flatten();
            let extent = match &regex {
                Some(regex) => Extent::Regex(regex.clone()),
                None => Extent::Prefix(if is_regex { "" } else { prefix }.into()),
            };
            // An exact match of a directory affects only its index page.
            if modifier != "=" || !prefix.ends_with('/') {
                self.add_restrictions(&unconverted, &extent);
            }
            let pattern = match modifier {
                "@" => continue,
                "=" => Pattern::Exact,
                "~" | "~*" => {
                    if has_own_path
                        || block.children("location").next().is_some()
                        || scope.blockers.iter().any(|blocker| !outer.blockers.contains(blocker))
                    {
                        let message =
                            "regular expression not imported: matching files in a project become public";
                        context.report(&block.place, message);
                        self.add_restrictions(&[block], &extent);
                    }
                    match regex {
                        Some(regex) if has_own_path || !scope.blockers.is_empty() => Pattern::Regex(regex),
                        _ => continue,
                    }
                }
                _ => Pattern::Prefix { skips_regexes: modifier == "^~" },
            };
            self.locations.push(scope.location(&block.place, pattern, prefix, has_own_path));
            self.add_locations(context, block, &scope)?;
        }
        Ok(())
    }

    /// A location with its own `root` or `alias` hides the directory that its parent would serve there.
    fn add_overlays(&mut self, context: &mut Context) -> Result<(), Error> {
        let prefixes =
            || self.locations.iter().filter(|location| !matches!(location.pattern, Pattern::Regex(_)));
        for location in prefixes().filter(|location| location.has_own_path && location.prefix != "/") {
            context.spend(&location.place, self.locations.len())?;
            let parents = prefixes().filter_map(|parent| {
                let rest = location.prefix.strip_prefix(&parent.prefix).filter(|rest| !rest.is_empty())?;
                Some((parent.path.as_ref()?, rest))
            });
            let Some((path, rest)) = parents.min_by_key(|(_, rest)| rest.len()) else {
                continue;
            };
            let hidden = context.real(&format!("{path}{rest}"));
            let exists = context.files.resolve(&hidden).is_some() || context.files.entries(&hidden).is_some();
            if exists && location.path.as_ref().is_none_or(|own| context.real(own) != hidden) {
                self.restrictions.push(Restriction {
                    place: location.place.clone(),
                    name: "location".into(),
                    extent: Extent::Prefix(location.prefix.clone()),
                });
            }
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
        let file = if url.ends_with('/') { format!("{url}file") } else { url.into() };
        let regex = all()
            .filter(|_| !matches!(longest.pattern, Pattern::Prefix { skips_regexes: true }))
            .find(|location| matches!(&location.pattern, Pattern::Regex(regex) if regex.is_match(&file)));
        exact.filter(|_| !url.ends_with('/')).or(regex).or(Some(longest))
    }

    /// The file or directory behind a URL path, regardless of access rules.
    pub fn path(&self, url: &str) -> Option<String> {
        let location = self.select(url)?;
        Some(format!("{}{}", location.path.as_ref()?, url.strip_prefix(&location.prefix)?))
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
        let mapping = self.mapping.as_ref().filter(|_| !matches!(pattern, Pattern::Regex(_)));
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
        self.blockers.extend(place.map(|place| (kind.into(), place.clone())));
    }

    /// Applies the directives of a block, and reports those without an equivalent.
    /// Those that may restrict access in an unknown way are added to `unconverted`.
    fn enter<'a>(
        mut self,
        context: &mut Context,
        block: &'a Directive,
        prefix: &str,
        unconverted: &mut Vec<&'a Directive>,
    ) -> Self {
        // A block's own `allow` and `deny` rules replace the inherited ones, and the first match wins.
        let mut rules =
            block.block.iter().filter(|rule| rule.name == "allow" || rule.name == "deny").peekable();
        if rules.peek().is_some() {
            let general = rules.find(|rule| ["all", "0.0.0.0/0"].contains(&rule.value()));
            self.restrict("deny", general.filter(|rule| rule.name == "deny").map(|rule| &rule.place));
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
                    context.report(place, format_args!("`{name}` not imported"));
                    continue;
                }
                "autoindex" if value == "off" && block.name == "location" => {
                    context.report(place, "`autoindex off` not imported: Stead lists every directory");
                    continue;
                }
                "deny" if value == "all" => continue,
                "deny" | "if" => ": requests that it refuses or redirects are now served",
                "try_files"
                    if value == "$uri" && directive.arguments.last().is_some_and(|last| last == "=404") =>
                {
                    continue;
                }
                "ssl_certificate" if context.on_host => "; pass it to the edge with --tls-cert",
                "limit_rate" => "; serve.rate_limit limits each client network",
                _ if is_listed(HANDLED, name) => continue,
                _ => "",
            };
            context.report(place, format_args!("`{name}` not imported{consequence}"));
            if !matches!(name, "root" | "alias" | "ssl_certificate") && may_restrict(directive) {
                unconverted.push(directive);
            }
        }
        self
    }
}
