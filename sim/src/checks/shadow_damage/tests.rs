use super::*;
use crate::faults::scripted::ScriptedFaults;
use crate::trace::Trace;
use crate::workloads::{Client, ClientOp, Producer, ProducerKind};
use crate::world::{World, WorldPlan, base_properties};

const SEGMENT: &str = "t-0/00000000000000000000.log";

/// Returns the config and the disk of a running broker that has a record.
fn used_disk() -> (BrokerConfig, SimDisk) {
    let ops: Vec<ClientOp> = vec![crate::workloads::parse_op("send p0").unwrap()];
    let producer = Producer::new(1, ProducerKind::Idempotent, None, 10_000, ops);
    let clients = vec![Client::new(producer)];
    let plan = WorldPlan { properties: base_properties(), clients, ..WorldPlan::empty() };
    let mut world =
        World::new(plan, ChoiceSource::all_default(), Trace::quiet(), ScriptedFaults::default())
            .unwrap();
    world.run();
    (world.brokers[0].config().clone(), world.brokers[0].disk.clone())
}

fn stopped_disk() -> (BrokerConfig, SimDisk) {
    let (config, mut disk) = used_disk();
    disk.kill(&mut ChoiceSource::all_default());
    let (disk, _) = shadow_recovery::start_and_stop(&config, disk, 0);
    (config, disk)
}

/// Flips a bit of the first batch, and checks the rules.
fn flip(position: usize, is_compacted: bool) -> ExperimentResult {
    after_flip(position, is_compacted, |experiment, disk| experiment.run(disk))
}

fn after_flip(
    position: usize,
    is_compacted: bool,
    check: fn(Experiment<'_>, &SimDisk) -> ExperimentResult,
) -> ExperimentResult {
    let (config, mut disk) = stopped_disk();
    let store_config =
        StoreConfig { journal_bytes: config.verdict_journal_bytes, ..StoreConfig::default() };
    let reference = StoredLogs::read(&disk, store_config);
    let mut bytes = disk.bytes(SEGMENT).to_vec();
    let fault = FileFault {
        path: SEGMENT.into(),
        kind: FaultKind::BitFlip,
        bytes: position..position + 1,
        original: bytes.clone().into(),
    };
    bytes[position] ^= 1;
    disk.replace(SEGMENT, Some(bytes.into()));
    let config = &config;
    let experiment = Experiment {
        config,
        store_config,
        wall_ms: 0,
        reference,
        fault,
        may_discard: false,
        must_report: true,
        is_compacted,
    };
    check(experiment, &disk)
}

#[test]
fn check_must_find_damage_in_a_topic_that_still_exists() {
    let missed = after_flip(15, false, |experiment, disk| experiment.check_tools(disk, true));
    assert_eq!(missed, Err("check found no damage".into()));
}

#[test]
fn damaged_batch_does_not_count_as_unrepairable() {
    assert_eq!(
        after_flip(30, false, |experiment, disk| experiment.check_tools(disk, true)),
        Ok(None)
    );
}

#[test]
fn only_the_fields_without_a_checksum_are_undetectable() {
    assert_eq!(flip(15, false), Ok(Some(Exemption::UndetectableDamage)));
    assert_eq!(flip(16, false), Ok(None));
    assert_eq!(flip(7, true), Ok(Some(Exemption::UndetectableDamage)));
    assert_eq!(flip(7, false), Ok(None));
}

#[test]
fn only_a_disk_that_is_already_damaged_has_a_second_fault() {
    let (config, mut disk) = stopped_disk();
    assert_ne!(check(&config, &disk, 0, 1).unwrap(), Some(Exemption::SecondFault));
    disk.replace(CHECKPOINT_FILES[1], None);
    assert_eq!(check(&config, &disk, 0, 1), Ok(Some(Exemption::SecondFault)));
}

#[test]
fn recovery_stores_a_journal_write_whose_sync_had_failed() {
    let (config, mut disk) = used_disk();
    disk.kill(&mut ChoiceSource::all_default());
    let store_config =
        StoreConfig { journal_bytes: config.verdict_journal_bytes, ..StoreConfig::default() };
    let last_turn = StoredLogs::read(&disk, store_config).last_turn;
    let (file, start) = last_write(&disk, last_turn).unwrap();
    let header = disk.bytes(file)[start..start + 36].to_vec();
    disk.undo_sync_from(file, start);

    // Power fails as soon as recovery changes the files of a log.
    let mut is_down = false;
    let mut perform = |op: FileOp| {
        is_down |= matches!(op, FileOp::Write { .. }) && op.path().contains('/');
        if is_down { Err(verdict_core::io::FileError::Io) } else { disk.perform_now(op) }
    };
    let _ = maintenance::recover(&mut perform, 0);
    assert!(is_down);
    disk.crash(&mut ChoiceSource::all_default());
    assert_eq!(disk.bytes(file)[start..start + 36], header);
    assert_eq!(StoredLogs::read(&disk, store_config).last_turn, last_turn);
}
