//! Gives rows a total order where a statement leaves a choice, so that all replicas choose the same order.
//!
//! Sort keys are only added after those that the statement has, so every result is one that the statement allows. A
//! statement that is left alone is still safe: replicas that choose differently do not confirm each other.

use std::borrow::Cow;

use postgresql_cst_parser::ResolvedNode as Node;
use postgresql_cst_parser::syntax_kind::SyntaxKind as Syntax;

use super::edits::edited;
use super::parser::{fits_parser, parse};
use super::rewriting::{Names, SortColumns};
use super::shapes::Additions;
use super::tokens::{Token, Tokens};
use super::tree::{
    child, elements, end, has, has_source, is_own_aggregate, last_name, part, qualifier, select_of, text,
};

/// Aggregates and window functions that depend on the order of their input, and not on which rows are peers.
const AGGREGATES: [&str; 7] =
    ["string_agg", "array_agg", "json_agg", "jsonb_agg", "json_object_agg", "jsonb_object_agg", "xmlagg"];
const WINDOWS: [&str; 5] = ["row_number", "lag", "lead", "ntile", "first_value"];

/// Whether [`break_ties`] could change the statement, judging by its words alone.
pub fn may_have_ties(sql: &str) -> bool {
    let is_telling = |token: Token| {
        token.is_any(&["order", "limit", "offset", "fetch", "distinct", "over", "insert", "declare", "array"])
            || token.is_any(&AGGREGATES)
    };
    Tokens::new(sql).any(is_telling) && Tokens::new(sql).any(|token| token.is("select"))
}

pub fn break_ties<'a>(sql: &'a str, names: &Names) -> Cow<'a, str> {
    if !may_have_ties(sql) || !fits_parser(sql) {
        return Cow::Borrowed(sql);
    }
    edited(sql, names.ties.edits(sql, |sql| additions(sql, names)))
}

fn additions(sql: &str, names: &Names) -> Additions {
    let root = parse(sql)?.ok().filter(|root| root.text() == sql)?;
    let ctes = root.descendants().filter(|node| node.kind() == Syntax::common_table_expr);
    let ties = Ties { names, ctes: ctes.filter_map(|cte| last_name(cte.first_child()?)).collect() };
    let mut additions: Vec<_> = root.descendants().filter_map(|node| ties.addition(node)).collect();
    additions.sort_by_key(|(at, _)| *at);
    Some(additions.into())
}

struct Ties<'a> {
    names: &'a Names,
    ctes: Vec<String>,
}

/// The expressions that tell the rows of a FROM clause apart.
#[derive(Default)]
struct Keys {
    list: Vec<String>,
    /// Whether a source is a view, a subquery or a function. Such a source may have an order that the statement relies
    /// on, or be endless.
    has_other_than_tables: bool,
}

