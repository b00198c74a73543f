//! Programs that use all of Lockset's public API. They must compile and run unchanged with every
//! later version: a line that has to change is a breaking change. New API may be added.

mod api;
mod checked;
mod file;
mod front;
mod mutex;
mod observed;
mod recipes;
mod remote;
mod semaphore;
mod stores;

use std::error::Error;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

fn main() -> Result {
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
    println!("ok     programs against the API");
    Ok(())
}
