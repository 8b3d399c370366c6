//! Parses the output of `iptables-save`.

use super::{Chain, Condition, Rule, Table, Verdict};

/// Splits at spaces, and keeps a quoted comment in one piece.
fn words(line: &str) -> impl Iterator<Item = &str> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    line.split(move |character| {
        is_quoted ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        character == ' ' && !is_quoted
    })
}

fn condition(option: &str, value: &str, is_negated: bool) -> Condition {
    let field = match option {
        "-s" | "--src-range" => "saddr",
        "-d" | "--dst-range" => "daddr",
        "-i" => "iifname",
        "-o" => "oifname",
        "-p" => "l4proto",
        "--sport" | "--sports" => "sport",
        "--dport" | "--dports" => "dport",
        "--ctstate" | "--state" if value.contains("DNAT") && !value.contains("NEW") => "status",
        "--ctstate" | "--state" => "state",
        "--dst-type" => "type",
        "--mark" => "mark",
        _ => return Condition::unknown(),
    };
    let pattern = |text: &str| match field {
        "iifname" | "oifname" => text.replace('+', "*"),
        _ => text.replace([':', '-'], ".."),
    };
    Condition::new(field, is_negated, value.split(',').map(pattern).collect())
}

/// `None` for a rule that only counts. A jump to a target such as `LOG` finds no chain, and so has no effect.
fn rule(line: &str) -> Option<Rule> {
    let (mut words, mut conditions, mut is_negated) = (words(line).peekable(), Vec::new(), false);
    let verdict = loop {
        let option = words.next()?;
        let value = words.next_if(|word| option != "!" && *word != "!" && !word.starts_with('-'));
        match (option, value.unwrap_or_default()) {
            ("-j", "ACCEPT") => break Verdict::Accept,
            ("-j", "DROP" | "REJECT") => break Verdict::Drop,
            ("-j", "RETURN") => break Verdict::Return,
            ("-j", "DNAT" | "REDIRECT") => break Verdict::Translate,
            ("-j", chain) => break Verdict::Jump(chain.to_owned()),
            ("-g", chain) => break Verdict::Goto(chain.to_owned()),
            ("!" | "-m" | "--comment", _) => {}
            (option, value) => conditions.push(condition(option, value, is_negated)),
        }
        is_negated = option == "!";
    };
    Some(Rule { conditions, verdict })
}

pub fn parse(program: &'static str, text: &str) -> Vec<Table> {
    let mut tables = Vec::<Table>::new();
    for line in text.lines() {
        if let Some(name) = line.strip_prefix('*') {
            tables.push(Table { program, name: name.to_owned(), ..Table::default() });
        }
        let (Some(table), Some((first, rest))) = (tables.last_mut(), line.split_once(' ')) else {
            continue;
        };
        if let Some(name) = first.strip_prefix(':') {
            let chain = Chain {
                hook: (!rest.starts_with('-')).then(|| name.to_ascii_lowercase()),
                drops_by_default: rest.starts_with("DROP"),
                rules: Vec::new(),
            };
            table.chains.insert(name.to_owned(), chain);
        } else if let Some((name, rest)) = rest.split_once(' ').filter(|_| first == "-A") {
            table.chains.entry(name.to_owned()).or_default().rules.extend(rule(rest));
        }
    }
    tables
}
