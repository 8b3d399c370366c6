//! N3 Patch, and the `INSERT DATA` and `DELETE DATA` operations of SPARQL Update that Solid clients send.

use crate::{rdf, refuse};
use http::StatusCode;
use oxrdf::{BlankNode, Graph, GraphName, NamedOrBlankNode, Term, Triple, Variable};
use oxttl::N3Parser;
use oxttl::n3::{N3Quad, N3Term};
use std::collections::HashMap;
use stead_module::api::ApiError;

pub const N3: &str = "text/n3";
pub const SPARQL: &str = "application/sparql-update";
const SOLID: &str = "http://www.w3.org/ns/solid/terms#";
const MAX_OPERATIONS: usize = 32;
/// Limit on the comparisons of a `where` clause with triples.
const MAX_COMPARISONS: usize = 2_000_000;

type Pattern = [N3Term; 3];
type Bindings = HashMap<Variable, N3Term>;

/// Finds the one match of `conditions`, then deletes and inserts.
#[derive(Default)]
pub struct Operation {
    pub conditions: Vec<Pattern>,
    pub deletes: Vec<Pattern>,
    inserts: Vec<Pattern>,
}

fn unprocessable(message: &str) -> ApiError {
    refuse(StatusCode::UNPROCESSABLE_ENTITY, message)
}

fn quads(text: &str, base: &str) -> Result<Vec<N3Quad>, ApiError> {
    rdf::collect(N3Parser::new().with_base_iri(base).map_err(rdf::malformed)?.for_slice(text.as_bytes()))
}

pub fn parse(text: &str, media_type: &str, base: &str) -> Result<Vec<Operation>, ApiError> {
    let text = stead_text::strip_bom(text);
    let operations = match media_type {
        N3 => vec![parse_n3(text, base)?],
        SPARQL => parse_sparql(text, base)?,
        _ => {
            return Err(refuse(
                StatusCode::UNSUPPORTED_MEDIA_TYPE,
                format!("a patch must be {N3} or {SPARQL}"),
            ));
        }
    };
    for Operation { conditions, deletes, inserts } in &operations {
        if conditions.iter().chain(deletes).flatten().any(|term| matches!(term, N3Term::BlankNode(_))) {
            return Err(unprocessable("only insertions may contain blank nodes"));
        }
        let is_unbound = |term: &N3Term| {
            matches!(term, N3Term::Variable(_)) && !conditions.iter().flatten().any(|own| own == term)
        };
        if conditions.len() > MAX_OPERATIONS || deletes.iter().chain(inserts).flatten().any(is_unbound) {
            return Err(unprocessable(
                "every variable must occur in solid:where, which may have up to 32 patterns",
            ));
        }
    }
    Ok(operations)
}

fn parse_n3(text: &str, base: &str) -> Result<Operation, ApiError> {
    let all = quads(text, base)?;
    let is = |term: &N3Term, name: &str| matches!(term, N3Term::NamedNode(node) if node.as_str().strip_prefix(SOLID) == Some(name));
    let top = || all.iter().filter(|quad| quad.graph_name.is_default_graph());
    let [patch] = Vec::from_iter(top().filter(|quad| is(&quad.object, "InsertDeletePatch")))[..] else {
        return Err(unprocessable("the document must describe exactly one solid:InsertDeletePatch"));
    };
    let formula = |name: &str| match Vec::from_iter(
        top()
            .filter(|quad| quad.subject == patch.subject && is(&quad.predicate, name))
            .map(|quad| &quad.object),
    )[..]
    {
        [] => Ok(Vec::new()),
        [N3Term::BlankNode(node)] => Ok(patterns(&all, &node.clone().into())),
        _ => Err(unprocessable("solid:where, solid:deletes and solid:inserts each take one formula")),
    };
    Ok(Operation {
        conditions: formula("where")?,
        deletes: formula("deletes")?,
        inserts: formula("inserts")?,
    })
}

fn patterns(all: &[N3Quad], graph: &GraphName) -> Vec<Pattern> {
    all.iter()
        .filter(|quad| quad.graph_name == *graph)
        .map(|quad| [&quad.subject, &quad.predicate, &quad.object].map(N3Term::clone))
        .collect()
}

