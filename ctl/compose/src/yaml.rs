//! YAML text to nodes: anchors, merge keys, the tags `!reset` and `!override`, and the types of plain scalars.

mod lenient;

use std::borrow::Cow;
use std::collections::HashMap;

use saphyr_parser::{Event, Parser, ScalarStyle};

use crate::error::{Error, Position};
use crate::node::{Map, Node, Tag, Value};
use crate::session::Session;

const MAX_DEPTH: usize = 64;
/// Each document of a file is merged with all before it.
const MAX_DOCUMENTS: usize = 100;

/// The documents of a file that are not empty.
pub(crate) fn parse(text: &str, start: &Position, session: &Session) -> Result<Vec<Node>, Error> {
    let at = |line| Position { line, ..start.clone() };
    let mut text = Cow::Borrowed(text);
    while let Some(error) = Parser::new_from_str(&text).find_map(Result::err) {
        let line = error.marker().line();
        let invalid =
            || at(line).error(format!("invalid YAML: {}{}", error.info(), invisible_cause(&text, line)));
        session.spend(text.len(), start).map_err(|_| invalid())?;
        text = lenient::repair(&text, error.marker()).ok_or_else(invalid)?.into();
    }
    let mut events = Vec::new();
    for (event, span) in Parser::new_from_str(&text).map_while(Result::ok) {
        session.spend(size_of::<Node>(), start)?;
        events.push((event, at(span.start.line())));
    }
    lenient::end_block(&text, &mut events);
    let mut reader = Reader { events: events.into_iter(), anchors: HashMap::new(), session, start };
    let mut documents = Vec::new();
    while let Some((event, at)) = reader.events.next() {
        if documents.len() > MAX_DOCUMENTS {
            return Err(at.error(format!("a file may have at most {MAX_DOCUMENTS} documents")));
        }
        if matches!(event, Event::DocumentStart(_)) {
            documents.extend(reader.node(0)?.filter(|document| !document.is_null()));
        }
    }
    Ok(documents)
}

struct Reader<'a> {
    events: std::vec::IntoIter<(Event<'a>, Position)>,
    anchors: HashMap<usize, Node>,
    session: &'a Session,
    start: &'a Position,
}

impl Reader<'_> {
    /// The next value; `None` at the end of the list or mapping.
    fn node(&mut self, depth: usize) -> Result<Option<Node>, Error> {
        let (event, at) =
            self.events.next().ok_or_else(|| self.start.error("invalid YAML: it ends early"))?;
        let too_deep = || at.error(format!("values are nested more than {MAX_DEPTH} levels deep"));
        if depth > MAX_DEPTH {
            return Err(too_deep());
        }
        let (value, anchor, tag) = match event {
            Event::Alias(anchor) => {
                let node =
                    self.anchors.get(&anchor).ok_or_else(|| at.error("an alias refers to its own anchor"))?;
                self.session.spend(node.weight(), &at)?;
                return if depth + node.depth() > MAX_DEPTH {
                    Err(too_deep())
                } else {
                    Ok(Some(node.clone()))
                };
            }
            Event::Scalar(text, style, anchor, tag) => {
                let is_typed = match tag.as_ref().filter(|tag| tag.is_yaml_core_schema()) {
                    Some(tag) => tag.suffix != "str",
                    None => style == ScalarStyle::Plain,
                };
                (if is_typed { plain(&text) } else { Value::Text(text.into_owned()) }, anchor, tag)
            }
            Event::SequenceStart(anchor, tag) => {
                let items = std::iter::from_fn(|| self.node(depth + 1).transpose());
                (Value::List(items.collect::<Result<_, _>>()?), anchor, tag)
            }
            Event::MappingStart(anchor, tag) => (Value::Map(self.mapping(depth + 1)?), anchor, tag),
            _ => return Ok(None),
        };
        let tag = match tag.as_ref().filter(|tag| !tag.is_yaml_core_schema()).map(|tag| tag.suffix.as_str()) {
            None => Tag::Merge,
            Some("reset") => Tag::Reset,
            Some("override") => Tag::Override,
            Some(other) => {
                self.session
                    .warn(&at, format!("the tag !{other} is ignored; there are !reset and !override"));
                Tag::Merge
            }
        };
        let node = Node { at, tag, value };
        if anchor != 0 {
            self.session.spend(node.weight(), &node.at)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(Some(node))
    }

    fn mapping(&mut self, depth: usize) -> Result<Map, Error> {
        let mut map = Map::new();
        let mut merged = Vec::new();
        while let Some(key) = self.node(depth)? {
            let name = key.scalar().ok_or_else(|| {
                key.at.error("a key must be a string; put a value that starts with \"{\" in quotes")
            })?;
            let mut node =
                self.node(depth)?.ok_or_else(|| key.at.error("invalid YAML: a key has no value"))?;
            node.at = key.at;
            if name == "<<" {
                merged.push(node);
            } else if let Some(first) = map.get(&name) {
                let line = first.at.line;
                return Err(node.at.error(format!("the key {name:?} is already on line {line}; keep one")));
            } else {
                map.insert(name, node);
            }
        }
        for node in merged {
            let sources = match node.value {
                Value::List(items) => items,
                value => vec![Node::new(node.at.clone(), value)],
            };
            for source in sources {
                let Value::Map(entries) = source.value else {
                    return Err(node.at.error("\"<<\" takes a mapping or a list of mappings"));
                };
                for (name, value) in entries {
                    map.entry(name).or_insert(value);
                }
            }
        }
        Ok(map)
    }
}

/// Text that was copied from a web page may have no-break spaces, which the parser notices up to a few lines later.
fn invisible_cause(text: &str, error_line: usize) -> String {
    let near = (1..=error_line).zip(text.lines()).skip(error_line.saturating_sub(4));
    let mut found = near.filter(|(_, line)| line.contains('\u{a0}'));
    let cause =
        |(number, _)| format!("; line {number} has a no-break space (U+00A0): replace it with a plain space");
    found.next().map(cause).unwrap_or_default()
}

/// The type of an unquoted scalar: YAML 1.2, plus `0755` as octal and `_` between digits.
fn plain(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => return Value::Null,
        "true" | "True" | "TRUE" => return Value::Bool(true),
        "false" | "False" | "FALSE" => return Value::Bool(false),
        _ if !text.starts_with(|first: char| first.is_ascii_digit() || "+-.".contains(first)) => {
            return text.into();
        }
        _ => {}
    }
    let number = text.replace('_', "");
    let unsigned = number.strip_prefix(['+', '-']).unwrap_or(&number);
    let (radix, digits) = match unsigned.split_at_checked(2) {
        Some(("0x" | "0X", digits)) => (16, digits),
        Some(("0o" | "0O", digits)) => (8, digits),
        Some(("0b" | "0B", digits)) => (2, digits),
        _ if unsigned.starts_with('0') => (8, unsigned),
        _ => (10, unsigned),
    };
    if digits.chars().all(|digit| digit.is_digit(radix)) {
        // A number that is too large keeps its digits.
        let sign = if number.starts_with('-') { -1 } else { 1 };
        return i64::from_str_radix(digits, radix)
            .map_or_else(|_| text.into(), |value| Value::Int(sign * value));
    }
    number.parse().ok().filter(|value: &f64| value.is_finite()).map_or_else(|| text.into(), Value::Float)
}
