//! Programs that use all of Lockset's public API. They must compile and run unchanged with every
//! later version: a line that has to change is a breaking change. New API may be added.

#![allow(clippy::all, reason = "these lines must not change, whatever a later clippy says")]
#![allow(deprecated, reason = "a later release may deprecate what an earlier one offered")]
#![allow(unreachable_pub, reason = "a program exports nothing, and its lines must not change")]
#![allow(unused_imports, reason = "a type may gain the methods that once needed a trait")]

mod api;
mod backend;
mod checked;
mod checked_slots;
mod clients;
#[cfg(feature = "diagnostics")]
mod diagnostics;
mod file;
mod front;
mod in_memory;
mod io_errors;
mod keyed;
mod listing;
mod methods;
mod mutex;
mod observed;
mod polled;
mod prefixes;
mod read_mostly;
mod recipes;
mod redis_keys;
mod remote;
mod rwlock;
mod semaphore;
mod std_sync;
mod stores;
mod tasks;
#[cfg(feature = "sqlx")]
mod with_sqlx;

use std::error::Error;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

fn main() -> Result {
    #[cfg(feature = "diagnostics")]
    if std::env::args().any(|argument| argument == diagnostics::HANG) {
        return diagnostics::hang();
    }
    observed::run()?;
    api::run()?;
    mutex::run()?;
    semaphore::run()?;
    file::run()?;
    checked::run()?;
    remote::run()?;
    recipes::run()?;
    front::run()?;
    stores::run()?;
    rwlock::run()?;
    tasks::run()?;
    keyed::run()?;
    in_memory::run()?;
    methods::run()?;
    prefixes::run()?;
    backend::run()?;
    listing::run()?;
    clients::run()?;
    redis_keys::run()?;
    io_errors::run()?;
    std_sync::run()?;
    polled::run()?;
    read_mostly::run()?;
    checked_slots::run()?;
    #[cfg(feature = "sqlx")]
    with_sqlx::run()?;
    #[cfg(feature = "diagnostics")]
    diagnostics::run()?;
    println!("ok     programs against the API");
    Ok(())
}
