//! Finds the SET and RESET commands in functions and DO blocks.
//!
//! PostgreSQL tells a SET from a SET LOCAL only at a commit, which no run has. So the text must tell it.

use std::collections::BTreeSet;

use super::{Token, Tokens, setting};

/// The names of the settings that some command changes for the session, and of those that one changes with LOCAL.
#[derive(Clone, Default)]
pub struct SetCommands {
    pub lasting: BTreeSet<String>,
    pub local: BTreeSet<String>,
}

/// A DO has a body, which may have a string for EXECUTE, which may be another DO.
const DEPTH_MAX: usize = 3;

impl SetCommands {
    pub fn add(&mut self, source: &str) {
        self.add_within(source, 0);
    }

    fn add_within(&mut self, source: &str, depth: usize) {
        let mut previous = None;
        for token in Tokens::new(source) {
            let begins_command = previous.is_none_or(|it: Token| it.is_any(&[";", "begin", "then", "else", "loop"]));
            if begins_command && token.is_any(&["set", "reset"]) {
                if let Some((name, is_local)) = setting(&source[token.start..]) {
                    if is_local { &mut self.local } else { &mut self.lasting }.insert(name);
                }
            } else if depth < DEPTH_MAX
                && let Some(text) = token.string()
            {
                self.add_within(&text, depth + 1);
            }
            previous = Some(token);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_found_in_bodies_and_their_strings_but_not_in_an_update() {
        let mut found = SetCommands::default();
        found.add(
            "DO $$ BEGIN SET TIME ZONE 'CET'; UPDATE t SET work_mem = 1; -- ; SET jit = on
            IF a THEN SET LOCAL App.user = 1; ELSE RESET datestyle; END IF;
            EXECUTE format('SET search_path = %I; DO ''BEGIN SET a.b = 1; END'' ', s); END $$",
        );
        assert_eq!(Vec::from_iter(found.lasting), ["a.b", "datestyle", "search_path", "timezone"]);
        assert_eq!(Vec::from_iter(found.local), ["app.user"]);
    }
}
