//! Decides which server a process uses, and whether that server has every acknowledged request. It
//! does no I/O, and is tested with seeds against a model of PostgreSQL.
//!
//! Each request inserts a [`Receipt`], but only if the server has those of the earlier requests. Its
//! receipt then stands for theirs too, so a process keeps at most one for each connection.

mod evidence;
#[cfg(test)]
mod model_tests;

pub use self::evidence::fuzz_database_evidence;
pub(crate) use self::evidence::{Evidence, Lineage, Receipt};

/// What a server has reported to a new connection.
#[derive(Clone, Debug, Default)]
pub(super) struct ServerReport {
    pub(super) is_writable: bool,
    pub(super) lineage: Lineage,
    pub(super) started_at_us: i64,
    /// The random id that the first process has stored. Release 0.2.0 stores none.
    pub(super) database: Option<i64>,
    /// Whether there is an object below the URL's prefix.
    pub(super) has_objects: bool,
    /// The time of the last reported loss if an operator has accepted it, or else 0.
    pub(super) accepted_loss_us: i64,
    /// Those of [`History::receipts`] that the server lacks.
    pub(super) missing: Vec<Receipt>,
    /// Those of the missing receipts whose process has never written to this database.
    pub(super) foreign: Vec<Receipt>,
}

/// The result of asking one host of the URL.
#[derive(Clone, Debug)]
pub(super) enum HostState {
    Unavailable,
    /// The server runs, but has rejected the password or has no connection left.
    Refusing,
    Reported(ServerReport),
}

/// One run of a server in the role of the primary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Primary {
    pub(super) host: usize,
    pub(super) lineage: Lineage,
    started_at_us: i64,
}

impl Primary {
    pub(super) const fn new(host: usize, report: &ServerReport) -> Self {
        Self { host, lineage: report.lineage, started_at_us: report.started_at_us }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Choice {
    Use(Primary),
    /// The loss must be recorded on this host, with a later time than `after_us`.
    ReportLoss {
        host: usize,
        after_us: i64,
    },
    /// This host lacks acknowledged requests, but its own users may have lost nothing.
    Incomplete(usize),
    NoPrimary,
    /// This host has been replaced by one that may return.
    FormerPrimary(usize),
    OtherDatabase(usize),
    /// Both hosts are primaries, and nothing shows which one is meant.
    Ambiguous([usize; 2]),
}

/// The part of a request that maintains the receipts.
#[derive(Clone, Debug)]
pub(super) struct Attempt {
    primary: Primary,
    slot: usize,
    pub(super) receipt: Receipt,
    /// The number from which the counter's earlier receipts are deleted.
    pub(super) previous: i64,
    /// The request has no effect unless the server has all of these.
    pub(super) required: Vec<Receipt>,
}

/// The part of a response that every request has.
#[derive(Clone, Debug)]
pub(super) struct Commit {
    pub(super) database: i64,
    pub(super) at_us: i64,
    pub(super) has_required: bool,
    /// A loss that any process has reported.
    pub(super) loss: Option<String>,
    pub(super) warning: Option<String>,
}

/// The reason why a response is not passed on.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Rejection {
    #[error("the server warned that the commit may not have been replicated: {0}")]
    Unconfirmed(String),
    #[error("another server became the primary during the request")]
    PrimaryChanged,
    #[error("the server lacks acknowledged writes")]
    Incomplete,
    #[error("the database has lost acknowledged writes: {0}")]
    DataLost(String),
}

/// What one process knows about the history of the database.
#[derive(Debug)]
pub(super) struct History {
    url: i64,
    primary: Option<Primary>,
    /// The last acknowledged receipt of each connection slot.
    slots: Vec<Receipt>,
    last_number: i64,
    own: Option<Evidence>,
    /// The evidence from the last time at which this process was a member of its cluster.
    pub(super) kept: Option<Evidence>,
    /// The evidence of other processes, until a request of this one has seen it.
    inherited: Vec<Evidence>,
    /// Only a broker does. A tool may have been given the wrong database.
    pub(super) reports_losses: bool,
}

impl History {
    /// `first_counter` must be random.
    pub(super) fn new(url: &str, first_counter: i64, slots: usize) -> Self {
        let slots = (0..)
            .take(slots)
            .map(|slot| Receipt { counter: first_counter.wrapping_add(slot), number: 0 });
        Self {
            url: crc32c::crc32c(url.as_bytes()).into(),
            primary: None,
            slots: slots.collect(),
            last_number: 0,
            own: None,
            kept: None,
            inherited: Vec::new(),
            reports_losses: false,
        }
    }

