//! Reads Redfish resources and follows their links. An absent resource is skipped, because BMCs
//! link to resources that they do not serve, or serve only with a paid licence. A server error
//! fails the read instead: the resource probably exists, so a result that omits it would be wrong.

use super::conversation::Conversation;
use super::decode;
use super::exchange::HttpResponse;
use baton_model::json::Json;
use baton_model::machine::BmcError;
use hyper::{Method, StatusCode, Uri};
use serde_json::Value;

/// Whether the status means that the resource does not exist, or is not accessible with this BMC
/// account.
pub(super) fn is_absent(status: StatusCode) -> bool {
    status.is_client_error() || status == StatusCode::NOT_IMPLEMENTED
}

impl Conversation<'_> {
    /// Reads a resource; `None` if it is absent.
    pub(super) async fn resource(&mut self, path: &Uri) -> Result<Option<Value>, BmcError> {
        Ok(self.versioned(path).await?.map(|(resource, _)| resource))
    }

    /// Reads a resource, and also returns the HTTP response, which has the ETag. Returns `None` if
    /// the resource is absent.
    pub(super) async fn versioned(
        &mut self,
        path: &Uri,
    ) -> Result<Option<(Value, HttpResponse)>, BmcError> {
        let response = self.request(&Method::GET, path, None).await?;
        if is_absent(response.status) {
            return Ok(None);
        }
        if !response.status.is_success() {
            let text = self.error_text(&response);
            return Err(self.garbled(&format!("{}: {text}", path.path())));
        }
        if self.is_null_absent && response.body.trim_ascii() == b"null" {
            return Ok(None);
        }
        match decode::resource(&response.body) {
            Ok(resource) => Ok(Some((resource, response))),
            Err(reason) => Err(self.garbled(&format!("{}: {reason}", path.path()))),
        }
    }

    /// Parses a path that the BMC has returned earlier.
    pub(super) fn parse_path(&self, path: &str) -> Result<Uri, BmcError> {
        decode::link(path).ok_or_else(|| self.unsupported("this is no path"))
    }

    /// Reads a resource as raw JSON; empty if it is absent.
    pub(super) async fn read_resource(&mut self, path: &str) -> Result<Json, BmcError> {
        let path = self.parse_path(path)?;
        let found = self.resource(&path).await?;
        let found = found.as_ref().and_then(Value::as_object);
        Ok(found.map_or(Json::EMPTY, Json::from_map))
    }

    /// Reads a resource that must exist. The error includes the BMC's message.
    pub(super) async fn required(&mut self, path: &Uri) -> Result<Value, BmcError> {
        let response = self.get(path).await?;
        decode::resource(&response.body).map_err(|reason| self.garbled(&reason))
    }

    /// Reads `path`. Any status other than a success is an error.
    pub(super) async fn get(&mut self, path: &Uri) -> Result<HttpResponse, BmcError> {
        let response = self.request(&Method::GET, path, None).await?;
        if !response.status.is_success() {
            return Err(self.unexpected(&response));
        }
        Ok(response)
    }

    /// Reads the resource that the service root links to at `pointer`, if both exist.
    pub(super) async fn linked_from_root(
        &mut self,
        pointer: &str,
    ) -> Result<Option<Value>, BmcError> {
        let root = self.resource(&self.root_path()?).await?;
        self.linked(&root.unwrap_or_default(), pointer).await
    }

    /// Reads the resource that `resource` links to at `pointer`.
    pub(super) async fn linked(
        &mut self,
        resource: &Value,
        pointer: &str,
    ) -> Result<Option<Value>, BmcError> {
        match decode::link_at(resource, pointer) {
            Some(path) => self.resource(&path).await,
            None => Ok(None),
        }
    }

    /// Reads the first `max` members of the collection that `resource` links to at `pointer`.
    pub(super) async fn members_of(
        &mut self,
        resource: &Value,
        pointer: &str,
        max: usize,
    ) -> Result<Vec<Value>, BmcError> {
        self.each_of(resource, pointer, max, |member| Some(member.clone()))
            .await
    }

    /// Like `members_of`, but maps and filters each member with `wanted`.
    pub(super) async fn each_of<T>(
        &mut self,
        resource: &Value,
        pointer: &str,
        max: usize,
        wanted: impl Fn(&Value) -> Option<T>,
    ) -> Result<Vec<T>, BmcError> {
        let paths = self.linked_members(resource, pointer).await?;
        self.each(&paths, max, wanted).await
    }

    /// Reads the first `max` of these paths, and maps and filters each resource with `wanted`.
    /// Absent resources are skipped.
    pub(super) async fn each<T>(
        &mut self,
        paths: &[Uri],
        max: usize,
        wanted: impl Fn(&Value) -> Option<T>,
    ) -> Result<Vec<T>, BmcError> {
        let mut found = Vec::new();
        for path in paths.iter().take(max) {
            let resource = self.resource(path).await?;
            found.extend(resource.as_ref().and_then(&wanted));
        }
        Ok(found)
    }
}

/// Returns the links in the array at `pointer`.
pub(super) fn links(resource: &Value, pointer: &str) -> Vec<Uri> {
    let list = decode::items(resource.pointer(pointer).unwrap_or(&Value::Null));
    list.filter_map(|link| decode::link_at(link, "")).collect()
}
