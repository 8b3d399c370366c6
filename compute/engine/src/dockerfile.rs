//! Finds the images that a Dockerfile uses. Buildah interprets everything else.

use std::collections::{BTreeMap, BTreeSet};

const MAX_VALUE_BYTES: usize = 64 << 10;
const MAX_NESTING: usize = 16;

type Variables = BTreeMap<String, String>;

/// One instruction, with its continuation lines joined.
struct Instruction {
    /// In upper case.
    keyword: String,
    /// The leading `--` options.
    flags: Vec<String>,
    rest: String,
    /// The lines of its here-documents.
    documents: String,
    /// The index of its stage. Global arguments have none.
    stage: Option<usize>,
}

/// Splits at the white space outside quotes, and keeps the quotes.
fn words(text: &str) -> Vec<&str> {
    let (mut quote, mut is_escaped) = (None, false);
    let is_separator = |c: char| {
        match quote {
            _ if std::mem::take(&mut is_escaped) => return false,
            None | Some('"') if c == '\\' => is_escaped = true,
            Some(open) if c == open => quote = None,
            None if c == '"' || c == '\'' => quote = Some(c),
            _ => {}
        }
        quote.is_none() && c.is_whitespace()
    };
    text.split(is_separator).filter(|word| !word.is_empty()).collect()
}

/// The delimiter of a word such as `<<-"EOF"`.
fn delimiter(word: &str) -> Option<&str> {
    let name = word.trim_start_matches(|c: char| c.is_ascii_digit()).strip_prefix("<<")?;
    let name = name.trim_start_matches('-').trim_matches(['"', '\'']);
    (name.starts_with(|c: char| c.is_alphabetic() || c == '_')).then_some(name)
}

fn parse(text: &str, escape: char) -> Vec<Instruction> {
    let (mut lines, mut found, mut stage) = (text.lines(), Vec::new(), None);
    let is_code = |line: &&str| !line.trim().is_empty() && !line.trim_start().starts_with('#');
    while let Some(first) = lines.find(is_code) {
        let mut line = first.trim().to_owned();
        while line.ends_with(escape) {
            line.pop();
            line += lines.find(is_code).unwrap_or_default().trim_end();
        }
        let (keyword, mut rest) = line.split_once(char::is_whitespace).unwrap_or((&line, ""));
        let (keyword, mut flags, mut documents) = (keyword.to_uppercase(), Vec::new(), String::new());
        for flag in words(rest).into_iter().take_while(|word| word.starts_with("--")) {
            rest = rest.trim_start().strip_prefix(flag).unwrap_or(rest);
            flags.push(flag.to_owned());
        }
        if ["RUN", "COPY", "ADD"].contains(&keyword.as_str()) {
            for end in words(rest).into_iter().filter_map(delimiter) {
                let length = lines.clone().position(|line| line.trim_start_matches('\t') == end);
                documents.extend(
                    lines
                        .by_ref()
                        .take(length.map_or(0, |length| length + 1))
                        .map(|line| format!("{line}\n")),
                );
            }
        }
        if keyword == "FROM" {
            stage = Some(stage.map_or(0, |index| index + 1));
        }
        found.push(Instruction { keyword, flags, rest: rest.trim().to_owned(), documents, stage });
    }
    found
}

/// Expands the text between `${` and `}`.
fn expand_braces(text: &str, variables: &Variables, depth: usize) -> Option<String> {
    let (name, modifier) =
        text.split_at(text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len()));
    let value = variables.get(name).filter(|value| !value.is_empty() || !modifier.starts_with(':'));
    match (modifier.trim_start_matches(':').split_at_checked(1), value) {
        (Some(("-", word)), None) | (Some(("+", word)), Some(_)) => expand(word, variables, depth + 1),
        (None | Some(("-" | "+", _)), _) | (Some(("?", _)), Some(_)) => {
            Some(value.cloned().unwrap_or_default())
        }
        _ => None,
    }
}