impl Ties<'_> {
    /// The text to insert for this node, if any, and its byte offset.
    fn addition(&self, node: &Node) -> Option<(usize, String)> {
        match node.kind() {
            Syntax::simple_select
                if node.first_token()?.kind() == Syntax::SELECT && child(node, Syntax::select_clause).is_none() =>
            {
                self.for_select(node)
            }
            Syntax::func_application => self.for_call(node),
            _ => None,
        }
    }

    fn for_select(&self, select: &Node) -> Option<(usize, String)> {
        let whole = select.ancestors().skip(1).find(|node| node.kind() != Syntax::select_clause)?;
        let is_wrapper = |node: &&Node| {
            matches!(node.kind(), Syntax::select_no_parens | Syntax::select_with_parens | Syntax::SelectStmt)
        };
        let user = whole.ancestors().find(|node| !is_wrapper(node))?;
        let first = user.first_token()?.kind();
        // Add no sort keys to an operand of UNION, which has no ORDER BY or LIMIT of its own, to a select between
        // parentheses, which shares them, or inside EXISTS.
        if whole.kind() != Syntax::select_no_parens || user.kind() == Syntax::select_clause || first == Syntax::EXISTS {
            return None;
        }
        let sort = part(whole, &[Syntax::sort_clause, Syntax::opt_sort_clause]);
        let limit = part(whole, &[Syntax::select_limit, Syntax::opt_select_limit]);
        let distinct = child(select, Syntax::distinct_clause);
        let distinct_on = distinct.and_then(|clause| child(clause, Syntax::expr_list));
        let is_consumed_in_order = matches!(user.kind(), Syntax::insert_rest | Syntax::DeclareCursorStmt)
            || first == Syntax::ARRAY
            || (user.kind() == Syntax::table_ref && select_of(user).is_some_and(collects_rows));
        let targets = part(select, &[Syntax::target_list, Syntax::opt_target_list])?;
        let has_columns = has(targets, Syntax::columnref) || has(targets, Syntax::Star);
        let has_choice =
            sort.is_some() || distinct_on.is_some() || (has_columns && (limit.is_some() || is_consumed_in_order));
        // Leave nearest-neighbour searches alone, because an index serves them only if the distance is the only sort
        // key.
        let seeks_nearest = sort.is_some_and(|sort| text(sort).contains("<->"));
        if !has_choice || seeks_nearest || limit.is_some_and(|limit| has(limit, Syntax::TIES)) {
            return None;
        }
        let from = self.keys_of(select)?;
        if from.has_other_than_tables && sort.is_none() {
            return None;
        }
        let keys = if distinct.is_some() && distinct_on.is_none() {
            let columns = elements(targets, Syntax::target_el);
            if has(targets, Syntax::Star) {
                let is_selected = |key: &String| {
                    columns
                        .iter()
                        .any(|it| text(it).strip_suffix(".*").is_some_and(|name| key.starts_with(&format!("{name}."))))
                };
                from.list.into_iter().filter(is_selected).collect()
            } else {
                (1..=columns.len()).map(|place| place.to_string()).collect()
            }
        } else if let Some(group) = child(select, Syntax::group_clause) {
            let items = elements(group, Syntax::group_by_item).into_iter();
            let plain = |item: &Node| child(item, Syntax::a_expr).filter(|it| !has(it, Syntax::implicit_row)).map(text);
            items.map(|item| plain(item).filter(|key| !is_hidden(key, targets))).collect::<Option<_>>()?
        } else if self.aggregates(select, sort) {
            return None;
        } else {
            from.list
        };
        let keys: Vec<String> = distinct_on.map(text).into_iter().chain(keys).collect();
        let lead = if sort.is_some() { "," } else { " ORDER BY" };
        (!keys.is_empty()).then(|| (end(sort.unwrap_or(select)), format!("{lead} {} ", keys.join(", "))))
    }

    fn for_call(&self, call: &Node) -> Option<(usize, String)> {
        let (name, expression) = (last_name(child(call, Syntax::func_name)?)?, call.parent()?);
        let select = select_of(call)?;
        let is_in_targets = part(select, &[Syntax::target_list, Syntax::opt_target_list])?
            .text_range()
            .contains_range(call.text_range());
        let is_distinct = call.children_with_tokens().any(|it| it.kind() == Syntax::DISTINCT);
        if has_ordered_call_outside_targets(select) {
            return None;
        }
        let holder = match child(expression, Syntax::over_clause) {
            None if AGGREGATES.contains(&&name[..]) && !is_distinct && is_own_aggregate(call, select) => call,
            Some(over) if !self.aggregates(select, None) => {
                let window = child(over, Syntax::window_specification)?;
                // Add sort keys only to a window whose result depends on the positions of rows alone. Other frames, and
                // functions like `rank`, depend on which rows are peers, and further keys would change that.
                let is_positional = match child(window, Syntax::opt_frame_clause) {
                    None => WINDOWS.contains(&&name[..]),
                    Some(frame) => {
                        let is_ranking = name.ends_with("rank") || name == "cume_dist";
                        frame.first_token()?.kind() == Syntax::ROWS && !has(frame, Syntax::EXCLUDE) && !is_ranking
                    }
                };
                (is_positional && child(window, Syntax::opt_existing_window_name).is_none()).then_some(window)?
            }
            _ => return None,
        };
        let (keys, sort) = (self.keys_of(select)?, part(holder, &[Syntax::sort_clause, Syntax::opt_sort_clause]));
        let lead = if sort.is_some() { "," } else { " ORDER BY" };
        let is_wanted = is_in_targets && !keys.list.is_empty() && (sort.is_some() || !keys.has_other_than_tables);
        let (at, blank) = match child(holder, Syntax::opt_frame_clause) {
            Some(frame) => (frame.text_range().start().into(), " "),
            None => (end(holder) - 1, ""),
        };
        is_wanted.then(|| (at, format!("{lead} {}{blank}", keys.list.join(", "))))
    }

    /// Whether the select may have groups, so that it cannot name the columns of a row.
    fn aggregates(&self, select: &Node, sort: Option<&Node>) -> bool {
        let is_aggregate = |node: &Node| {
            let name =
                child(node, Syntax::func_application).and_then(|call| last_name(child(call, Syntax::func_name)?));
            let is_known = name.is_some_and(|name| self.names.aggregates.contains(&name));
            let is_of_subquery =
                || select_of(node).is_some_and(|inner| inner != select && is_own_aggregate(node, inner));
            (is_known || node.kind() == Syntax::json_aggregate_func)
                && child(node, Syntax::over_clause).is_none()
                && !is_of_subquery()
        };
        let clauses =
            select.children().filter(|node| !matches!(node.kind(), Syntax::from_clause | Syntax::where_clause));
        part(select, &[Syntax::group_clause, Syntax::having_clause]).is_some()
            || clauses.chain(sort).flat_map(|clause| clause.descendants()).any(is_aggregate)
    }

    fn keys_of(&self, select: &Node) -> Option<Keys> {
        let (mut keys, mut others) = (Keys::default(), Vec::new());
        let mut items = elements(child(select, Syntax::from_clause)?, Syntax::table_ref);
        items.reverse();
        while let Some(item) = items.pop() {
            let alias = part(item, &[Syntax::opt_alias_clause, Syntax::alias_clause]);
            if let (Some(join), None) = (child(item, Syntax::joined_table), alias) {
                items.extend(elements(join, Syntax::table_ref).into_iter().rev());
                continue;
            }
            let relation = child(item, Syntax::relation_expr).and_then(|it| elements(it, Syntax::qualified_name).pop());
            let table = relation.filter(|name| !is_built_in(name)).and_then(|name| self.table(name));
            keys.has_other_than_tables |= table.is_none();
            let Some(name) = alias.map_or(relation, |alias| elements(alias, Syntax::ColId).first().copied()).map(text)
            else {
                continue;
            };
            if table.is_none() {
                others.push(name);
                continue;
            }
            let table = table.filter(|_| !alias.is_some_and(|alias| has(alias, Syntax::name_list)));
            keys.list.extend(table.iter().flat_map(|table| &table.columns).map(|column| format!("{name}.{column}")));
            if !table.is_some_and(|table| table.is_key) {
                keys.list.push(format!("ROW({name}.*)::text"));
            }
        }
        if !others.is_empty() {
            let columns = used_columns(select, &others);
            keys.list.extend((!columns.is_empty()).then(|| format!("ROW({})::text", columns.join(", "))));
        }
        Some(keys)
    }

    fn table(&self, name: &Node) -> Option<&SortColumns> {
        let parts: Vec<String> = Tokens::new(&text(name)).filter(|it| !it.is(".")).map(|it| it.name()).collect();
        let last = parts.last().filter(|last| parts.len() > 1 || !self.ctes.contains(last))?;
        self.names.tables.get(&parts.join(".")).or_else(|| self.names.tables.get(last))
    }
}

