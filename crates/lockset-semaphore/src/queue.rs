//! The queue of waiters, and the choice of the next waiter to serve. The semaphore keeps the queue
//! behind a lock. The free permits are counted elsewhere, in the semaphore's atomic word, which
//! other threads may change while the queue is locked.

use core::marker::{PhantomData, PhantomPinned};
use core::pin::Pin;
use core::ptr::NonNull;
use core::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use core::task::Waker;
use core::{iter, mem, slice};

use crate::Policy;
use crate::limit::{GRACE, WAITERS, has, is_closed, units, with_flags};
use crate::policy::Rules;
use crate::sizes::Sizes;
use crate::sync::recording::Record;
use crate::sync::{self, Atomic, Cell, Grace, Thread, Word};

/// The waiters of a semaphore.
///
/// Invariants, true whenever the queue's lock is free and no thread is about to call
/// [`serve`](Queue::serve):
/// 1. [`WAITERS`] is set in the word if there are waiters and none of them is *called*, and it is
///    not set without waiters. A called waiter has been woken without a grant, and will serve the
///    queue. So a thread that adds permits while the flag is set must serve the queue afterwards. If
///    the flag is not set, the thread need not serve the queue: either there are no waiters, or one
///    of them is awake and will check the word.
/// 2. If the flag is set, no waiter can get its permits: too few are free, or the policy does not
///    let it pass the waiters ahead of it.
/// 3. If the semaphore is closed, the queue is empty. No waiter requests more than
///    [`Context::most`].
/// 4. `sizes` is told of each node that joins or leaves the list, so it returns only nodes of the
///    list.
/// 5. [`GRACE`] is set only while the first waiter is called and all waiters are threads. A waiter
///    has at most one grace period, which begins when it becomes the first.
///
/// The flag and the permits are in one word, so all threads see their changes in the same order.
/// That proves that no wake-up is lost. If permits were added before the flag was set, the exchange
/// that set the flag saw those permits. If permits were added afterwards, the thread that added
/// them saw the flag.
#[derive(Debug)]
pub(crate) struct Queue {
    list: List,
    /// How many of the waiters are threads, if the policy has grace periods.
    threads: u32,
    /// Whether a waiter has the fate [`Fate::Called`]. At most one has.
    has_called: bool,
    /// Whether the first waiter has a grace period that has not ended early.
    has_grace: bool,
    sizes: Sizes<NonNull<Node>>,
}

// SAFETY: the nodes are `Sync`, and only the thread that has locked the queue accesses their
// entries.
unsafe impl Send for Queue {}

impl Queue {
    pub(crate) const fn new() -> Self {
        Self {
            list: List::new(),
            threads: 0,
            has_called: false,
            has_grace: false,
            sizes: Sizes::new(),
        }
    }

    pub(crate) const fn len(&self) -> usize {
        self.list.len()
    }

    pub(crate) const fn has_called(&self) -> bool {
        self.has_called
    }

    /// Returns how many permits all waiters want together, or `usize::MAX` if that is not known.
    pub(crate) fn wanted(&self) -> usize {
        self.sizes.total(self.list.len())
    }

