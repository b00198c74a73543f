//! Programs without `unsafe` that would misuse a lock, and that the compiler has to refuse.
//!
//! Each program has a harmless twin, which has to compile. So no program is refused for a mere
//! typo. `tests/all/auto_traits.rs` does the same for `Send` and `Sync`.

/// Documents an item with two tests: the first program compiles, and the second does not.
macro_rules! twins {
    ($($name:ident: { $($harmless:tt)* } but not { $($harmful:tt)* })*) => {$(
        #[doc = concat!("```\n", prelude!(), stringify!($($harmless)*), "\n```")]
        #[doc = concat!("```compile_fail\n", prelude!(), stringify!($($harmful)*), "\n```")]
        mod $name {}
    )*};
}

/// Like `twins`, for a function that compiles only with the bound after `needs`.
macro_rules! bounded {
    ($($name:ident($($arg:ident: $Arg:ty),*) -> $Result:ty { $body:expr } needs $b:lifetime: $a:lifetime;)*) => {
        twins! {$(
            $name: { fn f<'a, 'b>($($arg: $Arg),*) -> $Result where $b: $a { $body } }
            but not { fn f<'a, 'b>($($arg: $Arg),*) -> $Result { $body } }
        )*}
    };
}

/// `Text` is contravariant: a `Text<'b>` is also a `Text<'static>`.
macro_rules! prelude {
    () => {
        "use lockset::tasks::*;\n\
         use lockset::mutex::{Cancel, LockUnless};\n\
         use lockset::semaphore::{Acquire, Fifo, SemaphoreWith};\n\
         use std::pin::{Pin, pin};\n\
         use std::sync::Arc;\n\
         struct Text<'b>(String, fn(&'b ()));\n"
    };
}

// A read guard is narrowed to a brief value, whose type then grows to `'static`.
bounded! {
    map(g: RwLockReadGuard<'a, ()>, t: &'b Text<'b>) -> RwLockReadGuard<'a, Text<'static>> {
        RwLockReadGuard::map::<Text<'b>, _>(g, move |_| t)
    } needs 'b: 'a;
    try_map(g: RwLockReadGuard<'a, ()>, t: &'b Text<'b>) -> RwLockReadGuard<'a, Text<'static>> {
        RwLockReadGuard::try_map::<Text<'b>, _>(g, move |_| Some(t)).ok().unwrap()
    } needs 'b: 'a;
    downgrade_map(g: RwLockWriteGuard<'a, ()>, t: &'b Text<'b>) -> RwLockReadGuard<'a, Text<'static>> {
        RwLockWriteGuard::downgrade_map::<Text<'b>, _>(g, move |_| t)
    } needs 'b: 'a;
    try_downgrade_map(g: RwLockWriteGuard<'a, ()>, t: &'b Text<'b>) -> RwLockReadGuard<'a, Text<'static>> {
        RwLockWriteGuard::try_downgrade_map::<Text<'b>, _>(g, move |_| Some(t)).ok().unwrap()
    } needs 'b: 'a;
    owned_map(g: OwnedRwLockReadGuard<()>, t: &'b Text<'b>) -> OwnedRwLockReadGuard<(), Text<'static>> {
        OwnedRwLockReadGuard::map::<Text<'b>, _>(g, move |_| t)
    } needs 'b: 'static;
    owned_try_map(g: OwnedRwLockReadGuard<()>, t: &'b Text<'b>) -> OwnedRwLockReadGuard<(), Text<'static>> {
        OwnedRwLockReadGuard::try_map::<Text<'b>, _>(g, move |_| Some(t)).ok().unwrap()
    } needs 'b: 'static;
    owned_downgrade_map(g: OwnedRwLockWriteGuard<()>, t: &'b Text<'b>) -> OwnedRwLockReadGuard<(), Text<'static>> {
        OwnedRwLockWriteGuard::downgrade_map::<Text<'b>, _>(g, move |_| t)
    } needs 'b: 'static;
    owned_try_downgrade_map(g: OwnedRwLockWriteGuard<()>, t: &'b Text<'b>) -> OwnedRwLockReadGuard<(), Text<'static>> {
        OwnedRwLockWriteGuard::try_downgrade_map::<Text<'b>, _>(g, move |_| Some(t)).ok().unwrap()
    } needs 'b: 'static;
    threads_map(g: lockset::RwLockReadGuard<'a, ()>, t: &'b Text<'b>) -> lockset::MappedRwLockReadGuard<'a, Text<'static>> {
        lockset::RwLockReadGuard::map::<Text<'b>, _>(g, move |_| t)
    } needs 'b: 'a;
}

