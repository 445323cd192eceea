//! Finds things in the syntax tree of a statement.

use postgresql_cst_parser::ResolvedNode as Node;
use postgresql_cst_parser::syntax_kind::SyntaxKind as Syntax;

use super::tokens::Tokens;

pub fn child(node: &Node, kind: Syntax) -> Option<&Node> {
    part(node, &[kind])
}

pub fn part<'a>(node: &'a Node, kinds: &[Syntax]) -> Option<&'a Node> {
    node.children().find(|child| kinds.contains(&child.kind()))
}

pub fn has(node: &Node, kind: Syntax) -> bool {
    node.descendants_with_tokens().any(|it| it.kind() == kind)
}

/// The outermost nodes of this kind below a node, except within the condition of a join.
pub fn elements(node: &Node, kind: Syntax) -> Vec<&Node> {
    let (mut found, mut open) = (Vec::new(), node.children().collect::<Vec<_>>());
    while let Some(node) = open.pop() {
        if node.kind() == kind {
            found.push(node);
        } else if node.kind() != Syntax::join_qual {
            open.extend(node.children());
        }
    }
    found.reverse();
    found
}

pub fn text(node: &Node) -> String {
    node.text().to_string()
}

pub fn last_name(node: &Node) -> Option<String> {
    Tokens::new(&text(node)).last().map(|token| token.name())
}

pub fn end(node: &Node) -> usize {
    node.text_range().end().into()
}

/// The innermost select that contains `node`, even if the node is in that select's ORDER BY.
pub fn select_of(node: &Node) -> Option<&Node> {
    let found = node.ancestors().find(|it| matches!(it.kind(), Syntax::simple_select | Syntax::select_no_parens))?;
    let operand = child(found, Syntax::select_clause).filter(|_| found.kind() == Syntax::select_no_parens);
    Some(operand.and_then(|it| child(it, Syntax::simple_select)).unwrap_or(found))
}

/// Whether the aggregate `call` belongs to `select`. An aggregate whose arguments name only outer tables belongs to the
/// outer query, and so does one in FROM or WHERE.
pub fn is_own_aggregate(call: &Node, select: &Node) -> bool {
    let columns = elements(call, Syntax::columnref);
    let is_own = |column: &&Node| qualifier(column).is_none_or(|name| has_source(select, &name));
    let holds_call = |kind| child(select, kind).is_some_and(|it| it.text_range().contains_range(call.text_range()));
    !(holds_call(Syntax::from_clause) || holds_call(Syntax::where_clause))
        && (columns.is_empty() || (child(select, Syntax::from_clause).is_some() && columns.iter().any(is_own)))
}

/// Whether the select's FROM clause may have a source called `name`.
pub fn has_source(select: &Node, name: &str) -> bool {
    let sources = child(select, Syntax::from_clause).into_iter().flat_map(|from| from.descendants());
    let mut names = sources.filter(|it| {
        matches!(
            it.kind(),
            Syntax::qualified_name | Syntax::alias_clause | Syntax::func_alias_clause | Syntax::func_name
        )
    });
    names.any(|it| Tokens::new(&text(it)).any(|token| token.name() == name))
}

/// The first part of a column's name, if it has several.
pub fn qualifier(column: &Node) -> Option<String> {
    let text = text(column);
    let mut tokens = Tokens::new(&text);
    tokens.next().filter(|_| tokens.next().is_some_and(|next| next.is("."))).map(|first| first.name())
}
