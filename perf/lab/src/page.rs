//! Updates `docs/scale.md`, where each experiment owns the text between its two markers.
//!
//! ```text
//! <!-- lab NAME: written by the experiment -->
//! ...
//! <!-- end NAME -->
//! ```

use anyhow::Context as _;

/// Replaces the text between the markers of an experiment.
///
/// # Errors
///
/// A marker is missing, or the two are in the wrong order.
pub fn replace(page: &str, name: &str, text: &str) -> anyhow::Result<String> {
    let (open, close) = marks(name);
    let missing = |mark: &str| format!("the marker `{mark}` is missing or misplaced");
    let start = page.find(&open).with_context(|| missing(&open))? + open.len();
    let length = page[start..].find(&close).with_context(|| missing(&close))?;
    Ok(format!("{}\n\n{text}\n\n{}", &page[..start], &page[start + length..]))
}

fn marks(name: &str) -> (String, String) {
    (format!("<!-- lab {name}: written by the experiment -->"), format!("<!-- end {name} -->"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_is_between_the_marks_changes() {
        let (open, close) = marks("b");
        let page = format!("# a\n\n{open}\n\nold\n\n{close}\n\nprose\n");
        let expected = format!("# a\n\n{open}\n\nnew\n\n{close}\n\nprose\n");
        assert_eq!(replace(&page, "b", "new").unwrap(), expected);
        assert_eq!(replace(&expected, "b", "new").unwrap(), expected);
    }

    #[test]
    fn a_page_without_the_marks_is_left_alone() {
        let (open, close) = marks("b");
        assert!(replace("# a\n", "b", "").unwrap_err().to_string().contains(&open));
        assert!(
            replace(&format!("{close}{open}"), "b", "").unwrap_err().to_string().contains(&close)
        );
    }
}
