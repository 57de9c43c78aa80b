//! A member that leads a thousand partitions gets SIGTERM, while producers write to them.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use verdict_client::ClientError;
use verdict_torture::local_cluster::Crowd;

use super::{Rows, commits, topic};
use crate::produce_template::PRODUCE_VERSION;

const PARTITIONS_OF_EACH: i32 = 1_000;
/// In each partition: an empty one would be too easy to move.
const RECORDS: usize = 10;
const PRODUCERS: usize = 4;
/// How long they write before and after.
const MARGIN: Duration = Duration::from_secs(1);

pub(super) async fn rows(crowd: &mut Crowd) -> Result<Rows, ClientError> {
    let mut served = topic::create(crowd, PARTITIONS_OF_EACH * crowd.members.len() as i32).await?;
    let moving = served.swap_remove(0);
    let mut client = topic::connect(&crowd.members[0]).await?;
    topic::taken(&client.produce(PRODUCE_VERSION, &topic::produce(&moving, RECORDS)).await?)?;
    drop(client);
    let mut producers = commits::producers(crowd, PRODUCERS).await?;
    let mut leaving = crowd.members.remove(0);
    let (is_over, longest) = (Cell::new(false), Cell::new(Duration::ZERO));
    let load = producers.iter_mut().map(async |producer| {
        while let Some(partition) = fastrand::choice(&moving).filter(|_| !is_over.get()) {
            let (took, _) = commits::commit(producer, *partition).await?;
            longest.set(longest.get().max(took));
        }
        Ok::<_, ClientError>(())
    });
    let restart = async {
        sleep(MARGIN).await;
        longest.take();
        let began = Instant::now();
        let times = tokio::join!(async { leaving.stop().await.map(|()| began.elapsed()) }, async {
            topic::until_served(&crowd.members, moving.clone()).await.map(|_| began.elapsed())
        });
        sleep(MARGIN).await;
        is_over.set(true);
        times
    };
    let (ends, (stopped, moved)) = tokio::join!(join_all(load), restart);
    let errors: Vec<_> =
        ends.into_iter().filter_map(Result::err).map(|error| format!("; {error}")).collect();
    let failed = format!("{} of {PRODUCERS}{}", errors.len(), errors.concat());
    let seconds = |time: Duration| format!("{:.2} s", time.as_secs_f64());
    Ok(vec![
        (format!("after SIGTERM others serve its {} partitions", moving.len()), seconds(moved?)),
        ("its process has ended".to_owned(), seconds(stopped?)),
        ("the longest transaction meanwhile".to_owned(), seconds(longest.get())),
        ("producers that failed".to_owned(), failed),
    ])
}
