//! Finds the SET and RESET commands in functions and DO blocks.
//!
//! PostgreSQL tells a SET from a SET LOCAL only at a commit, and no run commits. So the text must show the difference.
//! In doubt a value ends with its transaction, since the next transaction on that connection may be another tenant's.

use std::collections::BTreeSet;

use super::tokens::{Class, Token, Tokens};
use super::words::setting;

#[derive(Clone, Default)]
pub struct SetCommands {
    /// The settings that some command changes for the session.
    lasting: BTreeSet<String>,
    /// The settings that some command changes with LOCAL, or resets. Their values end with the transaction. A reset
    /// counts because a replica does not know the connection's initial value.
    doubtful: BTreeSet<String>,
    /// Whether some command is assembled at run time, and so may change any setting.
    has_computed: bool,
}

/// How deeply nested strings are searched. A DO has a body, which may have a string for EXECUTE, which may be another
/// DO.
const DEPTH_MAX: usize = 3;

impl SetCommands {
    pub fn add(&mut self, source: &str) {
        self.add_within(source, 0);
    }

    pub fn lasting(&self) -> impl Iterator<Item = &String> {
        self.lasting.iter()
    }

    pub fn is_doubtful(&self, name: &str) -> bool {
        self.has_computed || self.doubtful.contains(name)
    }

    fn add_within(&mut self, source: &str, depth: usize) {
        let mut previous = None;
        for token in Tokens::new(source) {
            let begins_command = previous.is_none_or(|it: Token| it.is_any(&[";", "begin", "then", "else", "loop"]));
            if begins_command && token.is_any(&["set", "reset"]) {
                self.add_command(&source[token.start..], token.is("reset"));
            } else if depth < DEPTH_MAX
                && let Some(text) = token.string()
            {
                self.add_within(&text.replace("\\n", "\n").replace("\\t", "\t"), depth + 1);
            }
            previous = Some(token);
        }
    }

    fn add_command(&mut self, command: &str, is_reset: bool) {
        let mut tokens = Tokens::new(command).skip(1).take_while(|token| !token.is(";")).peekable();
        let is_local = tokens.next_if(|token| token.is_any(&["local", "session"])).is_some_and(|it| it.is("local"));
        let is_name = |token: &Token| matches!(token.class, Class::Word | Class::QuotedName);
        let mut last = tokens.next().filter(is_name);
        while last.is_some() && tokens.next_if(|token| token.is(".")).is_some() {
            last = tokens.next().filter(is_name);
        }
        // A name that ends the string, or has a placeholder in it, may be completed at run time.
        let goes_on = |name: Token| {
            let rest = &command[name.end()..];
            name.text.contains('%') || rest.starts_with('%') || (is_local && rest.is_empty())
        };
        self.has_computed |= last.is_none_or(goes_on);
        // Any other word after the name means that the text is a message, or a command that changes no setting.
        let is_setting = last.is_some_and(|last| last.is_any(&["time", "schema", "names", "xml"]))
            || (last.is_some() && tokens.next().is_none_or(|next| next.is_any(&["=", "to"])));
        let Some((name, _)) = setting(command).filter(|_| is_setting) else { return };
        if is_local || is_reset || tokens.take(2).any(|token| token.is("default")) {
            self.doubtful.insert(name.clone());
        }
        self.lasting.extend((!is_local).then_some(name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_found_in_bodies_and_their_strings_but_not_in_an_update_or_a_message() {
        let mut found = SetCommands::default();
        found.add(
            "DO $$ BEGIN SET TIME ZONE 'CET'; UPDATE t SET work_mem = 1; -- ; SET jit = on
            IF a THEN EXECUTE E'SELECT;\\nSET LOCAL App.name = 1'; ELSE RESET datestyle; END IF;
            RAISE 'Set lc_time first'; SET CONSTRAINTS ALL DEFERRED; SET work_mem TO DEFAULT;
            RAISE 'Reset password % done', a; EXECUTE 'SET LOCAL ROLE ' || a;
            EXECUTE format('SET search_path = %I; DO ''BEGIN SET a.b = 1; END'' ', s); END $$",
        );
        assert_eq!(Vec::from_iter(found.lasting()), ["a.b", "datestyle", "search_path", "timezone", "work_mem"]);
        assert_eq!(Vec::from_iter(&found.doubtful), ["app.name", "datestyle", "role", "work_mem"]);
        assert!(!found.is_doubtful("timezone"));
    }

    #[test]
    fn a_computed_name_may_be_any() {
        for command in [
            "format('SET LOCAL %s = 1', a)",
            "'SET ' || a",
            "'SET LOCAL app.' || a",
            "'SET LOCAL a.b_' || c",
            "format('SET a.b_%s', c)",
            "format('SET LOCAL \"a.%s\" = 1', c)",
        ] {
            let mut found = SetCommands::default();
            found.add(&format!("BEGIN EXECUTE {command}; END"));
            assert!(found.is_doubtful("timezone"), "{command}");
        }
    }
}
