//! Parses the arguments of a step: positional arguments, named arguments and the request version.

use std::collections::{BTreeMap, VecDeque};
use std::fmt::Display;
use std::str::FromStr;

/// A human-readable description of an invalid step.
pub type StepError = String;

/// The arguments of a step. They are consumed one by one, and an unconsumed argument is an error.
#[derive(Clone, Debug, Default)]
pub struct Args<'a> {
    words: VecDeque<&'a str>,
    named: BTreeMap<&'a str, &'a str>,
    version: Option<i16>,
}

/// A topic name and partition index, written as `t-0`.
pub type TopicPartitionRef<'a> = (&'a str, i32);

/// Parses a topic partition such as `t-0`.
#[must_use]
pub fn place(word: &str) -> Option<TopicPartitionRef<'_>> {
    let (topic, index) = word.rsplit_once('-')?;
    Some((topic, index.parse().ok()?))
}

fn version(word: &str) -> Option<i16> {
    word.strip_prefix('v')?.parse().ok()
}

impl<'a> Args<'a> {
    /// Classifies the arguments: `v5` is the version, `a=b` is named, and the rest are positional.
    /// `""` is the empty string.
    pub fn new(words: impl IntoIterator<Item = &'a str>) -> Self {
        let mut args = Self::default();
        for word in words {
            if let Some(version) = version(word) {
                args.version = Some(version);
            } else if let Some((name, value)) = word.split_once('=') {
                args.named.insert(name, value);
            } else {
                args.words.push_back(if word == "\"\"" { "" } else { word });
            }
        }
        args
    }

    /// Returns the request version, or `default` if the step gives none.
    #[must_use]
    pub fn version(&self, default: i16) -> i16 {
        self.version.unwrap_or(default)
    }

    /// Takes the next positional argument.
    ///
    /// # Errors
    /// Fails if no positional argument is left.
    pub fn word(&mut self, what: &str) -> Result<&'a str, StepError> {
        self.words.pop_front().ok_or_else(|| format!("{what} is missing"))
    }

    /// Takes the first positional argument for which `is` returns `Some`.
    pub fn find<T>(&mut self, is: impl Fn(&'a str) -> Option<T>) -> Option<T> {
        let (at, found) =
            self.words.iter().enumerate().find_map(|(at, word)| Some((at, is(word)?)))?;
        self.words.remove(at);
        Some(found)
    }

    /// Takes all positional arguments for which `is` returns `Some`.
    ///
    /// # Errors
    /// Fails if no argument matches.
    pub fn all<T>(
        &mut self,
        what: &str,
        is: impl Fn(&'a str) -> Option<T>,
    ) -> Result<Vec<T>, StepError> {
        let found: Vec<T> = std::iter::from_fn(|| self.find(&is)).collect();
        if found.is_empty() { Err(format!("{what} is missing")) } else { Ok(found) }
    }

    /// Takes the positional argument `flag` and returns whether it was present.
    pub fn flag(&mut self, flag: &str) -> bool {
        self.find(|word| (word == flag).then_some(())).is_some()
    }

    /// Takes the named argument `name` and parses it as a `T`.
    ///
    /// # Errors
    /// Fails if the value cannot be parsed.
    pub fn named<T: FromStr>(&mut self, name: &str) -> Result<Option<T>, StepError>
    where
        T::Err: Display,
    {
        let Some(value) = self.named.remove(name) else { return Ok(None) };
        value.parse().map(Some).map_err(|error| format!("{name}={value}: {error}"))
    }

    /// Takes all remaining named arguments.
    pub fn rest(&mut self) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
        std::mem::take(&mut self.named).into_iter()
    }

    /// Checks that all arguments were consumed.
    ///
    /// # Errors
    /// Returns an error that names the first unconsumed argument.
    pub fn finish(self) -> Result<(), StepError> {
        let named = self.named.iter().map(|(name, value)| format!("{name}={value}"));
        match self.words.iter().map(ToString::to_string).chain(named).next() {
            Some(word) => Err(format!("unexpected argument {word:?}")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arguments_are_classified_and_leftovers_are_rejected() {
        let mut args = Args::new("tx t-0 t-1 once seq=4 v11 odd".split(' '));
        assert_eq!(args.version(3), 11);
        assert!(args.flag("once"));
        assert_eq!(args.all("a partition", place), Ok(vec![("t", 0), ("t", 1)]));
        assert_eq!(args.word("an id"), Ok("tx"));
        assert_eq!(args.named::<i32>("seq"), Ok(Some(4)));
        assert_eq!(args.named::<i32>("gen"), Ok(None));
        assert_eq!(args.finish(), Err("unexpected argument \"odd\"".to_owned()));
    }

    #[test]
    fn parse_error_names_the_invalid_argument() {
        let error = Args::new(["seq=x"]).named::<i32>("seq").expect_err("x is not a number");
        assert!(error.starts_with("seq=x: "), "{error}");
    }
}
