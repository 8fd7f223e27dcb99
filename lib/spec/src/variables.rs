//! The rules for a stack's variables: their names, the env files that they belong to, and which look like secrets.

use crate::ParseError;

const MAX_NAME_BYTES: usize = 255;

/// Variables that choose the files and the stack, and so are read before the stack's variables are known.
const READ_EARLIER: [&str; 5] = [
    "COMPOSE_DISABLE_ENV_FILE",
    "COMPOSE_ENV_FILES",
    "COMPOSE_FILE",
    "COMPOSE_PATH_SEPARATOR",
    "COMPOSE_PROJECT_NAME",
];

/// Parts of names that suggest a secret.
const SECRET_WORDS: [&str; 12] = [
    "PASS",
    "PWD",
    "SECRET",
    "TOKEN",
    "KEY",
    "PRIVATE",
    "CREDENTIAL",
    "SALT",
    "DSN",
    "AUTH",
    "CERT",
    "WEBHOOK",
];

/// Checks the name of a variable.
///
/// # Errors
/// With the rule. It does not quote the name, which may be a value that was typed in its place.
pub fn check_name(name: &str) -> Result<(), ParseError> {
    let is_allowed = |letter: char| letter.is_alphanumeric() || "_.-[]".contains(letter);
    if name.is_empty() || name.len() > MAX_NAME_BYTES || !name.chars().all(is_allowed) {
        let rule = "letters, digits, \"_\", \".\" and \"-\"";
        return Err(format!("a variable's name has 1 to {MAX_NAME_BYTES} {rule}").into());
    }
    if is_read_earlier(name) {
        return Err(format!(
            "{name} chooses the files or the stack, so a stack cannot set it; put it in .env"
        )
        .into());
    }
    Ok(())
}

/// Whether Compose needs this variable to find the project.
#[must_use]
pub fn is_read_earlier(name: &str) -> bool {
    READ_EARLIER.contains(&name)
}

/// The path of an env file, relative to the project's directory, in the form that is stored. `.env` is the empty string.
///
/// # Errors
/// When it is too long, or has control characters.
pub fn file_key(path: &str) -> Result<String, ParseError> {
    if path.len() > MAX_NAME_BYTES || path.contains(char::is_control) {
        return Err(format!("the path of an env file has at most {MAX_NAME_BYTES} bytes, on one line").into());
    }

    let parts: Vec<&str> = path.split(['/', '\\']).filter(|part| !["", "."].contains(part)).collect();
    let root = if path.starts_with('/') { "/" } else { "" };
    let key = format!("{root}{}", parts.join("/"));
    Ok(if key == ".env" { String::new() } else { key })
}

/// A variable's name, with its env file unless that is `.env`.
#[must_use]
pub fn title(file: &str, name: &str) -> String {
    if file.is_empty() { name.to_owned() } else { format!("{file}:{name}") }
}

/// Whether a value is better not shown unasked: by its name, because it is a URL with a password, or because it looks random.
#[must_use]
pub fn looks_secret(name: &str, value: &str) -> bool {
    if value.is_empty() || ["true", "false"].contains(&value) {
        return false;
    }

    let name = name.to_ascii_uppercase();
    let login = value.split_once("://").and_then(|(_, rest)| rest.split_once('@'));
    let is_token = |word: &str| word.len() >= 20 && word.contains(|letter: char| letter.is_ascii_digit());

    SECRET_WORDS.iter().any(|word| name.contains(word))
        || login.is_some_and(|(user, _)| user.contains(':'))
        || value.split(|letter: char| !letter.is_ascii_alphanumeric()).any(is_token)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_env_file_has_one_key_however_it_is_written() {
        for (path, key) in
            [("./.env", ""), ("", ""), ("api\\.env", "api/.env"), ("./api//prod.env", "api/prod.env")]
        {
            assert_eq!(file_key(path).unwrap(), key);
        }
        assert!(file_key("a\nb").is_err());
    }

    #[test]
    fn passwords_look_secret_and_settings_do_not() {
        for (name, value) in [
            ("DB_PASSWORD", "x"),
            ("DATABASE_URL", "postgres://app:x@db/app"),
            ("A", "9f86d081884c7d659a2feaa0c55"),
        ] {
            assert!(looks_secret(name, value), "{name}");
        }
        for (name, value) in
            [("PORT", "3000"), ("SITE", "https://shop.example.com/a@b"), ("AUTH_ENABLED", "true")]
        {
            assert!(!looks_secret(name, value), "{name}");
        }
    }

    #[test]
    fn a_name_has_no_spaces_and_does_not_choose_the_stack() {
        assert!(check_name("spring.datasource.url").is_ok());
        for name in ["", "A B", "A=1", "COMPOSE_PROJECT_NAME"] {
            assert!(check_name(name).is_err(), "{name}");
        }
    }
}
