//! The operator dashboard. It has no external dependencies and no build step: these files are
//! served as they are.

use super::error::AdminError;
use axum::extract::Path;
use axum::http::header;
use axum::response::{IntoResponse as _, Response};

/// Builds a table of file name, content type and content.
macro_rules! files {
    ($($name:literal: $kind:literal),+ $(,)?) => {
        [$(($name, $kind, include_str!(concat!("dashboard/", $name)))),+]
    };
}

static FILES: [(&str, &str, &str); 34] = files! {
    "index.html": "text/html; charset=utf-8",
    "style.css": "text/css; charset=utf-8",
    "add.js": "text/javascript; charset=utf-8",
    "api.js": "text/javascript; charset=utf-8",
    "app.js": "text/javascript; charset=utf-8",
    "attention.js": "text/javascript; charset=utf-8",
    "baselines.js": "text/javascript; charset=utf-8",
    "bulk.js": "text/javascript; charset=utf-8",
    "cluster.js": "text/javascript; charset=utf-8",
    "console.js": "text/javascript; charset=utf-8",
    "corrections.js": "text/javascript; charset=utf-8",
    "deploy.js": "text/javascript; charset=utf-8",
    "details.js": "text/javascript; charset=utf-8",
    "draw.js": "text/javascript; charset=utf-8",
    "edit.js": "text/javascript; charset=utf-8",
    "events.js": "text/javascript; charset=utf-8",
    "firmware.js": "text/javascript; charset=utf-8",
    "fleet.js": "text/javascript; charset=utf-8",
    "freshness.js": "text/javascript; charset=utf-8",
    "history.js": "text/javascript; charset=utf-8",
    "lifecycle.js": "text/javascript; charset=utf-8",
    "login.js": "text/javascript; charset=utf-8",
    "machine.js": "text/javascript; charset=utf-8",
    "nodes.js": "text/javascript; charset=utf-8",
    "operations.js": "text/javascript; charset=utf-8",
    "progress.js": "text/javascript; charset=utf-8",
    "question.js": "text/javascript; charset=utf-8",
    "racks.js": "text/javascript; charset=utf-8",
    "recent.js": "text/javascript; charset=utf-8",
    "sensors.js": "text/javascript; charset=utf-8",
    "signin.js": "text/javascript; charset=utf-8",
    "status.js": "text/javascript; charset=utf-8",
    "terminal.js": "text/javascript; charset=utf-8",
    "user.js": "text/javascript; charset=utf-8",
};

/// Content security policy: the browser is allowed to run only the dashboard's files, and their
/// scripts are allowed to connect only to this conductor.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'";

/// `GET /page/{file}`
pub(super) async fn show(Path(name): Path<String>) -> Response {
    file(&name)
}

/// Returns the dashboard file with this name.
pub(crate) fn file(name: &str) -> Response {
    let Some((_, kind, text)) = FILES.iter().find(|(known, ..)| *known == name) else {
        return AdminError::not_found("Unknown path.").into_response();
    };
    let headers = [
        (header::CONTENT_TYPE, *kind),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        // After an upgrade, a cached old dashboard must not call the new conductor.
        (header::CACHE_CONTROL, "no-cache"),
    ];
    (headers, *text).into_response()
}
