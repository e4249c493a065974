//! Reads several members of a long collection at a time. A BMC that takes a second for a request
//! would otherwise need minutes for its tasks, before each power command.

use super::conversation::Conversation;
use super::decode;
use super::exchange::HttpResponse;
use super::pool::{Link, RepeatSafety};
use baton_model::machine::BmcError;
use futures_util::future::{Either, join_all, select};
use hyper::{Method, Uri};
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Number of further connections to one BMC: about what a browser opens for the BMC's own pages.
const CONNECTIONS: usize = 8;

/// Enough for a BMC that serves these requests in turn, at a second each. A BMC that serves only
/// one connection never responds on the others.
const BATCH_TIMEOUT: Duration = Duration::from_secs(10);

/// What a further connection may add to a request, before it saves no time.
const HANDSHAKE: Duration = Duration::from_millis(250);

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

impl<'t> Conversation<'t> {
    /// Like [`Self::versioned`]. After any failure, the remaining paths are read one by one, with
    /// the usual logins, retries and errors.
    pub(super) async fn read_with(
        &mut self,
        ahead: &mut ReadAhead,
        path: &Uri,
    ) -> Result<Option<(Value, HttpResponse)>, BmcError> {
        if ahead.upcoming.last() == Some(path) {
            Box::pin(Box::pin(self.batch(ahead)).await?).await;
        }
        match ahead.ready.pop_if(|(read, _)| read == path) {
            Some((_, resource)) => Ok(Some(resource)),
            None => self.versioned(path).await,
        }
    }

    /// Reads `path`, and meanwhile the first paths of `ahead`. These are given up once they have
    /// taken about twice as long, so that a BMC with one connection costs little.
    pub(super) async fn read_beside(
        &mut self,
        ahead: &mut ReadAhead,
        path: &Uri,
    ) -> Result<Option<Value>, BmcError> {
        let (batch, start) = (self.batch(ahead).await?, Instant::now());
        match select(Box::pin(batch), Box::pin(self.resource(path))).await {
            Either::Left(((), read)) => read.await,
            Either::Right((resource, batch)) => {
                timeout(start.elapsed() + HANDSHAKE, batch).await.ok();
                resource
            }
        }
    }

    /// Returns the future that reads the next paths of `ahead` on the further connections.
    async fn batch<'a>(
        &mut self,
        ahead: &'a mut ReadAhead,
    ) -> Result<impl Future<Output = ()> + use<'a, 't>, BmcError> {
        let credentials = self.credentials().await?;
        ahead.links.resize_with(CONNECTIONS, || {
            let mut link = Link::new(self.link.target.clone(), Arc::default());
            link.any_encoding = self.link.any_encoding;
            link
        });
        let first = ahead.upcoming.len().saturating_sub(CONNECTIONS);
        let (batch, scope, shared) = (ahead.upcoming.split_off(first), self.scope, self.shared);
        Ok(async move {
            // If this future is dropped, the connections close.
            let (mut links, credentials) = (std::mem::take(&mut ahead.links), &credentials);
            let mut reads = Vec::new();
            for (path, link) in batch.into_iter().zip(&mut links) {
                reads.push(async move {
                    let mut other = scope.conversation(shared, link);
                    let safety = RepeatSafety::Harmless;
                    let read = other.fetch(&Method::GET, &path, credentials, &None, safety);
                    let response = timeout(BATCH_TIMEOUT, read).await.ok()?.ok();
                    let response = response.filter(|one| one.status.is_success())?;
                    Some((path, (decode::resource(&response.body).ok()?, response)))
                });
            }
            let results = join_all(reads).await;
            if results.iter().all(Option::is_some) {
                ahead.links = links;
            } else {
                ahead.upcoming.clear();
            }
            ahead.ready = results.into_iter().flatten().collect();
        })
    }
}
