//! Answers the catalog queries of psql from `sqlite_schema`.
//!
//! A query is recognized by a fragment of its text, and replaced by an SQLite query. Each item that psql selects is
//! mapped to the source column that it mentions, or to NULL, so columns that other psql versions add do no harm.
//! An object's OID is its rowid in `sqlite_schema`.

use super::lexer::{Kind, Range, Tokens};
use super::literal;
use stead_database::{Error, quote};

/// The version that the server reports. It decides which queries psql sends.
pub const SERVER_VERSION: &str = "14.0 (Stead, SQLite dialect)";

const RELATIONS: &str = "
    select rowid as id, name, tbl_name, type, iif(type = 'table', 'r', substr(type, 1, 1)) as kind, sql
    from sqlite_schema where type <> 'trigger' and substr(tbl_name, 1, 7) <> 'sqlite_'";

const FOREIGN_KEYS: &str = r#"
    select t.name as child, k."table" as parent, t.name || '_' || group_concat(k."from", '_') || '_fkey' as name,
        'FOREIGN KEY (' || group_concat(k."from", ', ') || ') REFERENCES ' || k."table"
        || coalesce('(' || group_concat(k."to", ', ') || ')', '')
        || iif(k.on_update = 'NO ACTION', '', ' ON UPDATE ' || k.on_update)
        || iif(k.on_delete = 'NO ACTION', '', ' ON DELETE ' || k.on_delete) as definition
    from relations t, pragma_foreign_key_list(t.name) k where t.type = 'table' group by t.name, k.id"#;

