//! The page that holds the figures: each experiment owns what stands between its two marks.
//!
//! ```text
//! <!-- lab NAME: written by the experiment -->
//! ...
//! <!-- end NAME -->
//! ```

use std::fmt;

/// A marker is missing; the page is unchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageError {
    /// The mark that is missing, or that does not follow the other one.
    pub mark: String,
}

impl fmt::Display for PageError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the marker `{}` is missing or misplaced", self.mark)
    }
}

impl std::error::Error for PageError {}

/// Puts text between the marks of an experiment, in place of what stands there.
///
/// # Errors
///
/// The page has no such marks.
pub fn replace(page: &str, name: &str, text: &str) -> Result<String, PageError> {
    let (open, close) = marks(name);
    let missing = |mark: &str| PageError { mark: mark.to_owned() };
    let start = page.find(&open).ok_or_else(|| missing(&open))? + open.len();
    let length = page[start..].find(&close).ok_or_else(|| missing(&close))?;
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
        assert_eq!(replace(&page, "b", "new"), Ok(expected.clone()));
        assert_eq!(replace(&expected, "b", "new"), Ok(expected));
    }

    #[test]
    fn a_page_without_the_marks_is_left_alone() {
        let (open, close) = marks("b");
        assert_eq!(replace("# a\n", "b", "").unwrap_err().mark, open);
        assert_eq!(replace(&format!("{close}{open}"), "b", "").unwrap_err().mark, close);
    }
}
