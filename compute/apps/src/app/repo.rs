//! `stead app repo`.

use clap::Subcommand;
use http::{Method, Uri};
use serde_json::json;
use stead_cli::client::{self, Client, Needs, Url, find};
use stead_cli::{Global, output};
use stead_module::failure::{self, Failure};
use stead_scheduler::repositories::RepositoryInfo;
use stead_workload::check_name;

#[derive(Subcommand)]
pub enum Action {
    /// Fetch a catalogue in the format of Coolify's service templates, and store it in the cluster
    #[command(
        after_help = "Example:\n  stead app repo add https://example.org/service-templates.json --name more"
    )]
    Add {
        /// The address of the JSON file
        url: String,
        /// The prefix of its templates' names [default: the Git repository in the URL, or else the file's name]
        #[arg(long)]
        name: Option<String>,
    },
    /// List the repositories
    #[command(visible_alias = "ls", after_help = "Example:\n  stead app repo list")]
    List,
    /// Fetch repositories again; installed apps do not change
    #[command(after_help = "Examples:\n  stead app repo update\n  stead app repo update more")]
    Update {
        /// The repository [default: all]
        name: Option<String>,
    },
    /// Remove a repository; its installed apps keep running, and can still be edited
    #[command(visible_alias = "rm", after_help = "Example:\n  stead app repo remove more")]
    Remove {
        /// The repository
        name: String,
    },
}

fn base() -> Url {
    Url::new("/api/v1/app-repositories")
}

fn default_name(url: &str) -> Option<String> {
    let uri: Uri = url.parse().ok()?;
    let segments = Vec::from_iter(uri.path().split('/').filter(|segment| !segment.is_empty()));
    let name = match segments[..] {
        // Git hosts serve raw files below OWNER/REPOSITORY and a branch.
        [_, repository, _, _, ..] => repository,
        _ => segments.last()?.split('.').next()?,
    };

    Some(name.to_ascii_lowercase()).filter(|name| check_name(name).is_ok())
}

fn print_fetched(repository: &RepositoryInfo) {
    let templates = output::count(repository.templates as u64, "template");
    let usable = repository.templates - repository.refused;
    output::line(format_args!("repository {}: {usable} of {templates} can be installed", repository.name));
}

async fn add(global: &Global, client: &Client, url: &str, name: Option<String>) -> Result<(), Failure> {
    let name = name.or_else(|| default_name(url)).ok_or_else(|| {
        Failure::usage("the URL has no file name that can name the repository")
            .next("check the URL, or choose a name with --name")
    })?;
    check_name(&name).map_err(Failure::usage)?;

    let request = client::json_request(Method::PUT, base().segment(&name), &json!({ "url": url }))?;
    let repository: RepositoryInfo = client::read(client.send(request).await?).await?;

    output::report(global, repository, |repository| {
        print_fetched(&repository);
        output::line("To find an app, run `stead app catalogue --search WORD`.");
    });
    Ok(())
}

async fn list(global: &Global, client: &Client) -> Result<(), Failure> {
    let repositories: Vec<RepositoryInfo> = client.get(base()).await?;

    output::report(global, repositories, |repositories| {
        let rows = repositories.into_iter().map(|one| {
            vec![one.name, one.templates.to_string(), one.refused.to_string(), one.fetched, one.url]
        });
        output::table(&["Name", "Templates", "Refused", "Fetched", "URL"], "no repositories", rows);
    });
    Ok(())
}

/// One repository's failure does not stop the others. The result is the last failure, and earlier ones are printed.
async fn update(global: &Global, client: &Client, name: Option<String>) -> Result<(), Failure> {
    let names = match name {
        Some(name) => vec![name],
        None => {
            let repositories: Vec<RepositoryInfo> = client.get(base()).await?;
            repositories.into_iter().map(|repository| repository.name).collect()
        }
    };

    let mut updated: Vec<RepositoryInfo> = Vec::new();
    let mut last_failure: Option<Failure> = None;
    for name in names {
        match client.post(base().segment(&name).segment("update"), &json!({})).await {
            Ok(repository) => updated.push(repository),
            Err(failure) => {
                if let Some(earlier) = last_failure.replace(failure) {
                    output::notice(format_args!("error: {}", earlier.message));
                }
            }
        }
    }

    // With --json, a failure is the command's only document.
    if last_failure.is_none() || !global.json {
        output::report(global, updated, |updated| updated.iter().for_each(print_fetched));
    }
    last_failure.map_or(Ok(()), Err)
}

pub async fn run(global: &Global, action: Action) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    match action {
        Action::Add { url, name } => add(global, &client, &url, name).await?,
        Action::List => list(global, &client).await?,
        Action::Update { name } => update(global, &client, name).await?,
        Action::Remove { name } => {
            client.call(Method::DELETE, base().segment(&name)).await?;
            output::report(global, json!({ "removed": name }), |_| {
                output::line(format_args!("removed repository {name}; its installed apps keep running"));
            });
        }
    }
    Ok(failure::OK)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_name_is_the_git_repository_or_the_file() {
        let name = |path: &str| default_name(&format!("https://example.org/{path}"));

        assert_eq!(name("ana/Homelab/main/templates/all.json").as_deref(), Some("homelab"));
        assert_eq!(name("files/apps.json?token=t").as_deref(), Some("apps"));
        assert_eq!(name(""), None);
    }
}
