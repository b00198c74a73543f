//! Build: a rendezvous. Neither of two threads goes on before the other has arrived.
//!
//! One thread calls `left`, and another calls `right`. Either may come first, and they may meet any
//! number of times. The judge tries up to ten.
//!
//! Add the semaphores that you need. They have `Semaphore::new(permits)`, `acquire()` and
//! `release()`. Wait only in `acquire`, and share only the types of `learn::sync`, without `unsafe`.

use learn::sync::Semaphore;

pub struct Rendezvous {
    //<
    left_arrived: Semaphore,
    right_arrived: Semaphore,
    //=
    // arrived: Semaphore,
    //>
}

impl Rendezvous {
    pub fn new() -> Self {
        //<
        Self { left_arrived: Semaphore::new(0), right_arrived: Semaphore::new(0) }
        //=
        // Self { arrived: Semaphore::new(0) }
        //>
    }

    pub fn left(&self) {
        //<
        self.left_arrived.release();
        self.right_arrived.acquire();
        //=
        // self.arrived.acquire();
        // self.arrived.release();
        //>
    }

    pub fn right(&self) {
        //<
        self.right_arrived.release();
        self.left_arrived.acquire();
        //=
        // self.arrived.acquire();
        // self.arrived.release();
        //>
    }
}
