//! `baton api`: sends any request to the Bare Metal API or the admin API.

use super::args::AdminArgs;
use super::lifecycle::field_and_value;
use super::{BMC_LIMIT, ClientError, enroll};
use hyper::Method;
use serde_json::Value;
use std::path::PathBuf;

/// The arguments of `baton api`.
#[derive(Debug, clap::Args)]
pub struct ApiArgs {
    #[command(flatten)]
    admin: AdminArgs,
    /// The path, such as `/v1/nodes/r1-07` or `/admin/v1/locks`. A path without the first slash,
    /// such as `nodes`, is below `/v1`.
    path: String,
    /// The method. Default: `GET`, or `POST` if the request has a body.
    #[arg(long, short = 'X', ignore_case = true, value_parser = ["GET", "POST", "PUT", "PATCH", "DELETE"])]
    method: Option<String>,
    /// Add a field to the JSON body. Can be repeated. For a JSON value, write `FIELD:=VALUE`.
    #[arg(long, short, value_name = "FIELD=VALUE", value_parser = field_and_value)]
    field: Vec<(String, Value)>,
    /// File with the JSON body, or `-` for standard input.
    #[arg(long, value_name = "FILE", conflicts_with = "field")]
    input: Option<PathBuf>,
}

impl ApiArgs {
    fn body(&self) -> Result<Value, ClientError> {
        let Some(file) = &self.input else {
            return Ok((!self.field.is_empty())
                .then(|| Value::from_iter(self.field.clone()))
                .into());
        };
        let bytes = enroll::read(if file == "-" {
            "/dev/stdin".as_ref()
        } else {
            file
        })?;
        let name = file.display();
        let text = baton_model::text::decode(&bytes)
            .map_err(ClientError::because(format!("could not read {name}")))?;
        serde_json::from_str(&text).map_err(ClientError::because(format!("{name} is not JSON")))
    }

    /// Prints the response. The lines of a stream are printed as they arrive.
    pub(super) async fn run(self, print: &dyn Fn(&str)) -> Result<(), ClientError> {
        let (operator, body) = (self.admin.operator()?, self.body()?);
        let method = self
            .method
            .and_then(|name| name.to_uppercase().parse().ok());
        let method = method.unwrap_or(if body.is_null() {
            Method::GET
        } else {
            Method::POST
        });
        let root = match self.path.split('/').next() {
            Some("") if !self.path.is_empty() => "",
            Some("v1" | "admin") => "/",
            _ => "/v1/",
        };
        let path = format!("{root}{}", self.path);
        let response = operator
            .client
            .stream(BMC_LIMIT, method, &path, &body, |lines| {
                print(str::from_utf8(lines)?);
                Ok(())
            });
        let (status, rest) = response.await?;
        match operator.checked(status, rest)? {
            Value::Null => {}
            document => print(&format!("{document:#}")),
        }
        Ok(())
    }
}
