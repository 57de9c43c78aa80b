//! Selects the enabled mutant. This file is copied into the core of the switched tree, never into
//! the product.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// The value before the environment variable is read.
const UNREAD: u32 = u32::MAX - 1;

static ON: AtomicU32 = AtomicU32::new(UNREAD);
static REACHED: AtomicBool = AtomicBool::new(false);

/// Returns whether this mutant is enabled.
#[inline]
pub fn on(id: u32) -> bool {
    let on = ON.load(Ordering::Relaxed);
    (on == id || on == UNREAD) && is_wanted(id)
}

#[cold]
#[inline(never)]
fn is_wanted(id: u32) -> bool {
    if ON.load(Ordering::Relaxed) == UNREAD {
        let wanted = std::env::var("VERDICT_MUTANT").ok();
        let wanted =
            wanted.map_or(u32::MAX, |id| id.parse().expect("VERDICT_MUTANT must be a number"));
        ON.store(wanted, Ordering::Relaxed);
    }
    let is_wanted = ON.load(Ordering::Relaxed) == id;
    if is_wanted && !REACHED.load(Ordering::Relaxed) {
        REACHED.store(true, Ordering::Relaxed);
        eprintln!("the mutant is reached");
    }
    is_wanted
}

/// Returns an iterator that is empty while this mutant is enabled.
pub fn emptied<I: Iterator>(id: u32, all: I) -> impl Iterator<Item = I::Item> {
    all.filter(move |_| !on(id))
}