/// The columns of `sources` (views, subqueries or functions) that the select's targets may use. Sorting by any other
/// column would make PostgreSQL compute it.
fn used_columns(select: &Node, sources: &[String]) -> Vec<String> {
    let Some(targets) = part(select, &[Syntax::target_list, Syntax::opt_target_list]) else { return Vec::new() };
    if elements(targets, Syntax::target_el).iter().any(|target| text(target) == "*") {
        return sources.iter().map(|name| format!("{name}.*")).collect();
    }
    let names: Vec<String> = sources.iter().flat_map(|name| Tokens::new(name).map(|token| token.name())).collect();
    let is_meant = |column: &&Node| {
        let inner = select_of(column).filter(|inner| *inner != select);
        match qualifier(column) {
            Some(name) => names.contains(&name) && !inner.is_some_and(|inner| has_source(inner, &name)),
            None => inner.is_none(),
        }
    };
    let without_subscripts =
        |column: &Node| Tokens::new(&text(column)).take_while(|it| !it.is("[")).map(|it| it.text).collect();
    let mut columns: Vec<String> =
        elements(targets, Syntax::columnref).into_iter().filter(is_meant).map(without_subscripts).collect();
    columns.sort_unstable();
    columns.dedup();
    columns
}

/// Whether the select has a single source, and a target that aggregates the rows in that source's order. Joins are
/// excluded, because a sorted source of a join could not be searched by an index.
fn collects_rows(select: &Node) -> bool {
    let mut calls =
        part(select, &[Syntax::target_list, Syntax::opt_target_list]).into_iter().flat_map(|it| it.descendants());
    let collects = |call: &Node| {
        let name = child(call, Syntax::func_name).and_then(last_name);
        name.is_some_and(|name| AGGREGATES.contains(&&name[..])) && !has(call, Syntax::sort_clause)
    };
    let sources = child(select, Syntax::from_clause).map(|from| elements(from, Syntax::table_ref)).unwrap_or_default();
    matches!(sources[..], [only] if child(only, Syntax::joined_table).is_none()) && calls.any(collects)
}

