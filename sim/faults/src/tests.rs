//! Tests the names of the faults, and generates the manual's tables.

use verdict_manual_tables::{check, table};

use super::*;

fn sorted() -> Vec<Fault> {
    let mut faults = Fault::ALL.to_vec();
    faults.retain(|fault| !fault.row().tools.is_empty());
    faults.sort_by_key(|fault| fault.name());
    faults
}

#[test]
fn manual_lists_every_fault() {
    let (random, others): (Vec<_>, _) =
        sorted().into_iter().partition(|fault| matches!(fault.row().tools, [(Tool::Random, _)]));
    let rows = others.iter().map(|fault| {
        [format!("`{}`", fault.row().form()), fault.row().effect.to_owned(), fault.tool_list()]
    });
    check("faults.md", "faults", &table(["fault", "effect", "available in"], rows));
    let rows =
        random.iter().map(|fault| [format!("`{}`", fault.name()), fault.row().effect.to_owned()]);
    check("faults.md", "random faults", &table(["fault", "effect"], rows));
}

#[test]
fn manual_lists_what_each_fault_needs_in_a_scenario() {
    let rows = sorted().into_iter().map(Fault::row).filter_map(|row| {
        let sites = row.sites.iter().filter(|site| **site != Site::Anywhere);
        let mut needs: Vec<_> = sites.map(Site::to_string).collect();
        if row.topology != Topology::Any {
            needs.push(row.topology.to_string());
        }
        (!needs.is_empty()).then(|| [format!("`{}`", row.name), needs.join(" or ")])
    });
    check("faults.md", "requirements", &table(["fault", "needs"], rows));
}

#[test]
fn manual_lists_the_former_names_of_faults() {
    let rows = sorted().into_iter().map(Fault::row).filter_map(|row| {
        let renamed = row.tools.iter().filter(|(_, former)| !former.is_empty());
        let former: Vec<_> = renamed
            .map(|(tool, former)| format!("`{}` in {tool}", former.replace(", ", "` or `")))
            .collect();
        (!former.is_empty()).then(|| [format!("`{}`", row.name), former.join(", ")])
    });
    check("faults.md", "former names", &table(["fault", "former names"], rows));
}

#[test]
fn name_of_a_fault_has_no_other_meaning_in_any_tool() {
    for &fault in Fault::ALL {
        for &other in Fault::ALL.iter().filter(|other| **other != fault) {
            let mut spellings =
                other.row().tools.iter().flat_map(|(tool, _)| other.spellings(*tool));
            assert!(spellings.all(|name| name != fault.name()), "{fault:?} and {other:?}");
        }
    }
}

#[test]
fn former_name_keeps_the_meaning_that_it_had_in_its_tool() {
    for (tool, name, fault) in [
        (Tool::Scenario, "kill", Fault::KillBroker),
        (Tool::Rehearse, "kill", Fault::CrashClient),
        (Tool::Scenario, "hold", Fault::HoldRequest),
        (Tool::Kit, "hold", Fault::Block),
        (Tool::Play, "restart", Fault::StartBroker),
        (Tool::Rehearse, "restart", Fault::RestartService),
    ] {
        assert_eq!(tool.resolve(name, Some(Message::Request)).unwrap().fault, fault);
    }
}

#[test]
fn tool_says_that_it_cannot_inject_the_fault_of_another() {
    let error = Tool::Scenario.candidates("reject NOT_COORDINATOR").unwrap_err();
    assert_eq!(
        error.to_string(),
        "a scenario cannot inject `reject`; it is available in: a test kit"
    );
}

#[test]
fn fault_for_a_response_is_rejected_at_a_request() {
    let result = Tool::Kit.resolve("lose-response", Some(Message::Request));
    assert_eq!(result, Err(NameError::WrongMessage(Message::Response)));
}
