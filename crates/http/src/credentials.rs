//! The `Authorization` header: user name and password.
//!
//! `Basic` follows RFC 7617. `Bearer` takes `user:password` unencoded, for token-only clients.

use base64::prelude::{BASE64_STANDARD, Engine as _};

/// Reads a user and a password; `None` if the header holds something else.
#[must_use]
pub fn credentials(header: &str) -> Option<(String, Vec<u8>)> {
    let (scheme, rest) = header.trim().split_once(' ')?;
    let pair = match scheme.to_ascii_lowercase().as_str() {
        "basic" => BASE64_STANDARD.decode(rest.trim()).ok()?,
        "bearer" => rest.trim().as_bytes().to_vec(),
        _ => return None,
    };
    let colon = pair.iter().position(|&byte| byte == b':')?;
    let user = String::from_utf8(pair.get(..colon)?.to_vec()).ok()?;
    Some((user, pair.get(colon + 1..)?.to_vec()))
}

/// Writes a user and a password as `Basic`, which is ASCII whatever they contain.
#[must_use]
pub fn authorization(user: &str, password: &[u8]) -> String {
    format!("Basic {}", BASE64_STANDARD.encode([user.as_bytes(), b":", password].concat()))
}

#[cfg(test)]
mod tests {
    use super::{authorization, credentials};

    #[test]
    fn users_and_passwords() {
        for (header, user, password) in [
            ("Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==", "Aladdin", "open sesame"),
            ("basic  dXNlcjphOmI=", "user", "a:b"),
            ("Bearer user:token", "user", "token"),
            ("Bearer :x", "", "x"),
        ] {
            let expected = Some((user.to_owned(), password.as_bytes().to_vec()));
            assert_eq!(credentials(header), expected, "{header}");
            assert_eq!(credentials(&authorization(user, password.as_bytes())), expected);
        }
        for header in ["", "Basic", "Basic !", "Basic dXNlcg==", "Bearer token", "Digest a:b"] {
            assert_eq!(credentials(header), None, "{header}");
        }
    }
}
