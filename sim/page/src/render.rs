//! Builds the HTML file from the template, the style sheet, the scripts and the timeline as JSON.

use serde::Serialize;

use crate::timeline::{DeliveryStatus, Lane, LaneKind, StepId, StepKind, Timeline};

const PAGE: &str = include_str!("page/page.html");
const STYLE: &str = include_str!("page/page.css");
/// The scripts. They share one scope and run in this order.
const SCRIPTS: [&str; 6] = [
    include_str!("page/story.js"),
    include_str!("page/view.js"),
    include_str!("page/draw.js"),
    include_str!("page/panels.js"),
    include_str!("page/search.js"),
    include_str!("page/start.js"),
];

/// The JSON that the page reads. Steps are sorted by time, and step indexes refer to that order.
#[derive(Serialize)]
struct PageData<'a> {
    title: &'a str,
    facts: &'a [(String, String)],
    lanes: Vec<&'a Lane>,
    steps: Vec<StepData<'a>>,
    /// Time, lane, last stable offset, end.
    offsets: Vec<(u64, usize, i64, i64)>,
    findings: Vec<ViolationData<'a>>,
    is_unfinished: bool,
}

#[derive(Serialize)]
struct StepData<'a> {
    at: u64,
    lane: usize,
    kind: StepKind,
    text: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    detail: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    to: Option<usize>,
    /// When the message arrived. A message without this field was lost.
    #[serde(skip_serializing_if = "Option::is_none")]
    arrived: Option<u64>,
    #[serde(skip_serializing_if = "is_false")]
    late: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    request: Option<usize>,
    #[serde(skip_serializing_if = "is_false")]
    minor: bool,
}

#[derive(Serialize)]
struct ViolationData<'a> {
    by: &'a str,
    what: &'a str,
    began: Option<usize>,
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
const fn is_false(value: &bool) -> bool {
    !*value
}

/// Returns the visible lanes sorted by kind, and the new index of each original lane.
fn arrange(timeline: &Timeline) -> (Vec<&Lane>, Vec<Option<usize>>) {
    let mut is_used = vec![false; timeline.lanes.len()];
    let of_steps = timeline.steps.iter().filter(|step| step.kind != StepKind::Part);
    let of_steps = of_steps.flat_map(|step| [Some(step.lane), step.trip.map(|trip| trip.to)]);
    let of_offsets = timeline.offsets.iter().map(|offsets| Some(offsets.lane));
    for lane in of_steps.chain(of_offsets).flatten() {
        if let Some(used) = is_used.get_mut(lane) {
            *used = true;
        }
    }
    let mut shown: Vec<usize> = (0..timeline.lanes.len()).filter(|&lane| is_used[lane]).collect();
    shown.sort_by_key(|&lane| timeline.lanes[lane].kind);
    let mut positions = vec![None; timeline.lanes.len()];
    for (position, &lane) in shown.iter().enumerate() {
        positions[lane] = Some(position);
    }
    (shown.into_iter().map(|lane| &timeline.lanes[lane]).collect(), positions)
}

fn data(timeline: &Timeline) -> PageData<'_> {
    let (lanes, positions) = arrange(timeline);
    let position = |lane: usize| positions.get(lane).copied().flatten();
    let mut order: Vec<StepId> = (0..timeline.steps.len()).collect();
    order.sort_by_key(|&step| timeline.steps[step].at_us);
    let is_shown = |&step: &StepId| {
        let step = &timeline.steps[step];
        step.kind == StepKind::Part || position(step.lane).is_some()
    };
    order.retain(is_shown);
    let mut new_index = vec![None; timeline.steps.len()];
    order.iter().enumerate().for_each(|(at, &step)| new_index[step] = Some(at));
    let new_index =
        |step: Option<StepId>| step.and_then(|step| new_index.get(step).copied().flatten());
    let steps = order.iter().map(|&step| {
        let step = &timeline.steps[step];
        let fate = step.trip.map(|trip| trip.fate);
        StepData {
            at: step.at_us,
            lane: position(step.lane).unwrap_or(0),
            kind: step.kind,
            text: &step.text,
            detail: &step.detail,
            to: step.trip.and_then(|trip| position(trip.to)),
            arrived: match fate {
                Some(DeliveryStatus::Arrived(at_us) | DeliveryStatus::Late(at_us)) => {
                    Some(at_us.max(step.at_us))
                }
                Some(DeliveryStatus::Lost) | None => None,
            },
            late: matches!(fate, Some(DeliveryStatus::Late(_))),
            request: new_index(step.answer_to),
            minor: step.is_minor,
        }
    });
    let mut offsets: Vec<_> = timeline
        .offsets
        .iter()
        .filter(|offsets| {
            timeline.lanes.get(offsets.lane).is_some_and(|lane| lane.kind == LaneKind::Partition)
        })
        .filter_map(|offsets| {
            Some((offsets.at_us, position(offsets.lane)?, offsets.last_stable, offsets.end))
        })
        .collect();
    offsets.sort_by_key(|&(at_us, ..)| at_us);
    let findings = timeline.findings.iter().map(|finding| ViolationData {
        by: &finding.by,
        what: &finding.what,
        began: new_index(finding.began),
    });
    PageData {
        title: &timeline.title,
        facts: &timeline.facts,
        lanes,
        steps: steps.collect(),
        offsets,
        findings: findings.collect(),
        is_unfinished: timeline.is_unfinished,
    }
}

