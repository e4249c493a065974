//! The limits of requests to OpenStack services, and the classification of transport errors.

use crate::options::{ComputeOptions, OptionsError};
use baton_http::{NoResponse, Transport};
use baton_model::causes::with_causes;
use baton_model::port::compute::{ComputeError, UnavailableCause};

/// Maximum size of a response. Nova's response to a thousand power events has 150 KB; the service
/// catalog of a large cloud has 100 KB.
const RESPONSE_BYTES_MAX: usize = 4 << 20;

/// Creates the HTTP client for a service and for Keystone.
pub(crate) fn transport(options: &ComputeOptions) -> Result<Transport, OptionsError> {
    let (tls, timeout) = (options.tls()?, options.login.timeout);
    Ok(Transport::new(tls, None, timeout, RESPONSE_BYTES_MAX))
}

/// Returns the cause of a failed exchange, and its text.
pub(crate) fn classify(error: &NoResponse, options: &ComputeOptions) -> (UnavailableCause, String) {
    match error {
        NoResponse::Connect(error) => (UnavailableCause::Unreachable, with_causes(error)),
        NoResponse::Request(error) => (UnavailableCause::Reset, with_causes(error)),
        NoResponse::Body(error) => (
            UnavailableCause::Reset,
            format!("the answer broke off: {error}"),
        ),
        NoResponse::Timeout(_) => {
            let text = format!("no answer within {} s", options.login.timeout.as_secs_f32());
            (UnavailableCause::Timeout, text)
        }
    }
}

pub(crate) fn refused(code: u16, reason: String) -> ComputeError {
    let reason = reason.into();
    ComputeError::Refused { code, reason }
}

pub(crate) fn unavailable(cause: UnavailableCause, reason: String) -> ComputeError {
    ComputeError::Unavailable {
        cause,
        reason: reason.into(),
        retry_after: None,
    }
}
