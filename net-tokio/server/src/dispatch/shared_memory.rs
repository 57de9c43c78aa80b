//! Shares the [`RequestMemory`] between the connections and the node, and wakes those that wait for it.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use tokio::sync::{Notify, oneshot};
use verdict_core::request_memory::{Budgets, ChargeId, Demand, RequestMemory};
use verdict_core::wire::RequestClass;

use crate::metrics::overload::SharedResource;

pub(crate) struct SharedMemory {
    state: Mutex<State>,
    /// Notified when the node may be able to admit a queued request.
    pub(crate) changed: Notify,
}

struct State {
    memory: RequestMemory,
    /// Dropping a sender ends the wait of its connection.
    waiters: BTreeMap<ChargeId, oneshot::Sender<()>>,
}

impl State {
    fn grant_input(&mut self) {
        for class in RequestClass::ALL {
            while !self.waiters.is_empty()
                && let Some(id) = self.memory.grant_input(class)
            {
                self.waiters.remove(&id);
            }
        }
    }

    fn wait(&mut self, id: ChargeId) -> oneshot::Receiver<()> {
        let (sender, receiver) = oneshot::channel();
        self.waiters.insert(id, sender);
        receiver
    }
}

impl SharedMemory {
    pub(crate) fn new(budgets: Budgets) -> Arc<Self> {
        let state = State { memory: RequestMemory::new(budgets), waiters: BTreeMap::new() };
        Arc::new(Self { state: Mutex::new(state), changed: Notify::new() })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no code panics while it holds the accounts")
    }

    /// Reads or changes the accounts, and then wakes the connections whose input fits.
    pub(crate) fn with<T>(&self, change: impl FnOnce(&mut RequestMemory) -> T) -> T {
        let mut state = self.state();
        let result = change(&mut state.memory);
        state.grant_input();
        result
    }

    /// Wakes the connection whose decompression has been admitted.
    pub(crate) fn wake(&self, id: ChargeId) {
        self.state().waiters.remove(&id);
    }
}

/// The memory of one request. Dropping it releases the memory.
pub(crate) struct Charge {
    shared: Arc<SharedMemory>,
    pub(crate) id: ChargeId,
    /// Whether the accounts know the request. Most small requests never lock them.
    is_known: bool,
}

impl Charge {
    pub(crate) fn new(shared: &Arc<SharedMemory>, id: ChargeId) -> Self {
        Self { shared: Arc::clone(shared), id, is_known: false }
    }

    pub(crate) const fn is_known(&self) -> bool {
        self.is_known
    }

    /// Changes the accounts of this request.
    pub(crate) fn with<T>(&mut self, change: impl FnOnce(&mut RequestMemory, ChargeId) -> T) -> T {
        self.is_known = true;
        self.shared.with(|memory| change(memory, self.id))
    }

    /// Like [`Self::with`], for a connection, which must tell the node about memory that becomes free.
    pub(crate) fn release_with(&mut self, change: impl FnOnce(&mut RequestMemory, ChargeId)) {
        let has_queued = self.with(|memory, id| {
            change(memory, id);
            memory.has_queued()
        });
        if has_queued {
            self.shared.changed.notify_one();
        }
    }

    /// Waits until the request has `bytes` of input. If this is cancelled, the request keeps its place.
    pub(crate) async fn grow_input(&mut self, bytes: usize, resource: &SharedResource) {
        if bytes == 0 && !self.is_known {
            return;
        }
        self.is_known = true;
        let granted = {
            let mut state = self.shared.state();
            let granted =
                (!state.memory.request_input(self.id, bytes)).then(|| state.wait(self.id));
            state.grant_input();
            granted
        };
        if let Some(granted) = granted {
            let _waiter = resource.wait();
            // The sender is only ever dropped.
            let _ = granted.await;
        }
    }

    /// Runs `compute` once the request has `work_bytes`. Cancel safe.
    pub(crate) async fn with_work<T>(
        &mut self,
        work_bytes: usize,
        compute: impl FnOnce() -> T,
    ) -> T {
        struct Work<'c>(&'c mut Charge);
        impl Drop for Work<'_> {
            fn drop(&mut self) {
                self.0.release_with(RequestMemory::end_work);
            }
        }
        let work = Work(self);
        let admitted = {
            let mut state = work.0.shared.state();
            state.memory.enqueue(work.0.id, Demand { work_bytes, ..Demand::default() });
            state.wait(work.0.id)
        };
        work.0.shared.changed.notify_one();
        let _ = admitted.await;
        compute()
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        if self.is_known {
            self.shared.wake(self.id);
            self.release_with(RequestMemory::release);
        }
    }
}