/// The fragment that identifies a query, the source's columns, and the source.
const SOURCES: [(&str, &str, &str); 15] = [
    (
        "c.relname as \"Name\",\n  CASE c.relkind",
        "Schema Name Type Table Persistence",
        "select 'public', name, type, tbl_name, 'permanent' from relations
         where kind in (:kinds) and name like :name escape '\\' and 'public' like :schema escape '\\' order by name",
    ),
    (
        "SELECT c.oid,\n  n.nspname,\n  c.relname\nFROM",
        "oid nspname relname",
        "select id, 'public', name from relations
         where name like :name escape '\\' and 'public' like :schema escape '\\' order by name",
    ),
    (
        "SELECT c.relchecks, c.relkind",
        "relchecks relkind relhasindex relhastriggers reltablespace relpersistence relreplident",
        "select 0, kind, iif(kind = 'r', 't', 'f'), 't', 0, 'p', 'd' from target",
    ),
    (
        "SELECT a.attname,\n  pg_catalog.format_type",
        "attname format_type pg_get_expr attnotnull attstorage is_key indexdef",
        "select c.name, replace(replace(lower(c.type), ' pg_real', ''), ' pg_char', ''), c.dflt_value,
             iif(c.\"notnull\" or c.pk and c.type like 'integer', 't', 'f'), 'p', null, null
         from target t, pragma_table_xinfo(t.name) c where t.kind <> 'i' and c.hidden <> 1
         union all
         select coalesce(i.name, 'expr'), (select lower(type) from pragma_table_xinfo(t.tbl_name) where cid = i.cid),
             null, null, 'p', 'yes', coalesce(i.name, 'expr')
         from target t, pragma_index_info(t.name) i where t.kind = 'i'",
    ),
    (
        "SELECT c2.relname, i.indisprimary",
        "relname indisprimary indisunique indisvalid pg_get_indexdef reltablespace",
        "select t.name || '_pkey', 't', 't', 't', 'btree (' || group_concat(c.name, ', ' order by c.pk) || ')', 0
         from target t, pragma_table_xinfo(t.name) c where c.pk group by t.name
         union all
         select i.name, 'f', iif(i.\"unique\", 't', 'f'), 't', 'btree ' || coalesce(
             (select substr(sql, instr(sql, '(')) from relations where name = i.name),
             (select '(' || group_concat(name, ', ') || ')' from pragma_index_info(i.name))), 0
         from target t, pragma_index_list(t.name) i where i.origin <> 'pk' order by 2 desc, 1",
    ),
    (
        "SELECT i.indisunique, i.indisprimary, i.indisclustered",
        "indisunique indisprimary indisvalid amname relname",
        "select iif(i.\"unique\", 't', 'f'), iif(i.origin = 'pk', 't', 'f'), 't', 'btree', t.tbl_name
         from target t, pragma_index_list(t.tbl_name) i where i.name = t.name",
    ),
    (
        "SELECT true as sametable, conname",
        "sametable conname condef ontable",
        "select 't', k.name, definition, child from foreign_keys k, target t where child = t.name order by 2",
    ),
    (
        "WHERE confrelid IN (SELECT pg_catalog.pg_partition_ancestors",
        "conname condef ontable",
        "select k.name, definition, child from foreign_keys k, target t where parent = t.name collate nocase order by 1",
    ),
    (
        "SELECT t.tgname, pg_catalog.pg_get_triggerdef",
        "tgname pg_get_triggerdef tgenabled",
        "select s.name, s.sql, 'O' from sqlite_schema s, target t
         where s.type = 'trigger' and s.tbl_name = t.name collate nocase order by 1",
    ),
    ("SELECT pg_catalog.pg_get_viewdef('", "pg_get_viewdef", "select sql from target"),
    (
        "d.datname as \"Name\"",
        "Name Encoding Collate Ctype",
        "select value, 'UTF8', 'C', 'C' from json_each(?1, '$.databases') where value like :name escape '\\' order by 1",
    ),
    ("SELECT n.nspname AS \"Name\"", "Name", "select 'public' where 'public' like :schema escape '\\'"),
    // Stead has none of these objects.
    (
        "FROM pg_catalog.pg_policy pol|FROM pg_catalog.pg_statistic_ext|FROM pg_catalog.pg_publication p",
        "none",
        "select 1 where false",
    ),
    ("pg_catalog.pg_inherits i\nWHERE c.oid = i.inh|FROM pg_catalog.pg_rewrite r", "none", "select 1 where false"),
    ("c.contype = 'n'", "none", "select 1 where false"),
];

/// Returns the SQLite query that answers a catalog query. Its `?1` is a JSON object that describes the session.
pub fn translate(tokens: &Tokens<'_>) -> Result<Option<String>, Error> {
    if !tokens.at(0).is("select") {
        return Ok(None);
    }
    if let Some(sql) = session_function(tokens) {
        return Ok(Some(sql));
    }
    if !(0..tokens.len()).any(|at| tokens.at(at).is("pg_catalog") && tokens.at(at + 1).is(".")) {
        return Ok(None);
    }
    let recognized = |fragments: &str| fragments.split('|').any(|fragment| tokens.sql.contains(fragment));
    let Some((_, columns, source)) = SOURCES.iter().find(|(fragments, ..)| recognized(fragments)) else {
        let message = "pg_catalog supports only psql's \\d, \\dt, \\di, \\dv, \\dn and \\l: query sqlite_schema instead";
        return Err(Error::new("0A000", message));
    };
    let strings = || tokens.iter().filter(|token| token.kind == Kind::String);
    let oid = strings().find_map(|token| token.value().parse::<u32>().ok()).unwrap_or(0);
    let kinds = (0..tokens.len()).find(|&at| tokens.matches(at, "relkind in ("));
    let kinds =
        kinds.into_iter().flat_map(|at| tokens.inside(at + 2)).map(|at| literal(&tokens.at(at).value()));
    let (kinds, mut sql) = (kinds.collect::<Vec<_>>().join(", "), String::new());
    for word in source.split_inclusive([' ', '(', ')']) {
        sql += &match word {
            ":kinds)" => format!("{kinds})"),
            ":name " => pattern(tokens, "relname datname"),
            ":schema " => pattern(tokens, "nspname"),
            word => word.into(),
        };
    }
    let columns: Vec<&str> = columns.split(' ').collect();
    let items = tokens.select_list(0, tokens.len()).into_iter();
    Ok(Some(format!(
        "with relations as ({RELATIONS}), foreign_keys as ({FOREIGN_KEYS}),
         target as (select * from relations where id = {oid}), source({}) as ({sql}) select {} from source",
        columns.iter().map(|column| quote(column)).collect::<Vec<_>>().join(", "),
        items.map(|item| select_item(tokens, item, &columns)).collect::<Vec<_>>().join(", "),
    )))
}

fn select_item(tokens: &Tokens<'_>, item: Range, columns: &[&str]) -> String {
    let alias = tokens.before(item.end, 1).value();
    let names = item.clone().filter(|&at| tokens.at(at).is_name()).map(|at| tokens.at(at).value());
    let mut names = names.filter(|name| !tokens.before(item.end, 2).is("as") || *name == alias);
    let column = names.find(|name| columns.contains(&name.as_str()));
    format!("{} as {}", column.map_or("null".into(), |column| quote(&column)), quote(&alias))
}

/// Converts the regular expression that psql applies to one of `columns` to a `LIKE` pattern.
fn pattern(tokens: &Tokens<'_>, columns: &str) -> String {
    let operator =
        (0..tokens.len()).find(|&at| tokens.at(at).is_any(columns) && tokens.at(at + 1).is("operator"));
    let regex = operator.map(|at| tokens.at(at + 2).partner + 1);
    let regex = regex.map(|at| tokens.at(at + usize::from(tokens.at(at).is("e"))).value());
    let regex = regex.as_deref().and_then(|regex| regex.strip_prefix("^(")?.strip_suffix(")$"));
    let (mut like, mut escaped) = (String::new(), false);
    for character in regex.unwrap_or(".*").replace(".*", "\0").chars() {
        match character {
            '\\' => {}
            '\0' if !escaped => like.push('%'),
            '.' if !escaped => like.push('_'),
            '\0' => like += ".*",
            _ => like.extend(['\\', character]),
        }
        escaped = character == '\\';
    }
    literal(&like) + " "
}

/// Answers `SELECT f()` for the functions that drivers and pools call.
fn session_function(tokens: &Tokens<'_>) -> Option<String> {
    let at = if tokens.matches(1, "pg_catalog .") { 3 } else { 1 };
    let call = tokens.len() == at + 3 && tokens.matches(at + 1, "( )");
    let keyword = tokens.len() == at + 1 && tokens.at(at).is_any("current_schema current_user session_user");
    let name = (call || keyword).then(|| tokens.at(at).text.to_ascii_lowercase())?;
    let value = match name.as_str() {
        "version" => literal(&format!("PostgreSQL {SERVER_VERSION}")),
        "current_schema" => "'public'".into(),
        "current_database" => "cast(?1 ->> 'database' as text)".into(),
        "current_user" | "session_user" => "cast(?1 ->> 'user' as text)".into(),
        "pg_backend_pid" => "cast(?1 ->> 'pid' as integer)".into(),
        "pg_advisory_unlock_all" => "''".into(),
        _ => return None,
    };
    Some(format!("select {value} as {name}"))
}