    /// Takes the permits if the policy allows that now. Otherwise adds `node` to the queue, and
    /// moves the waiter's thread or task from `wake` into the node.
    ///
    /// # Safety
    ///
    /// If this returns [`Joined::Queued`], the caller must keep the promises of [`List::push`].
    #[inline]
    pub(crate) unsafe fn join<P: Policy>(
        &mut self,
        context: &Context<'_, P>,
        node: Pin<&Node>,
        wake: &mut Option<Wake>,
    ) -> Joined {
        let word = context.word;
        let rules = P::RULES;
        if node.wants > context.most {
            return Joined::TooMany;
        }
        let place = if self.list.is_empty() { Place::First } else { Place::Behind };
        let is_thread = matches!(wake, Some(Wake::Thread(_)));
        // A task ends the grace period, because an overtaking thread would pass the task, too.
        let stays_open = self.has_called && (rules.is_open || is_thread);
        // Relaxed: the load sees the flags as the last owner of the queue's lock left them, and the
        // exchanges below detect newer permits.
        let mut seen = word.load(Relaxed);
        let joined = loop {
            if is_closed(seen) {
                return Joined::Closed;
            }
            // A release serves a few waiters at a time. What none of them needs is free meanwhile.
            let is_spare = has(seen, node.wants.saturating_add(self.wanted()));
            let change = if is_spare || has(seen, node.wants) && self.lets_pass(rules, seen) {
                Some((seen - units(node.wants), Joined::Granted))
            } else if seen & WAITERS == 0 && !stays_open {
                Some((with_flags(seen, WAITERS), Joined::Queued(place)))
            } else {
                None
            };
            let Some((next, outcome)) = change else { break Joined::Queued(place) };
            // Acquire: if the exchange takes permits, it sees what happened before their release.
            match word.compare_exchange_weak(seen, next, Acquire, Relaxed) {
                Ok(_) => break outcome,
                Err(newer) => seen = newer,
            }
        };
        if joined == Joined::Granted {
            self.count_pass();
        } else {
            // SAFETY: the caller's promise.
            unsafe { self.list.push(node) };
            self.sizes.add(NonNull::from(node.get_ref()), node.wants);
            let node = NonNull::from(node.get_ref());
            // SAFETY: the node is in the list now.
            unsafe { self.list.entry(node, |entry| entry.wake = wake.take()) };
            if rules.has_grace {
                self.threads += u32::from(is_thread);
                self.has_grace &= is_thread;
                if place == Place::First {
                    self.begin_grace(context.grace);
                }
            }
        }
        joined
    }

    /// Begins the grace period of a waiter that has just become the first, if only threads wait.
    #[inline]
    fn begin_grace(&mut self, grace: &Grace) {
        self.has_grace = self.threads > 0 && self.threads as usize == self.list.len();
        if self.has_grace {
            grace.begin();
        }
    }

    /// Returns whether the first waiter is in its grace period.
    fn is_in_grace<P: Policy>(&self, context: &Context<'_, P>) -> bool {
        P::RULES.has_grace
            && self.has_grace
            && context.order == Order::OfPolicy
            && context.grace.is_running()
    }

    /// Returns whether a waiter is only called, although the `wants` permits that it needs are free
    /// in `word`. In a grace period, that is so unless a grant would leave as many permits for the
    /// running threads.
    fn only_calls<P: Policy>(&self, context: &Context<'_, P>, wants: usize, word: usize) -> bool {
        P::RULES.is_open || !has(word, 2 * wants) && self.is_in_grace(context)
    }

    /// Returns whether another request may take permits ahead of the first waiter. `word` tells how
    /// many permits are free. If the free permits are enough for the first waiter, only an open
    /// policy (`Rules::is_open`) lets another request take them. With any other policy, the next
    /// `serve` grants them to the first waiter.
    #[inline]
    fn lets_pass(&mut self, rules: Rules, word: usize) -> bool {
        self.list.first().is_none_or(|first| {
            // SAFETY: `first` was just read from the list, so it is in the list.
            let (wants, passed) =
                unsafe { (self.list.wants(first), self.list.entry(first, |entry| entry.passed)) };
            rules.is_open || !has(word, wants) && passed < rules.passes
        })
    }

    /// Records that a request has overtaken the first waiter. Does nothing if the queue is empty.
    fn count_pass(&mut self) {
        if let Some(first) = self.list.first() {
            // SAFETY: as above. With an open policy, the count may wrap, but decides nothing.
            unsafe { self.list.entry(first, |entry| entry.passed = entry.passed.wrapping_add(1)) };
        }
    }

