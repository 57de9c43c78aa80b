//! Describes a generated world in the keys of a scenario, which the parser turns into the same plan.

use toml::{Table, Value};
use verdict_collections::ChunkMap;

use super::features::{FEATURES, Feature};
use super::random::{CRASHES_IN_A_ROW, rate_in};
use super::{Scenario, random, text};
use crate::faults::{Fault, Pacing};
use crate::history::ClientId;
use crate::workloads::spec::Keys;
use crate::workloads::{Client, Member, Producer, SimpleConsumer};
use crate::world::driver_features::DriverFeatures;
use crate::world::{WorldPlan, broker_config};

/// Returns the name in the scenario of a client of the plan.
pub(crate) fn client_name(plan: &WorldPlan, client: ClientId) -> Option<String> {
    let role = |client: &Client| client.role().stem;
    let (own, before) = plan.clients.get(..usize::from(client))?.split_last()?;
    let nth = 1 + before.iter().filter(|other| role(other) == role(own)).count();
    Some(format!("{}{nth}", role(own)?))
}

/// Returns the tables of a scenario with the workload, the settings and the random faults of a plan.
pub(crate) fn describe(plan: &WorldPlan, driver: DriverFeatures) -> Table {
    let config = broker_config(&plan.properties).unwrap_or_default();
    let member = plan.clients.iter().find_map(Client::get::<Member>).map(|member| &member.plan);
    let outputs = member.map_or(0, |member| member.outputs.1);
    let session_ms = member.map_or(0, |member| member.consumer_session_ms);
    let brokers = &plan.brokers;
    let features = features(plan, driver);
    let cluster = Keys::default()
        .number("partitions", plan.parts - outputs, 2)
        .number("outputs", outputs.max(1), 1)
        .number("groups", plan.groups - u16::from(plan.pipeline), 1)
        .number("timeout_ms", plan.timeout_ms, Producer::DEFAULT_TIMEOUT_MS.into())
        .number("session_ms", session_ms, 0)
        .number("work_ms", plan.work_us / 1_000, 60_000)
        .number("later_group_size", plan.later_group_size.unwrap_or(0), 0)
        .flag("late_groups", plan.late_groups)
        .number("brokers", brokers.count, 1)
        .list("legacy_brokers", brokers.legacy.iter().map(|&broker| broker as i64))
        .flag("discover_leaders", brokers.discovers_leaders && !brokers.bucket)
        .flag("bucket", brokers.bucket)
        .with_if(brokers.count > 1, "start", "forming")
        .with("low_latency", config.shares_txn_syncs)
        .list("features", FEATURES.iter().filter(|row| features.contains(&row.1)).map(|row| row.0));
    let clients = (1..).zip(&plan.clients).filter_map(|(number, client)| {
        let name = client_name(plan, number);
        Some(client.describe()?.with_if(name.is_some(), "name", name.unwrap_or_default()).0)
    });
    let mut file = Keys::default()
        .with("title", "")
        .with("cluster", cluster.0)
        .with("random", random(plan).0)
        .list("client", clients)
        .0;
    let properties = explicit_properties(plan, &file);
    if let Some(Value::Table(cluster)) = file.get_mut("cluster") {
        cluster.insert("properties".to_owned(), properties.into());
    }
    file
}

/// Returns the properties of a plan that the other keys of its file do not imply.
fn explicit_properties(plan: &WorldPlan, file: &Table) -> Table {
    let mut bare = file.clone();
    // Some random faults are valid only with certain properties.
    bare.remove("random");
    let implied = Scenario::parse(&text::of_file(&bare, &[])).map(|parsed| parsed.plan.properties);
    let implied: ChunkMap<_, _> = implied.unwrap_or_default().into_iter().collect();
    let all: ChunkMap<_, _> =
        plan.properties.iter().cloned().chain(plan.replacement_property()).collect();
    let explicit = all.into_iter().filter(|(key, value)| implied.get(key) != Some(value));
    explicit
        .map(|(key, text)| (key, text.parse().map_or(Value::String(text), Value::Integer)))
        .collect()
}

