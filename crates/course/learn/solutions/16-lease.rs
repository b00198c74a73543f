//! Build: a lock server on which a silent holder loses the lock.
//!
//! This one waits for its holder forever. Add expiry and renewal. The server answers one request at
//! a time, and `now` is its clock, in seconds. It never runs backwards, and stays below 2⁴⁰.
//!
//! A client makes up a new `id` for each acquire, which may be any number. It names that id to
//! renew and to release, so the holder is a grant and not a client. The judge plays all histories
//! of up to six events, and one with 66,000 renewals.

/// A lease lasts this many seconds from its grant, or from its latest renewal. One that is granted
/// at 0 s has ended at 10 s.
const TTL: u64 = 10;

#[derive(Default)]
pub struct Server {
    holder: Option<u32>,
    //<
    ends: u64,
    //=
    //>
}

impl Server {
    pub fn new() -> Self {
        Self::default()
    }

    /// Grants a lease to `id` unless one is running, even its own, and returns whether it did.
    pub fn acquire(&mut self, id: u32, now: u64) -> bool {
        //<
        if self.holder.is_some() && now < self.ends {
            return false;
        }
        self.holder = Some(id);
        self.ends = now + TTL;
        //=
        // if self.holder.is_some() {
        //     return false;
        // }
        // self.holder = Some(id);
        //>
        true
    }

    /// Extends the lease of `id` if it is still running, and returns whether it did.
    pub fn renew(&mut self, id: u32, now: u64) -> bool {
        //<
        if self.holder != Some(id) || now >= self.ends {
            return false;
        }
        self.ends = now + TTL;
        true
        //=
        // self.holder == Some(id)
        //>
    }

    /// Ends the lease of `id`. A client may call this after it has lost its lease.
    pub fn release(&mut self, id: u32) {
        //<
        if self.holder == Some(id) {
            self.holder = None;
        }
        //=
        // self.holder = None;
        //>
    }
}