    /// Serves all requests that can be served, and restores the invariants. Puts the waiters that
    /// have to be woken into `room`.
    ///
    /// # Errors
    ///
    /// [`Unfinished`] if the room is not enough. The caller must then wake the waiters in it, and
    /// call this method again.
    pub(crate) fn serve<P: Policy>(
        &mut self,
        context: &Context<'_, P>,
        room: &mut Room<'_>,
    ) -> Result<(), Unfinished> {
        let word = context.word;
        let rules = P::RULES;
        self.fail_ungrantable(context, room)?;
        // Relaxed: as in `join`.
        let mut seen = word.load(Relaxed);
        if is_closed(seen) {
            return Ok(());
        }
        loop {
            let awaits_answer = self.has_called && (rules.is_open || self.is_in_grace(context));
            let chosen = if awaits_answer { None } else { self.choose(rules, seen) };
            // SAFETY: the node was chosen from the list.
            let wants = chosen.map(|node| unsafe { self.list.wants(node) });
            let calls = wants.is_some_and(|wants| self.only_calls(context, wants, seen));
            let next = match wants {
                _ if calls || awaits_answer => {
                    with_flags(seen, if rules.is_open { 0 } else { GRACE })
                }
                Some(wants) if self.list.len() == 1 => with_flags(seen - units(wants), 0),
                Some(wants) => with_flags(seen - units(wants), WAITERS),
                None if self.list.is_empty() => with_flags(seen, 0),
                None => with_flags(seen, WAITERS),
            };
            if chosen.is_some() && room.len() == 0 {
                return Err(Unfinished);
            }
            if next != seen {
                // Acquire: this thread sees what happened before the permits were released. The
                // waiter sees that, too, when it reads the outcome (`Fate`) from its node.
                if let Err(newer) = word.compare_exchange_weak(seen, next, Acquire, Relaxed) {
                    seen = newer;
                    continue;
                }
                seen = next;
            }
            let Some(node) = chosen else { return Ok(()) };
            let wake = room.next().ok_or(Unfinished)?;
            if calls {
                self.call(node, wake);
                return Ok(());
            }
            if self.list.first() != Some(node) {
                self.count_pass();
            }
            // SAFETY: the node was chosen from the list.
            unsafe { self.list.entry(node, |entry| entry.record.grant()) };
            self.dismiss(context, node, Fate::Granted, wake);
        }
    }

    /// Chooses the next request to serve. `word` tells how many permits are free.
    #[inline]
    fn choose(&mut self, rules: Rules, word: usize) -> Option<NonNull<Node>> {
        let first = self.list.first()?;
        // If no permit is free, this avoids reading a node, which may not be in the cache.
        if !has(word, 1) {
            return None;
        }
        // SAFETY: nodes that the list returns are in it.
        let wants = unsafe { self.list.wants(first) };
        if has(word, wants) {
            return Some(first);
        }
        if !self.lets_pass(rules, word) {
            return None;
        }
        let mut node = first;
        for _ in 0..rules.passes {
            // SAFETY: as above.
            node = unsafe { self.list.behind(node) }?;
            // SAFETY: as above.
            let wants = unsafe { self.list.wants(node) };
            if has(word, wants) {
                return Some(node);
            }
        }
        None
    }

    /// Fails waiters whose request can no longer be granted.
    fn fail_ungrantable<P: Policy>(
        &mut self,
        context: &Context<'_, P>,
        room: &mut Room<'_>,
    ) -> Result<(), Unfinished> {
        // Relaxed: the closed flag is set only under the queue's lock, which this thread holds.
        if is_closed(context.word.load(Relaxed)) {
            while let Some(first) = self.list.first() {
                self.dismiss(context, first, Fate::Closed, room.next().ok_or(Unfinished)?);
            }
        }
        while let Some(node) = self.sizes.larger_than(context.most, self.list.requests()) {
            self.dismiss(context, node, Fate::Refused, room.next().ok_or(Unfinished)?);
        }
        Ok(())
    }

    /// Removes `node`, which is in the list, and puts its thread or task into the empty `wake`.
    /// Also sets the node's fate, which tells the node's owner why the node was removed.
    #[inline]
    fn dismiss<P: Policy>(
        &mut self,
        context: &Context<'_, P>,
        node: NonNull<Node>,
        fate: Fate,
        wake: &mut Option<Wake>,
    ) {
        // SAFETY: the node is in the list, and alive as long as it is there.
        unsafe { self.list.entry(node, |entry| mem::swap(wake, &mut entry.wake)) };
        let was_first = self.list.first() == Some(node);
        // SAFETY: as above.
        unsafe { self.remove(node) };
        if P::RULES.has_grace {
            // Only a called waiter has nothing to wake, and this policy calls only threads.
            self.threads -= u32::from(!matches!(wake, Some(Wake::Task(_))));
            if was_first {
                self.begin_grace(context.grace);
            }
        }
        // SAFETY: the owner keeps the node alive until it has seen the fate.
        unsafe { Node::decide(node, fate) };
    }

    /// Marks `node`, which is in the list, as called, and puts its thread or task into `wake`.
    fn call(&mut self, node: NonNull<Node>, wake: &mut Option<Wake>) {
        self.has_called = true;
        // SAFETY: the node is in the list, and stays there.
        *wake = unsafe { self.list.entry(node, |entry| entry.wake.take()) };
        // SAFETY: as above.
        unsafe { Node::decide(node, Fate::Called) };
    }

