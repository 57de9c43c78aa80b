//! Counts connections by the client software name and version from ApiVersions requests.

use std::sync::{Mutex, MutexGuard, PoisonError};

use verdict_collections::ChunkMap;
use verdict_core::wire::ApiVersionsRequest;

/// The maximum number of distinct name and version pairs. Clients can send arbitrary values.
const ENTRIES_MAX: usize = 64;
/// The maximum length of a name or version, in bytes.
const TEXT_BYTES_MAX: usize = 64;

/// A client software name and version.
type ClientSoftware = (String, String);

/// The number of open connections for each client software.
#[derive(Default)]
pub(crate) struct ClientSoftwareCounts(Mutex<ChunkMap<ClientSoftware, u64>>);

/// A guard that counts one connection until it is dropped.
pub(crate) struct ClientSoftwareGuard<'a> {
    software: &'a ClientSoftwareCounts,
    kind: ClientSoftware,
}

impl ClientSoftwareCounts {
    fn lock(&self) -> MutexGuard<'_, ChunkMap<ClientSoftware, u64>> {
        // Each update changes a single count, so a poisoned lock still holds valid data.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a connection under the client software named in its ApiVersions request.
    pub(crate) fn register(&self, request: &ApiVersionsRequest) -> ClientSoftwareGuard<'_> {
        let name = &request.client_software_name;
        let version = &request.client_software_version;
        let mut kind = (name.as_str().to_owned(), version.as_str().to_owned());
        let mut entries = self.lock();
        let is_long = kind.0.len() > TEXT_BYTES_MAX || kind.1.len() > TEXT_BYTES_MAX;
        if is_long || (entries.len() >= ENTRIES_MAX && !entries.contains_key(&kind)) {
            kind = ("other".to_owned(), String::new());
        }
        *entries.entry(kind.clone()).or_default() += 1;
        ClientSoftwareGuard { software: self, kind }
    }

    /// Returns the number of connections for each client software.
    pub(crate) fn counts(&self) -> Vec<(ClientSoftware, u64)> {
        self.lock().iter().map(|(kind, count)| (kind.clone(), *count)).collect()
    }
}

impl Drop for ClientSoftwareGuard<'_> {
    fn drop(&mut self) {
        let mut entries = self.software.lock();
        if let Some(count) = entries.get_mut(&self.kind) {
            *count -= 1;
            if *count == 0 {
                entries.remove(&self.kind);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn api_versions_request(name: String) -> ApiVersionsRequest {
        ApiVersionsRequest { client_software_name: name.into(), ..Default::default() }
    }

    #[test]
    fn excess_or_long_client_names_are_counted_as_other() {
        let software = ClientSoftwareCounts::default();
        let known = software.register(&api_versions_request("java".to_owned()));
        let many: Vec<ClientSoftwareGuard<'_>> =
            (0..1_000).map(|n| software.register(&api_versions_request(format!("n{n}")))).collect();
        let long = software.register(&api_versions_request("x".repeat(1_000)));
        let counts = software.counts();
        assert_eq!(counts.len(), ENTRIES_MAX + 1);
        assert_eq!(counts.iter().map(|(_, count)| count).sum::<u64>(), 1_002);
        drop((many, long));
        assert_eq!(software.counts(), [(("java".to_owned(), String::new()), 1)]);
        drop(known);
        assert_eq!(software.counts(), []);
    }
}
