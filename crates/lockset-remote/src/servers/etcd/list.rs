//! Lists the held locks, by reading their keys in order.
//!
//! To answer a read with a limit, etcd still walks its index over the whole range, to count the
//! keys. If each page asked for all remaining keys, a listing would take quadratic time. So a page
//! asks only for the keys that begin as those of the previous page did: see [`Span`].

use super::connection::Link;
use super::keys::Keys;
use super::messages::{KeyValue, Range, after};
use super::requests::Inner;
use super::status::{Sessions, status};
use crate::store::{Cursor, Listed, Page, StoreError};

pub(super) async fn list(
    store: &Inner,
    prefix: &str,
    cursor: Option<&Cursor>,
) -> Result<Page, StoreError> {
    let keys = store.keys();
    let first = Span::of(keys.locks(prefix).into_bytes());
    let span = cursor.and_then(Cursor::get).unwrap_or(&first);
    let page = store.cluster.run(|link| Box::pin(async move { page(&link, keys, span).await }));
    Ok(page.await?.value)
}

async fn page(link: &Link, keys: Keys<'_>, span: &Span) -> Result<Page, StoreError> {
    let root = keys.locks("").len();
    let range = Range::between(&span.from, span.end()).limit(Page::SIZE);
    let answer = link.client.large_range(range).await?;
    let mut kvs = answer.kvs;
    let next = match (kvs.first(), kvs.last()) {
        (Some(first), Some(last)) if answer.more => {
            let last = queue_of(&last.key, root).to_vec();
            let next = span.after_full_page(queue_of(&first.key, root), &last);
            // The limit may have cut the last queue.
            kvs.retain(|kv| queue_of(&kv.key, root) != last);
            let rest = Range::between(&last, &next.from);
            kvs.extend(link.client.large_range(rest).await?.kvs);
            Some(next)
        }
        _ => span.after_last_page(kvs.len()),
    };
    let sessions = Sessions::of(link, &kvs).await?;
    let is_same_queue =
        |one: &KeyValue, other: &KeyValue| queue_of(&one.key, root) == queue_of(&other.key, root);
    let locks = kvs.chunk_by_mut(is_same_queue).filter_map(|kvs| {
        let name = keys.lock_of(queue_of(&kvs[0].key, root))?;
        let status = status(&keys.queue(&name), kvs, &sessions);
        Some(Listed::new(name, status))
    });
    Ok(Page::new(locks.collect(), next.map(Cursor::new)))
}

/// Returns a key up to and including the slash that ends the lock's name. The name begins at the
/// index `root`. Another program's key may lack that slash, and is then returned whole.
fn queue_of(key: &[u8], root: usize) -> &[u8] {
    let slash = key[root..].iter().position(|&byte| byte == b'/');
    slash.map_or(key, |slash| &key[..=root + slash])
}

/// The range of keys for the next page: those from `from` on that begin with `stem`.
///
/// After a full page, the stem is what the keys of that page have in common. When no key with that
/// stem is left, the stem gets shorter. A wide range is thus read only to find its next crowded
/// part. A stem never reaches beyond a lock's name, so no range ends within a queue.
#[derive(Clone, Debug)]
struct Span {
    from: Vec<u8>,
    stem: Vec<u8>,
    /// The length of the stem that all listed keys have.
    shortest: usize,
    /// By how many bytes the stem gets shorter next. This doubles with each empty range, so that a
    /// long name does not cost a read for each of its bytes.
    step: usize,
}

impl Span {
    fn of(stem: Vec<u8>) -> Self {
        Self { from: stem.clone(), shortest: stem.len(), stem, step: 1 }
    }

    fn end(&self) -> Vec<u8> {
        after(&self.stem)
    }

    /// Returns the span after a page that the limit has ended. The arguments are the page's first
    /// and last [queue](queue_of).
    fn after_full_page(&self, first: &[u8], last: &[u8]) -> Self {
        let (name, from) = match last.strip_suffix(b"/") {
            Some(name) => (name, after(last)),
            None => (last, [last, b"\0"].concat()),
        };
        let common = first.iter().zip(name).take_while(|(one, other)| one == other).count();
        Self { from, stem: name[..common].to_vec(), shortest: self.shortest, step: 1 }
    }

    /// Returns the span after a page that had the last `count` keys of this span.
    fn after_last_page(&self, count: usize) -> Option<Self> {
        let from = self.end();
        let mut stem = self.stem.clone();
        let mut step = if count == 0 { self.step } else { 1 };
        while after(&stem) == from {
            if stem.len() == self.shortest {
                return None;
            }
            stem.truncate(stem.len().saturating_sub(step).max(self.shortest));
            step *= 2;
        }
        Some(Self { from, stem, shortest: self.shortest, step })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lists sorted keys as [`page`] does. Returns the number of pages, and the number of keys that
    /// etcd would visit in its index.
    fn walk(keys: &[Vec<u8>]) -> (usize, usize) {
        let at = |key: &[u8]| keys.partition_point(|other| **other < *key);
        let mut next = Some(Span::of(b"lock/".to_vec()));
        let mut listed = 0;
        let mut pages = 0;
        let mut visits = 0;
        while let Some(span) = next {
            assert_eq!(at(&span.from), listed, "a key is skipped or repeated");
            let range = &keys[listed..at(&span.end())];
            pages += 1;
            visits += range.len();
            if range.len() > Page::SIZE {
                let [first, last] = [0, Page::SIZE - 1].map(|at| queue_of(&range[at], 5));
                let span = span.after_full_page(first, last);
                listed = at(&span.from);
                assert!(range.contains(&keys[listed - 1]));
                next = Some(span);
            } else {
                listed += range.len();
                next = span.after_last_page(range.len());
            }
        }
        assert_eq!(listed, keys.len());
        (pages, visits)
    }

    #[test]
    fn index_is_not_walked_for_each_page() {
        let long = "x".repeat(500);
        let kinds: [&dyn Fn(u32) -> Vec<u8>; 4] = [
            &|n| format!("lock/order%2F{n}/id").into(),
            &|n| format!("lock/{:08x}/id", n.wrapping_mul(0x9e37_79b9)).into(),
            &|n| format!("lock/{}{long}{n}/id", n % 3).into(),
            &|n| [b"lock/\xff", &n.to_be_bytes()[..]].concat(),
        ];
        // The last kind is the worst: its keys differ in few bytes, each of which has 256 values.
        for (kind, most) in kinds.into_iter().zip([20, 20, 20, 60]) {
            let mut keys: Vec<_> = (0..100_000).map(kind).collect();
            keys.sort_unstable();
            let (pages, visits) = walk(&keys);
            println!("{pages} pages, {} visits for each key", visits / keys.len());
            // Reads to the end of all keys would take 200 pages, and 100 visits for each key.
            assert!(pages <= 500, "{pages} pages");
            assert!(visits <= most * keys.len(), "{visits} visits");
        }
    }
}
