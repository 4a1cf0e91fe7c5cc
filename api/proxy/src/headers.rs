//! The rules for headers, on the way to an app and back.

use hyper::body::Body;
use hyper::header::{self, HeaderMap, HeaderValue};
use hyper::{Method, Request, Uri, Version};

/// Part of the name of every cookie of the proxy. Apps can neither read nor set such cookies.
pub const COOKIE: &str = "godocker-app";

/// Headers that describe one connection.
const HOP_BY_HOP: [&str; 8] = [
    "connection",
    "keep-alive",
    "proxy-authorization",
    "proxy-connection",
    "te",
    "trailer",
    "transfer-encoding",
    "upgrade",
];
/// Headers of a response whose effect reaches other hosts, or takes the cookie past the proxy.
const BEYOND_THE_ORIGIN: [&str; 2] = ["clear-site-data", "alt-svc"];

/// The host and port that the client has asked for. Headers of other proxies do not count.
pub fn authority<B>(request: &Request<B>) -> Option<&str> {
    let in_uri = request
        .uri()
        .authority()
        .map(|authority| authority.as_str());
    in_uri.or_else(|| text(request.headers(), "host"))
}

/// The values of the cookies with this name.
pub fn cookies<'a>(headers: &'a HeaderMap, name: &'a str) -> impl Iterator<Item = &'a str> {
    cookie_pairs(headers).filter_map(move |pair| {
        str::from_utf8(pair)
            .ok()?
            .strip_prefix(name)?
            .strip_prefix('=')
    })
}

/// True if a browser loads the response into a tab, and not into another page.
pub fn is_navigation<B>(request: &Request<B>) -> bool {
    let headers = request.headers();
    // A service worker that passes a navigation on makes its destination `empty`.
    request.method() == Method::GET
        && text(headers, "sec-fetch-mode") == Some("navigate")
        && matches!(text(headers, "sec-fetch-dest"), Some("document" | "empty"))
}

/// True if a page of another origin has made the request, other than by a link.
///
/// `SameSite` does not keep the cookie from such requests, because all apps are one site.
pub fn is_foreign<B>(request: &Request<B>, origin: &str) -> bool {
    match text(request.headers(), "sec-fetch-site") {
        Some("same-origin" | "none") => false,
        Some(_) => !is_navigation(request),
        None => request
            .headers()
            .get(header::ORIGIN)
            .is_some_and(|sender| sender != origin),
    }
}

pub(crate) fn is_websocket(headers: &HeaderMap) -> bool {
    text(headers, "upgrade").is_some_and(|protocol| protocol.eq_ignore_ascii_case("websocket"))
}

/// The head of the request that the app at `origin` receives.
pub(crate) fn for_app<B: Body>(request: &Request<B>, origin: &str) -> Request<()> {
    let mut forwarded = Request::new(());
    *forwarded.method_mut() = request.method().clone();
    *forwarded.uri_mut() = request
        .uri()
        .path_and_query()
        .cloned()
        .map(Uri::from)
        .unwrap_or_default();
    *forwarded.version_mut() = Version::HTTP_11;
    let headers = forwarded.headers_mut();
    for (name, value) in request.headers() {
        let text = name.as_str();
        if !text.starts_with("x-forwarded-")
            && !["cookie", "expect", "forwarded", "x-real-ip", "x-scheme"].contains(&text)
        {
            headers.append(name, value.clone());
        }
    }
    remove_hop_by_hop(headers, is_websocket(request.headers()));
    // Without this header, hyper sends a GET or HEAD without its body of unknown length.
    let has_length = request.headers().contains_key(header::CONTENT_LENGTH)
        && !request.headers().contains_key(header::TRANSFER_ENCODING);
    if !has_length
        && !request.body().is_end_stream()
        && request.body().size_hint().exact().is_none()
    {
        headers.insert(
            header::TRANSFER_ENCODING,
            HeaderValue::from_static("chunked"),
        );
    }
    // HTTP/2 sends each cookie in a header of its own.
    let cookies = Vec::from_iter(cookie_pairs(request.headers()).filter(|pair| !is_reserved(pair)))
        .join(&b"; "[..]);
    let (scheme, host) = origin.split_once("://").unwrap_or_default();
    for (name, value) in [
        ("cookie", &cookies[..]),
        ("host", host.as_bytes()),
        ("x-forwarded-host", host.as_bytes()),
        ("x-forwarded-proto", scheme.as_bytes()),
    ] {
        if let Ok(value) = HeaderValue::from_bytes(value)
            && !value.is_empty()
        {
            headers.insert(name, value);
        }
    }
    forwarded
}

