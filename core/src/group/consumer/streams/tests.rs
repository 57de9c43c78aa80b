//! Tests the task assignor, the layout of internal topics and the record formats.

use alloc::vec;
use alloc::vec::Vec;

use proptest::prelude::*;
use verdict_collections::{ChunkMap, ChunkSet};

use super::assign::{MemberSpec, SubtopologySpec, assign};
use super::layout::Layout;
use super::messages::StatusCode;
use crate::group::GroupError;
use crate::group::consumer::ConsumerRecord;
use crate::group::consumer::assignment_key::{AssignmentKey, PartitionsByKey, Role};
use crate::group::consumer::topic_metadata::GroupTopicsImage;
use crate::group::records::GroupKey;
use crate::types::TopicId;
use crate::wire::streams::{CopartitionGroup, Subtopology, TopicInfo, Topology};

const NAMES: [&str; 4] = ["0", "1", "2", "3"];

fn members(processes: &[usize], previous: &[PartitionsByKey]) -> Vec<MemberSpec<'static>> {
    let member = |(at, process): (usize, &usize)| MemberSpec {
        process: NAMES[*process],
        tags: vec![],
        previous: previous.get(at).cloned().unwrap_or_default(),
    };
    processes.iter().enumerate().map(member).collect()
}

fn subtopologies(tasks: &[i32], standbys: usize) -> Vec<SubtopologySpec> {
    NAMES
        .iter()
        .zip(tasks)
        .map(|(name, &tasks)| SubtopologySpec { key: Role::Active.key(name), tasks, standbys })
        .collect()
}

/// Returns the tasks that a member has in a role, each with the key of the active task.
fn in_role(target: &PartitionsByKey, role: Role) -> ChunkSet<(AssignmentKey, i32)> {
    let own = target.iter().filter(|(key, _)| key.has_role(role));
    own.flat_map(|(key, all)| all.iter().map(|at| (key.in_role(Role::Active), *at))).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn tasks_are_balanced_and_each_copy_is_in_another_process(
        before in prop::collection::vec(0..4_usize, 1..8),
        processes in prop::collection::vec(0..4_usize, 1..8),
        tasks in prop::collection::vec(1..9, 1..4),
        standbys in 0..3_usize,
    ) {
        let specs = subtopologies(&tasks, standbys);
        let targets = assign(&members(&processes, &assign(&members(&before, &[]), &specs)), &specs);
        let total = tasks.iter().sum::<i32>() as usize;
        let active: Vec<_> = targets.iter().map(|target| in_role(target, Role::Active)).collect();
        prop_assert_eq!(active.iter().map(ChunkSet::len).sum::<usize>(), total);
        prop_assert_eq!(active.iter().flatten().collect::<ChunkSet<_>>().len(), total);
        let share = total / processes.len();
        prop_assert!(active.iter().all(|own| (share..=share + 1).contains(&own.len())));
        let mut holders = ChunkMap::<_, ChunkSet<usize>>::new();
        for (target, process) in targets.iter().zip(&processes) {
            for task in [Role::Active, Role::Standby].into_iter().flat_map(|role| in_role(target, role)) {
                prop_assert!(holders.entry(task).or_default().insert(*process));
            }
        }
        let copies = processes.iter().collect::<ChunkSet<_>>().len().min(1 + standbys);
        prop_assert!(holders.values().all(|all| all.len() == copies));
    }

    #[test]
    fn new_member_takes_active_tasks_and_no_others_move(
        mut processes in prop::collection::vec(0..4_usize, 1..8),
        tasks in prop::collection::vec(1..9, 1..4),
    ) {
        let specs = subtopologies(&tasks, 1);
        let before = assign(&members(&processes, &[]), &specs);
        processes.push(0);
        for (before, after) in before.iter().zip(assign(&members(&processes, &before), &specs)) {
            prop_assert!(in_role(&after, Role::Active).is_subset(&in_role(before, Role::Active)));
        }
    }
}

#[test]
fn task_of_a_lost_member_goes_to_its_standby() {
    let specs = subtopologies(&[3], 1);
    let before = assign(&members(&[0, 1, 2], &[]), &specs);
    let after = assign(&members(&[0, 1], &before), &specs);
    let lost = in_role(&before[2], Role::Active);
    let standby =
        before.iter().position(|it| in_role(it, Role::Standby).is_superset(&lost)).unwrap();
    assert!(in_role(&after[standby], Role::Active).is_superset(&lost));
}

#[test]
fn standby_goes_to_another_zone_than_its_active_task() {
    let mut all = members(&[0, 1, 2], &[]);
    for (member, zone) in all.iter_mut().zip(["east", "east", "west"]) {
        member.tags = vec![Some(zone)];
    }
    let targets = assign(&all, &subtopologies(&[6], 1));
    let east: ChunkSet<_> = targets[..2].iter().flat_map(|it| in_role(it, Role::Active)).collect();
    assert_eq!(in_role(&targets[2], Role::Standby), east);
}

fn image(topics: &[(&str, i32)]) -> GroupTopicsImage {
    let mut image = GroupTopicsImage::new();
    for (id, (name, partitions)) in (1..).zip(topics) {
        image.put(&(*name).into(), TopicId(id), *partitions, 0);
    }
    image
}

fn internal(name: &str) -> Vec<TopicInfo> {
    vec![TopicInfo { name: name.into(), ..Default::default() }]
}

