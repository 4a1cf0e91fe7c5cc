//! LDAP messages (RFC 4511): the requests and responses for bind, search, StartTLS and unbind.

use super::ber::{
    BOOLEAN, CONSTRUCTED, ENUMERATED, INTEGER, Malformed, OCTETS, Reader, SEQUENCE, SET,
    application, context, put, put_number,
};

use super::filter::{Filter, FilterArgs};
use crate::sanitize::printable;
use zeroize::Zeroizing;

const VERSION: u32 = 3;
/// The object identifier of StartTLS (RFC 4511, section 4.14).
const START_TLS: &str = "1.3.6.1.4.1.1466.20037";

const BIND: u8 = application(0) | CONSTRUCTED;
const BIND_RESPONSE: u8 = application(1) | CONSTRUCTED;
const UNBIND: u8 = application(2);
const SEARCH: u8 = application(3) | CONSTRUCTED;
const ENTRY: u8 = application(4) | CONSTRUCTED;
const DONE: u8 = application(5) | CONSTRUCTED;
const REFERENCE: u8 = application(19) | CONSTRUCTED;
const EXTENDED: u8 = application(23) | CONSTRUCTED;
const EXTENDED_RESPONSE: u8 = application(24) | CONSTRUCTED;

/// Search scope `wholeSubtree`.
const SUBTREE: u32 = 2;
/// Alias handling `neverDerefAliases`.
const NEVER_DEREFERENCE: u32 = 0;

/// Parameters of a search request.
pub(crate) struct Search<'a> {
    pub(crate) base: &'a str,
    pub(crate) filter: &'a Filter,
    pub(crate) args: FilterArgs<'a>,
    pub(crate) attributes: &'a [&'a str],
    /// Maximum number of entries that the server returns.
    pub(crate) size_limit: u32,
    /// Time limit for the server, in seconds.
    pub(crate) time_limit_seconds: u32,
}

/// Encodes an LDAP message. The buffers are zeroed on drop, because a bind contains a password.
fn message(id: u32, tag: u8, operation: &[u8]) -> Zeroizing<Vec<u8>> {
    // Enough for the whole message: if a buffer had to grow, a copy of the password would stay in
    // memory.
    let capacity = operation.len() + 32;
    let mut inner = Zeroizing::new(Vec::with_capacity(capacity));
    put_number(&mut inner, INTEGER, id);
    put(&mut inner, tag, operation);
    let mut out = Zeroizing::new(Vec::with_capacity(capacity));
    put(&mut out, SEQUENCE, &inner);
    out
}

/// Encodes a simple bind.
///
/// # Panics
/// If the DN or the password is empty: the server would treat the bind as anonymous and let it
/// succeed.
pub(crate) fn bind(id: u32, dn: &str, password: &str) -> Zeroizing<Vec<u8>> {
    assert!(
        !dn.is_empty() && !password.is_empty(),
        "anonymous bind: the DN or the password is empty"
    );
    let mut operation = Zeroizing::new(Vec::with_capacity(dn.len() + password.len() + 32));
    put_number(&mut operation, INTEGER, VERSION);
    put(&mut operation, OCTETS, dn.as_bytes());
    put(&mut operation, context(0), password.as_bytes());
    message(id, BIND, &operation)
}

/// Encodes a StartTLS request.
pub(crate) fn start_tls(id: u32) -> Zeroizing<Vec<u8>> {
    let mut operation = Vec::new();
    put(&mut operation, context(0), START_TLS.as_bytes());
    message(id, EXTENDED, &operation)
}

/// Encodes an unbind request, which has no response.
pub(crate) fn unbind(id: u32) -> Zeroizing<Vec<u8>> {
    message(id, UNBIND, &[])
}