/// Replaces variables and removes quotes. `None` if the text is malformed or too long.
fn expand(mut text: &str, variables: &Variables, depth: usize) -> Option<String> {
    let mut result = String::new();
    while let Some((before, rest)) = text.split_once('$') {
        result += &before.replace(['"', '\''], "");
        if let Some(rest) = rest.strip_prefix('{') {
            let mut open = 1;
            let (inner, rest) = rest.split_once(|c| {
                open += i32::from(c == '{') - i32::from(c == '}');
                open == 0
            })?;
            result += &expand_braces(inner, variables, Some(depth).filter(|depth| *depth < MAX_NESTING)?)?;
            text = rest;
        } else {
            let end = rest.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(rest.len());
            result += variables.get(&rest[..end]).map_or("", String::as_str);
            text = &rest[end..];
        }
        if result.len() > MAX_VALUE_BYTES {
            return None;
        }
    }
    Some(result + &text.replace(['"', '\''], ""))
}

impl Instruction {
    /// Calls `replace` with each image or stage that it refers to, and substitutes the result.
    fn visit(&mut self, replace: &mut dyn FnMut(&str) -> Result<String, String>) -> Result<(), String> {
        if self.keyword == "FROM" {
            let image = words(&self.rest).first().copied().unwrap_or_default();
            self.rest = replace(image)? + &self.rest[image.len()..];
        }
        for flag in &mut self.flags {
            if let Some(image) = flag.strip_prefix("--from=") {
                *flag = format!("--from={}", replace(image)?);
            } else if let Some(options) = flag.strip_prefix("--mount=") {
                let options = options.split(',').map(|option| match option.strip_prefix("from=") {
                    Some(image) => Ok(format!("from={}", replace(image)?)),
                    None => Ok(option.to_owned()),
                });
                *flag = format!("--mount={}", options.collect::<Result<Vec<_>, String>>()?.join(","));
            }
        }
        Ok(())
    }

    /// Turns the here-documents of a `RUN` into a one-line command, which older buildah accepts too.
    fn inline_documents(&mut self) {
        let is_script = words(&self.rest).len() == 1;
        if self.keyword != "RUN"
            || self.documents.is_empty()
            || (is_script && self.documents.starts_with("#!"))
        {
            return;
        }
        let documents = std::mem::take(&mut self.documents);
        let mut lines = Vec::from_iter(documents.lines());
        if is_script {
            lines.pop();
            if self.rest.contains("<<-") {
                lines.iter_mut().for_each(|line| *line = line.trim_start_matches('\t'));
            }
        } else {
            lines.insert(0, &self.rest);
        }
        let escapes = [("\\", r"\\"), ("\n", r"\n"), ("'", r"\0047"), ("<", r"\0074")];
        let text = escapes.into_iter().fold(lines.join("\n"), |text, (from, to)| text.replace(from, to));
        self.rest = format!("eval \"$(printf %b '{text}')\"");
    }

    fn stage_name(&self) -> Option<String> {
        words(&self.rest).get(2).map(|name| name.to_lowercase())
    }

    fn declare(&self, arguments: &Variables, global: &Variables, variables: &mut Variables) {
        for word in words(&self.rest) {
            let (name, default) =
                word.split_once('=').map_or((word, None), |(name, value)| (name, Some(value)));
            let default = default.and_then(|text| expand(text, variables, 0));
            let value = arguments.get(name).cloned().or(default).or(global.get(name).cloned());
            variables.extend(value.map(|value| (name.to_owned(), value)));
        }
    }
}

