//! A ratio of two figures, with its confidence interval.
//!
//! The estimates are those of Hodges and Lehmann (1963), on logarithms. Their intervals come from
//! the exact distributions of rank tests. So they assume no normal distribution, and a few
//! disturbed rounds hardly move them.

use std::fmt;

use super::median;
use crate::text::digits;

/// One figure as a multiple of another, with a confidence interval of 99 %.
///
/// Seven rounds allow only 98 %. With fewer, the interval is unbounded.
///
/// ```
/// use lockset_compare::internal::Ratio;
///
/// let ratio = Ratio::of_rounds([1.9, 2.0, 2.1, 2.0, 1.8, 2.2, 2.0, 2.0]);
/// assert_eq!(ratio.to_string(), "2.00 (1.80-2.20)");
/// ```
#[derive(Clone, Copy, Debug, PartialEq)]
#[non_exhaustive]
pub struct Ratio {
    /// The estimate.
    pub value: f64,
    /// The lower end of the interval.
    pub low: f64,
    /// The upper end of the interval.
    pub high: f64,
}

/// The probability that an interval misses the true ratio.
const LEVEL: f64 = 0.01;

/// A different layout of the code in memory is enough to cause a difference of this factor.
const LEAST: f64 = 1.02;

impl Ratio {
    /// Estimates a ratio from its value in each round.
    pub fn of_rounds(ratios: impl IntoIterator<Item = f64>) -> Self {
        let logs: Vec<f64> = ratios.into_iter().map(log).collect();
        let means = logs
            .iter()
            .enumerate()
            .flat_map(|(nth, one)| logs[nth..].iter().map(|other| f64::midpoint(*one, *other)));
        Self::estimate(means.collect(), &signed_ranks(logs.len()))
    }

    /// Compares two figures that were measured in the same rounds. What slows the machine during a
    /// round affects both, and hardly changes their ratio.
    #[must_use]
    pub fn between(one: &[f64], other: &[f64]) -> Self {
        Self::of_rounds(one.iter().zip(other).map(|(one, other)| (log(*one) - log(*other)).exp()))
    }

    /// Compares the rounds of two different runs.
    pub(crate) fn between_runs(one: &[f64], other: &[f64]) -> Self {
        let shifts = one.iter().flat_map(|one| other.iter().map(|other| log(*one) - log(*other)));
        Self::estimate(shifts.collect(), &rank_sums(one.len(), other.len()))
    }

    /// Returns whether the figures differ: the whole interval is more than 2 % away from 1.
    /// Undecided does not mean equal. The interval says how large the difference may be.
    #[must_use]
    pub fn is_decided(&self) -> bool {
        self.low > LEAST || self.high < 1.0 / LEAST
    }

    /// Returns the estimate and the interval, without a verdict.
    pub(crate) fn figures(&self) -> String {
        format!("{} ({}-{})", digits(self.value), digits(self.low), digits(self.high))
    }

    /// `ways[k]` is proportional to the probability that `k` of `logs` lie below the true value.
    fn estimate(mut logs: Vec<f64>, ways: &[f64]) -> Self {
        logs.sort_by(f64::total_cmp);
        let value = median(logs.iter().copied()).exp();
        let all: f64 = ways.iter().sum();
        if ways[0] / all > LEVEL {
            return Self { value, low: 0.0, high: f64::INFINITY };
        }
        let mut tail = ways[0];
        let outside = ways[1..].iter().take_while(|ways| {
            tail += **ways;
            tail / all <= LEVEL / 2.0
        });
        let outside = outside.count().min(logs.len() / 2);
        Self { value, low: logs[outside].exp(), high: logs[logs.len() - 1 - outside].exp() }
    }
}

impl fmt::Display for Ratio {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}", self.figures(), if self.is_decided() { "" } else { " undecided" })
    }
}

/// A figure can be 0, for example on a coarse clock.
fn log(figure: f64) -> f64 {
    figure.max(1e-9).ln()
}

/// Returns the distribution of the signed-rank statistic (Wilcoxon, 1945): for each sum, how many
/// subsets of the ranks 1 to `n` have it.
fn signed_ranks(n: usize) -> Vec<f64> {
    let mut ways = vec![0.0; n * (n + 1) / 2 + 1];
    ways[0] = 1.0;
    for rank in 1..=n {
        for sum in (rank..ways.len()).rev() {
            ways[sum] += ways[sum - rank];
        }
    }
    ways
}

/// Returns the distribution of the rank-sum statistic (Mann and Whitney, 1947) for samples of `n`
/// and `m` values. The statistic u counts the pairs in which the first sample's value is smaller.
fn rank_sums(n: usize, m: usize) -> Vec<f64> {
    // ways[i][u] is the number of ways to get u with i values of the first sample. Each iteration of
    // the outer loop adds one more value of the second.
    let mut ways = vec![vec![0.0; n * m + 1]; n + 1];
    ways.iter_mut().for_each(|row| row[0] = 1.0);
    for _ in 0..m {
        for i in 1..=n {
            // If the greatest value is from the second sample, it adds i to u. Otherwise it adds 0.
            for u in (0..=n * m).rev() {
                let of_second = if u >= i { ways[i][u - i] } else { 0.0 };
                ways[i][u] = of_second + ways[i - 1][u];
            }
        }
    }
    ways.swap_remove(n)
}

#[cfg(test)]
mod tests {
    use super::{Ratio, rank_sums, signed_ranks};

    /// Returns how many values an interval leaves out at its lower end.
    fn critical_value(ways: &[f64]) -> f64 {
        let logs = (0..ways.len() - 1).map(|nth| nth as f64).collect();
        Ratio::estimate(logs, ways).low.ln().round()
    }

    #[test]
    fn intervals_match_the_published_critical_values() {
        assert_eq!(
            [8, 10, 15, 21].map(|n| critical_value(&signed_ranks(n))),
            [0.0, 3.0, 15.0, 42.0]
        );
        assert_eq!([7, 10, 20].map(|n| critical_value(&rank_sums(n, n))), [4.0, 16.0, 105.0]);
    }

    #[test]
    fn fewer_than_seven_rounds_decide_nothing() {
        for rounds in 0..10 {
            assert_eq!(Ratio::of_rounds(vec![2.0; rounds]).is_decided(), rounds >= 7, "{rounds}");
        }
    }
}