/// Encodes a search of the whole subtree below the base.
pub(crate) fn search(id: u32, search: &Search<'_>) -> Zeroizing<Vec<u8>> {
    let mut operation = Vec::new();
    put(&mut operation, OCTETS, search.base.as_bytes());
    put_number(&mut operation, ENUMERATED, SUBTREE);
    put_number(&mut operation, ENUMERATED, NEVER_DEREFERENCE);
    put_number(&mut operation, INTEGER, search.size_limit);
    put_number(&mut operation, INTEGER, search.time_limit_seconds);
    put(&mut operation, BOOLEAN, &[0]);
    search.filter.encode(search.args, &mut operation);
    let mut attributes = Vec::new();
    for attribute in search.attributes {
        put(&mut attributes, OCTETS, attribute.as_bytes());
    }
    put(&mut operation, SEQUENCE, &attributes);
    message(id, SEARCH, &operation)
}

/// The result of a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LdapResult {
    /// The result code (RFC 4511, appendix A); 0 is success.
    pub(crate) result_code: u32,
    /// The server's diagnostic message.
    pub(crate) diagnostic_message: String,
}

/// An entry of a search result.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct SearchResultEntry {
    pub(crate) dn: String,
    /// Attribute names as the server spells them, with their values.
    pub(crate) attributes: Vec<(String, Vec<Vec<u8>>)>,
}

/// A response from the server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Response {
    Bind(LdapResult),
    SearchEntry(SearchResultEntry),
    /// A referral to another server, which is ignored.
    SearchReference,
    SearchDone(LdapResult),
    Extended(LdapResult),
}

/// Decodes one message; returns the id of its request and the response.
pub(crate) fn decode(bytes: &[u8]) -> Result<(u32, Response), Malformed> {
    let mut message = Reader(bytes).enter(SEQUENCE)?;
    let id = message.number(INTEGER)?;
    let (tag, content) = message.next()?;
    let mut content = Reader(content);
    let response = match tag {
        BIND_RESPONSE => Response::Bind(ldap_result(&mut content)?),
        ENTRY => Response::SearchEntry(search_result_entry(&mut content)?),
        REFERENCE => Response::SearchReference,
        DONE => Response::SearchDone(ldap_result(&mut content)?),
        EXTENDED_RESPONSE => Response::Extended(ldap_result(&mut content)?),
        _ => return Err(Malformed),
    };
    Ok((id, response))
}

fn ldap_result(content: &mut Reader<'_>) -> Result<LdapResult, Malformed> {
    let code = content.number(ENUMERATED)?;
    content.expect(OCTETS)?; // matchedDN
    let diagnostic = String::from_utf8_lossy(content.expect(OCTETS)?);
    Ok(LdapResult {
        result_code: code,
        diagnostic_message: printable(&diagnostic),
    })
}

fn search_result_entry(content: &mut Reader<'_>) -> Result<SearchResultEntry, Malformed> {
    let dn = content.text(OCTETS)?.to_owned();
    let mut list = content.enter(SEQUENCE)?;
    let mut attributes = Vec::new();
    while !list.is_empty() {
        let mut attribute = list.enter(SEQUENCE)?;
        let name = attribute.text(OCTETS)?.to_owned();
        let mut set = attribute.enter(SET)?;
        let mut values = Vec::new();
        while !set.is_empty() {
            values.push(set.expect(OCTETS)?.to_vec());
        }
        attributes.push((name, values));
    }
    Ok(SearchResultEntry { dn, attributes })
}

impl SearchResultEntry {
    /// The values of an attribute. Attribute names are case-insensitive (RFC 4512).
    pub(crate) fn values(&self, name: &str) -> impl Iterator<Item = &[u8]> {
        let same_name =
            move |attribute: &&(String, Vec<Vec<u8>>)| attribute.0.eq_ignore_ascii_case(name);
        let attributes = self.attributes.iter().filter(same_name);
        attributes.flat_map(|(_, values)| values.iter().map(Vec::as_slice))
    }

    /// The values of an attribute that are valid UTF-8.
    pub(crate) fn texts(&self, name: &str) -> impl Iterator<Item = &str> {
        self.values(name)
            .filter_map(|value| core::str::from_utf8(value).ok())
    }
}

#[cfg(test)]
#[path = "message/tests.rs"]
mod tests;