/// Renders a timeline as an HTML file.
#[must_use]
pub fn render(timeline: &Timeline) -> String {
    let data =
        serde_json::to_string(&data(timeline)).expect("numbers and strings serialize to JSON");
    // Escape the data so that it cannot close its element or open another one.
    let data = data.replace('<', "\\u003c").replace('&', "\\u0026");
    let title = timeline.title.replace('&', "&amp;").replace('<', "&lt;");
    let parts = [
        ("{{title}}", title.as_str()),
        ("{{style}}", STYLE),
        ("{{story}}", &data),
        ("{{script}}", &SCRIPTS.concat()),
    ];
    // Substitute in order, and never inside text that was already inserted.
    let mut page = String::new();
    let mut rest = PAGE;
    for (name, part) in parts {
        let (before, after) =
            rest.split_once(name).expect("the template has a placeholder for each part");
        page.push_str(before);
        page.push_str(part);
        rest = after;
    }
    page.push_str(rest);
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_escape_the_json_or_become_markup() {
        let nasty = "</script><script>alert(1)</script><!-- {{script}} &lt;";
        let mut timeline = Timeline::new(nasty);
        timeline.facts.push((nasty.to_owned(), nasty.to_owned()));
        let client = timeline.lane(LaneKind::Client, nasty, nasty);
        let step = timeline.note(1, client, StepKind::Note, nasty);
        nasty.clone_into(&mut timeline.steps[step].detail);
        timeline.add_violation(nasty, nasty);
        let (page, plain) = (render(&timeline), render(&Timeline::new("")));
        for sign in ["<script", "</script", "<!--", "</title"] {
            assert_eq!(page.matches(sign).count(), plain.matches(sign).count(), "{sign}");
        }
        let (_, data) =
            page.split_once("type=\"application/json\">").expect("the page has a JSON element");
        let (data, _) = data.split_once("</script>").expect("the JSON element is closed");
        let data: serde_json::Value = serde_json::from_str(data).expect("the data is JSON");
        assert_eq!(data["title"], nasty);
        assert_eq!(data["steps"][0]["detail"], nasty);
    }

    #[test]
    fn steps_are_sorted_by_time_and_references_are_updated() {
        let mut timeline = Timeline::new("");
        let unused = timeline.lane(LaneKind::Client, "unused", "");
        let broker = timeline.lane(LaneKind::Broker, "b0", "");
        let client = timeline.lane(LaneKind::Client, "c1", "");
        let response = timeline.send(20, broker, client, StepKind::Answer, "record 1: offset 0");
        let request = timeline.send(10, client, broker, StepKind::Request, "record 1");
        timeline.steps[response].answer_to = Some(request);
        timeline.arrive(request, 5);
        timeline.findings.push(crate::TimelineViolation {
            by: String::new(),
            what: String::new(),
            began: Some(response),
        });
        let data = data(&timeline);
        assert_eq!(
            data.lanes[0].name, "c1",
            "clients come first and the unused lane {unused} is omitted"
        );
        assert_eq!((data.steps[0].at, data.steps[0].lane, data.steps[0].to), (10, 0, Some(1)));
        assert_eq!(data.steps[0].arrived, Some(10), "a message cannot arrive before it is sent");
        assert_eq!((data.steps[1].request, data.steps[1].arrived), (Some(0), None));
        assert_eq!(data.findings[0].began, Some(1));
    }

    #[test]
    fn references_to_unknown_lanes_are_dropped() {
        let mut timeline = Timeline::new("");
        let client = timeline.lane(LaneKind::Client, "c1", "");
        timeline.send(1, client, 7, StepKind::Request, "to an unknown lane");
        timeline.note(2, 9, StepKind::Note, "on an unknown lane");
        timeline.offsets.push(crate::PartitionOffsets {
            at_us: 3,
            lane: client,
            last_stable: 1,
            end: 1,
        });
        let data = data(&timeline);
        assert_eq!((data.steps.len(), data.steps[0].to, data.offsets.len()), (1, None, 0));
    }
}
