//! Reads several members of a long collection at a time. A BMC that takes a second for a request
//! would otherwise need minutes for its tasks, before each power command.

use super::conversation::Conversation;
use super::decode;
use super::exchange::HttpResponse;
use super::pool::{Link, RepeatSafety};
use baton_model::machine::BmcError;
use futures_util::future::join_all;
use hyper::{Method, Uri};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;

/// Number of further connections to one BMC: about what a browser opens for the BMC's own pages.
const CONNECTIONS: usize = 8;

/// Enough for a BMC that serves these requests in turn, at a second each. A BMC that serves only
/// one connection never responds on the others.
const BATCH_TIMEOUT: Duration = Duration::from_secs(10);

/// The state for one collection. Dropping it closes the further connections.
#[derive(Default)]
pub(super) struct ReadAhead {
    /// The paths that the caller will ask for, the next one last.
    upcoming: Vec<Uri>,
    ready: Vec<(Uri, (Value, HttpResponse))>,
    links: Vec<Link>,
}

impl ReadAhead {
    /// Takes the paths in the reverse order of their use.
    pub(super) fn of(upcoming: Vec<Uri>) -> Self {
        Self {
            upcoming,
            ..Self::default()
        }
    }
}

impl Conversation<'_> {
    /// Like [`Self::versioned`]. After any failure, the remaining paths are read one by one, with
    /// the usual logins, retries and errors.
    pub(super) async fn read_with(
        &mut self,
        ahead: &mut ReadAhead,
        path: &Uri,
    ) -> Result<Option<(Value, HttpResponse)>, BmcError> {
        if ahead.upcoming.last() == Some(path) {
            Box::pin(self.read_batch(ahead)).await?;
        }
        match ahead.ready.pop_if(|(read, _)| read == path) {
            Some((_, resource)) => Ok(Some(resource)),
            None => self.versioned(path).await,
        }
    }

    async fn read_batch(&mut self, ahead: &mut ReadAhead) -> Result<(), BmcError> {
        let credentials = &self.credentials().await?;
        ahead.links.resize_with(CONNECTIONS, || {
            let mut link = Link::new(self.link.target.clone(), Arc::default());
            link.any_encoding = self.link.any_encoding;
            link
        });
        let first = ahead.upcoming.len().saturating_sub(CONNECTIONS);
        let (batch, scope, shared) = (ahead.upcoming.split_off(first), self.scope, self.shared);
        let mut reads = Vec::new();
        for (path, link) in batch.into_iter().zip(&mut ahead.links) {
            reads.push(async move {
                let mut other = scope.conversation(shared, link);
                let safety = RepeatSafety::Harmless;
                let read = other.fetch(&Method::GET, &path, credentials, &None, safety);
                let response = tokio::time::timeout(BATCH_TIMEOUT, read).await.ok()?.ok();
                let response = response.filter(|one| one.status.is_success())?;
                Some((path, (decode::resource(&response.body).ok()?, response)))
            });
        }
        let results = join_all(reads).await;
        if results.iter().any(Option::is_none) {
            *ahead = ReadAhead::default();
        }
        ahead.ready = results.into_iter().flatten().collect();
        Ok(())
    }
}
