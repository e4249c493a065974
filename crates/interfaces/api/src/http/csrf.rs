//! Protection against cross-site request forgery.
//!
//! Browsers submit forms without a CORS preflight. So if no login is needed, or the browser logs in
//! automatically, any web page that an operator visits could change something here. But browsers
//! identify the requesting page in two headers. They send `Sec-Fetch-Site` to TLS and local
//! addresses, and `Origin` with each POST (Fetch standard, "Append a request `Origin` header"; W3C
//! Fetch Metadata). Other programs send neither header, and are admitted regardless of their
//! `Content-Type`.
//!
//! Before any modifying request other than a POST that a form could send, browsers send a preflight
//! `OPTIONS`. baton never grants a preflight.

use super::error::ApiError;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, StatusCode, header};
use baton_model::url::Url;

/// Refuses a modifying request from a page of another site. `names` are the host names under which
/// clients reach this listener, each with its port if the URL has one.
pub(crate) fn refuse_foreign_page(request: &Parts, names: &[&str]) -> Result<(), ApiError> {
    if request.method.is_safe() || !is_foreign(request, names) {
        return Ok(());
    }
    Err(ApiError::guard(
        StatusCode::FORBIDDEN,
        "This request comes from a web page of another site.",
    ))
}

fn is_foreign(request: &Parts, names: &[&str]) -> bool {
    let headers = &request.headers;
    if let Some(site) = headers.get("sec-fetch-site") {
        // `none` means that the user initiated the request, for example by typing the address.
        return !matches!(site.as_bytes(), b"same-origin" | b"none");
    }
    let Some(origin) = headers.get(header::ORIGIN) else {
        return false;
    };
    // A request that needs a preflight cannot come from another site, because baton grants no
    // preflight. Do not compare host names for such a request: a proxy may have rewritten `Host`.
    if request.method != Method::POST || is_json(headers) {
        return false;
    }
    // A page that hides its origin sends `null`.
    let origin = origin.to_str().unwrap_or("null");
    !names.iter().any(|name| is_same_origin(origin, name))
}

/// Returns the host name that the client used for the listener; empty if it sent none.
pub(crate) fn name_of(request: &Parts) -> &str {
    let host = request.headers.get(header::HOST);
    let named = request.uri.authority().map(|authority| authority.as_str());
    let host = host.and_then(|host| host.to_str().ok());
    named.or(host).unwrap_or_default()
}

/// Whether `origin` refers to the host `name`. Browsers omit the default port and use lower case.
fn is_same_origin(origin: &str, name: &str) -> bool {
    let origin = Url::split(origin);
    let port = match origin.scheme() {
        Some("http") => ":80",
        Some("https") => ":443",
        _ => return false,
    };
    let bare = |text: &str| {
        let text = text.to_ascii_lowercase();
        text.strip_suffix(port).map(str::to_owned).unwrap_or(text)
    };
    let is_origin = origin.login.is_none() && origin.path.is_empty() && origin.query.is_none();
    is_origin && !origin.host.is_empty() && bare(origin.host) == bare(name)
}

/// Whether the body is declared as JSON. An HTML form cannot send that content type.
fn is_json(headers: &HeaderMap) -> bool {
    let declared = headers.get(header::CONTENT_TYPE);
    let declared = declared.and_then(|value| value.to_str().ok());
    let kind = declared.and_then(|value| value.split(';').next());
    kind.is_some_and(|kind| kind.trim().eq_ignore_ascii_case("application/json"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::Request;

    #[test]
    fn browsers_say_for_whom_they_ask() {
        const HERE: &str = "http://127.0.0.1:6385";
        for (method, headers, foreign) in [
            ("POST", &[][..], false),
            ("POST", &[("content-type", "text/plain")], false),
            ("POST", &[("sec-fetch-site", "cross-site")], true),
            ("PUT", &[("sec-fetch-site", "same-site")], true),
            ("POST", &[("sec-fetch-site", "something-new")], true),
            ("GET", &[("sec-fetch-site", "cross-site")], false),
            // Behind a proxy that changes `Host`.
            (
                "POST",
                &[
                    ("sec-fetch-site", "same-origin"),
                    ("origin", "https://bm.example"),
                ],
                false,
            ),
            ("POST", &[("origin", HERE)], false),
            ("POST", &[("origin", "http://evil.example")], true),
            ("POST", &[("origin", "http://127.0.0.1:8080")], true),
            ("POST", &[("origin", "null")], true),
            ("POST", &[("origin", "")], true),
            ("GET", &[("origin", "http://evil.example")], false),
            // Another site cannot send a PUT, because its preflight would fail. So this request
            // comes from baton's own page behind a proxy.
            ("PUT", &[("origin", "http://bm.example")], false),
            (
                "POST",
                &[
                    ("origin", "http://bm.example"),
                    ("content-type", "application/json; charset=utf-8"),
                ],
                false,
            ),
            (
                "POST",
                &[
                    ("origin", "http://evil.example"),
                    ("content-type", "text/plain; application/json"),
                ],
                true,
            ),
        ] {
            let mut request = Request::builder().method(method).uri("/v1/nodes");
            for (name, value) in headers {
                request = request.header(*name, *value);
            }
            let request = request.header("host", "127.0.0.1:6385").body(());
            let (parts, ()) = request.expect("valid").into_parts();
            let refused = refuse_foreign_page(&parts, &[name_of(&parts)]).is_err();
            assert_eq!(refused, foreign, "{method} {headers:?}");
        }
    }

    #[test]
    fn an_origin_leaves_the_usual_port_away() {
        for (origin, name, same) in [
            ("https://bm.example", "BM.example:443", true),
            ("https://bm.example", "bm.example", true),
            ("http://bm.example", "bm.example:80", true),
            ("https://bm.example", "bm.example:80", false),
            ("http://bm.example:8080", "bm.example", false),
            ("http://[::1]:6385", "[::1]:6385", true),
            ("http://bm.example/page", "bm.example", false),
            ("http://me@bm.example", "bm.example", false),
            ("http://", "", false),
            ("null", "null", false),
            ("file://", "", false),
        ] {
            assert_eq!(is_same_origin(origin, name), same, "{origin} {name}");
        }
    }
}