/// Whether an ORDER BY would resolve `expression` to a target that is computed from a column of the same name, instead
/// of to that column.
fn is_hidden(expression: &str, targets: &Node) -> bool {
    let Some(name) = Tokens::new(expression).next().filter(|only| only.text == expression).map(|only| only.name())
    else {
        return false;
    };
    elements(targets, Syntax::target_el).into_iter().any(|target| {
        let computed = child(target, Syntax::a_expr).filter(|it| end(it) < end(target) && text(it) != expression);
        let uses_name = |it: &Node| Tokens::new(&text(it)).any(|token| token.name() == name);
        last_name(target).is_some_and(|alias| alias == name) && computed.is_some_and(uses_name)
    })
}

/// Whether HAVING, DISTINCT ON or ORDER BY has a call that depends on the order of rows. Such a call must give the same
/// value as the same call in the select list, so sort keys are added to neither.
fn has_ordered_call_outside_targets(select: &Node) -> bool {
    let whole = select.ancestors().skip(1).find(|node| node.kind() != Syntax::select_clause);
    let sort = whole.and_then(|whole| part(whole, &[Syntax::sort_clause, Syntax::opt_sort_clause]));
    let clauses = [sort, child(select, Syntax::having_clause), child(select, Syntax::distinct_clause)];
    let mut calls = clauses.into_iter().flatten().flat_map(|clause| clause.descendants());
    let is_ordered = |node: &Node| match node.kind() {
        Syntax::func_name => last_name(node).is_some_and(|name| AGGREGATES.contains(&&name[..])),
        kind => kind == Syntax::over_clause,
    };
    calls.any(is_ordered)
}

