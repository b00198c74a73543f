//! The numbers by which `ReentrantMutex` tells threads apart.

use std::collections::BTreeSet;
use std::thread;

use lock_api::GetThreadId;

/// A second copy of the code and its statics, as a plug-in has.
#[allow(unreachable_pub, reason = "the library exports its own copy")]
#[path = "../../src/thread_id.rs"]
mod plug_in;

#[test]
fn no_number_is_used_twice_even_by_two_copies_of_the_crate() {
    let mut used = BTreeSet::new();
    for _ in 0..100 {
        let own = thread::spawn(|| lockset_mutex::RawThreadId.nonzero_thread_id());
        assert!(used.insert(own.join().unwrap()));
        let other = thread::spawn(|| plug_in::RawThreadId.nonzero_thread_id());
        assert!(used.insert(other.join().unwrap()));
    }
}

/// What the copy needs of its crate.
mod sync {
    macro_rules! local {
        (static $name:ident: $type:ty = $initial:expr) => {
            thread_local!(static $name: $type = const { $initial })
        };
    }
    pub(super) use local;
}
