//! What a lock tells `lockset-checked` about itself.

/// Says which requests a lock admits beside a holder. Only Lockset's own locks report this.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(clippy::exhaustive_enums, reason = "only crates of the same version use it")]
pub enum Admission {
    /// Nothing is known beyond what the lock's traits promise.
    Unknown,
    /// A waiting writer keeps new readers out.
    WritersFirst,
    /// The lock is a semaphore with this many permits.
    Permits(usize),
}