/// Confines the response of the app at `origin` to that origin.
pub(crate) fn for_browser(headers: &mut HeaderMap, origin: &str, port: u16, is_upgrade: bool) {
    if headers.contains_key(header::TRANSFER_ENCODING) {
        headers.remove(header::CONTENT_LENGTH);
    }
    remove_hop_by_hop(headers, is_upgrade);
    for name in BEYOND_THE_ORIGIN {
        headers.remove(name);
    }
    let cookies = Vec::from_iter(
        headers
            .get_all(header::SET_COOKIE)
            .iter()
            .filter_map(host_only),
    );
    headers.remove(header::SET_COOKIE);
    for cookie in cookies {
        headers.append(header::SET_COOKIE, cookie);
    }
    if let Some(location) = text(headers, "location").and_then(|url| at_origin(origin, port, url)) {
        headers.insert(header::LOCATION, location);
    }
    for (name, value) in [
        ("origin-agent-cluster", "?1"),
        ("cross-origin-opener-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    // Browsers may refuse a sandboxed page that has a policy for its opener.
    if text(headers, "content-security-policy").is_some_and(|policy| policy.contains("sandbox")) {
        headers.remove("cross-origin-opener-policy");
    }
    // A frame that the browser fills from its cache makes no request that could be refused.
    headers.append(
        header::CONTENT_SECURITY_POLICY,
        HeaderValue::from_static("frame-ancestors 'self'"),
    );
}

/// Corrects the redirect of an app that ignores `X-Forwarded-Proto`, or names its own `port`.
fn at_origin(origin: &str, port: u16, url: &str) -> Option<HeaderValue> {
    let rest = url.strip_prefix("http://")?;
    let (host, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let own = ["127.0.0.1", "localhost", "0.0.0.0", "[::1]"].map(|name| format!("{name}:{port}"));
    let is_of_app = origin.strip_prefix("https://") == Some(host) || own.contains(&host.into());
    is_of_app.then(|| format!("{origin}{path}").try_into().ok())?
}

/// A `Set-Cookie` header without its domain; `None` if it would replace a cookie of the proxy.
fn host_only(cookie: &HeaderValue) -> Option<HeaderValue> {
    let mut parts = cookie.as_bytes().split(|byte| *byte == b';');
    let mut kept = vec![parts.next().filter(|pair| !is_reserved(pair))?];
    kept.extend(parts.filter(|attribute| !name_of(attribute).eq_ignore_ascii_case(b"domain")));
    HeaderValue::from_bytes(&kept.join(&b';')).ok()
}

fn remove_hop_by_hop(headers: &mut HeaderMap, is_upgrade: bool) {
    let lists = headers
        .get_all(header::CONNECTION)
        .iter()
        .filter_map(|list| list.to_str().ok());
    let named = Vec::from_iter(
        lists
            .flat_map(|list| list.split(','))
            .map(|name| name.trim().to_ascii_lowercase()),
    );
    // The length says where the body ends.
    for name in named
        .iter()
        .map(String::as_str)
        .filter(|name| *name != "content-length")
        .chain(HOP_BY_HOP)
    {
        headers.remove(name);
    }
    if is_upgrade {
        headers.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
        headers.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    }
}

/// The cookies of a request, each as `NAME=VALUE`.
pub fn cookie_pairs(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    headers
        .get_all(header::COOKIE)
        .iter()
        .flat_map(|value| value.as_bytes().split(|byte| *byte == b';'))
        .map(<[u8]>::trim_ascii)
}

/// Cookies ignore ports, so a local app would also get those of a web UI behind an SSH tunnel.
fn is_reserved(pair: &[u8]) -> bool {
    let name = String::from_utf8_lossy(name_of(pair));
    name.contains(COOKIE) || ["__Host-session", "__Host-device", "__Host-sign-on"].contains(&&*name)
}

fn name_of(pair: &[u8]) -> &[u8] {
    pair.split(|byte| *byte == b'=')
        .next()
        .unwrap_or_default()
        .trim_ascii()
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_redirect_to_the_port_of_the_app_leads_to_its_origin() {
        let corrected = |url| at_origin("https://7.apps.lab", 88, url);
        assert_eq!(
            corrected("http://127.0.0.1:88/a?b").unwrap(),
            "https://7.apps.lab/a?b"
        );
        assert_eq!(corrected("http://127.0.0.1:888/"), None);
        assert_eq!(corrected("http://localhost:88@other/"), None);
    }

    #[test]
    fn response_loses_the_headers_of_its_connection() {
        let pairs = [
            ("connection", "close, X-Own"),
            ("x-own", "1"),
            ("location", "http://7.apps.lab/lab?a"),
        ];
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.insert(name, HeaderValue::from_static(value));
        }
        for_browser(&mut headers, "https://7.apps.lab", 80, false);
        assert!(!headers.contains_key("x-own"));
        assert_eq!(headers["location"], "https://7.apps.lab/lab?a");
    }
}
