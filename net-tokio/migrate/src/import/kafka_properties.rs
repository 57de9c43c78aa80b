//! Reads the retention and cleanup defaults from the properties file of a Kafka broker.

use std::fs;
use std::path::Path;

use verdict_core::config::decode;
use verdict_core::metadata::import::RetentionDefaults;

use super::error::ImportFailure;

pub(crate) fn read_retention(path: &Path) -> Result<RetentionDefaults, ImportFailure> {
    let failure = |error| ImportFailure::Properties { path: path.to_owned(), error };
    let bytes = fs::read(path).map_err(|error| failure(error.into()))?;
    RetentionDefaults::from_properties(&decode(&bytes)).map_err(|error| failure(error.into()))
}
