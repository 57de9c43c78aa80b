//! Hides the differences between tokio and madsim.
//!
//! `Cargo.toml` maps the name `tokio` to one of the two. The remaining difference is threading: a
//! real broker runs the node and each I/O worker on a dedicated thread, whereas a simulated broker
//! must not use threads and runs them as tasks.
//!
//! Code that is built for madsim must follow these rules:
//!
//! * Flush after every response, because madsim's streams send nothing before a flush.
//! * Use `biased` in every `select!`.
//! * Do not use `into_split`, `tokio::fs` or the blocking pool.

use std::future::Future;

use tokio::net::TcpListener;
use tokio::sync::oneshot;

/// The number of threads on which one runtime performs blocking work. The allocator keeps memory for each.
#[doc(hidden)]
pub const BLOCKING_THREADS_MAX: usize = 32;

/// A handle for waiting until a worker has finished.
pub struct WorkerHandle {
    ended: oneshot::Receiver<()>,
}

impl WorkerHandle {
    /// Waits until the worker has finished.
    pub async fn ended(self) {
        // An error means that the worker dropped the sender, so it has finished in either case.
        let _ = self.ended.await;
    }
}

/// Runs a future on a dedicated thread, where it may block. A panic aborts the process after its
/// message is printed.
///
/// # Errors
/// Fails if the runtime or the thread cannot be created.
#[cfg(not(madsim))]
pub fn dedicated(
    name: &str,
    work: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<WorkerHandle> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build()?;
    on_thread(name, runtime, work)
}

/// Like [`dedicated`], but with network I/O enabled. A panic in a task that the future spawns ends
/// only that task.
///
/// # Errors
/// Fails if the runtime or the thread cannot be created.
#[cfg(not(madsim))]
pub fn dedicated_with_io(
    name: &str,
    work: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<WorkerHandle> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .max_blocking_threads(BLOCKING_THREADS_MAX)
        .enable_all()
        .build()?;
    on_thread(name, runtime, work)
}

#[cfg(not(madsim))]
fn on_thread(
    name: &str,
    runtime: tokio::runtime::Runtime,
    work: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<WorkerHandle> {
    let (done, ended) = oneshot::channel();
    std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        let guard = AbortOnPanic;
        runtime.block_on(work);
        drop(guard);
        // Drop the runtime first, so that its sockets are closed when the worker is reported as
        // finished.
        drop(runtime);
        // The handle may have been dropped.
        let _ = done.send(());
    })?;
    Ok(WorkerHandle { ended })
}

/// Runs a future as a task of the simulated node.
///
/// # Errors
/// Never fails. The signature matches that of the real runtime.
#[cfg(madsim)]
pub fn dedicated(
    _name: &str,
    work: impl Future<Output = ()> + Send + 'static,
) -> std::io::Result<WorkerHandle> {
    let (done, ended) = oneshot::channel();
    tokio::spawn(async move {
        work.await;
        // The handle may have been dropped.
        let _ = done.send(());
    });
    Ok(WorkerHandle { ended })
}

#[cfg(madsim)]
pub use self::dedicated as dedicated_with_io;

/// Runs CPU-intensive or blocking `work` on a thread of the current runtime's blocking pool. A panic
/// aborts the process. Returns `None` if the runtime shuts down first.
#[cfg(not(madsim))]
pub async fn compute<R: Send + 'static>(work: impl FnOnce() -> R + Send + 'static) -> Option<R> {
    tokio::task::spawn_blocking(|| abort_on_panic(work)).await.ok()
}

/// Like [`compute`], without waiting for `work`.
#[cfg(not(madsim))]
pub fn start_blocking(work: impl FnOnce() + Send + 'static) {
    tokio::task::spawn_blocking(|| abort_on_panic(work));
}

/// Runs `work` at once, because a simulated node has no threads.
#[cfg(madsim)]
pub fn start_blocking(work: impl FnOnce() + Send + 'static) {
    work();
}

/// Runs `work` in the current task, because a simulated node has no threads.
#[cfg(madsim)]
pub async fn compute<R: Send + 'static>(work: impl FnOnce() -> R + Send + 'static) -> Option<R> {
    tokio::task::yield_now().await;
    Some(work())
}

/// Runs `work` and aborts the process if it panics, on any thread or task. The panic message is
/// printed first.
#[cfg(not(madsim))]
pub fn abort_on_panic<R>(work: impl FnOnce() -> R) -> R {
    let guard = AbortOnPanic;
    let result = work();
    drop(guard);
    result
}

/// Runs `work`. A panic in a simulated node already fails the simulation.
#[cfg(madsim)]
pub fn abort_on_panic<R>(work: impl FnOnce() -> R) -> R {
    work()
}

/// Sets the listen backlog, up to the system's limit.
#[cfg(not(madsim))]
pub fn set_backlog(listener: &TcpListener, connections: i32) {
    if let Err(error) = rustix::net::listen(listener, connections) {
        tracing::debug!(%error, "failed to set the listen backlog; keeping the default");
    }
}

/// Does nothing, because a simulated listener has no backlog limit.
#[cfg(madsim)]
pub const fn set_backlog(_listener: &TcpListener, _connections: i32) {}

/// A guard that aborts the process if it is dropped during a panic.
#[cfg(not(madsim))]
struct AbortOnPanic;

#[cfg(not(madsim))]
impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            std::process::abort();
        }
    }
}

#[cfg(all(test, not(madsim)))]
mod tests {
    use std::os::unix::process::ExitStatusExt;
    use std::process::{Command, Stdio};

    use super::*;

    const SIGABRT: i32 = 6;

    #[test]
    #[ignore = "aborts its process; the next test runs it in a subprocess"]
    fn worker_panics() {
        let worker = dedicated("node", async { panic!("injected panic") }).expect("start a thread");
        let runtime =
            tokio::runtime::Builder::new_current_thread().build().expect("build a runtime");
        runtime.block_on(worker.ended());
    }

    #[test]
    fn worker_panic_aborts_the_process() {
        let status = Command::new(std::env::current_exe().expect("path of the test binary"))
            .args(["--ignored", "--exact", "runtime::tests::worker_panics"])
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
            .expect("run the test binary");
        assert_eq!(status.signal(), Some(SIGABRT), "{status}");
    }
}
