//! The build argument `SOURCE_DATE_EPOCH`.

use crate::error::{Invalid, Result};

pub(crate) const NAME: &str = "SOURCE_DATE_EPOCH";

/// The value that asks for the time of the build context.
pub(crate) const OF_CONTEXT: &str = "context";

/// Seconds since 1970; an empty value is none.
pub(crate) fn parse(text: &str) -> Result<Option<i64>> {
    match text.parse::<u32>() {
        Ok(seconds) => Ok(Some(seconds.into())),
        Err(_) if text.is_empty() => Ok(None),
        Err(_) => {
            let reason = format!("use seconds since 1970, or {OF_CONTEXT}");
            Err(Invalid::Value { what: NAME.to_owned(), text: text.to_owned(), reason }.into())
        }
    }
}