    /// Makes a called waiter wait again. That ends its grace period, if it has one.
    ///
    /// # Safety
    ///
    /// `node` is in this queue, and its fate is [`Fate::Called`].
    pub(crate) unsafe fn call_off(&mut self, node: &Node, wake: &mut Option<Wake>) {
        self.has_called = false;
        self.has_grace = false;
        let node = NonNull::from(node);
        // SAFETY: the caller's promise. The owner of the node calls this method, and keeps the node
        // alive.
        unsafe {
            Node::decide(node, Fate::Waits);
            self.list.entry(node, |entry| entry.wake = wake.take());
        }
    }

    /// Replaces the waker of a waiter, and returns the old one.
    ///
    /// # Safety
    ///
    /// `node` is in this queue.
    pub(crate) unsafe fn renew(&mut self, node: &Node, wake: Option<Wake>) -> Option<Wake> {
        let node = NonNull::from(node);
        // SAFETY: the caller's promise.
        unsafe { self.list.entry(node, |entry| mem::replace(&mut entry.wake, wake)) }
    }

    /// Removes a waiter that has taken its permits itself or has given up. Returns the waiter's
    /// thread or task, which the caller must drop after it has unlocked the queue.
    ///
    /// # Safety
    ///
    /// `node` is in this queue.
    pub(crate) unsafe fn leave<P: Policy>(
        &mut self,
        context: &Context<'_, P>,
        node: &Node,
    ) -> Option<Wake> {
        let mut wake = None;
        // The node's owner calls this method, and normally does not read the fate again. But a
        // waker may panic before the owner has marked its request as done. The owner's destructor
        // then reads the fate.
        self.dismiss(context, NonNull::from(node), Fate::Left, &mut wake);
        wake
    }

    /// # Safety
    ///
    /// `node` is in the list.
    #[inline]
    unsafe fn remove(&mut self, node: NonNull<Node>) {
        // SAFETY: the caller's promise. A node in the list is alive.
        if self.has_called && unsafe { node.as_ref() }.fate() == Fate::Called {
            self.has_called = false;
        }
        // SAFETY: the caller's promise.
        self.sizes.remove(node, unsafe { self.list.wants(node) });
        // SAFETY: as above.
        unsafe { self.list.remove(node) };
        if self.list.is_empty() {
            self.sizes = Sizes::new();
        }
    }
}

/// Empty places for the waiters that have to be woken.
pub(crate) type Room<'a> = slice::IterMut<'a, Option<Wake>>;

/// What a queue operation needs to know about the semaphore.
#[derive(Debug)]
pub(crate) struct Context<'a, P> {
    pub(crate) word: &'a Word,
    pub(crate) grace: &'a Grace,
    /// The most permits that one request may ask for.
    pub(crate) most: usize,
    pub(crate) order: Order,
    /// The policy is a type, so that the compiler removes what only other policies need.
    pub(crate) policy: PhantomData<P>,
}

/// How a queue is served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    OfPolicy,
    /// As if all grace periods were over.
    Strict,
}

/// Waiters have to be woken before the queue can be served further.
///
/// A waker is foreign code, which may use this very semaphore, so it is called with the queue
/// unlocked. The queue hands out a limited number of wakers at a time, which avoids allocating a
/// list of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unfinished;

/// The result of joining the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Joined {
    Queued(Place),
    /// The permits were free, so the request did not have to queue.
    Granted,
    Closed,
    TooMany,
}

/// The place at which a request joined the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Place {
    First,
    Behind,
}

/// Waiters in order of arrival: an intrusive list, whose links are in the waiters themselves.
///
/// Invariants, on which the unsafe code in this file relies:
/// 1. A node in the list is pinned, so its memory is not reused before the destructor of its owner,
///    a future of type `Acquire`, has run. The destructor removes the node if it is still in the
///    list.
/// 2. A node that has joined the queue is in the list exactly while its fate is [`Fate::Waits`] or
///    [`Fate::Called`]. The list and the fate change together, with the queue locked, before any
///    foreign code runs.
/// 3. The entry of a node in the list is accessed only through `&mut List`, that is, with the queue
///    locked.
#[derive(Debug, Default)]
struct List {
    first: Option<NonNull<Node>>,
    last: Option<NonNull<Node>>,
    len: usize,
}

