//! Refusals, limits and edge cases. `tests/cluster/database/test_promql.py` compares results with Prometheus.

use crate::eval::{Limits, evaluate};
use crate::*;

/// Series with a sample every ten seconds from time 0.
struct Memory {
    series: Vec<(Labels, Vec<f64>)>,
    read_samples: usize,
    checks_left: usize,
}

impl Memory {
    fn new(series: &[(&str, &[f64])]) -> Self {
        let labels = |id| [(METRIC_NAME, "m"), ("id", id)].into_iter().collect();
        Self {
            series: series.iter().map(|(id, values)| (labels(*id), values.to_vec())).collect(),
            read_samples: 0,
            checks_left: usize::MAX,
        }
    }

    /// The values of the first series at 0, 10, ... 40 seconds.
    fn values(&mut self, query: &str) -> String {
        let steps = Steps::range(0, 40_000, 10_000).unwrap();
        let Value::Matrix(series) = Query::parse(query).unwrap().evaluate(self, steps, 15_000).unwrap()
        else {
            panic!("a range query returns a matrix");
        };
        let samples = series[0].1.iter().map(|(time, value)| format!("{}:{value}", time / 1000));
        samples.collect::<Vec<_>>().join(" ")
    }

    fn error(&mut self, query: &str, limits: Limits) -> String {
        let steps = Steps::range(0, 1_000_000, 1000).unwrap();
        let result = evaluate(&Query::parse(query).unwrap().0, self, steps, 300_000, limits);
        result.unwrap_err().to_string()
    }
}

impl Source for Memory {
    fn select(&mut self, matchers: &[Matcher], _: i64, _: i64) -> Result<Vec<(usize, Labels)>, Error> {
        let all = self.series.iter().map(|(labels, _)| labels.clone()).enumerate();
        Ok(all.filter(|(_, labels)| matchers.iter().all(|matcher| matcher.matches(labels))).collect())
    }

    fn read(
        &mut self,
        id: usize,
        from: i64,
        to: i64,
        limit: usize,
        out: &mut Vec<Sample>,
    ) -> Result<(), Error> {
        let samples = (0..).step_by(10_000).zip(self.series[id].1.iter().copied());
        let before = out.len();
        out.extend(samples.filter(|(time, _)| (from..=to).contains(time)).take(limit));
        self.read_samples += out.len() - before;
        Ok(())
    }

    fn check(&mut self) -> Result<(), Error> {
        self.checks_left = self.checks_left.checked_sub(1).ok_or(Error::Source("timeout".into()))?;
        Ok(())
    }
}

#[test]
fn staleness_markers_end_a_series_but_nan_is_a_value() {
    let mut source = Memory::new(&[("a", &[1.0, STALE, f64::NAN])]);
    assert_eq!(source.values("m"), "0:1 20:NaN 30:NaN");
    assert_eq!(source.values("count_over_time(m[20s])"), "0:1 10:1 20:2 30:1 40:1");
    assert_eq!(source.values("timestamp(m offset 5s)"), "10:0 30:20 40:20");
}

#[test]
fn rates_correct_for_resets() {
    let mut source = Memory::new(&[("a", &[10.0, 20.0, 5.0, 15.0, 25.0])]);
    assert_eq!(source.values("increase(m[10s])"), "10:10 20:5 30:10 40:10");
    assert_eq!(source.values("resets(m[40s] @ end())"), "0:1 10:1 20:1 30:1 40:1");
}

#[test]
fn invalid_and_unsupported_queries_are_refused() {
    let (nested, long) = (format!("{}m{}", "(".repeat(65), ")".repeat(65)), "-".repeat(60_000) + "m");
    let regexes: String = (0..65).map(|number| format!("a=~'{number}',")).collect();
    for (query, message) in [
        ("", "parse error"),
        ("rate(m)", "expected type matrix"),
        ("ln(0)", "expected type vector"),
        ("{a=~'.*'}", "rejects the empty value"),
        ("m[1e30]", "invalid duration"),
        ("m offset -Inf", "invalid duration"),
        ("m[5000000000s1ms]", "invalid duration"),
        ("m[999999999y]", "invalid duration"),
        ("m @ 1e17", "out of range"),
        ("m{a=~'('}", "invalid regular expression"),
        ("m{a=~'(x{1000}){1000}'}", "size limit"),
        ("m{a='1' or b='2'}", "not supported"),
        ("{'a.b'}", "not supported"),
        ("histogram_count(m)", "the function histogram_count is not supported"),
        ("limitk(1, m)", "the aggregation limitk is not supported"),
        ("m + fill(0) m", "the fill modifier is not supported"),
        ("label_join(m, 'a-b', '')", "invalid label name"),
        ("rate(sum(m{__rollup__='last'})[1d:1h])", "rollups do not record resets"),
        (&nested, "levels of parentheses"),
        (&long, "chained or nested operations"),
        (&"m".repeat(MAX_QUERY_BYTES + 1), "bytes in a query"),
        (&format!("m{{{regexes}}}"), "different regular expressions"),
    ] {
        let error = Query::parse(query).err().unwrap_or_else(|| panic!("{query:.40} was accepted"));
        assert!(error.to_string().contains(message), "{query:.40}: {error}");
    }
}

