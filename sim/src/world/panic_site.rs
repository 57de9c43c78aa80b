//! Records the source location of a panic, which the payload that `catch_unwind` returns lacks.

use std::cell::Cell;
use std::sync::Once;

thread_local! {
    static LAST_SITE: Cell<Option<String>> = const { Cell::new(None) };
}

/// Starts recording locations, and discards this thread's last one. The current panic hook still
/// runs. A hook that is set later ends the recording.
pub(super) fn record() {
    static INSTALL: Once = Once::new();
    INSTALL.call_once(|| {
        let previous = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |info| {
            // The thread-local is gone if the panic comes from a destructor at thread exit.
            let _ = LAST_SITE.try_with(|site| site.set(info.location().map(ToString::to_string)));
            previous(info);
        }));
    });
    LAST_SITE.set(None);
}

/// Returns the location of this thread's last panic, once.
pub(super) fn take() -> Option<String> {
    LAST_SITE.take()
}