/// Whether the name is qualified with one of PostgreSQL's own schemas. A client's table may have the same name as a
/// relation there.
fn is_built_in(name: &Node) -> bool {
    Tokens::new(&text(name)).any(|token| matches!(&token.name()[..], "information_schema" | "pg_catalog"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sql::parser::TOKENS_MAX;

    /// In each case, the expected addition stands between `<` and `>`.
    #[test]
    fn keys_are_added_where_there_is_a_choice_and_where_they_are_allowed() {
        let table = |name: &str, is_key| (name.to_owned(), SortColumns { columns: vec!["k".to_owned()], is_key });
        let tables = [table("t", true), table("u", false), table("keyed.u", true)].into();
        let names = Names { tables, aggregates: ["count", "string_agg"].map(str::to_owned).into(), ..Names::default() };
        for marked in [
            "select a from t< ORDER BY t.k > limit 1",
            "select 'é', e'a\n' from s.T x join u on a in (select b from v) order by b desc<, x.k, u.k, ROW(u.*)::text > -- end",
            "update t set a = 1 where k = (select k from t< ORDER BY t.k > limit 1 for update)",
            "select distinct on (a) b from t< ORDER BY a, t.k >",
            "select distinct a, b from t order by b<, 1, 2 >",
            "select a, count(*) from t group by a order by 2<, a >",
            "select a / 10, count(*) from t where b = 'xyz' group by a / 10 order by 2<, a / 10 >",
            "select string_agg(a, ','< ORDER BY t.k>), count(*) from t limit 1",
            "select row_number() over (partition by a< ORDER BY t.k>), rank() over () from t",
            "insert into u select * from t< ORDER BY t.k >",
            "declare c cursor for select a from t as x (a)< ORDER BY ROW(x.*)::text >",
            "select a, (select v.b + c from u), t.d from v, t order by a<, t.k, ROW(a, v.b)::text >",
            "select * from v order by a<, ROW(v.*)::text >",
            "select a from keyed.u< ORDER BY keyed.u.k > limit 1",
            "select a, (select count(*) from u), (select count(x.a) from u x) from t order by a<, t.k >",
            "select (select count(t.a) from u) from t order by 1",
            "select (select string_agg(t.a, '') from u) from t",
            "select a, (select b from u group by b order by string_agg(b, '')<, b >) from t group by a",
            "select string_agg(x.a, '') from (select a from t< ORDER BY t.k >) x",
            "select count(a) over (order by a <, t.k >rows 1 preceding), rank() over (rows 1 preceding) from t",
            "select count(a) over (order by a), count(a) over (order by a range current row) from t",
            "select distinct t.* from t, u order by a<, t.k >",
            "select string_agg(x.a, '') from u, (select a from t) x",
            "select string_agg(x.a, '' order by x.a<, ROW(x.a)::text>) from (select a from t) x",
            "select to_json(a) as a from t group by a order by count(*)",
            "select (select count(x) from unnest(string_agg(distinct a, '')) x) from t limit 1",
            "select distinct count(a) over (rows 1 preceding) from t order by count(a) over (rows 1 preceding)<, 1 >",
            "select v.a[rank() over ()] from v order by b<, ROW(v.a)::text >",
            "create table n as select a from t< ORDER BY t.k > limit 1",
            "select a from v limit 1",
            "insert into u select a from information_schema.t",
            "select a from t",
            "select 1 from t limit 1",
            "select count(*) from t order by 1",
            "select a from t group by rollup (a) order by a",
            "select a from t order by a fetch first 1 row with ties",
            "select a from t union select a from u order by 1",
            "select 1 where exists (select a from t limit 1)",
            "with recursive t as (select 1 a union all select a from t) select a from t limit 5",
            "select a from from t limit 1",
        ] {
            let plain: String = marked.split(['<', '>']).step_by(2).collect();
            assert_eq!(break_ties(&plain, &names), marked.replace(['<', '>'], ""));
        }
    }

    #[test]
    fn a_search_for_nearest_neighbours_keeps_its_index() {
        let sql = "select a from v order by p <-> point(1, 1) limit 1";
        assert_eq!(break_ties(sql, &Names::default()), sql);
    }

    #[test]
    fn no_statement_exhausts_the_stack() {
        for count in [TOKENS_MAX - 10, 100 * TOKENS_MAX] {
            for sql in ["- ".repeat(count) + "1", "(".repeat(count / 2) + "1" + &")".repeat(count / 2)] {
                let sql = format!("select {sql} from v limit 1");
                assert_eq!(break_ties(&sql, &Names::default()), sql);
            }
        }
    }

    #[test]
    fn no_list_exhausts_the_stack_from_within_what_looks_like_a_string() {
        for gap in [" ", " --\n"] {
            let sql = format!("do E'a'{gap}'\\'; select {}1 --' select order", "1,".repeat(100 * TOKENS_MAX));
            assert_eq!(break_ties(&sql, &Names::default()), sql);
            assert!(crate::sql::kind(&format!(";{sql}")).is_err());
        }
    }
}
