//! HTML text, put together of pieces.

pub(super) use super::super::svg::escape;

/// A page that is being written.
#[derive(Default)]
pub(super) struct Html(pub(super) String);

impl Html {
    /// HTML of ours. What comes from outside goes through [`escape`] first.
    pub(super) fn raw(&mut self, html: &str) {
        self.0.push_str(html);
    }

    /// An element with a text; a name in it does not turn what is beside it.
    pub(super) fn element(&mut self, tag: &str, text: &str) {
        self.0.push_str(&format!("<{tag}><bdi>{}</bdi></{tag}>\n", escape(text)));
    }

    /// A table of so many columns. Browsers repeat its heading on every sheet and in every column of the page that it goes
    /// on in.
    pub(super) fn table(
        &mut self,
        class: &str,
        (head, columns): (&str, usize),
        rows: impl IntoIterator<Item = String>,
    ) {
        self.raw(&format!(
            "<table class=\"{class}\"><thead><tr><th colspan=\"{columns}\"><h2>{head}</h2></th></tr></thead><tbody>\n"
        ));
        for row in rows {
            self.raw(&format!("<tr>{row}</tr>\n"));
        }
        self.raw("</tbody></table>\n");
    }
}