/// A topology that repartitions `left` and joins it with `right`.
fn join() -> Topology {
    let writer = Subtopology {
        subtopology_id: "1".into(),
        source_topics: vec!["left".into()],
        repartition_sink_topics: vec!["keyed".into()],
        ..Default::default()
    };
    let joiner = Subtopology {
        subtopology_id: "0".into(),
        source_topics: vec!["right".into()],
        repartition_source_topics: internal("keyed"),
        state_changelog_topics: internal("store"),
        copartition_groups: vec![CopartitionGroup {
            source_topics: vec![0],
            repartition_source_topics: vec![0],
            ..Default::default()
        }],
        ..Default::default()
    };
    Topology { epoch: 0, subtopologies: vec![joiner, writer] }
}

#[test]
fn repartition_topic_gets_the_count_of_the_topic_that_it_is_joined_with() {
    let topology = join();
    let layout = Layout::of(&topology, &image(&[("left", 7), ("right", 3)])).unwrap();
    let missing: Vec<_> =
        layout.missing_topics.iter().map(|it| (&*it.name, it.partitions)).collect();
    assert_eq!(missing, [("keyed", 3), ("store", 3)]);
}

#[test]
fn existing_changelog_with_another_count_prevents_the_assignment() {
    let topology = join();
    let layout = Layout::of(&topology, &image(&[("left", 7), ("right", 3), ("store", 2)])).unwrap();
    assert_eq!(layout.problem.unwrap().status_code, StatusCode::IncorrectlyPartitionedTopics as i8);
    assert_eq!(layout.missing_topics, []);
}

#[test]
fn cycle_of_repartition_topics_without_a_source_is_rejected() {
    let cycle = Subtopology {
        repartition_source_topics: internal("loop"),
        repartition_sink_topics: vec!["loop".into()],
        ..Default::default()
    };
    let topology = Topology { epoch: 0, subtopologies: vec![cycle] };
    assert!(matches!(Layout::of(&topology, &image(&[])), Err(GroupError::InvalidTopology(_))));
}

#[test]
fn topology_with_too_many_tasks_is_rejected() {
    let mut topology = join();
    topology.subtopologies[0].copartition_groups.clear();
    topology.subtopologies[0].repartition_source_topics[0].partitions = i32::MAX;
    let layout = Layout::of(&topology, &image(&[("left", 1), ("right", 1)]));
    assert!(matches!(layout, Err(GroupError::InvalidTopology(_))));
}

/// Keys and values that Apache Kafka 4.4.0 wrote for an application with a repartition topic, a state
/// store and standbys. The topology is first.
const KAFKA_RECORDS: [(&str, &str); 6] = [
    (
        "00170007636f756e746572",
        "0000000000000302300203696e01010216636f756e7465722d6e2d7265706172746974696f6e010100023101010214\
      636f756e7465722d6e2d6368616e67656c6f6700000000ffff030f636c65616e75702e706f6c69637908636f6d7061637400\
      176d6573736167652e74696d657374616d702e747970650b43726561746554696d650000010216636f756e7465722d6e2d72\
      65706172746974696f6e00000000ffff050f636c65616e75702e706f6c6963790764656c65746500176d6573736167652e74\
      696d657374616d702e747970650b43726561746554696d65000d726574656e74696f6e2e6d73032d31000e7365676d656e74\
      2e62797465730935323432383830300000010000",
    ),
    (
        "00110007636f756e746572",
        "0000000000061b00b45b8e0c285902000400000000011902156e756d2e7374616e6462792e7265706c69636173023100",
    ),
    (
        "00130007636f756e74657200166e514f3462744a7452374b5a42516a3243434f7a3067",
        "0000000045636f756e7465722d61383364653162642d393166612d343235382d393236622d333163303730653931\
      6137302d53747265616d5468726561642d312d636f6e73756d65720b2f3132372e302e302e31000493e00000000025613833\
      64653162642d393166612d343235382d393236622d333163303730653931613730010a6c6f63616c686f73740002000100",
    ),
    ("00140007636f756e746572", "000000000006010008000001a2b3ff742b"),
    (
        "00150007636f756e746572001666705850625335355173754e57664479774d38643367",
        "000003023002000000000002310200000001000202310200000000000100",
    ),
    (
        "00160007636f756e746572001666705850625335355173754e57664479774d38643367",
        "0000000000060000000101030230020000000001000502000000060231020000000101000502000000060202310200\
      000000000101010100",
    ),
];

#[test]
fn records_are_encoded_as_kafka_encodes_them() {
    let bytes = |hex: &str| -> Vec<u8> {
        (0..hex.len())
            .step_by(2)
            .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap())
            .collect()
    };
    let mut topology = Topology::default();
    for (key_hex, value_hex) in KAFKA_RECORDS {
        let key = GroupKey::decode(&bytes(key_hex)).unwrap();
        assert_eq!(key.encode(), bytes(key_hex));
        let GroupKey::Streams { what, .. } = key else { panic!("{key:?}") };
        let record = ConsumerRecord::decode_streams(&what, &bytes(value_hex)).unwrap();
        if let ConsumerRecord::Topology(stored) = &record {
            topology = (**stored).clone();
        }
        assert_eq!(record.encode_streams(&topology), bytes(value_hex), "{record:?}");
    }
}