/// Splits at the first `delimiter` outside IRIs, strings and comments.
fn split_outside(text: &str, delimiter: u8) -> Option<(&str, &str)> {
    let (bytes, mut at, mut closing) = (text.as_bytes(), 0, &b""[..]);
    while let Some(&byte) = bytes.get(at) {
        let opening = [&b"\"\"\""[..], b"'''", b"\"", b"'", b"<", b"#"]
            .into_iter()
            .find(|mark| bytes[at..].starts_with(mark));
        at += match (closing, opening) {
            ([], _) if byte == delimiter => return Some((&text[..at], &text[at + 1..])),
            _ if byte == b'\\' && closing != b"\n" => 2,
            ([], Some(mark)) => {
                closing = match mark {
                    b"<" => b">",
                    b"#" => b"\n",
                    quote => quote,
                };
                mark.len()
            }
            ([_, ..], _) if bytes[at..].starts_with(closing) => std::mem::take(&mut closing).len(),
            _ => 1,
        };
    }
    None
}

fn parse_sparql(mut text: &str, base: &str) -> Result<Vec<Operation>, ApiError> {
    let unsupported = || {
        unprocessable(
            "only up to 32 INSERT DATA and DELETE DATA operations are supported; use text/n3 for others",
        )
    };
    let (mut operations, mut prologue) = (Vec::new(), String::new());
    while let Some((head, rest)) = split_outside(text, b'{') {
        let (body, rest) = split_outside(rest, b'}')
            .filter(|_| operations.len() < MAX_OPERATIONS)
            .ok_or_else(unsupported)?;
        let head = head
            .trim_end()
            .rsplit_once(char::is_whitespace)
            .filter(|(_, word)| word.eq_ignore_ascii_case("data"))
            .ok_or_else(unsupported)?
            .0
            .trim_end();
        let (declarations, verb) =
            head.split_at_checked(head.len().saturating_sub(6)).ok_or_else(unsupported)?;
        prologue += declarations;
        // SPARQL's declarations and triples are also N3, in which a formula's last full stop is optional too.
        let all = quads(&format!("{prologue}\n<urn:patch> <urn:data> {{{body}\n}} ."), base)?;
        let Some(N3Term::BlankNode(formula)) = all.last().map(|quad| &quad.object) else {
            return Err(unsupported());
        };
        let triples = patterns(&all, &formula.clone().into());
        operations.push(match verb.to_ascii_lowercase().as_str() {
            "insert" => Operation { inserts: triples, ..Operation::default() },
            "delete" => Operation { deletes: triples, ..Operation::default() },
            _ => return Err(unsupported()),
        });
        if operations.iter().map(|own| own.inserts.len() + own.deletes.len()).sum::<usize>() > 20_000 {
            return Err(rdf::too_large());
        }
        text = rest.trim_start().trim_start_matches(';');
    }
    if text.trim().is_empty() { Ok(operations) } else { Err(unsupported()) }
}

/// Adds up to two ways to match `conditions` to `found`.
fn solve(
    conditions: &[Pattern],
    triples: &[Pattern],
    bindings: &Bindings,
    found: &mut Vec<Bindings>,
    budget: &mut usize,
) -> Result<(), ApiError> {
    let Some((pattern, rest)) = conditions.split_first() else {
        found.push(bindings.clone());
        return Ok(());
    };
    for triple in triples {
        *budget = budget.checked_sub(1).ok_or_else(|| {
            unprocessable("solid:where is too expensive; put its most selective pattern first")
        })?;
        let mut added: Vec<(&Variable, &N3Term)> = Vec::new();
        let matches = pattern.iter().zip(triple).all(|(wanted, actual)| {
            let N3Term::Variable(name) = wanted else {
                return wanted == actual;
            };
            added.push((name, actual));
            bindings.get(name).is_none_or(|bound| bound == actual)
                && added.iter().all(|(own, bound)| *own != name || *bound == actual)
        });
        if matches && found.len() < 2 {
            *budget = budget.saturating_sub(10 * bindings.len());
            let extended =
                bindings.iter().chain(added).map(|(name, term)| (name.clone(), term.clone())).collect();
            solve(rest, triples, &extended, found, budget)?;
        }
    }
    Ok(())
}

