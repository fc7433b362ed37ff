//! The files that are exempt from a rule, each with a reason.
//!
//! An exception that no longer matches a finding fails its rule.

/// One file that may break one rule.
pub(crate) struct Exception {
    /// Name of the rule, which is the name of its module.
    pub(crate) rule: &'static str,
    /// Path from the repository root.
    pub(crate) path: &'static str,
    /// Why the file is exempt, as a sentence.
    pub(crate) reason: &'static str,
}

/// All exceptions. Add one only if neither the file nor the rule can reasonably be changed.
pub(crate) const EXCEPTIONS: &[Exception] = &[Exception {
    rule: "words",
    path: "tests/tidy/tests/words.rs",
    reason: "The list of refused words and the bad inputs that test it name those words.",
}];

#[test]
fn every_exception_has_a_reason_and_a_rule() {
    for exception in EXCEPTIONS {
        assert!(exception.reason.len() > 20, "say why `{}` is excused", exception.path);
        let module = format!("\nmod {};", exception.rule);
        assert!(include_str!("main.rs").contains(&module), "`{}` is no rule", exception.rule);
    }
}
