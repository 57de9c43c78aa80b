//! The table of every budget for requests.

use crate::wire::RequestClass;

/// The budgets of one broker, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct Budgets {
    /// `verdict.inflight.bytes`, which is a sixteenth of the memory by default.
    unit: usize,
    /// The size of the largest Produce frame, which is an eighth of the memory by default.
    frame_bytes_max: usize,
}

impl Budgets {
    #[must_use]
    pub fn new(config: &crate::config::BrokerConfig) -> Self {
        let bytes = |bytes: u64| usize::try_from(bytes).unwrap_or(usize::MAX).min(usize::MAX / 64);
        Self {
            unit: bytes(config.verdict_inflight_bytes),
            frame_bytes_max: bytes(config.limits.request_bytes),
        }
    }

    /// Returns the memory for the frames and decoded requests of a class, apart from the largest.
    pub(super) const fn input(self, class: RequestClass) -> usize {
        match class {
            RequestClass::Produce => self.unit,
            _ => self.unit / 6,
        }
    }

    /// Returns the largest input of one request. A larger one could never fit.
    #[must_use]
    pub const fn input_max(self, class: RequestClass) -> usize {
        match class {
            RequestClass::Produce => self.frame_bytes_max,
            _ => self.frame_bytes_max / 2,
        }
    }

    /// Returns the largest estimate of one request, and the largest decompressed batch.
    #[must_use]
    pub const fn work_max(self) -> usize {
        self.frame_bytes_max * 2
    }

    /// Returns the work that no other class can take.
    pub(super) const fn reserved_work(self, class: RequestClass) -> usize {
        match class {
            RequestClass::Markers | RequestClass::Broker => self.unit / 2,
            RequestClass::Login => 0,
            _ => self.unit / 4,
        }
    }

    /// Returns the work that all classes share with waiting fetches and fetch sessions.
    pub(crate) const fn shared_work(self) -> usize {
        self.unit * 9 / 2
    }

    /// Returns the memory for the records and stored state in responses. The responses of the other classes
    /// count as their input.
    pub(super) const fn responses(self, class: RequestClass) -> Option<usize> {
        match class {
            RequestClass::Fetch => Some(self.unit),
            RequestClass::Application | RequestClass::Tool => Some(self.unit.div_ceil(2)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;
    use alloc::string::{String, ToString};

    use super::*;

    const MIB: usize = 1 << 20;
    const MEMORY_BYTES: usize = 768 * MIB;
    const BUDGETS: Budgets = Budgets { unit: MEMORY_BYTES / 16, frame_bytes_max: MEMORY_BYTES / 8 };

    /// Brokers split their requests, and `sasl.server.max.receive.size` limits a login.
    fn largest_input(class: RequestClass) -> usize {
        match class {
            RequestClass::Markers | RequestClass::Broker | RequestClass::Login => 0,
            _ => BUDGETS.input_max(class),
        }
    }

    fn row(class: RequestClass) -> [usize; 4] {
        let responses = BUDGETS.responses(class).unwrap_or(0);
        [BUDGETS.input(class), largest_input(class), BUDGETS.reserved_work(class), responses]
    }

    fn sum() -> usize {
        RequestClass::ALL.into_iter().flat_map(row).sum::<usize>() + BUDGETS.shared_work()
    }

    #[test]
    fn budgets_add_up_to_less_than_the_memory() {
        assert!(sum() < MEMORY_BYTES, "{}", sum());
    }

    #[test]
    fn largest_request_fits_into_the_shared_work() {
        assert!(BUDGETS.work_max() <= BUDGETS.shared_work());
    }

    #[test]
    fn manual_lists_the_budgets() {
        let cell =
            |bytes: usize| if bytes == 0 { String::new() } else { (bytes / MIB).to_string() };
        let rows = RequestClass::ALL.map(|class| {
            let name = match class {
                RequestClass::Produce => "Produce",
                RequestClass::Fetch => "Fetches, including those of followers",
                RequestClass::Application => "The other requests of applications",
                RequestClass::Tool => {
                    "Administration, and descriptions of more than four resources"
                }
                RequestClass::Markers => "Transaction markers",
                RequestClass::Broker => "The other requests of brokers",
                RequestClass::Login => "Logins",
            };
            let [input, largest, work, responses] = row(class).map(cell);
            [name.into(), input, largest, work, responses]
        });
        let shared = ["Shared".into(), cell(0), cell(0), cell(BUDGETS.shared_work()), cell(0)];
        let heading = format!("MiB of {}, in total {}", cell(MEMORY_BYTES), cell(sum()));
        let headings = [&heading, "input", "largest input", "work", "responses"];
        let table = verdict_manual_tables::table(headings, rows.into_iter().chain([shared]));
        verdict_manual_tables::check("operations.md", "request budgets", &table);
    }
}