impl Operation {
    pub fn apply(&self, graph: &mut Graph) -> Result<(), ApiError> {
        let triples = Vec::from_iter(
            graph
                .iter()
                .map(|triple| triple.into_owned())
                .map(|own| [own.subject.into(), own.predicate.into(), own.object.into()]),
        );
        let mut found = Vec::new();
        solve(&self.conditions, &triples, &Bindings::new(), &mut found, &mut { MAX_COMPARISONS })?;
        let [bindings] = &found[..] else {
            return Err(refuse(StatusCode::CONFLICT, "solid:where must match exactly once"));
        };
        // A patch's blank nodes are new, whatever their labels.
        let mut fresh = HashMap::<BlankNode, BlankNode>::new();
        let mut ground = |pattern: &Pattern| {
            let terms = pattern.each_ref().map(|term| match term {
                N3Term::BlankNode(node) => Some(fresh.entry(node.clone()).or_default().clone().into()),
                N3Term::Variable(name) => bindings.get(name).and_then(to_term),
                other => to_term(other),
            });
            let [Some(subject), Some(Term::NamedNode(predicate)), Some(object)] = terms else {
                return Err(unprocessable("a predicate must be an IRI"));
            };
            Ok(Triple::new(
                NamedOrBlankNode::try_from(subject)
                    .map_err(|_| unprocessable("a subject cannot be a literal"))?,
                predicate,
                object,
            ))
        };
        let deletes = self.deletes.iter().map(&mut ground).collect::<Result<Vec<_>, _>>()?;
        if let Some(missing) = deletes.iter().find(|triple| !graph.contains(*triple)) {
            return Err(refuse(
                StatusCode::CONFLICT,
                format!("the document does not contain {:.300}", missing.to_string()),
            ));
        }
        deletes.iter().for_each(|triple| _ = graph.remove(triple));
        let inserts = rdf::collect(self.inserts.iter().map(ground))?;
        graph.extend(inserts);
        Ok(())
    }
}

fn to_term(term: &N3Term) -> Option<Term> {
    match term {
        N3Term::NamedNode(node) => Some(node.clone().into()),
        N3Term::BlankNode(node) => Some(node.clone().into()),
        N3Term::Literal(literal) => Some(literal.clone().into()),
        N3Term::Variable(_) => None,
    }
}

/// Applies a patch to an empty document, and panics unless the result can be read back.
pub fn fuzz(text: &str) {
    const BASE: &str = "https://pod.example/a/b";
    for operations in [N3, SPARQL].into_iter().filter_map(|media_type| parse(text, media_type, BASE).ok()) {
        let mut graph = Graph::new();
        if operations.iter().all(|operation| operation.apply(&mut graph).is_ok()) {
            let stored = rdf::write(&graph, rdf::TURTLE, Some(BASE))
                .and_then(|bytes| rdf::parse(&bytes, rdf::TURTLE, BASE));
            assert_eq!(stored.ok().map(|read| read.len()), Some(graph.len()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use oxrdf::Literal;
    use proptest::prelude::*;
    use proptest::test_runner::{Config, RngSeed};

    proptest! {
        #![proptest_config(Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() })]

        #[test]
        fn literals_never_end_an_operation(text in r#"([{}<>#;'"\\\né]|INSERT DATA| )*"#, cut in any::<prop::sample::Index>()) {
            let literal = Literal::new_simple_literal(text);
            let patch = format!("PREFIX e: <urn:e#> INSERT DATA {{ e:a e:b {literal}, 1. }}; delete data {{ e:a e:b 1 # }}\n}};");
            let mut graph = Graph::new();
            for operation in parse(&patch, SPARQL, "urn:base").unwrap() {
                operation.apply(&mut graph).unwrap();
            }
            prop_assert_eq!(Vec::from_iter(graph.iter().map(|triple| triple.object.into_owned())), [literal.into()]);
            fuzz(&patch[..patch.floor_char_boundary(cut.index(patch.len()))]);
        }
    }
}
