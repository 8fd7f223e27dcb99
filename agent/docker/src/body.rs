//! Bodies of requests. Go's clients write what is not given as `null`, where a list, a number or a text is expected;
//! that is the same here as leaving it out. Names of fields count in any case.

use axum::body::Bytes;
use axum::extract::Request;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::error::ApiError;

mod names;

/// Most bytes of a body that is read whole.
const MAX_BODY_BYTES: usize = 1 << 20;

/// The body of a request whose connection goes on as something else.
pub(crate) async fn whole(request: Request) -> Result<Bytes, ApiError> {
    let bytes = axum::body::to_bytes(request.into_body(), MAX_BODY_BYTES).await;
    bytes.map_err(|error| ApiError::BadRequest(format!("the body cannot be read: {error}")))
}

/// Reads a body; one without a byte is all that is not given.
pub(crate) fn read<T: DeserializeOwned + Default>(bytes: &[u8]) -> Result<T, ApiError> {
    if bytes.iter().all(u8::is_ascii_whitespace) {
        return Ok(T::default());
    }
    let wrong = |error| ApiError::BadRequest(format!("invalid JSON: {error}"));
    let value: Value = serde_json::from_slice(bytes).map_err(wrong)?;
    value_of(value)
}

/// Reads what stands in a body.
pub(crate) fn value_of<T: DeserializeOwned>(value: Value) -> Result<T, ApiError> {
    let wrong = |error| ApiError::BadRequest(format!("invalid JSON: {error}"));
    T::deserialize(names::AnyCase(without_nulls(value))).map_err(wrong)
}

fn without_nulls(value: Value) -> Value {
    match value {
        Value::Object(fields) => {
            let given = fields.into_iter().filter(|(_, value)| !value.is_null());
            Value::Object(given.map(|(name, value)| (name, without_nulls(value))).collect())
        }
        Value::Array(items) => Value::Array(items.into_iter().map(without_nulls).collect()),
        plain => plain,
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;

    use super::*;

    #[derive(Debug, Default, PartialEq, Deserialize)]
    #[serde(rename_all = "PascalCase", default)]
    struct Thing {
        names: Vec<String>,
        inner: Option<Box<Thing>>,
    }

    #[test]
    fn null_is_what_is_not_given() {
        let thing: Thing = read(br#"{"Names": null, "Inner": {"Names": null}, "Other": 1}"#).unwrap();
        assert_eq!(thing, Thing { names: Vec::new(), inner: Some(Box::default()) });
        assert_eq!(read::<Thing>(b" \n").unwrap(), Thing::default());
        assert!(read::<Thing>(b"{").is_err() && read::<Thing>(br#"{"Names": 1}"#).is_err());
    }
}