#[test]
fn the_deepest_queries_fit_in_the_stack_of_a_thread() {
    for (call, end) in [("abs(", ")"), ("sum(", ")"), ("last_over_time(", "[10s:10s])")] {
        let query = format!("{}(m{}){}", call.repeat(63), " or m".repeat(136), end.repeat(63));
        assert!(Memory::new(&[("a", &[1.0])]).values(&query).starts_with("0:1"));
    }
}

#[test]
fn limits_stop_an_evaluation() {
    let (mut source, all) = (Memory::new(&[("a", &[1.0; 100]), ("b", &[2.0; 100])]), Limits::default());
    let doubling = format!("{}m{}", "label_join(".repeat(20), ", 'id', '', 'id', 'id')".repeat(20));
    for (query, limits, message) in [
        ("m", Limits { held_values: 2000, ..all }, "values in memory"),
        ("count_values('v', vector(time()))", Limits { held_values: 100_000, ..all }, "values in memory"),
        ("m", Limits { read_samples: 199, ..all }, "samples read"),
        ("m", Limits { series_samples: 99, ..all }, "samples of one series"),
        ("m", Limits { result_samples: 2001, ..all }, "samples in a result"),
        ("sum_over_time(m[1y:1ms])", all, "steps in a subquery"),
        (&doubling, all, "bytes in a label"),
    ] {
        let error = source.error(query, limits);
        assert!(error.starts_with("limit exceeded") && error.contains(message), "{query}: {error}");
    }
    source.checks_left = 2;
    assert_eq!(source.error("sum_over_time(vector(1)[1h:1s])", all), "timeout");
    assert!(Steps::range(0, 11_001, 1).is_err() && Steps::range(1, 0, 1).is_err());
}

#[test]
fn long_steps_skip_the_samples_between_windows() {
    let (mut source, steps) = (Memory::new(&[("a", &[1.0; 1000])]), Steps::range(0, 9_000_000, 1_000_000));
    Query::parse("m").unwrap().evaluate(&mut source, steps.unwrap(), 20_000).unwrap();
    assert_eq!(source.read_samples, 1 + 9 * 3);
}

#[test]
fn patterns_have_the_meaning_of_re2() {
    for (pattern, accepted, rejected) in [
        (r"a|b", "b", "ab"),
        (r"\d\w", "1a", "١é"),
        (r"/{id}/x{2}", "/{id}/xx", "/{id}/x{2}"),
        (r"[[a&&b]+", "[&", "c"),
        (r"[]\d-]+[[:alpha:]]", "]1-x", "xx"),
        (r"\Q.*\E\<", ".*<", "a<"),
        (r"\p{Greek}", "α", "a"),
    ] {
        let matchers = Query::parse(&format!("{{a=~`{pattern}`}} # `")).unwrap().into_matchers().unwrap();
        assert!(matchers[0].accepts(accepted) && !matchers[0].accepts(rejected), "{pattern}");
    }
}

#[test]
fn damaged_queries_never_panic() {
    let query =
        r#"topk(2,histogram_quantile(.5,rate(a{le=~`\d|é`}[9s:1s]@9 offset -1s)))/on(le)group_left -a"#;
    assert!(Query::parse(query).is_ok());
    for (position, _) in query.char_indices() {
        fuzz_query(&query[..position]);
        for insertion in ["\\", "`", "[", "{", "-", "e30", "é", " NaN ", "'", "#"] {
            fuzz_query(&format!("{}{insertion}{}", &query[..position], &query[position..]));
        }
    }
}
