//! Applies a vendor's quirks to responses.

use super::habits::Habits;
use super::message::{Answer, Request};
use hyper::Method;
use serde_json::Value;

/// Returns a redirect if the vendor requires a trailing slash and the path has none. `POST`
/// requests are never redirected.
pub(super) fn redirect(habits: &Habits, request: &Request<'_>) -> Option<Answer> {
    let is_there = request.path.ends_with('/') || request.method == Method::POST;
    (habits.slashes && !is_there).then(|| Answer {
        location: Some(format!("{}{}/", request.prefix, request.path)),
        ..Answer::empty(308)
    })
}

/// Rewrites a response in the vendor's format.
pub(super) fn dress(habits: &Habits, mut answer: Answer) -> Answer {
    if (habits.slashes || (habits.one_message && answer.status >= 400))
        && let Ok(mut body) = serde_json::from_slice::<Value>(&answer.body)
    {
        if habits.slashes {
            add_slashes(&mut body);
        }
        if habits.one_message
            && let Some(messages) = body.pointer_mut("/error/@Message.ExtendedInfo")
            && let Some(first) = messages.get_mut(0)
        {
            *messages = first.take();
        }
        answer.body = body.to_string().into_bytes();
    }
    answer
}

/// Appends a slash to the path of every link.
fn add_slashes(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            for (key, value) in fields {
                match value {
                    Value::String(path) if key == "@odata.id" && !path.ends_with('/') => {
                        path.insert(path.find('#').unwrap_or(path.len()), '/');
                    }
                    other => add_slashes(other),
                }
            }
        }
        Value::Array(items) => items.iter_mut().for_each(add_slashes),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}
