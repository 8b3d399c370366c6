//! `stead index`, `stead find` and `stead ask`.

use crate::config::IndexConfig;
use crate::wire::{
    Answer, IndexList, IndexStatus, Question, SearchHit, SearchResults, SkippedDocument, UnreadFiles,
};
use clap::Subcommand;
use http::Method;
use std::time::Duration;
use stead_cli::client::{Client, Needs, Url, find};
use stead_cli::output::{self, escape_line};
use stead_cli::{Global, path, progress};
use stead_module::{Failure, failure};

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// `--wait` fails once a problem has stopped all progress for this many polls.
const STALLED_POLLS: u32 = 60;

#[derive(Subcommand)]
pub enum Command {
    /// Make the documents in buckets searchable
    #[command(subcommand, after_help = "Examples:\n  stead index add documents --wait\n  stead index list")]
    Index(Action),
    /// Search the names and the text of the files that you may read
    #[command(after_help = "Examples:\n  stead find boiler warranty\n  stead find 'refriger*'\n  \
                            stead find '\"notice period\"' --in documents/contracts/")]
    Find {
        /// Words, a question, prefixes with a final *, and exact phrases in double quotes
        #[arg(required = true)]
        query: Vec<String>,
        /// Search only this bucket, or the keys with this prefix
        #[arg(long = "in", value_name = "BUCKET[/PREFIX]")]
        scope: Option<String>,
        /// The number of hits, at most 100
        #[arg(long, default_value_t = 10)]
        limit: usize,
    },
    /// Answer a question from the documents that you may read
    #[command(after_help = "Example:\n  stead ask 'When does the boiler warranty end?'")]
    Ask {
        /// The question
        #[arg(required = true)]
        question: Vec<String>,
        /// Use only this bucket, or the keys with this prefix
        #[arg(long = "in", value_name = "BUCKET[/PREFIX]")]
        scope: Option<String>,
        /// The chat model [default: search.chat_model, or the only local one]
        #[arg(long)]
        model: Option<String>,
    },
}

#[derive(Subcommand)]
pub enum Action {
    /// Index a bucket, change its options, or retry its skipped documents
    #[command(after_help = "Examples:\n  stead index add documents --wait\n  \
                            stead index add documents --model embedding")]
    Add {
        /// The bucket
        bucket: String,
        /// Also search by meaning, with this embedding model
        #[arg(long)]
        model: Option<String>,
        /// Stop using an embedding model
        #[arg(long, conflicts_with = "model")]
        no_model: bool,
        /// Also index encrypted objects; each node stores their text unencrypted
        #[arg(long)]
        encrypted: bool,
        /// Stop indexing encrypted objects, and erase their text
        #[arg(long, conflicts_with = "encrypted")]
        no_encrypted: bool,
        /// Wait until the bucket is searchable on this node
        #[arg(long)]
        wait: bool,
    },
    /// List the indexed buckets, with this node's progress
    #[command(after_help = "Example:\n  stead index list --wait")]
    List {
        /// Wait until all earlier writes are searchable
        #[arg(long)]
        wait: bool,
    },
    /// List the documents that were not read, or only in part, with the reason
    #[command(after_help = "Example:\n  stead index skipped documents")]
    Skipped {
        /// The bucket
        bucket: String,
        /// Also list the files that are not documents
        #[arg(long)]
        all: bool,
    },
    /// Stop indexing a bucket, and erase its index
    #[command(visible_alias = "rm", after_help = "Example:\n  stead index remove documents")]
    Remove {
        /// The bucket
        bucket: String,
    },
}

pub async fn run(global: &Global, command: Command) -> Result<u8, Failure> {
    let client = find(global, Needs::Node).await?;
    let unmarked =
        |scope: Option<String>| scope.map(|text| path::strip_scheme(&text).unwrap_or(&text).to_owned());
    match command {
        Command::Index(action) => index(global, &client, action).await?,
        Command::Find { query, scope, limit } => {
            let url = Url::new("/api/v1/search")
                .with("q", &query.join(" "))
                .with("limit", &limit.to_string())
                .maybe("in", unmarked(scope).as_deref());
            let results: SearchResults = client.get(url).await?;
            let is_truncated = results.truncated;

            output::report(global, results, print_results);
            if is_truncated {
                output::notice("note: more documents match; narrow the search, or raise --limit");
            }
        }
        Command::Ask { question, scope, model } => {
            let question = Question { question: question.join(" "), scope: unmarked(scope), model };
            let spinner = progress::spinner("Answering", global.json);
            spinner.enable_steady_tick(POLL_INTERVAL);
            let answer = client.post(Url::new("/api/v1/ask"), &question).await;
            spinner.finish_and_clear();
            output::report(global, answer?, print_answer);
        }
    }
    Ok(failure::OK)
}

fn location(hit: &SearchHit) -> String {
    let page = hit.page.map(|page| format!(", page {page}")).unwrap_or_default();
    escape_line(&format!("{}/{}{page}", hit.bucket, hit.key))
}

fn warn(warnings: &[String]) {
    for warning in warnings {
        output::notice(format!("warning: {warning}"));
    }
}

fn print_results(results: SearchResults) {
    for hit in &results.hits {
        let note = if hit.has_words { "" } else { " (by meaning only)" };
        output::line(format!("{}{note}", location(hit)));
        if !hit.snippet.is_empty() {
            output::line(format!("    {}", hit.snippet));
        }
    }
    if results.hits.is_empty() {
        output::notice("No document matches.");
    }
    warn(&results.warnings);
}

