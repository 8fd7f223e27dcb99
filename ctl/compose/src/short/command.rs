//! Commands that are written as one string.

use super::Long;
use crate::node::{Node, Value};
use crate::shape::Context;

/// A health check that is a string runs in a shell.
pub(crate) fn test(node: Node, _: &Context<'_>) -> Long {
    Ok(match node.text() {
        Some(line) => node.with(Value::List(vec![node.with("CMD-SHELL"), node.with(line)])),
        None => node,
    })
}

/// Any other command is split into words, but no shell runs it.
pub(crate) fn words(node: Node, context: &Context<'_>) -> Long {
    let Some(line) = node.text() else {
        return Ok(node);
    };
    let wrong = "has an unclosed quote or an unquoted parenthesis; write it as a list";
    let (words, stop) = split(line).ok_or_else(|| context.error(&node, wrong))?;
    if let Some(stop) = stop {
        let path = &context.path;
        let message = format!(
            "{path}: everything from {stop:?} on is ignored, since no shell runs it; use sh -c '...'"
        );
        context.session.warn(&node.at, message);
    }
    Ok(node.with(Value::List(words.into_iter().map(|word| node.with(word)).collect())))
}

/// The words, and the shell operator at which Compose stops reading.
fn split(line: &str) -> Option<(Vec<String>, Option<char>)> {
    let mut words = Vec::new();
    let mut word = None::<String>;
    // The character that ends the quotes or the substitution that is open.
    let mut closer = None;
    let mut letters = line.chars();
    while let Some(letter) = letters.next() {
        match (letter, closer) {
            ('\\', _) if closer != Some('\'') => word.get_or_insert_default().push(match letters.next()? {
                'n' => '\n',
                't' => '\t',
                other => other,
            }),
            ('"' | '\'', Some(open)) if open == letter => closer = None,
            ('`' | ')', Some(open)) if open == letter => {
                closer = None;
                word.get_or_insert_default().push(letter);
            }
            (_, Some(_)) => word.get_or_insert_default().push(letter),
            (' ' | '\t' | '\r' | '\n', None) => words.extend(word.take()),
            ('"' | '\'', None) => {
                closer = Some(letter);
                word.get_or_insert_default();
            }
            ('`', None) => {
                closer = Some('`');
                word.get_or_insert_default().push(letter);
            }
            ('(', None) => {
                closer = Some(')');
                word.as_mut().filter(|word| word.ends_with('$'))?.push(letter);
            }
            (')', None) => return None,
            (';' | '&' | '|' | '<' | '>', None) => {
                // The 2 of `2>file` is no word.
                words.extend(
                    word.filter(|word| letter != '>' || !word.starts_with(|c: char| c.is_ascii_digit())),
                );
                return Some((words, Some(letter)));
            }
            (_, None) => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    closer.is_none().then_some((words, None))
}
