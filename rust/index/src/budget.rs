//! What the evaluations of one document may cost together.
//!
//! What one will cost is not known before. So each gets a small allowance first, and those that need more wait until all
//! others have been answered. They are tried again in rounds, in a fixed order, each time with a larger allowance: when
//! the budget is spent, what is left undecided is what costs most.

/// The first allowance is at least this, which is enough for most evaluations.
const MIN_ALLOWANCE: u64 = 1_000;
/// Each round allows so many times what the one before did.
const GROWTH: u64 = 10;

/// What is left for the evaluations of one document, in whatever unit.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    limit: u64,
    left: u64,
    allowance: u64,
}

impl Budget {
    /// A budget for up to so many evaluations: the first round leaves half of it to the next ones, if it can.
    #[inline]
    pub fn new(limit: u64, count: usize) -> Budget {
        let share = limit / (2 * count as u64).max(1);
        Budget { limit, left: limit, allowance: share.max(MIN_ALLOWANCE).min(limit) }
    }

    /// A budget of which one evaluation may take all that is left.
    #[inline]
    pub(crate) fn whole(limit: u64) -> Budget {
        Budget { limit, left: limit, allowance: limit }
    }

    /// The whole budget.
    #[inline]
    pub fn limit(&self) -> u64 {
        self.limit
    }

    /// What is left.
    #[inline]
    pub fn left(&self) -> u64 {
        self.left
    }

    /// What the next evaluation may take.
    #[inline]
    pub fn allowance(&self) -> u64 {
        self.allowance.min(self.left)
    }

    /// Takes what something has cost.
    #[inline]
    pub fn charge(&mut self, cost: u64) {
        self.left = self.left.saturating_sub(cost);
    }

    /// Begins the next round; false if those that still wait have had all that there is.
    pub fn next_round(&mut self) -> bool {
        let before = self.allowance();
        self.allowance = self.allowance.saturating_mul(GROWTH).min(self.limit);
        self.allowance() > before
    }

    /// Begins the next round for so many evaluations. Each may take at least an equal share of what is left, which saves
    /// the last few evaluations from spending the budget on attempts that are cut short.
    pub fn next_round_for(&mut self, waiting: usize) -> bool {
        let has_grown = self.next_round();
        self.allowance = self.allowance.max(self.left / waiting.max(1) as u64);
        has_grown
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What of these costs is answered, and what all attempts cost together.
    fn answered(limit: u64, costs: &[u64]) -> (Vec<u64>, u64) {
        let mut budget = Budget::new(limit, costs.len());
        let (mut open, mut answered, mut spent) = (costs.to_vec(), Vec::new(), 0);
        loop {
            open.retain(|cost| {
                let allowance = budget.allowance();
                let paid = (*cost).min(allowance);
                budget.charge(paid);
                spent += paid;
                if *cost <= allowance {
                    answered.push(*cost);
                }
                *cost > allowance
            });
            if open.is_empty() || !budget.next_round_for(open.len()) {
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
