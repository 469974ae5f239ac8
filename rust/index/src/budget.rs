//! The limit on the total evaluation cost of one document.
//!
//! The cost of an evaluation is not known beforehand, so evaluations run in rounds. Each first gets a small
//! *allowance*. Evaluations that exceed it wait until all others have finished, and then restart in a fixed order with
//! a larger allowance. So the subscriptions that stay undecided are mostly the expensive ones.

/// A lower bound for the first allowance, which is enough for most evaluations.
const MIN_ALLOWANCE: u64 = 1_000;
/// The factor by which the allowance grows from round to round.
const GROWTH: u64 = 10;

/// The remaining cost units of one document, and the allowance of the current round.
///
/// The budget only keeps count: the caller limits each evaluation to [`Self::allowance`], and then reports the actual
/// cost to [`Self::charge`]. The caller also defines the unit.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    limit: u64,
    left: u64,
    allowance: u64,
}

impl Budget {
    /// Creates a budget for up to `count` evaluations. The first round spends at most half of `limit`, unless that
    /// would make the allowance smaller than `MIN_ALLOWANCE`.
    #[inline]
    pub fn new(limit: u64, count: usize) -> Budget {
        let share = limit / (2 * count as u64).max(1);
        Budget { limit, left: limit, allowance: share.max(MIN_ALLOWANCE).min(limit) }
    }

    /// Creates a budget without rounds, in which a single evaluation may spend all remaining units.
    #[inline]
    pub(crate) fn whole(limit: u64) -> Budget {
        Budget { limit, left: limit, allowance: limit }
    }

    #[inline]
    pub fn limit(&self) -> u64 {
        self.limit
    }

    #[inline]
    pub fn left(&self) -> u64 {
        self.left
    }

    /// The most that the next evaluation may cost.
    #[inline]
    pub fn allowance(&self) -> u64 {
        self.allowance.min(self.left)
    }

    #[inline]
    pub fn charge(&mut self, cost: u64) {
        self.left = self.left.saturating_sub(cost);
    }

    /// Starts the next round. Returns false if the allowance cannot grow, so that retrying is pointless.
    pub fn next_round(&mut self) -> bool {
        let before = self.allowance();
        self.allowance = self.allowance.saturating_mul(GROWTH).min(self.limit);
        self.allowance() > before
    }

    /// Like [`Self::next_round`], but allows each of the `waiting` evaluations at least an equal share of the
    /// remainder. Otherwise the last few evaluations would waste the budget on attempts that are cut short.
    pub fn next_round_for(&mut self, waiting: usize) -> bool {
        let has_grown = self.next_round();
        self.allowance = self.allowance.max(self.left / waiting.max(1) as u64);
        has_grown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Simulates the rounds. Returns the costs of the evaluations that finished, and the total spent.
    fn answered(limit: u64, costs: &[u64]) -> (Vec<u64>, u64) {
        let mut budget = Budget::new(limit, costs.len());
        let (mut pending, mut answered, mut spent) = (costs.to_vec(), Vec::new(), 0);
        loop {
            pending.retain(|cost| {
                let allowance = budget.allowance();
                let paid = (*cost).min(allowance);
                budget.charge(paid);
                spent += paid;
                if *cost <= allowance {
                    answered.push(*cost);
                }
                *cost > allowance
            });
            if pending.is_empty() || !budget.next_round_for(pending.len()) {
                return (answered, spent);
            }
        }
    }

    #[test]
    fn the_most_expensive_are_left_out() {
        assert_eq!(answered(1_000_000, &[500_000, 3, 2_000, 900_000, 7]).0, [3, 2_000, 7, 500_000]);
        assert_eq!(answered(1_000_000, &[2_000_000, 5]).0, [5]);
        assert_eq!(answered(0, &[1]).0, []);
        // Rounds of 1,000, 10,000 and 100,000 would leave too little for the last attempt.
        let mut one_large = vec![1; 1_000];
        one_large.push(900_000);
        assert_eq!(answered(1_000_000, &one_large).0.len(), one_large.len());
        let mut many = vec![1_000_000; 1_000];
        many.extend([900; 1_000]);
        let (cheap, spent) = answered(10_000_000, &many);
        assert!(cheap == [900; 1_000] && spent <= 10_000_000, "{} {spent}", cheap.len());
    }
}
