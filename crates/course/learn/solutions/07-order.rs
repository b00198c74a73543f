//! Build: a transfer that cannot deadlock.
//!
//! It has to hold both accounts while it moves the money. `account.number()` needs no lock, and is
//! different for each account. `from` and `to` may be the same account.
//!
//! `cents` is 0 or more, and the payer has that much. Use no other lock, and no `unsafe`. The judge
//! wants one order for all pairs of accounts.

use learn::bank::Account;

pub fn transfer(from: &Account, to: &Account, cents: i64) {
    //<
    if from.number() == to.number() {
        return;
    }
    let (mut payer, mut payee);
    if from.number() < to.number() {
        payer = from.lock();
        payee = to.lock();
    } else {
        payee = to.lock();
        payer = from.lock();
    }
    //=
    // let mut payer = from.lock();
    // let mut payee = to.lock();
    //>
    *payer -= cents;
    *payee += cents;
}
