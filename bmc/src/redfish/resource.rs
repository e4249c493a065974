//! Walking from resource to resource. What is not there is skipped: BMCs name resources that they do not serve, or serve to
//! those only who have paid for them. A resource that the BMC fails to serve is no such thing: what is made of a machine without it
//! would be wrong.

use super::answer;
use super::conversation::Conversation;
use super::exchange::HttpAnswer;
use baton_model::json::Json;
use baton_model::machine::BmcError;
use hyper::{Method, StatusCode, Uri};
use serde_json::Value;

/// Whether an answer says that the resource is not there, at least not for this user.
fn is_absent(status: StatusCode) -> bool {
    status.is_client_error() || status == StatusCode::NOT_IMPLEMENTED
}

impl Conversation<'_> {
    /// A resource, if it is there.
    pub(super) async fn resource(&mut self, path: &Uri) -> Result<Option<Value>, BmcError> {
        Ok(self.versioned(path).await?.map(|(resource, _)| resource))
    }

    /// A resource with the answer that it came in, if it is there.
    pub(super) async fn versioned(
        &mut self,
        path: &Uri,
    ) -> Result<Option<(Value, HttpAnswer)>, BmcError> {
        let answer = self.request(&Method::GET, path, None).await?;
        if is_absent(answer.status) {
            return Ok(None);
        }
        if !answer.status.is_success() {
            let words = self.words(&answer);
            return Err(self.garbled(&format!("{}: {words}", path.path())));
        }
        match answer::resource(&answer.body) {
            Ok(resource) => Ok(Some((resource, answer))),
            Err(reason) => Err(self.garbled(&format!("{}: {reason}", path.path()))),
        }
    }

    /// A path that the BMC has named before.
    pub(super) fn named(&self, path: &str) -> Result<Uri, BmcError> {
        answer::link(path).ok_or_else(|| self.unsupported("this is no path"))
    }

    /// A resource for whoever wants to know all that the BMC says; empty if it is not there.
    pub(super) async fn read_resource(&mut self, path: &str) -> Result<Json, BmcError> {
        let path = self.named(path)?;
        let found = self.resource(&path).await?;
        let found = found.as_ref().and_then(Value::as_object);
        Ok(found.map_or(Json::EMPTY, Json::from_map))
    }

    /// A resource without which nothing can be done. The error has the BMC's words.
    pub(super) async fn required(&mut self, path: &Uri) -> Result<Value, BmcError> {
        let answer = self.request(&Method::GET, path, None).await?;
        if !answer.status.is_success() {
            return Err(self.unexpected(&answer));
        }
        answer::resource(&answer.body).map_err(|reason| self.garbled(&reason))
    }

    /// The resource that another one links to.
    pub(super) async fn linked(
        &mut self,
        resource: &Value,
        pointer: &str,
    ) -> Result<Option<Value>, BmcError> {
        match answer::link_at(resource, pointer) {
            Some(path) => self.resource(&path).await,
            None => Ok(None),
        }
    }

    /// The first members of a collection that another resource links to.
    pub(super) async fn members_of(
        &mut self,
        resource: &Value,
        pointer: &str,
        max: usize,
    ) -> Result<Vec<Value>, BmcError> {
        self.each_of(resource, pointer, max, |member| Some(member.clone()))
            .await
    }

    /// What is wanted of each of them.
    pub(super) async fn each_of<T>(
        &mut self,
        resource: &Value,
        pointer: &str,
        max: usize,
        wanted: impl Fn(&Value) -> Option<T>,
    ) -> Result<Vec<T>, BmcError> {
        let Some(collection) = self.linked(resource, pointer).await? else {
            return Ok(Vec::new());
        };
        self.each(&answer::members(&collection), max, wanted).await
    }

    /// What is wanted of each of the resources at these paths, as far as they are there.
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

/// The links in a list of links.
pub(super) fn links(resource: &Value, pointer: &str) -> Vec<Uri> {
    let list = resource.pointer(pointer).and_then(Value::as_array);
    list.into_iter()
        .flatten()
        .filter_map(|link| link.get("@odata.id")?.as_str().and_then(answer::link))
        .collect()
}
