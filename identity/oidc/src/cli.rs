//! `stead oidc`.

use crate::clients::{Config, OidcClient, OidcClientChange, OidcClientList};
use clap::{Args, Subcommand};
use http::Method;
use stead_cli::Global;
use stead_cli::client::{Needs, Url, find, json_request, read};
use stead_cli::output::{self, Align, Table};
use stead_module::{Failure, failure};

#[derive(Subcommand)]
pub enum Command {
    /// Register applications that sign users in through Stead (needs --enable oidc)
    #[command(
        after_help = "Example:\n  stead oidc add wiki --redirect-uri https://wiki.example.org/callback"
    )]
    Oidc {
        /// The tenant [default: your own]
        #[arg(long, global = true, value_name = "NAME")]
        tenant: Option<String>,
        #[command(subcommand)]
        action: Action,
    },
}

#[derive(Subcommand)]
pub enum Action {
    /// Register an application; its secret is shown only once
    #[command(
        after_help = "Examples:\n  stead oidc add wiki --redirect-uri https://wiki.example.org/callback\n  stead oidc add films --origin https://films.example.org --group family"
    )]
    Add(Options),
    /// Change an application; a list that is given replaces the old one, and '' empties it
    #[command(
        after_help = "Examples:\n  stead oidc set wiki --group staff --group family\n  stead oidc set wiki --new-secret"
    )]
    Set {
        #[command(flatten)]
        options: Options,
        /// Replace the client secret
        #[arg(long)]
        new_secret: bool,
    },
    /// List applications and the issuer
    #[command(after_help = "Example:\n  stead oidc list")]
    List,
    /// Remove an application, and end its tokens
    #[command(visible_alias = "rm", after_help = "Example:\n  stead oidc remove wiki")]
    Remove {
        /// The application
        name: String,
    },
}

#[derive(Args)]
pub struct Options {
    /// The application
    name: String,
    /// An exact URI that may receive a code; may be repeated
    #[arg(long, value_name = "URI")]
    redirect_uri: Vec<String>,
    /// An exact URI that may follow a logout; may be repeated
    #[arg(long, value_name = "URI")]
    post_logout_uri: Vec<String>,
    /// Receives a logout token when a user's session ends
    #[arg(long, value_name = "URI")]
    backchannel_logout_uri: Option<String>,
    /// The application's address, for forward authentication by a proxy
    #[arg(long, value_name = "URL")]
    origin: Option<String>,
    /// Admit only this group's members; may be repeated [default: all users]
    #[arg(long)]
    group: Vec<String>,
    /// Use PKCE instead of a secret, for a mobile or browser application
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    public: Option<bool>,
    /// Admit nobody, but keep the secret and the groups
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    disabled: Option<bool>,
}

impl Options {
    fn apply(self, old: Config) -> Config {
        let list = |new: Vec<String>, old: Vec<String>| {
            if new.is_empty() { old } else { new.into_iter().filter(|item| !item.is_empty()).collect() }
        };
        let one = |new: Option<String>, old| new.or(old).filter(|text| !text.is_empty());
        Config {
            redirect_uris: list(self.redirect_uri, old.redirect_uris),
            post_logout_uris: list(self.post_logout_uri, old.post_logout_uris),
            backchannel_logout_uri: one(self.backchannel_logout_uri, old.backchannel_logout_uri),
            origin: one(self.origin, old.origin),
            groups: list(self.group, old.groups.into_iter().collect()).into_iter().collect(),
            public: self.public.unwrap_or(old.public),
            disabled: self.disabled.unwrap_or(old.disabled),
            applied: old.applied,
        }
    }
}

pub async fn run(global: &Global, Command::Oidc { tenant, action }: Command) -> Result<u8, Failure> {
    let (client, url) = (
        find(global, Needs::Node).await?,
        Url::new("/api/v1/oidc/clients").maybe("tenant", tenant.as_deref()),
    );
    if let Action::Remove { name } = &action {
        client.call(Method::DELETE, url.clone().segment(name)).await?;
    }
    let list: OidcClientList = client.get(url.clone()).await?;
    let (method, options, new_secret) = match action {
        Action::Add(options) => (Method::POST, options, false),
        Action::Set { options, new_secret } => (Method::PUT, options, new_secret),
        Action::List | Action::Remove { .. } => {
            print_list(global, list);
            return Ok(failure::OK);
        }
    };
    let old = list
        .clients
        .into_iter()
        .find(|own| own.client_id == options.name || own.client_id.split('~').next() == Some(&options.name));
    let url = url.segment(&options.name);
    let change =
        OidcClientChange { config: options.apply(old.map(|old| old.config).unwrap_or_default()), new_secret };
    let saved: OidcClient = read(client.send(json_request(method, url, &change)?).await?).await?;
    if global.json {
        output::json(&saved);
        return Ok(failure::OK);
    }
    output::line(format_args!("issuer         {}\nclient id      {}", list.issuer, saved.client_id));
    if saved.config.origin.is_some() {
        output::line(format_args!("forward auth   {}/forward-auth/{}", list.issuer, saved.client_id));
    }
    if let Some(secret) = saved.client_secret {
        output::line(format_args!("client secret  {secret}\n\nSave the secret now. It is not shown again."));
    }
    Ok(failure::OK)
}

fn print_list(global: &Global, list: OidcClientList) {
    if global.json {
        return output::json(&list);
    }
    let mut table = Table::new(&["Client id", "Groups", "Addresses"].map(|name| (name, Align::Left)))
        .or("No applications.");
    for OidcClient { client_id, config, .. } in list.clients {
        let groups = if config.disabled {
            "nobody (disabled)".into()
        } else if config.groups.is_empty() {
            "all users".into()
        } else {
            Vec::from_iter(config.groups).join(", ")
        };
        table.row([
            client_id,
            groups,
            Vec::from_iter(config.redirect_uris.into_iter().chain(config.origin)).join(" "),
        ]);
    }
    table.print();
    output::line(format_args!("\nIssuer: {}", list.issuer));
}
