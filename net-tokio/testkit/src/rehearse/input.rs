//! Creates the topics of a run and loads its input.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use super::action::ServiceAction;
use super::error::RunError;
use super::plan::RehearsalPlan;
use crate::topics::{OpenTransaction, TopicWriter};

/// The transactional id of the transaction that a fault adds to the input.
const TRANSACTIONAL_ID: &str = "verdict-rehearse-input";
/// The number of records that this transaction has in each partition.
const COPIES_MAX: usize = 3;

/// Loads the input. With a fault, each partition gets a transaction in its middle, which is
/// returned if it stays open. That transaction repeats records of the input, because the program
/// might not understand any others.
pub(super) async fn load(
    plan: &RehearsalPlan,
    broker: SocketAddr,
    fault: Option<ServiceAction>,
) -> Result<Option<OpenTransaction>, RunError> {
    let mut writer = TopicWriter::connect(broker).await?;
    for (topic, partitions) in &plan.topics {
        writer.create_topic(topic, *partitions, &BTreeMap::new()).await?;
    }
    let mut transaction = match fault {
        Some(_) => Some(writer.begin(TRANSACTIONAL_ID).await?),
        None => None,
    };
    for (topic, records) in &plan.inputs {
        let partitions = plan.topics.get(topic).copied().unwrap_or(1);
        for (partition, records) in TopicWriter::partition(topic, partitions, records)? {
            let (first, second) = records.split_at(records.len() / 2);
            writer.produce(&partition, first, None).await?;
            if let Some(transaction) = &mut transaction {
                writer
                    .produce(&partition, &second[..second.len().min(COPIES_MAX)], Some(transaction))
                    .await?;
            }
            writer.produce(&partition, second, None).await?;
        }
    }
    if fault == Some(ServiceAction::AbortedInput)
        && let Some(transaction) = &transaction
    {
        writer.abort(transaction).await?;
        return Ok(None);
    }
    Ok(transaction)
}
