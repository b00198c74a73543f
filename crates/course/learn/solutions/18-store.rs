//! Build: storage that refuses the write of a holder whose successor has written.
//!
//! This one accepts every write. Several threads may call it at once.
//!
//! Fences and values may be any number, and a holder may write again with its fence. Threads may
//! share only the types of `learn::sync`, without `unsafe`. The judge runs up to five threads.

use learn::sync::Mutex;

pub struct Store {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    value: u64,
    //<
    newest: u64,
    //=
    //>
}

impl Store {
    pub fn new() -> Self {
        Self { state: Mutex::new(State::default()) }
    }

    /// Replaces the value. If `fence` is stale, changes nothing and returns the newest fence.
    pub fn write(&self, fence: u64, value: u64) -> Result<(), u64> {
        let mut state = self.state.lock();
        //<
        if fence < state.newest {
            return Err(state.newest);
        }
        state.newest = fence;
        //=
        //>
        state.value = value;
        Ok(())
    }

    pub fn read(&self) -> u64 {
        self.state.lock().value
    }
}