// A guard for a brief type is narrowed to a type that hides the lifetime.
bounded! {
    from_read(g: RwLockReadGuard<'a, &'b ()>, t: &'b str) -> RwLockReadGuard<'a, str> {
        RwLockReadGuard::map(g, move |_| t)
    } needs 'b: 'a;
    try_from_read(g: RwLockReadGuard<'a, &'b ()>, t: &'b str) -> RwLockReadGuard<'a, str> {
        RwLockReadGuard::try_map(g, move |_| Some(t)).ok().unwrap()
    } needs 'b: 'a;
    from_owned_read(g: OwnedRwLockReadGuard<(), &'b ()>, t: &'b str) -> OwnedRwLockReadGuard<(), str> {
        OwnedRwLockReadGuard::map(g, move |_| t)
    } needs 'b: 'static;
    from_mapped(g: MappedMutexGuard<'a, &'b ()>, t: &'b mut u8) -> MappedMutexGuard<'a, u8> {
        MappedMutexGuard::map(g, move |_| t)
    } needs 'b: 'a;
    try_from_mapped(g: MappedMutexGuard<'a, &'b ()>, t: &'b mut u8) -> MappedMutexGuard<'a, u8> {
        MappedMutexGuard::try_map(g, move |_| Some(t)).ok().unwrap()
    } needs 'b: 'a;
    from_owned_mapped(g: OwnedMappedMutexGuard<(), &'b ()>, t: &'b mut u8) -> OwnedMappedMutexGuard<(), u8> {
        OwnedMappedMutexGuard::map(g, move |_| t)
    } needs 'b: 'static;
}

// A guard that can write is invariant, and so is the lock's data in an owned guard.
bounded! {
    mutex_guard(g: MutexGuard<'a, &'static u8>) -> MutexGuard<'a, &'b u8> { g } needs 'b: 'static;
    owned_mutex_guard(g: OwnedMutexGuard<&'static u8>) -> OwnedMutexGuard<&'b u8> { g } needs 'b: 'static;
    write_guard(g: RwLockWriteGuard<'a, &'static u8>) -> RwLockWriteGuard<'a, &'b u8> { g } needs 'b: 'static;
    owned_write_guard(g: OwnedRwLockWriteGuard<&'static u8>) -> OwnedRwLockWriteGuard<&'b u8> { g } needs 'b: 'static;
    upgradable_guard(g: RwLockUpgradableReadGuard<'a, &'static u8>) -> RwLockUpgradableReadGuard<'a, &'b u8> { g } needs 'b: 'static;
    mapped_guard(g: MappedMutexGuard<'a, &'static u8>) -> MappedMutexGuard<'a, &'b u8> { g } needs 'b: 'static;
    mapped_guard_grows(g: MappedMutexGuard<'a, Text<'b>>) -> MappedMutexGuard<'a, Text<'static>> { g } needs 'b: 'static;
    owned_mapped_guard(g: OwnedMappedMutexGuard<Text<'b>, u8>) -> OwnedMappedMutexGuard<Text<'static>, u8> { g } needs 'b: 'static;
    owned_read_guard(g: OwnedRwLockReadGuard<Text<'b>, u8>) -> OwnedRwLockReadGuard<Text<'static>, u8> { g } needs 'b: 'static;
}

// A guard, a permit or a future does not outlive its lock.
bounded! {
    mapped_borrows(l: &'b Mutex<u8>) -> MappedMutexGuard<'a, u8> {
        MutexGuard::map(l.blocking_lock(), |all| all)
    } needs 'b: 'a;
    reader_borrows(l: &'b RwLock<u8>) -> RwLockReadGuard<'a, u8> { l.blocking_read() } needs 'b: 'a;
    downgraded_borrows(l: &'b RwLock<u8>) -> RwLockReadGuard<'a, u8> { l.blocking_write().downgrade() } needs 'b: 'a;
    permit_borrows(s: &'b Semaphore) -> SemaphorePermit<'a> { s.try_acquire().unwrap() } needs 'b: 'a;
    future_borrows(s: &'b lockset::Semaphore) -> Acquire<&'a lockset::Semaphore> { s.acquire_async(1) } needs 'b: 'a;
    cancellable_borrows(l: &'b lockset::Mutex<u8>, c: &Cancel) -> lockset::MutexGuard<'a, u8> {
        l.lock_unless(c).unwrap()
    } needs 'b: 'a;
}

twins! {
    // The drop check: a guard's destructor uses the lock.
    guard_is_dropped_late: { let lock = RwLock::new(()); let guard; guard = lock.blocking_read(); }
    but not { let guard; let lock = RwLock::new(()); guard = lock.blocking_read(); }

    future_is_dropped_late: { let s = lockset::Semaphore::new(1); let wait; wait = s.acquire_async(1); }
    but not { let wait; let s = lockset::Semaphore::new(1); wait = s.acquire_async(1); }

    // An owned guard may drop the data, whose destructor may use what the data borrow.
    data_are_dropped_late: {
        struct Loud<'a>(&'a u8); impl Drop for Loud<'_> { fn drop(&mut self) {} }
        let brief = 1; let guard;
        guard = OwnedMutexGuard::map(Arc::new(Mutex::new((0, Loud(&brief)))).blocking_lock_owned(), |all| &mut all.0);
    } but not {
        struct Loud<'a>(&'a u8); impl Drop for Loud<'_> { fn drop(&mut self) {} }
        let guard; let brief = 1;
        guard = OwnedMutexGuard::map(Arc::new(Mutex::new((0, Loud(&brief)))).blocking_lock_owned(), |all| &mut all.0);
    }

    // The function that narrows a guard cannot keep its argument.
    argument_escapes: { let lock = RwLock::new(1); let mut kept = 0; _ = RwLockReadGuard::map(lock.blocking_read(), |all| { kept = *all; all }); }
    but not { let lock = RwLock::new(1); let mut kept = &0; _ = RwLockReadGuard::map(lock.blocking_read(), |all| { kept = all; all }); }

    // The queue points into a future, which therefore cannot move, or be forgotten on the stack.
    future_moves: { let s = lockset::Semaphore::new(1); _ = pin!(s.acquire_async(1)); }
    but not { let s = lockset::Semaphore::new(1); _ = Pin::new(&mut s.acquire_async(1)); }

    // A permit that is added to a lock's semaphore would admit a second holder.
    permits_are_reached: { _ = (&Mutex::new(())).data(); }
    but not { _ = (&Mutex::new(())).for_part(); }

    // A reentrant mutex has several guards at once.
    reentrant_guard_writes: { let lock = lockset::ReentrantMutex::new(0); _ = *lock.lock() + 1; }
    but not { let lock = lockset::ReentrantMutex::new(0); *lock.lock() += 1; }

    // A trait object would implement `Outlives`, however brief it is.
    outlives_is_an_object: { fn f<'b>(_: &(dyn Send + 'b)) {} }
    but not { fn f<'b>(_: &(dyn Outlives<Arc<RwLock<()>>> + 'b)) {} }

    subtrait_is_an_object: { trait Own<'b>: Outlives<&'static SemaphoreWith<Fifo>> {} }
    but not { trait Own<'b>: Outlives<&'static SemaphoreWith<Fifo>> {} fn f<'b>(_: &(dyn Own<'b> + 'b)) {} }

    // No other crate can declare that a type outlives a handle.
    outlives_is_declared: { struct Own; impl Outlives<Own> for Text<'_> {} }
    but not { impl Outlives<&'static SemaphoreWith<Fifo>> for Text<'_> {} }
}
