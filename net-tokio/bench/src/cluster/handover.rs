//! Sends SIGTERM to a broker that leads a thousand partitions while producers write to them.

use std::cell::Cell;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::time::{Instant, sleep};
use verdict_client::ClientError;
use verdict_torture::local_cluster::LocalCluster;

use super::{ResultRows, commits, topic};
use crate::produce_template::PRODUCE_VERSION;

const PARTITIONS_PER_BROKER: i32 = 1_000;
/// The number of records per partition. Empty partitions would be unrealistically cheap to hand
/// over.
const RECORDS: usize = 10;
const PRODUCERS: usize = 4;
/// The time for which the producers write before and after the handover.
const MARGIN: Duration = Duration::from_secs(1);

pub(super) async fn rows(cluster: &mut LocalCluster) -> Result<ResultRows, ClientError> {
    let mut served =
        topic::create(cluster, PARTITIONS_PER_BROKER * cluster.brokers.len() as i32).await?;
    let moving = served.swap_remove(0);
    let mut client = topic::connect(&cluster.brokers[0]).await?;
    topic::check_produce_response(
        &client.produce(PRODUCE_VERSION, &topic::produce(&moving, RECORDS)).await?,
    )?;
    drop(client);
    let mut producers = commits::producers(cluster, PRODUCERS).await?;
    let mut leaving = cluster.brokers.remove(0);
    let is_over = Cell::new(false);
    let longest = Cell::new(Duration::ZERO);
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
        let start = Instant::now();
        let times = tokio::join!(async { leaving.stop().await.map(|()| start.elapsed()) }, async {
            topic::until_served(&cluster.brokers, moving.clone()).await.map(|_| start.elapsed())
        });
        sleep(MARGIN).await;
        is_over.set(true);
        times
    };
    let (results, (stopped, moved)) = tokio::join!(join_all(load), restart);
    let errors: Vec<_> =
        results.into_iter().filter_map(Result::err).map(|error| format!("; {error}")).collect();
    let failed = format!("{} of {PRODUCERS}{}", errors.len(), errors.concat());
    let seconds = |time: Duration| format!("{:.2} s", time.as_secs_f64());
    Ok(vec![
        (
            format!("time after SIGTERM until other brokers serve its {} partitions", moving.len()),
            seconds(moved?),
        ),
        ("time until its process exits".to_owned(), seconds(stopped?)),
        ("longest transaction during the handover".to_owned(), seconds(longest.get())),
        ("failed producers".to_owned(), failed),
    ])
}
