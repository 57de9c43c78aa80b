//! The limits on the memory for state that clients create, and the use of that memory.

use alloc::sync::Arc;
use alloc::vec::Vec;

use verdict_collections::ChunkMap;

use crate::access::Principal;
use crate::time::Timestamp;

/// The reserve is this part of the limit.
const RESERVE_PARTS: u64 = 4;
/// The part of the limit that each user can add after the other rules have rejected it, and that all can.
const USER_SHARE_PARTS: u64 = 64;
const USER_SHARES_PARTS: u64 = 8;
const CREATORS_MAX: usize = 16;

/// A kind of state that clients create, and that stays after they have disconnected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StateKind {
    /// The state of an idempotent or transactional producer in one partition.
    Producers,
    /// The state of a transactional id in its coordinator.
    TransactionalIds,
    /// A group, its offsets, its members and its share partitions.
    Groups,
    /// The entry of an aborted transaction in the index of one partition.
    AbortedTransactions,
}

impl StateKind {
    /// All kinds, in the order of their discriminants.
    pub const ALL: &'static [Self] =
        &[Self::Producers, Self::TransactionalIds, Self::Groups, Self::AbortedTransactions];

    /// Returns the name that metrics use.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Producers => "producers",
            Self::TransactionalIds => "transactional_ids",
            Self::Groups => "groups",
            Self::AbortedTransactions => "aborted_transactions",
        }
    }

    /// Returns the property that sets the limit.
    #[must_use]
    pub const fn property(self) -> &'static str {
        match self {
            Self::Producers => "verdict.memory.producers.bytes",
            Self::TransactionalIds => "verdict.memory.transactional.ids.bytes",
            Self::Groups => "verdict.memory.groups.bytes",
            Self::AbortedTransactions => "verdict.memory.aborted.transactions.bytes",
        }
    }
}

/// The use of one kind of state on a broker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StateUsage {
    /// The kind of state.
    pub kind: StateKind,
    /// Their number. Producers and aborted transactions count once for each of their partitions.
    pub count: usize,
    /// An estimate of their memory.
    pub bytes: u64,
    /// The memory from which new ones are rejected.
    pub bytes_max: u64,
    /// The number of rejections since the broker started.
    pub rejected: u64,
    /// The clients that have created the most since the broker started, in descending order.
    pub creators: Vec<StateCreator>,
}

/// The clients of one principal on one host. Many clients get a new client id with each instance.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StateCreator {
    /// The address, such as `127.0.0.1`.
    pub host: Arc<str>,
    /// The authenticated principal.
    pub principal: Principal,
    /// The client id of the latest request.
    pub client_id: Arc<str>,
    /// The number that they have created or tried to create. It may be too low if many hosts do so.
    pub count: u64,
}

/// The limit and the creators of one kind of state.
#[derive(Clone, Debug)]
pub(crate) struct StateLimit {
    /// The limit in effect: that of a dynamic config, or else the static one.
    pub(crate) bytes_max: u64,
    static_bytes: u64,
    pub(crate) rejected: u64,
    pub(crate) warned_at: Option<Timestamp>,
    /// When the broker last logged that it avoids this limit, by an early expiry or by a backoff.
    pub(crate) relief_logged_at: Option<Timestamp>,
    /// When a search for idle state last freed too little.
    pub(crate) searched_at: Option<Timestamp>,
    pub(crate) creators: Vec<StateCreator>,
    /// The bytes that users have added from their shares since the state was last below the limit.
    used_shares: ChunkMap<Principal, u64>,
}

impl StateLimit {
    pub(crate) fn new(static_bytes: u64) -> Self {
        Self {
            bytes_max: static_bytes,
            static_bytes,
            rejected: 0,
            warned_at: None,
            relief_logged_at: None,
            searched_at: None,
            creators: Vec::new(),
            used_shares: ChunkMap::new(),
        }
    }

    pub(crate) fn set_dynamic(&mut self, bytes: Option<u64>) {
        self.bytes_max = bytes.unwrap_or(self.static_bytes);
    }

    pub(crate) const fn has_reserve(&self, bytes: u64) -> bool {
        bytes < self.bytes_max.saturating_add(self.bytes_max / RESERVE_PARTS)
    }

    /// Takes `bytes` from a user's share above the limit, and returns whether it had them. State has no
    /// owner, so the user that has filled the memory gets a share too.
    pub(crate) fn take_from_share(&mut self, user: &Principal, bytes: u64) -> bool {
        let is_alone =
            *user == Principal::anonymous() && self.creators.iter().all(|it| it.principal == *user);
        let used = self.used_shares.get(user).unwrap_or(&0) + bytes;
        if is_alone
            || used > self.bytes_max / USER_SHARE_PARTS
            || self.used_shares.values().sum::<u64>() + bytes > self.bytes_max / USER_SHARES_PARTS
        {
            return false;
        }
        self.used_shares.insert(user.clone(), used);
        true
    }

    /// Restores the shares. The state must be below the limit.
    pub(crate) fn restore_shares(&mut self) {
        self.used_shares.clear();
    }

    /// Keeps the most frequent creators in bounded memory (the Misra-Gries algorithm).
    pub(crate) fn count(&mut self, new: StateCreator) {
        let mut known = self.creators.iter_mut();
        if let Some(same) = known.find(|it| it.host == new.host && it.principal == new.principal) {
            same.count += 1;
            same.client_id = new.client_id;
        } else if self.creators.len() < CREATORS_MAX {
            self.creators.push(new);
        } else {
            self.creators.iter_mut().for_each(|it| it.count -= 1);
            self.creators.retain(|it| it.count > 0);
        }
    }
}
