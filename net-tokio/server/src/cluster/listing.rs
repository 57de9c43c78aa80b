//! Lists the keys of a store.
//!
//! A store that keeps markers for deleted keys returns empty pages while it scans them. The stream of
//! `object_store` hides those, so a LIST that makes steady progress would appear to hang.

use std::sync::Arc;

use futures_util::TryStreamExt;
use object_store::ObjectStore;
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;

/// An opened store.
pub(super) struct Backend {
    pub(super) store: Arc<dyn ObjectStore>,
    /// `None` for a directory.
    pub(super) pages: Option<PagedListing>,
}

/// Access to the single pages of a cloud store's LIST.
pub(super) struct PagedListing {
    pub(super) store: Arc<dyn PaginatedListStore>,
    /// The prefix in the bucket's URL, which [`Backend::store`] adds by itself.
    pub(super) prefix: Path,
    /// S3 Express One Zone and Azurite cannot start a LIST at a key.
    pub(super) supports_start: bool,
}

impl Backend {
    /// Returns the keys in a directory that follow `start`, in any order. Calls `on_progress` whenever
    /// the store has sent a part of the response.
    pub(super) async fn list(
        &self,
        folder: &Path,
        start: Option<&Path>,
        on_progress: impl Fn(),
    ) -> object_store::Result<Vec<Path>> {
        let mut keys = Vec::new();
        if let Some(pages) = &self.pages {
            keys = pages.list(folder, start, on_progress).await?;
        } else {
            let mut found = self.store.list(Some(folder));
            while let Some(object) = found.try_next().await? {
                keys.push(object.location);
                on_progress();
            }
        }
        keys.retain(|key| start.is_none_or(|start| key > start));
        Ok(keys)
    }
}

impl PagedListing {
    async fn list(
        &self,
        folder: &Path,
        start: Option<&Path>,
        on_progress: impl Fn(),
    ) -> object_store::Result<Vec<Path>> {
        let full = |path: &Path| self.prefix.parts().chain(path.parts()).collect::<Path>();
        let folder = full(folder);
        let prefix = (!folder.as_ref().is_empty()).then(|| format!("{folder}/"));
        let mut options = PaginatedListOptions {
            offset: start.filter(|_| self.supports_start).map(|key| full(key).to_string()),
            ..PaginatedListOptions::default()
        };
        let mut keys = Vec::new();
        loop {
            let page = self.store.list_paginated(prefix.as_deref(), options.clone()).await?;
            for object in page.result.objects {
                keys.extend(object.location.prefix_match(&self.prefix).map(Path::from_iter));
            }
            options.page_token = page.page_token.filter(|token| !token.is_empty());
            if options.page_token.is_none() {
                return Ok(keys);
            }
            on_progress();
        }
    }
}
