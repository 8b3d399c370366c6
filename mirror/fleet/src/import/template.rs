//! Renders Jinja templates as Ansible does, and keeps the template line of each output line.

use super::context::{MAX_TEXT_BYTES, Place, Text};
use crate::Error;
use minijinja::syntax::SyntaxConfig;
use minijinja::{Environment, OutputSpanKind, UndefinedBehavior, Value};
use std::collections::{BTreeMap, BTreeSet};

/// The limit for template instructions.
const FUEL: u64 = 200_000;

pub type Variables = BTreeMap<String, Value>;

pub struct Template {
    pub source: Text,
    environment: Environment<'static>,
}

impl Template {
    pub fn new(file: &str, content: &str) -> Result<Self, Error> {
        let source = Text::new(file, content)?;
        let mut environment = Environment::new();
        let syntax = SyntaxConfig::builder().trim_blocks(true).keep_trailing_newline(true).build();
        environment.set_syntax(syntax.map_err(|error| failure(&source, &error))?);
        environment.set_fuel(Some(FUEL));
        environment.set_recursion_limit(100);
        environment.set_undefined_behavior(UndefinedBehavior::Chainable);
        // Values from a vault are missing. An empty `hosts allow` would make a module public.
        environment.set_formatter(|output, _, value| {
            match value.is_undefined() {
                true => output.write_str("$undefined")?,
                false => write!(output, "{value}")?,
            }
            Ok(())
        });
        let added = environment.add_template_owned("main", source.content.clone());
        added.map_err(|error| failure(&source, &error))?;
        Ok(Self { source, environment })
    }

    /// The variables that the template reads.
    pub fn variables(&self) -> BTreeSet<String> {
        let template = self.environment.get_template("main").into_iter();
        let mut names: BTreeSet<_> =
            template.flat_map(|template| template.undeclared_variables(false)).collect();
        for (name, _) in self.environment.globals() {
            names.remove(name);
        }
        names
    }

    /// The first line that contains `word`.
    pub fn find(&self, word: &str) -> Place {
        let index = self.source.content.lines().position(|line| line.contains(word));
        self.source.place(index.unwrap_or(0))
    }

    pub fn render(&self, variables: &Variables) -> Result<Text, Error> {
        let render = || {
            let template = self.environment.get_template("main")?;
            let variables = Value::from_pairs(variables.clone());
            // Only this form of rendering can limit the output.
            template.render_captured_to(&variables, vec![0; MAX_TEXT_BYTES].as_mut_slice())?;
            template.render_with_spans(variables)
        };
        let (content, spans) = render().map_err(|error| failure(&self.source, &error))?;
        let (mut origins, mut at_start) = (Vec::new(), true);
        for span in spans {
            let verbatim = span.kind() != OutputSpanKind::Expression;
            for (index, line) in content[span.output_range()].split_inclusive('\n').enumerate() {
                if at_start {
                    origins.push(span.line() + if verbatim { index } else { 0 });
                }
                at_start = line.ends_with('\n');
            }
        }
        let file = self.source.file.clone();
        Ok(Text { file, content, origins })
    }
}

fn failure(source: &Text, error: &minijinja::Error) -> Error {
    let detail = error.detail().map(|detail| format!(": {detail}")).unwrap_or_default();
    let place = source.place(error.line().unwrap_or(1).saturating_sub(1));
    place.error(format_args!("cannot render the template: {}{detail}", error.kind()))
}