    pub(super) fn inherit(&mut self, evidence: Evidence) {
        if !self.inherited.contains(&evidence) {
            self.primary = None;
            self.inherited.push(evidence);
        }
    }

    /// Returns what to store for the next process. It replaces all that was inherited.
    pub(super) fn evidence(&self) -> Option<&Evidence> {
        self.own.as_ref().filter(|_| self.inherited.is_empty())
    }

    pub(super) fn keep_evidence(&mut self) {
        if self.evidence().is_some_and(|it| Some(it) != self.kept.as_ref()) {
            self.kept = self.own.clone();
        }
    }

    pub(super) const fn primary(&self) -> Option<Primary> {
        self.primary
    }

    fn all_evidence(&self) -> impl Iterator<Item = &Evidence> {
        self.own.iter().chain(&self.inherited)
    }

    pub(super) fn receipts(&self) -> Vec<Receipt> {
        self.all_evidence().flat_map(|it| &it.receipts).copied().collect()
    }

    /// Returns whether the operator has given up what an earlier process knew, by accepting a loss or by
    /// changing the URL to that of another cluster. A running process never does, because its
    /// memory has the lost state.
    fn is_waived(&self, evidence: &Evidence, report: &ServerReport) -> bool {
        match report.database {
            Some(id) if id == evidence.database => report.accepted_loss_us > evidence.at_us,
            Some(_) => report.has_objects && evidence.url != self.url,
            None => false,
        }
    }

    fn evidence_for(&self, report: &ServerReport) -> impl Iterator<Item = &Evidence> {
        self.own.iter().chain(self.inherited.iter().filter(|it| !self.is_waived(it, report)))
    }

    fn is_own(&self, receipt: &Receipt) -> bool {
        self.slots.iter().any(|it| it.counter == receipt.counter)
    }

    /// Returns the missing receipts that this process relies on.
    fn lost<'a>(&'a self, report: &'a ServerReport) -> impl Iterator<Item = &'a Receipt> {
        // Later requests may have replaced the receipts that the server was asked about.
        report.missing.iter().filter(|receipt| {
            self.is_own(receipt)
                || self.evidence_for(report).any(|it| it.receipts.contains(receipt))
        })
    }

    fn is_complete(&self, report: &ServerReport) -> bool {
        self.lost(report).next().is_none()
    }

    /// Chooses among all hosts of the URL. Responses of the previous primary are rejected afterwards.
    pub(super) fn choose(&mut self, hosts: &[HostState]) -> Choice {
        let (host, report) = match self.best_candidate(hosts) {
            Ok(best) => best,
            Err(choice) => return choice,
        };
        let may_return =
            hosts.iter().any(|it| !matches!(it, HostState::Reported(it) if it.is_writable));
        // A server that hides its system may have been upgraded.
        let may_be_former = report.lineage.system != 0 || !self.is_complete(report);
        if may_return
            && may_be_former
            && self.evidence_for(report).any(|it| report.lineage.precedes(it.lineage))
        {
            return Choice::FormerPrimary(host);
        }
        if let Some(current) = self.primary
            && matches!(hosts[current.host], HostState::Refusing)
            && !current.lineage.precedes(report.lineage)
        {
            return Choice::NoPrimary;
        }
        if !self.is_complete(report) {
            self.primary = None;
            // The evidence of a process that only ever used a copy says nothing about this database.
            let is_loss =
                self.lost(report).any(|it| self.is_own(it) || !report.foreign.contains(it));
            if !is_loss || !self.reports_losses {
                return Choice::Incomplete(host);
            }
            let after_us = self.all_evidence().map(|it| it.at_us).max().unwrap_or(0);
            return Choice::ReportLoss { host, after_us };
        }
        self.inherited =
            self.inherited.iter().filter(|it| !self.is_waived(it, report)).cloned().collect();
        Choice::Use(*self.primary.insert(Primary::new(host, report)))
    }

