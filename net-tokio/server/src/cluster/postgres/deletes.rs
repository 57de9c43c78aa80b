//! Combines concurrent DELETEs into one statement. A broker deletes as many objects as it writes, but
//! hundreds at a time, and most of a statement's cost is its commit.

use std::sync::{Arc, Mutex, PoisonError};

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, WeakShared};

use super::connection::Query;
use super::failure::Failure;
use super::large_writes::Purpose;
use super::pool::Pool;

/// A statement that has not been sent yet. It ends when all its callers have given up.
struct Batch {
    keys: Arc<Mutex<Option<Vec<String>>>>,
    result: WeakShared<BoxFuture<'static, Result<(), Arc<Failure>>>>,
}

pub(super) struct Deletes {
    pool: Arc<Pool>,
    open: Mutex<Option<Batch>>,
}

impl Deletes {
    pub(super) fn new(pool: &Arc<Pool>) -> Self {
        Self { pool: Arc::clone(pool), open: Mutex::default() }
    }

    pub(super) async fn delete(&self, key: String) -> Result<(), Failure> {
        match self.join(key.clone()).await {
            Err(failure) if failure.is_corruption() => self.delete_alone(key).await,
            result => result.map_err(Failure::Shared),
        }
    }

    /// One corrupt row fails the statement for all its keys. The server cannot delete that row,
    /// because it has to read the chunks that it deletes, but it can rename it.
    async fn delete_alone(&self, key: String) -> Result<(), Failure> {
        match self.pool.run(Purpose::Other, Query::Delete { keys: vec![key.clone()] }).await {
            Err(failure) if failure.is_corruption() => {
                self.pool.run(Purpose::Other, Query::Hide { key: key.clone() }).await?;
                tracing::warn!(key, error = %failure, "PostgreSQL cannot delete a corrupt row; renamed it instead");
                Ok(())
            }
            result => result.map(drop),
        }
    }

    fn join(&self, key: String) -> impl Future<Output = Result<(), Arc<Failure>>> + use<> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(batch) = &*open
            && let Some(result) = batch.result.upgrade()
            && let Some(keys) = &mut *batch.keys.lock().unwrap_or_else(PoisonError::into_inner)
        {
            keys.push(key);
            return result;
        }
        let keys = Arc::new(Mutex::new(Some(vec![key])));
        let collected = Arc::clone(&keys);
        let pool = Arc::clone(&self.pool);
        let statement = async move {
            // The requests that the caller starts together arrive in the meantime.
            tokio::time::sleep(std::time::Duration::from_millis(1)).await;
            let keys = collected.lock().unwrap_or_else(PoisonError::into_inner).take();
            let keys = keys.expect("only this future takes the keys");
            pool.run(Purpose::Other, Query::Delete { keys }).await.map(drop).map_err(Arc::new)
        };
        let result = statement.boxed().shared();
        *open = result.downgrade().map(|result| Batch { keys, result });
        result
    }
}
