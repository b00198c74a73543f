//! Lists the held locks of a quorum.
//!
//! A held lock has a vote on at least one node of any majority. So the listing collects names from
//! one node after the other, until it has those of a majority. It then treats each name as
//! `inspect` does. A call either fetches a page of names, or inspects some of them, so that it ends
//! soon even if a node hangs.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use lockset_api::Name;
use tokio::task::JoinSet;

use super::READ_TIME_LIMIT;
use super::quorum::Quorum;
use super::status::Answers;
use crate::clock::{limited, now};
use crate::mutex::Mutex;
use crate::store::{Cursor, Listed, Page, StoreError};

/// How many locks are inspected at once.
const BATCH: usize = 100;

pub(super) async fn page(
    quorum: &Quorum,
    prefix: &str,
    cursor: Option<&Cursor>,
) -> Result<Page, StoreError> {
    let mut position = cursor.and_then(Cursor::get::<Position>).cloned().unwrap_or_default();
    let mut locks = Vec::new();
    if position.names.is_empty() {
        position.fetch_names(quorum, prefix).await;
    } else {
        locks = position.inspect_names(quorum).await?;
    }
    let finals = position.failures.iter().filter(|(_, error)| error.is_final()).count();
    let unasked = quorum.nodes.len() - position.node;
    let has_nothing = locks.is_empty() && position.names.is_empty();
    let is_cause_unclear = has_nothing && quorum.may_become_majority(finals, unasked);
    if position.failures.len() >= quorum.majority() && !is_cause_unclear {
        let failures = position.failures.iter();
        return Err(
            quorum.fault(failures.map(|(node, error)| (*node, error.for_another())).collect())
        );
    }
    let is_done = position.names.is_empty() && position.complete >= quorum.majority();
    Ok(Page::new(locks, (!is_done).then(|| Cursor::new(position))))
}

#[derive(Clone, Default)]
struct Position {
    /// The node whose names come next, and where they continue.
    node: usize,
    cursor: Option<Cursor>,
    /// How many nodes have given all their names.
    complete: usize,
    /// How many pages of names have been fetched.
    pages: u64,
    /// The names that have not been inspected yet.
    names: Vec<Name>,
    /// The nodes that have failed. They are not asked again, because each try may take seconds.
    failures: Vec<(usize, Arc<StoreError>)>,
    seen: Arc<Seen>,
}

impl Position {
    async fn fetch_names(&mut self, quorum: &Quorum, prefix: &str) {
        if !self.has_failed(self.node) {
            let page = quorum.nodes[self.node].store.list(prefix, self.cursor.as_ref());
            match limited(now() + READ_TIME_LIMIT, page).await {
                Ok(page) => return self.add(page),
                Err(error) => self.fail(self.node, error),
            }
        }
        self.node += 1;
        self.cursor = None;
    }

    fn add(&mut self, page: Page) {
        self.pages += 1;
        let names = page.locks.into_iter().map(|lock| lock.name);
        self.names = names.filter(|name| self.seen.is_new(name, self.pages)).collect();
        self.cursor = page.next;
        if self.cursor.is_none() {
            self.node += 1;
            self.complete += 1;
        }
    }

    async fn inspect_names(&mut self, quorum: &Quorum) -> Result<Vec<Listed>, StoreError> {
        let names: Vec<_> = self.names.drain(..self.names.len().min(BATCH)).collect();
        let until = now() + READ_TIME_LIMIT;
        let mut asking = JoinSet::new();
        for node in (0..quorum.nodes.len()).filter(|&node| !self.has_failed(node)) {
            for (index, name) in names.iter().cloned().enumerate() {
                let store = Arc::clone(&quorum.nodes[node].store);
                asking.spawn(
                    async move { (node, index, limited(until, store.inspect(&name)).await) },
                );
            }
        }
        let mut answers = vec![Answers::default(); names.len()];
        while let Some(answer) = asking.join_next().await {
            match answer.map_err(StoreError::interrupted)? {
                (_, index, Ok(status)) => answers[index].add(status),
                (node, _, Err(error)) => self.fail(node, error),
            }
        }
        let listed = |(name, answers)| Listed::new(name, Answers::merge(answers, quorum));
        Ok(names.into_iter().zip(answers).map(listed).collect())
    }

    fn has_failed(&self, node: usize) -> bool {
        self.failures.iter().any(|(failed, _)| *failed == node)
    }

    fn fail(&mut self, node: usize, error: StoreError) {
        if !self.has_failed(node) {
            self.failures.push((node, Arc::new(error)));
        }
    }
}

/// The names that a listing has come across, as hashes. Among a million names, two have the same
/// hash in one of 37 million listings.
#[derive(Default)]
struct Seen {
    hasher: RandomState,
    /// For each hash, the number of the page that had it first.
    pages: Mutex<HashMap<u64, u64>>,
}

impl Seen {
    /// Whether no earlier page had this name. A page that is fetched again gets the same answer.
    fn is_new(&self, name: &Name, page: u64) -> bool {
        *self.pages.lock().entry(self.hasher.hash_one(name)).or_insert(page) >= page
    }
}
