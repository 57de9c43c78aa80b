//! Which mutant is on. Copied into the core of the switched tree, never into the product.

use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// The environment was not read yet.
const UNREAD: u32 = u32::MAX - 1;

static ON: AtomicU32 = AtomicU32::new(UNREAD);
static REACHED: AtomicBool = AtomicBool::new(false);

/// Whether this mutant is on.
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
        let wanted = wanted.map_or(u32::MAX, |id| id.parse().expect("a mutant has a number"));
        ON.store(wanted, Ordering::Relaxed);
    }
    let is_wanted = ON.load(Ordering::Relaxed) == id;
    if is_wanted && !REACHED.load(Ordering::Relaxed) {
        REACHED.store(true, Ordering::Relaxed);
        eprintln!("the mutant is reached");
    }
    is_wanted
}

/// Nothing, while this mutant is on.
pub fn emptied<I: Iterator>(id: u32, all: I) -> impl Iterator<Item = I::Item> {
    all.filter(move |_| !on(id))
}
