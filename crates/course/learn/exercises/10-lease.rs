//! Build: a lock server on which a silent holder loses the lock.
//!
//! This one waits for its holder forever. Add expiry and renewal. The server answers one request at
//! a time, and `now` is its clock, in seconds.

/// A lease lasts this many seconds from its grant, or from its latest renewal.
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

    /// Grants a lease to `client` unless one is running, and returns whether it did.
    pub fn acquire(&mut self, client: u32, now: u64) -> bool {
        //<
        if self.holder.is_some() && now < self.ends {
            return false;
        }
        (self.holder, self.ends) = (Some(client), now + TTL);
        //=
        // if self.holder.is_some() {
        //     return false;
        // }
        // self.holder = Some(client);
        //>
        true
    }

    /// Extends the lease of `client` if it is still running, and returns whether it did.
    pub fn renew(&mut self, client: u32, now: u64) -> bool {
        //<
        if self.holder != Some(client) || now >= self.ends {
            return false;
        }
        self.ends = now + TTL;
        true
        //=
        // self.holder == Some(client)
        //>
    }

    /// Ends the lease of `client`. A client may call this after it has lost its lease.
    pub fn release(&mut self, client: u32) {
        //<
        if self.holder == Some(client) {
            self.holder = None;
        }
        //=
        // self.holder = None;
        //>
    }
}