    fn best_candidate<'a>(&self, hosts: &'a [HostState]) -> Result<Candidate<'a>, Choice> {
        let reports = hosts.iter().enumerate().filter_map(|(host, state)| match state {
            HostState::Reported(report) => Some((host, report)),
            _ => None,
        });
        let mut candidates: Vec<_> = reports.collect();
        let writable = candidates.iter().find(|it| it.1.is_writable).ok_or(Choice::NoPrimary)?.0;
        candidates.retain(|(_, report)| {
            self.evidence_for(report).all(|it| report.database == Some(it.database))
        });
        // Even a standby shows that an empty server is the wrong one.
        prefer(&mut candidates, |report| {
            self.all_evidence().any(|it| report.database == Some(it.database))
        });
        let all = candidates.clone();
        prefer(&mut candidates, |report| {
            all.iter().any(|(_, it)| {
                it.has_objects
                    && it.database == report.database
                    && it.lineage.system == report.lineage.system
            })
        });
        candidates.retain(|(_, report)| report.is_writable);
        // The other processes follow a promotion, even if it has lost the requests of this one.
        let primaries = candidates.clone();
        candidates.retain(|(_, report)| {
            !primaries.iter().any(|it| report.lineage.precedes(it.1.lineage))
        });
        prefer(&mut candidates, |report| self.is_complete(report));
        prefer(&mut candidates, |report| {
            self.all_evidence().any(|it| it.lineage == report.lineage)
        });
        // Two names of one server must not take turns.
        let current =
            candidates.iter().find(|it| self.primary.is_some_and(|primary| primary.host == it.0));
        let &(host, best) =
            current.or(candidates.first()).ok_or(Choice::OtherDatabase(writable))?;
        match candidates.iter().find(|it| it.1.started_at_us != best.started_at_us) {
            Some(other)
                if self.is_complete(best) && self.primary != Some(Primary::new(host, best)) =>
            {
                Err(Choice::Ambiguous([host, other.0]))
            }
            _ => Ok((host, best)),
        }
    }

    /// Begins a request. A slot has one at a time, apart from those whose response will be ignored.
    pub(super) fn begin(&mut self, primary: Primary, slot: usize) -> Attempt {
        // A number is never used again, because another server may have a request that failed.
        self.last_number += 1;
        let Receipt { counter, number: previous } = self.slots[slot];
        let receipt = Receipt { counter, number: self.last_number };
        Attempt { primary, slot, receipt, previous, required: self.receipts() }
    }

    /// Decides whether the caller may rely on a response.
    pub(super) fn acknowledge(
        &mut self,
        attempt: &Attempt,
        commit: Commit,
    ) -> Result<(), Rejection> {
        if self.primary != Some(attempt.primary) {
            return Err(Rejection::PrimaryChanged);
        }
        if !commit.has_required {
            return Err(Rejection::Incomplete);
        }
        if let Some(reason) = commit.loss {
            return Err(Rejection::DataLost(reason));
        }
        if let Some(warning) = commit.warning {
            return Err(Rejection::Unconfirmed(warning));
        }
        self.slots[attempt.slot] = attempt.receipt;
        let lineage = attempt.primary.lineage;
        let own = self.own.get_or_insert(Evidence {
            database: commit.database,
            url: self.url,
            at_us: 0,
            lineage,
            receipts: Vec::new(),
        });
        own.at_us = own.at_us.max(commit.at_us);
        own.lineage = lineage;
        own.receipts.retain(|receipt| !attempt.required.contains(receipt));
        own.receipts.push(attempt.receipt);
        self.inherited
            .retain(|it| !it.receipts.iter().all(|receipt| attempt.required.contains(receipt)));
        Ok(())
    }
}

type Candidate<'a> = (usize, &'a ServerReport);

/// Keeps the candidates that meet a condition, unless none does.
fn prefer(candidates: &mut Vec<Candidate<'_>>, condition: impl Fn(&ServerReport) -> bool) {
    if candidates.iter().any(|it| condition(it.1)) {
        candidates.retain(|it| condition(it.1));
    }
}
