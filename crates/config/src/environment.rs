//! Environment variables that look like settings, and are none.
//!
//! A misspelt variable would leave its setting at the default. A node that was meant to join would
//! then found a second, empty cluster.

use super::error::ConfigError;

const PREFIX: &str = "STARLING_";

/// Checks that each of the `given` names that begins with `STARLING_` is `known`.
///
/// # Errors
/// One is neither known nor set by Kubernetes.
pub fn check_variables(given: &[String], known: &[&str]) -> Result<(), ConfigError> {
    let is_unknown = |name: &&String| {
        name.starts_with(PREFIX) && !known.contains(&name.as_str()) && !is_injected(name, given)
    };
    let Some(name) = given.iter().find(is_unknown) else { return Ok(()) };
    Err(ConfigError::UnknownVariable { name: name.clone(), nearest: nearest(name, known).into() })
}

/// For a service named `starling-dc1`, Kubernetes sets `STARLING_DC1_SERVICE_HOST`, and others that
/// begin with `STARLING_DC1_SERVICE_` or `STARLING_DC1_PORT`.
fn is_injected(name: &str, given: &[String]) -> bool {
    let services = given.iter().filter_map(|it| it.strip_suffix("_SERVICE_HOST"));
    let mut rests = services.filter_map(|service| name.strip_prefix(service));
    rests.any(|rest| rest.starts_with("_SERVICE_") || rest.starts_with("_PORT"))
}

/// Prefers a variable with all of the name's words: a word is left out more often than misspelt.
fn nearest<'a>(name: &str, known: &[&'a str]) -> &'a str {
    let rank = |candidate: &&str| {
        let has_words = name.split('_').all(|word| candidate.split('_').any(|it| it == word));
        (!has_words, strsim::levenshtein(name, candidate))
    };
    known.iter().copied().min_by_key(rank).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN: [&str; 3] = ["STARLING_JOIN_SEEDS", "STARLING_USER", "STARLING_NODE_ID"];

    fn nearest_to_unknown(given: &str) -> Option<String> {
        match check_variables(&Vec::from_iter(given.split(' ').map(String::from)), &KNOWN) {
            Err(ConfigError::UnknownVariable { nearest, .. }) => Some(nearest),
            _ => None,
        }
    }

    #[test]
    fn an_unknown_variable_is_told_the_nearest() {
        assert_eq!(nearest_to_unknown("HOME STARLING_USER"), None);
        assert_eq!(nearest_to_unknown("STARLING_SEEDS").unwrap(), "STARLING_JOIN_SEEDS");
        assert_eq!(nearest_to_unknown("STARLING_NODEID").unwrap(), "STARLING_NODE_ID");
    }

    #[test]
    fn the_variables_of_a_kubernetes_service_pass() {
        let injected = "STARLING_SERVICE_HOST STARLING_SERVICE_PORT_REDIS STARLING_PORT \
                        STARLING_PORT_7001_TCP_ADDR STARLING_DC1_SERVICE_HOST STARLING_DC1_PORT";
        assert_eq!(nearest_to_unknown(injected), None);
        assert!(nearest_to_unknown("STARLING_PORT").is_some());
        assert!(nearest_to_unknown("STARLING_SERVICE_HOST STARLING_SEEDS").is_some());
    }
}
