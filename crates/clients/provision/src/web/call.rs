//! Sends the HTTP requests that inspection rules make with the action `api-call`.

use super::{Web, WebAddress};
use baton_model::machine::WebCall;
use bytes::Bytes;
use hyper::Method;
use hyper::header::HeaderName;

impl Web {
    /// Sends one GET request, and reads only the response's status. Errors name only the host,
    /// because the path of a webhook URL is often a secret.
    pub(crate) async fn call(&self, call: &WebCall) -> Result<(), String> {
        let address = WebAddress::parse(&call.url).map_err(|reason| format!("url: {reason}"))?;
        let host = address.host();
        let mut web = self.without_proxy();
        for (name, value) in &call.headers {
            let (Ok(name), Ok(value)) = (name.parse::<HeaderName>(), value.parse()) else {
                return Err(format!(
                    "a header for {host} has characters that HTTP does not allow"
                ));
            };
            web.headers.insert(name, value);
        }
        let sent = Box::pin(web.send(Method::GET, &address, Bytes::new()));
        let seconds = call.timeout.as_secs_f32();
        let response = tokio::time::timeout(call.timeout, sent).await;
        let response =
            response.map_err(|_| format!("{host} did not answer within {seconds} s"))??;
        match response.response.status() {
            status if status.is_success() => Ok(()),
            status => Err(format!("{host} answers HTTP {status}")),
        }
    }
}
