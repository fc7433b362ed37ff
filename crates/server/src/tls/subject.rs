//! Extracts the common name and the expiry from an X.509 certificate.
//!
//! Only certificates that were verified are parsed; malformed bytes yield nothing.

use x509_cert::Certificate;
use x509_cert::der::oid::db::rfc4519::COMMON_NAME;
use x509_cert::der::{Any, Decode as _, Tag, Tagged as _};

/// The holder of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Subject {
    /// The last common name of the subject, if it is text.
    pub(crate) common_name: Option<String>,
    /// When the certificate expires, in seconds since 1970.
    pub(crate) expires: u64,
}

impl Subject {
    /// Reads a certificate.
    pub(crate) fn of(certificate: &[u8]) -> Option<Self> {
        let certificate = Certificate::from_der(certificate).ok()?;
        let body = certificate.tbs_certificate();
        let last = body.subject().iter().filter(|attribute| attribute.oid == COMMON_NAME).last();
        Some(Self {
            common_name: last.and_then(|name| text(&name.value)),
            expires: body.validity().not_after.to_unix_duration().as_secs(),
        })
    }
}

/// A string in UTF-8 or ASCII. The bytes of a wider encoding could spell another user's name.
fn text(value: &Any) -> Option<String> {
    let is_narrow = matches!(
        value.tag(),
        Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::TeletexString
    );
    std::str::from_utf8(value.value()).ok().filter(|_| is_narrow).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, KeyPair, date_time_ymd};

    use super::*;

    /// Reads a certificate with these common names, which expires on 1 January of a year.
    fn subject(names: &[DnValue], year: i32) -> Subject {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        // rcgen keeps one value per type, so the second name has its type spelt out.
        let types = [DnType::CommonName, DnType::CustomDnType(vec![2, 5, 4, 3])];
        for (kind, name) in types.into_iter().zip(names) {
            params.distinguished_name.push(kind, name.clone());
        }
        params.distinguished_name.push(DnType::OrganizationName, "shop");
        params.not_after = date_time_ymd(year, 1, 1);
        Subject::of(params.self_signed(&KeyPair::generate().unwrap()).unwrap().der()).unwrap()
    }

    #[test]
    fn the_last_common_name_counts_if_it_is_text() {
        let check = |names: &[DnValue], expected: Option<&str>| {
            assert_eq!(subject(names, 2040).common_name.as_deref(), expected, "{names:?}");
        };
        check(&[], None);
        check(&["zo\u{eb}".into()], Some("zo\u{eb}"));
        check(&[DnValue::PrintableString("ann".try_into().unwrap())], Some("ann"));
        check(&["root".into(), "ann".into()], Some("ann"));
        // In UTF-16, these two characters have the bytes of "root".
        check(&["ann".into(), DnValue::BmpString("\u{726f}\u{6f74}".try_into().unwrap())], None);
    }

    #[test]
    fn the_expiry_is_read_in_both_formats_of_time() {
        assert_eq!(subject(&[], 2049).expires, 2_493_072_000);
        assert_eq!(subject(&[], 2050).expires, 2_524_608_000);
    }

    #[test]
    fn invalid_certificates_give_none() {
        for bytes in [&b""[..], b"\x30", b"\x30\x84\xff\xff\xff\xff", b"\x30\x82\xff", b"\x30\x00"]
        {
            assert_eq!(Subject::of(bytes), None);
        }
    }
}
