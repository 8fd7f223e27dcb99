//! The errors of this crate: which option is wrong, and why.

/// An option breaks a rule.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{field}: {rule}")]
pub struct Invalid {
    /// The option, in the words that users know it by.
    pub field: &'static str,
    /// What is wrong with its value, and what to do.
    pub rule: String,
}

impl Invalid {
    /// `field` breaks `rule`.
    pub fn new(field: &'static str, rule: impl Into<String>) -> Self {
        Invalid { field, rule: rule.into() }
    }
}

safe_text::message_error! {
    /// A text that is not written as its notation requires. The message says what is expected.
    ParseError
}
