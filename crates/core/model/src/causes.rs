//! Formats an error with its chain of causes.

use std::error::Error;

/// Returns an error and its causes on one line. The outermost message is often not enough: hyper's,
/// for example, is the same for many causes.
#[must_use]
pub fn with_causes(error: &(dyn Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        let message = cause.to_string();
        // An error's message often includes that of its cause; do not add it twice.
        if !text.contains(&message) {
            text.push_str(": ");
            text.push_str(&message);
        }
        source = cause.source();
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fmt;

    #[derive(Debug)]
    struct Layer(&'static str, Option<Box<Layer>>);

    impl fmt::Display for Layer {
        fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str(self.0)
        }
    }

    impl Error for Layer {
        fn source(&self) -> Option<&(dyn Error + 'static)> {
            self.1.as_deref().map(|cause| cause as _)
        }
    }

    #[test]
    fn each_cause_is_told_once() {
        let cause = Layer("connection refused", None);
        let wrapper = Layer("connection refused", Some(Box::new(cause)));
        let error = Layer("could not ask", Some(Box::new(wrapper)));
        assert_eq!(with_causes(&error), "could not ask: connection refused");
    }
}
