//! Tells queries of the catalogs from those of an application, whose own names may begin with `pg_` too.

use super::tokens::{Class, Token, Tokens};
use super::words::outer_tokens;

/// The tables and views of `pg_catalog` in PostgreSQL 15, without their `pg_`. Those of statistics are left out.
const RELATIONS: &str = "\
    aggregate am amop amproc attrdef attribute auth_members authid available_extension_versions available_extensions \
    backend_memory_contexts cast class collation config constraint conversion cursors database db_role_setting \
    default_acl depend description enum event_trigger extension file_settings foreign_data_wrapper foreign_server \
    foreign_table group hba_file_rules ident_file_mappings index indexes inherits init_privs language largeobject \
    largeobject_metadata locks matviews namespace opclass operator opfamily parameter_acl partitioned_table policies \
    policy prepared_statements prepared_xacts proc publication publication_namespace publication_rel \
    publication_tables range replication_origin replication_origin_status replication_slots rewrite roles rules \
    seclabel seclabels sequence sequences settings shadow shdepend shdescription shmem_allocations shseclabel \
    statistic statistic_ext statistic_ext_data stats stats_ext stats_ext_exprs subscription subscription_rel tables \
    tablespace timezone_abbrevs timezone_names transform trigger ts_config ts_config_map ts_dict ts_parser \
    ts_template type user user_mapping user_mappings views";

/// The name prefixes of the functions that take or return object identifiers.
const CATALOG_FUNCTIONS: [&str; 9] = [
    "pg_get_",
    "pg_table_is",
    "pg_type_is",
    "pg_function_is",
    "pg_partition_",
    "pg_relation_is",
    "format_type",
    "obj_desc",
    "col_desc",
];

/// Whether the statement only reads, and names the catalogs or their functions. Its numbers may then be object
/// identifiers.
pub fn reads_catalogs(sql: &str) -> bool {
    let (mut tokens, mut names_catalog, mut casts) = (Tokens::new(sql).peekable(), false, [false; 2]);
    if !tokens.peek().is_some_and(|first| first.is_any(&["select", "with", "table", "values", "(", "prepare", "copy"]))
    {
        return false;
    }
    while let Some(token) = tokens.next() {
        if token.is_any(&["insert", "update", "delete", "merge"]) {
            return false;
        }
        let name = if matches!(token.class, Class::Word | Class::QuotedName) { token.unquoted() } else { "" };
        let starts = |start: &str| name.get(..start.len()).is_some_and(|found| found.eq_ignore_ascii_case(start));
        names_catalog |= match tokens.peek().map(|next| next.text) {
            Some("(") => CATALOG_FUNCTIONS.iter().any(|start| starts(start)),
            Some(".") => starts("information_schema"),
            _ => is_relation(name),
        };
        casts = [
            casts[0] || token.is("oid"),
            casts[1] || token.is_any(&["regclass", "regtype", "to_regclass", "to_regtype"]),
        ];
    }
    names_catalog || casts == [true; 2]
}

/// For each result column before the first `*`: the name of the column that it merely casts, if any. For
/// `t.oid::int AS a`, that is `oid`.
pub fn cast_columns(sql: &str) -> Vec<Option<String>> {
    let list = outer_tokens(sql).skip_while(|token| !token.is("select")).skip(1).take_while(|token| !token.is("from"));
    let mut brackets = 0_i64;
    let list: Vec<Token> = list
        .filter(|token| {
            brackets += i64::from(token.is("[")) - i64::from(token.is("]"));
            brackets == 0
        })
        .collect();
    let cast = |item: &[Token]| {
        let (operand, cast) = item.split_at(item.iter().position(|token| token.is(":"))?);
        let is_plain = |tokens: &[Token]| tokens.iter().all(|it| it.is(".") || it.class != Class::Sign);
        operand.last().filter(|_| is_plain(operand) && cast.get(2..).is_some_and(is_plain)).map(Token::name)
    };
    list.split(|token| token.is(",")).take_while(|item| !item.last().is_some_and(|it| it.is("*"))).map(cast).collect()
}

fn is_relation(name: &str) -> bool {
    name.get(..3).is_some_and(|start| start.eq_ignore_ascii_case("pg_")) && {
        let rest = name[3..].to_ascii_lowercase();
        rest.starts_with("stat_") || rest.starts_with("statio_") || RELATIONS.split(' ').any(|known| known == rest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cast_counts_where_it_is_a_whole_column_whose_place_is_known() {
        let sql = "with w as (select a::int) select distinct t.OID::int as b, array[c, d::int], f(e, g)::int, 1 + h::int, \
                   i::regclass::text, j::text, t.*, k::int from t";
        let found = cast_columns(sql).into_iter().map(Option::unwrap_or_default);
        assert_eq!(found.collect::<Vec<_>>(), ["oid", "", "", "", "", "j"]);
    }

    #[test]
    fn only_a_reader_of_the_catalogs_has_object_identifiers() {
        for sql in [
            "table pg_class",
            "select pg_catalog.pg_get_viewdef(1)",
            "select 't'::regclass::oid",
            "select to_regtype('t')::oid",
            "table information_schema.t",
        ] {
            assert!(reads_catalogs(sql), "{sql}");
        }
        for sql in [
            "select pg_catalog.count(*), pg_sleep(0), nextval('s'::regclass) from t",
            "select pg_id, pg_type_code from pg_search_documents",
            "select 'pg_class' from t where oid = 1",
            "with i as (insert into t select oid from pg_class) select 1",
        ] {
            assert!(!reads_catalogs(sql), "{sql}");
        }
    }
}