fn print_answer(answer: Answer) {
    match &answer.answer {
        Some(text) => output::line(format!("{text}\n\nSources:")),
        None => output::line("No document that you may read matches the question."),
    }
    for (number, source) in (1..).zip(&answer.sources) {
        let version = match source.version.as_str() {
            "null" => format!("--at {}", source.position),
            id => format!("--version {id}"),
        };
        output::line(format!("  [{number}] {} ({version})", location(source)));
    }
    warn(&answer.warnings);
}

fn indexes() -> Url {
    Url::new("/api/v1/indexes")
}

async fn index(global: &Global, client: &Client, action: Action) -> Result<(), Failure> {
    let list = match action {
        Action::Add { bucket, model, no_model, encrypted, no_encrypted, wait } => {
            let mut known = client.get::<IndexList>(indexes()).await?.indexes.into_iter();
            let old = known.find(|index| index.bucket == bucket).unwrap_or_default();
            let config = IndexConfig {
                encrypted: encrypted || (old.encrypted && !no_encrypted),
                model: model.or(old.model).filter(|_| !no_model),
            };
            client.put(indexes().segment(&bucket), &config).await?;
            status(global, client, Some(&bucket), wait).await?
        }
        Action::List { wait } => status(global, client, None, wait).await?,
        Action::Remove { bucket } => {
            client.call(Method::DELETE, indexes().segment(&bucket)).await?;
            output::report(global, serde_json::json!({ "removed": bucket }), |_| {
                output::line(format!("Removed the index of {bucket}."));
            });
            return Ok(());
        }
        Action::Skipped { bucket, all } => {
            let url = indexes().segment(&bucket).segment("skipped");
            let page = client.all::<SkippedDocument>(url.maybe("all", all.then_some("true"))).await?;
            output::report(global, page, |page| {
                let row = |one: SkippedDocument| {
                    let reason = one.reason + if one.retrying { " (retrying)" } else { "" };
                    vec![one.key, extent(one.partial), reason, one.package.unwrap_or_default()]
                };
                let rows = page.items.into_iter().map(row);
                output::table(&["Object", "Read", "Reason", "Package"], "No document was skipped.", rows);
            });
            return Ok(());
        }
    };
    output::report(global, list, print_indexes);
    Ok(())
}

async fn status(
    global: &Global,
    client: &Client,
    bucket: Option<&str>,
    wait: bool,
) -> Result<IndexList, Failure> {
    let bar = progress::count("Indexing", 0, global.json || !wait);
    let mut stalled = 0;
    loop {
        let mut list = client.get::<IndexList>(indexes()).await?;
        list.indexes.retain(|index| bucket.is_none_or(|bucket| bucket == index.bucket));
        if !wait || list.indexes.iter().all(|index| index.current) {
            bar.finish_and_clear();
            return Ok(list);
        }
        let sum = |count: fn(&IndexStatus) -> u64| list.indexes.iter().map(count).sum::<u64>();
        let done = sum(|index| index.indexed + index.skipped + index.other + index.embedded);
        let left =
            sum(|index| index.pending + index.model.as_ref().map_or(0, |_| index.passages - index.embedded));
        stalled = if done == bar.position() && !list.problems.is_empty() { stalled + 1 } else { 0 };
        if stalled == 1 && !global.json {
            bar.suspend(|| warn(&list.problems));
        }
        if stalled == STALLED_POLLS {
            bar.finish_and_clear();
            return Err(Failure::new(crate::INDEX_UNAVAILABLE, list.problems.join("; ")));
        }
        bar.set_length(done + left);
        bar.set_position(done);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn print_indexes(list: IndexList) {
    let row = |index: &IndexStatus| {
        let state = if index.current { "current" } else { "indexing" };
        let model = index.model.as_ref().map(|name| format!("{name} ({} embedded)", index.embedded));
        let counts =
            [index.indexed, index.pending, index.skipped, index.passages].map(|count| count.to_string());
        let encrypted = if index.encrypted { "included" } else { "skipped" };
        let start = [&index.bucket, state, encrypted].map(str::to_owned);
        [&start[..], &counts, &[model.unwrap_or_else(|| "none".to_owned())]].concat()
    };
    output::table(
        &["Bucket", "State", "Encrypted", "Indexed", "Pending", "Skipped", "Passages", "Model"],
        "No bucket is indexed. Run `stead index add BUCKET`.",
        list.indexes.iter().map(row),
    );
    list.indexes.iter().for_each(print_unread);
    warn(&list.problems);
}

fn extent(partial: bool) -> String {
    if partial { "in part" } else { "name only" }.to_owned()
}

fn print_unread(index: &IndexStatus) {
    let bucket = &index.bucket;
    if index.unread.is_empty() {
        return;
    }
    output::line(format!("\nFiles in {bucket} that were not read completely:"));
    let row = |group: &UnreadFiles| {
        let package = group.package.clone().unwrap_or_default();
        vec![group.files.to_string(), extent(group.partial), group.reason.clone(), package]
    };
    output::table(&["Files", "Read", "Reason", "Package"], "", index.unread.iter().map(row));
    if index.skipped + index.partial > 0 {
        output::notice(format!("To list the documents, run `stead index skipped {bucket}`."));
    }
    if index.unread.iter().any(|group| group.package.is_some()) {
        output::notice(format!("After you install a package on each node, run `stead index add {bucket}`."));
    }
}
