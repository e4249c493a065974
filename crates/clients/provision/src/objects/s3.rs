//! [`S3`]: a folder in an S3 bucket. Each request uses a presigned URL (AWS Signature Version 4,
//! with the signature in the query parameters).

use super::remedy;
use crate::net::{escape, printable};
use crate::signing::{sha256_hex, sign};
use crate::web::{Web, WebAddress};
use baton_config::sections::S3Section;
use baton_config::tls;
use baton_model::causes::with_causes;
use baton_model::secret::Secret;
use bytes::Bytes;
use data_encoding::HEXLOWER;
use hyper::Method;
use jiff::Timestamp;
use std::time::Duration;

/// Validity of the signed URL for an upload. It equals the clock skew that S3 tolerates, 15
/// minutes.
const UPLOAD_LIFETIME: Duration = Duration::from_secs(900);
/// Maximum size of an error body that is read; typical ones have up to 3 KB.
const REFUSAL_BYTES_MAX: usize = 16 << 10;
/// Maximum length of an error code; those of AWS have up to 50 characters.
const CODE_CHARS_MAX: usize = 64;

pub(crate) struct S3 {
    web: Web,
    folder: WebAddress,
    region: String,
    key_id: String,
    secret: Secret<String>,
}

impl S3 {
    pub(super) fn new(options: &S3Section, folder: &str) -> Result<Self, String> {
        let (Some(url), Some(key_id), Some(secret)) = (
            &options.bucket_url,
            &options.access_key_id,
            &options.secret_access_key,
        ) else {
            return Err("[s3] needs bucket_url, access_key_id and secret_access_key".to_owned());
        };
        let trust = tls::client(options.cafile.as_deref(), false);
        let trust = trust.map_err(|error| format!("[s3]cafile: {}", with_causes(&error)))?;
        let folder: Vec<String> = folder.split('/').map(escape).collect();
        let folder = WebAddress::parse(&format!(
            "{}/{}",
            url.trim_end_matches('/'),
            folder.join("/")
        ));
        Ok(Self {
            web: Web::of_operator(trust.with_no_client_auth()),
            folder: folder.map_err(|reason| format!("[s3]bucket_url: {reason}"))?,
            region: options.region_name.clone(),
            key_id: key_id.clone(),
            secret: secret.clone(),
        })
    }

    pub(super) async fn put(
        &self,
        name: &str,
        content: Bytes,
        now: Timestamp,
    ) -> Result<(), String> {
        let address = self.presign(&Method::PUT, name, now, UPLOAD_LIFETIME)?;
        let response = self
            .web
            .send_with_retries(Method::PUT, &address, content)
            .await?;
        let status = response.response.status();
        if status.is_success() {
            return Ok(());
        }
        // Report only the error code, because the rest of the response could repeat the request's
        // signature.
        let refusal = response.read(REFUSAL_BYTES_MAX).await.unwrap_or_default();
        let refusal = String::from_utf8_lossy(&refusal);
        let code = refusal
            .split("<Code>")
            .nth(1)
            .and_then(|rest| rest.split('<').next());
        let code = printable(code.unwrap_or("no reason given"), CODE_CHARS_MAX);
        Err(format!(
            "{} answers HTTP {status} ({code}); {}",
            self.folder,
            remedy(status, "s3")
        ))
    }

    pub(super) fn presign(
        &self,
        method: &Method,
        name: &str,
        now: Timestamp,
        lifetime: Duration,
    ) -> Result<WebAddress, &'static str> {
        const ALGORITHM: &str = "AWS4-HMAC-SHA256";
        let object = WebAddress::parse(&format!("{}/{}", self.folder, escape(name)))?;
        let time = now.strftime("%Y%m%dT%H%M%SZ");
        let scope = format!("{}/{}/s3/aws4_request", now.strftime("%Y%m%d"), self.region);
        let query = format!(
            "X-Amz-Algorithm={ALGORITHM}&X-Amz-Credential={}&X-Amz-Date={time}&X-Amz-Expires={}&X-Amz-SignedHeaders=host",
            escape(&format!("{}/{scope}", self.key_id)),
            lifetime.as_secs()
        );
        let (host, path) = (object.host(), object.path());
        let request = format!("{method}\n{path}\n{query}\nhost:{host}\n\nhost\nUNSIGNED-PAYLOAD");
        let request = sha256_hex(request);
        let key = format!("AWS4{}", self.secret.expose()).into_bytes();
        let key = scope.split('/').fold(key, |key, part| sign(&key, part));
        let signature = HEXLOWER.encode(&sign(
            &key,
            &format!("{ALGORITHM}\n{time}\n{scope}\n{request}"),
        ));
        WebAddress::parse(&format!("{object}?{query}&X-Amz-Signature={signature}"))
    }
}