fn features(plan: &WorldPlan, driver: DriverFeatures) -> Vec<Feature> {
    // A new field must be described, or listed here as derived from the others.
    let WorldPlan {
        clients,
        profile,
        forgets_producers,
        ages_epochs,
        loses_power,
        has_unknown_dir,
        lying_disk,
        properties: _,
        parts: _,
        groups: _,
        work_us: _,
        idle_factor: _,
        intensity: _,
        checkpoint_loss_with_gap: _,
        compacts: _,
        pipeline: _,
        late_groups: _,
        timeout_ms: _,
        later_group_size: _,
        brokers: _,
        replacement: _,
    } = plan;
    let uses_defaults = clients.iter().any(|client| {
        client.get::<Producer>().is_some_and(|producer| producer.settings().uses_defaults)
            || client.get::<SimpleConsumer>().is_some_and(|reader| reader.uses_defaults)
    });
    let all = [
        (Feature::Backups, driver.takes_backups == Some(true)),
        (Feature::WireFormat, driver.encodes_messages),
        (Feature::CombinedRequests, driver.batches_requests),
        (Feature::Pipelining, driver.pipelines_requests),
        (Feature::PowerLoss, *loses_power),
        (Feature::IgnoredSyncs, *lying_disk),
        (Feature::UnknownDirectory, *has_unknown_dir),
        (Feature::ProducerExpiry, *forgets_producers),
        (Feature::DaysPass, profile.rate_of(Fault::DaysPass) > 0),
        (Feature::LeakCheck, profile.rate_of(Fault::LeakCheck) > 0),
        (Feature::AgedEpochs, *ages_epochs),
        (Feature::JavaDefaults, uses_defaults),
        (Feature::NoReaders, true),
    ];
    all.into_iter().filter(|row| row.1).map(|row| row.0).collect()
}

fn random(plan: &WorldPlan) -> Keys {
    let mut working = plan.clone();
    working.profile.intensify(plan.intensity);
    let faults = random::faults().fold(Keys::default(), |keys, fault| {
        keys.number(fault.name(), (*rate_in(&mut working, fault)).min(10_000), 0)
    });
    let Pacing { commits, crashes_in_a_row, starts_calm, events, .. } = plan.profile.pacing;
    let crashes_in_a_row = if commits == 0 { CRASHES_IN_A_ROW } else { crashes_in_a_row };
    Keys::default()
        .table("faults", faults)
        .number("commits", commits, 0)
        .number("events", events, 0)
        .number("crashes_in_a_row", crashes_in_a_row, CRASHES_IN_A_ROW.into())
        .flag("after_first_commit", starts_calm)
        .number("idle_factor", plan.idle_factor, 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::choices::ChoiceSource;
    use crate::world::WorldOverrides;

    /// A generated setting that the format cannot express fails this test.
    #[test]
    fn description_of_a_generated_world_parses_to_the_same_plan() {
        let driver = DriverFeatures {
            encodes_messages: false,
            batches_requests: true,
            pipelines_requests: false,
            takes_backups: None,
        };
        for seed in 0..300 {
            let mut plan =
                WorldPlan::draw(&mut ChoiceSource::seeded(seed), WorldOverrides::default());
            let text = text::of_file(&describe(&plan, driver), &[]);
            let parsed =
                Scenario::parse(&text).unwrap_or_else(|error| panic!("{error}\n{text}")).plan;
            let properties: ChunkMap<_, _> = parsed.properties.iter().cloned().collect();
            for (key, value) in plan.properties.iter().cloned().collect::<ChunkMap<_, _>>() {
                assert_eq!(properties.get(&key), Some(&value), "{key} in\n{text}");
            }
            for (own, other) in plan.clients.iter().zip(&parsed.clients) {
                assert_eq!(format!("{own:?}"), format!("{other:?}"), "{text}");
            }
            plan.profile.intensify(core::mem::replace(&mut plan.intensity, 1));
            // A fault with a higher rate is no more certain.
            for fault in random::faults() {
                let rate = rate_in(&mut plan, fault);
                *rate = (*rate).min(10_000);
            }
            let plan = WorldPlan { properties: parsed.properties.clone(), compacts: None, ..plan };
            assert_eq!(format!("{plan:?}"), format!("{parsed:?}"), "{text}");
        }
    }
}