/// Expands the variables in all references. Returns the stages and the images that each stage refers to.
fn resolve(instructions: &mut [Instruction], arguments: &Variables) -> Result<Vec<BTreeSet<String>>, String> {
    let is_predefined = |name: &str| name.starts_with("TARGET") || name.starts_with("BUILD");
    let mut global = arguments.clone();
    global.retain(|name, _| is_predefined(name));
    let (mut local, mut references) = (Variables::new(), Vec::new());
    for instruction in instructions {
        match (instruction.keyword.as_str(), instruction.stage) {
            ("ARG", None) => instruction.declare(arguments, &Variables::new(), &mut global),
            ("ARG", _) => instruction.declare(arguments, &global, &mut local),
            ("FROM", _) => {
                local = global.clone();
                references.push(BTreeSet::new());
            }
            (_, None) => return Err("the first instruction must be FROM or ARG".into()),
            _ => {}
        }
        instruction.visit(&mut |text| {
            let name = expand(text, &local, 0)
                .filter(|name| !name.is_empty() && !name.contains(char::is_whitespace));
            let name = name.ok_or_else(|| format!("{text:.200?} does not expand to an image or a stage"))?;
            references.last_mut().into_iter().for_each(|own| _ = own.insert(name.clone()));
            Ok(name)
        })?;
    }
    Ok(references)
}

/// Returns a Dockerfile that ends with the stage `target`, or its last stage if that is empty. `replace` is called with
/// each image that the target needs, and returns its new name. Stages that it does not need are left empty.
///
/// Options that only tune BuildKit's cache or cross-compilation are removed, because older buildah refuses them.
pub fn replace_images(
    text: &str,
    arguments: &Variables,
    target: &str,
    replace: &mut dyn FnMut(&str) -> String,
) -> Result<String, String> {
    let text = stead_text::strip_bom(text);
    let mut directives = text.lines().take_while(|line| line.starts_with('#') && line.contains('='));
    let has_backtick = directives.any(|line| line.replace(' ', "").eq_ignore_ascii_case("#escape=`"));
    let mut instructions = parse(text, if has_backtick { '`' } else { '\\' });
    let references = resolve(&mut instructions, arguments)?;
    let stages = instructions.iter().filter(|one| one.keyword == "FROM");
    let names = Vec::from_iter(stages.map(Instruction::stage_name));
    let find = |name: &str, before: usize| {
        let named = names[..before]
            .iter()
            .rposition(|own| own.as_ref().is_some_and(|own| own.eq_ignore_ascii_case(name)));
        named.or(name.parse().ok().filter(|index| *index < before))
    };
    let last = match target {
        "" => names.len().checked_sub(1).ok_or("it has no FROM instruction")?,
        _ => find(target, names.len()).ok_or_else(|| format!("it has no stage {target:.100?}"))?,
    };
    let mut needed = BTreeSet::from([last]);
    for stage in (0..=last).rev() {
        if needed.contains(&stage) {
            needed.extend(references[stage].iter().filter_map(|name| find(name, stage)));
        }
    }
    let mut result = String::from(if has_backtick { "# escape=`\n" } else { "" });
    for mut one in instructions.into_iter().take_while(|one| one.stage <= Some(last)) {
        let stage = one.stage.unwrap_or(0);
        if one.stage.is_some() && !needed.contains(&stage) {
            // Other stages may refer to later ones by number.
            result += if one.keyword == "FROM" { "FROM scratch\n" } else { "" };
            continue;
        }
        one.visit(&mut |name| {
            Ok(match find(name, stage) {
                Some(index) => names[index].clone().unwrap_or(index.to_string()),
                None if name == "scratch" => name.to_owned(),
                None => replace(name),
            })
        })?;
        if let Some(name) = names[stage].as_ref().filter(|_| one.keyword == "FROM") {
            one.rest = format!("{} AS {name}", words(&one.rest).first().unwrap_or(&""));
        }
        one.flags.retain(|flag| !matches!(flag.split('=').next(), Some("--link" | "--platform")));
        one.inline_documents();
        let line = [vec![one.keyword], one.flags, vec![one.rest]].concat().join(" ");
        result += &format!("{line}\n{}", one.documents);
    }
    Ok(result)
}