impl List {
    const fn new() -> Self {
        Self { first: None, last: None, len: 0 }
    }

    const fn len(&self) -> usize {
        self.len
    }

    const fn is_empty(&self) -> bool {
        self.len == 0
    }

    fn first(&self) -> Option<NonNull<Node>> {
        self.first
    }

    /// Returns each node, with the number of permits that it wants.
    fn requests(&mut self) -> impl Iterator<Item = (NonNull<Node>, usize)> {
        let mut next = self.first;
        iter::from_fn(move || {
            let node = next?;
            // SAFETY: the list has returned this node, and cannot change while it is borrowed.
            unsafe {
                next = self.behind(node);
                Some((node, self.wants(node)))
            }
        })
    }

    /// # Safety
    ///
    /// `node` is in this list.
    unsafe fn behind(&mut self, node: NonNull<Node>) -> Option<NonNull<Node>> {
        // SAFETY: the caller's promise.
        unsafe { self.entry(node, |entry| entry.behind) }
    }

    /// # Safety
    ///
    /// `node` is in this list.
    unsafe fn wants(&self, node: NonNull<Node>) -> usize {
        // SAFETY: the node is in the list, so it is alive (invariant 1).
        unsafe { node.as_ref() }.wants
    }

    /// # Safety
    ///
    /// `node` is in this list.
    unsafe fn entry<R>(&mut self, node: NonNull<Node>, f: impl FnOnce(&mut Entry) -> R) -> R {
        // SAFETY: the node is in the list, so it is alive (invariant 1), and this call has the list
        // by `&mut` (invariant 3).
        unsafe { node.as_ref().with_entry(f) }
    }

    /// # Safety
    ///
    /// `node` is in no list, and will be removed from this one before it is dropped.
    #[inline]
    unsafe fn push(&mut self, node: Pin<&Node>) {
        let node = NonNull::from(node.get_ref());
        let before = self.last.replace(node);
        match before {
            // SAFETY: the last node was in the list.
            Some(last) => unsafe { self.entry(last, |entry| entry.behind = Some(node)) },
            None => self.first = Some(node),
        }
        // SAFETY: from here on the node is in the list.
        unsafe { self.entry(node, |entry| (entry.before, entry.behind) = (before, None)) };
        self.len += 1;
    }

    /// # Safety
    ///
    /// `node` is in this list.
    #[inline]
    unsafe fn remove(&mut self, node: NonNull<Node>) {
        // SAFETY: the caller's promise.
        let (before, behind) = unsafe { self.entry(node, |entry| (entry.before, entry.behind)) };
        match before {
            // SAFETY: neighbours are in the list.
            Some(before) => unsafe { self.entry(before, |entry| entry.behind = behind) },
            None => self.first = behind,
        }
        match behind {
            // SAFETY: as above.
            Some(behind) => unsafe { self.entry(behind, |entry| entry.before = before) },
            None => self.last = before,
        }
        self.len -= 1;
    }
}

/// A waiter in the queue. It lives in the future of a task, or on the stack of a thread, so waiting
/// allocates nothing. It is pinned while it is in a queue, because its neighbours point to it.
///
/// These pointers exist even while the owner holds a `&mut` to the future. `PhantomPinned` allows
/// that: with it, the compiler does not assume that the `&mut` is the only pointer. (`UnsafePinned`
/// will be the proper way once it is stable.)
#[derive(Debug)]
pub(crate) struct Node {
    pub(crate) wants: usize,
    fate: Atomic,
    entry: Cell<Entry>,
    _pinned: PhantomPinned,
}

// SAFETY: apart from plain data and atomics, a node has only its entry. The entry is accessed only
// with the queue locked, or by the owner of a node in no queue. The entry's waker is `Send`.
unsafe impl Send for Node {}
// SAFETY: as above.
unsafe impl Sync for Node {}

impl Node {
    pub(crate) fn new(wants: usize) -> Self {
        let entry =
            Entry { before: None, behind: None, wake: None, passed: 0, record: Record::default() };
        Self {
            wants,
            fate: Atomic::new(Fate::Waits as usize),
            entry: Cell::new(entry),
            _pinned: PhantomPinned,
        }
    }

