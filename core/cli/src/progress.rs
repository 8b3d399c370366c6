//! Progress on standard error, on a terminal only.

use crate::output::escape_line;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use stead_client::wire::Progress;

const BYTES: &str = "{prefix:.bold} {wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {eta}";
const COUNT: &str = "{prefix:.bold} {wide_bar} {pos}/{len} {eta}";

/// A progress bar that counts bytes.
pub fn bytes(what: &str, total: u64, quiet: bool) -> ProgressBar {
    bar(what, total, quiet, BYTES)
}

/// A spinner for work of unknown length.
pub fn spinner(what: &str, quiet: bool) -> ProgressBar {
    let spinner = bar(what, 0, quiet, "{prefix:.bold} {spinner} {msg}");
    spinner.enable_steady_tick(std::time::Duration::from_millis(200));
    spinner
}

/// A progress bar that counts items.
pub fn count(what: &str, total: u64, quiet: bool) -> ProgressBar {
    bar(what, total, quiet, COUNT)
}

fn bar(what: &str, total: u64, quiet: bool, template: &str) -> ProgressBar {
    let target = if quiet { ProgressDrawTarget::hidden() } else { ProgressDrawTarget::stderr() };
    let bar = ProgressBar::with_draw_target(Some(total), target);
    if let Ok(style) = ProgressStyle::with_template(template) {
        bar.set_style(style);
    }
    bar.with_prefix(escape_line(what))
}

/// Sets a spinner's message, escaped for the terminal.
pub fn message(bar: &ProgressBar, text: &str) {
    bar.set_message(escape_line(text));
}

/// A callback that updates a bar from a node's progress reports.
pub fn follow(bar: &ProgressBar) -> impl FnMut(Progress) + '_ {
    |step| {
        if step.total > 0 {
            bar.set_length(step.total);
        }
        bar.set_position(step.done);
    }
}
