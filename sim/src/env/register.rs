//! The values that a piece of state may have, if one client writes it with one request at a time.

use crate::history::OpOutcome;

#[derive(Clone, Debug, Default)]
pub(crate) struct Register<T> {
    confirmed: T,
    /// A write without a definite response may still take effect, even after a later write.
    unconfirmed: Vec<T>,
}

impl<T> Register<T> {
    pub(crate) fn begin_write(&mut self, value: T) {
        self.unconfirmed.push(value);
    }

    pub(crate) fn end_write(&mut self, outcome: OpOutcome) {
        if outcome == OpOutcome::Maybe {
            return;
        }
        let value = self.unconfirmed.pop().expect("the write has begun");
        if outcome == OpOutcome::Ok {
            self.confirmed = value;
        }
    }

    pub(crate) fn values(&self) -> impl Iterator<Item = &T> {
        core::iter::once(&self.confirmed).chain(&self.unconfirmed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_confirmed_write_and_unknown_ones_remain() {
        let mut register = Register::default();
        let outcomes = [OpOutcome::Ok, OpOutcome::Maybe, OpOutcome::Ok, OpOutcome::Failed];
        for (value, outcome) in (1..).zip(outcomes) {
            register.begin_write(value);
            register.end_write(outcome);
        }
        assert!(register.values().eq(&[3, 2]));
    }
}