    pub(crate) fn fate(&self) -> Fate {
        // Acquire: a waiter that was granted permits sees what happened before their release, and a
        // waiter that finds the semaphore closed sees what happened before the closing. Also, all
        // accesses to the node by other threads happen before the owner frees the node.
        match self.fate.load(Acquire) {
            0 => Fate::Waits,
            1 => Fate::Called,
            2 => Fate::Granted,
            3 => Fate::Closed,
            4 => Fate::Refused,
            _ => Fate::Left,
        }
    }

    /// Returns whether the request still waits. A thread calls this while it spins.
    pub(crate) fn still_waits(&self) -> bool {
        // Relaxed: a thread that sees a change calls `fate` next.
        self.fate.load(Relaxed) == Fate::Waits as usize
    }

    /// Replaces the record of the wait.
    ///
    /// # Safety
    ///
    /// The caller owns the node, and the node is in no queue.
    #[inline]
    pub(crate) unsafe fn set_record(&self, record: Record) {
        // SAFETY: the caller's promise.
        unsafe { self.with_entry(|entry| entry.record = record) };
    }

    /// Records that the wait ends without permits.
    ///
    /// # Safety
    ///
    /// As [`set_record`](Self::set_record).
    #[inline]
    pub(crate) unsafe fn record_give_up(&self) {
        // SAFETY: the caller's promise.
        unsafe { self.with_entry(|entry| entry.record.give_up()) };
    }

    /// Sets the fate. If the new fate says that the node has left the queue, the owner may free the
    /// node at once, even while this function runs. So this function creates no reference to the
    /// whole node, and the caller must not use such a node afterwards.
    ///
    /// # Safety
    ///
    /// `node` is alive when this is called.
    unsafe fn decide(node: NonNull<Self>, fate: Fate) {
        // SAFETY: the node is alive, as the caller promises.
        let place = unsafe { &(*node.as_ptr()).fate };
        // Release: pairs with the Acquire in `fate`.
        place.store(fate as usize, Release);
    }

    /// # Safety
    ///
    /// The caller has locked the node's queue, or owns a node that is in no queue. `f` accesses the
    /// entry only through the argument that it is given.
    unsafe fn with_entry<R>(&self, f: impl FnOnce(&mut Entry) -> R) -> R {
        // SAFETY: no other code accesses the entry meanwhile, as the caller promises.
        self.entry.with_mut(|entry| f(unsafe { &mut *entry }))
    }
}

/// The queue's part of a node. While the node is in a queue, an access needs that queue's lock.
#[derive(Debug)]
struct Entry {
    before: Option<NonNull<Node>>,
    behind: Option<NonNull<Node>>,
    /// The thread or task to wake; `None` once it has been woken.
    wake: Option<Wake>,
    /// How often other requests were served while this request was first in the queue.
    passed: u32,
    record: Record,
}

/// What has happened to a request. The fate changes only while the queue is locked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(usize)]
pub(crate) enum Fate {
    /// In the queue, and asleep or about to sleep. A thread may spin first.
    Waits = 0,
    /// In the queue, and woken without a grant. With an open policy, the waiter takes its permits
    /// itself. In a grace period, it serves the queue, and may be granted them before that.
    Called = 1,
    /// The thread that served the queue took the permits for the request. In this state and those
    /// below, the request has left the queue.
    Granted = 2,
    /// The semaphore was closed before the grant.
    Closed = 3,
    /// The limit was lowered below the requested number of permits.
    Refused = 4,
    /// The waiter has left the queue, because it took its permits itself or gave up.
    Left = 5,
}

impl Fate {
    /// Returns whether a node that has joined the queue is still in the list. The second invariant
    /// of [`List`] guarantees that the fate shows this.
    pub(crate) const fn is_in_queue(self) -> bool {
        matches!(self, Self::Waits | Self::Called)
    }
}

#[derive(Debug)]
pub(crate) enum Wake {
    Thread(Thread),
    Task(Waker),
}

impl Wake {
    /// Returns the task of `waker`, or this thread if there is no waker.
    pub(crate) fn of(waker: Option<&Waker>) -> Self {
        waker.map_or_else(|| Self::Thread(sync::current()), |waker| Self::Task(waker.clone()))
    }

    pub(crate) fn wake(self) {
        match self {
            Self::Thread(thread) => thread.unpark(),
            Self::Task(waker) => waker.wake(),
        }
    }
}
