//! Misspelt keys: where they are and what was probably meant.

use super::error::ConfigError;

/// Converts a TOML error, with a suggestion if a key is unknown.
pub(crate) fn explain(text: &str, error: &toml::de::Error) -> ConfigError {
    let start = error.span().map_or(0, |span| span.start);
    let before = text.get(..start).unwrap_or_default();
    let line = before.matches('\n').count() + 1;
    match error.message().strip_prefix("unknown field `").and_then(|rest| rest.split_once('`')) {
        Some((key, _)) if redis::is_parameter(&key.replace('_', "-")) => {
            ConfigError::RedisParameter { line, key: key.replace('_', "-") }
        }
        Some((key, expected)) => {
            let suggestion = nearest(key, &quoted(expected)).map(str::to_owned);
            ConfigError::UnknownKey { line, key: key.into(), suggestion }
        }
        None => {
            let key = text.lines().nth(line - 1).and_then(key_of).map(str::to_owned);
            ConfigError::Malformed { line, key, what: without_value(error.message()) }
        }
    }
}

/// Leaves the value out of a message like "invalid type: integer `123`, expected a string". It may
/// be a secret.
fn without_value(message: &str) -> String {
    let parts = message.strip_prefix("invalid type: ").and_then(|it| it.rsplit_once(", expected "));
    let Some((found, expected)) = parts else { return message.into() };
    let kind = found.split(['`', '"']).next().unwrap_or_default().trim_end();
    format!("invalid type: {kind}, expected {expected}")
}

/// The key that a line sets. The rest of the line is never shown, since it may be a secret.
fn key_of(line: &str) -> Option<&str> {
    let key = line.split_once('=')?.0.trim();
    let is_key = !key.is_empty() && key.chars().all(|it| it.is_ascii_lowercase() || it == '_');
    is_key.then_some(key)
}

/// The words between backquotes.
fn quoted(text: &str) -> Vec<&str> {
    text.split('`').skip(1).step_by(2).collect()
}

/// The known key that resembles `key` most, if any does.
fn nearest<'a>(key: &str, known: &[&'a str]) -> Option<&'a str> {
    let near = known.iter().map(|one| (strsim::levenshtein(key, one), *one)).min()?;
    let limit = (key.len() / 3).max(2);
    (near.0 <= limit).then_some(near.1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dissimilar_keys_get_no_suggestion() {
        assert_eq!(nearest("node-id", &["rack", "node_id"]), Some("node_id"));
        assert_eq!(nearest("colour", &["rack", "node_id"]), None);
    }
}
