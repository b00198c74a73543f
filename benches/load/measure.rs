//! What the scenarios share: figures, and rounds in which the contestants take turns.

use std::fmt;

use lockset_compare::internal::{Ratio, Result, digits};
use serde::{Deserialize, Serialize};

/// One row of a table.
#[derive(Serialize, Deserialize)]
pub(crate) struct Figures {
    pub(crate) table: String,
    pub(crate) name: String,
    pub(crate) columns: Vec<String>,
    pub(crate) values: Vec<Value>,
}

impl Figures {
    pub(crate) fn new(table: &str, name: impl Into<String>, cells: Vec<(&str, Value)>) -> Self {
        let (columns, values) =
            cells.into_iter().map(|(column, it)| (column.to_owned(), it)).unzip();
        Self { table: table.into(), name: name.into(), columns, values }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Value {
    Count(u32),
    /// The result of a single measurement.
    Amount(f64),
    /// A time in nanoseconds, which is shown with its unit.
    Nanoseconds(f64),
    /// A ratio in each round.
    Ratios(Vec<f64>),
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Count(count) => count.fmt(f),
            Self::Amount(amount) => digits(*amount).fmt(f),
            Self::Nanoseconds(time) => write!(f, "{} ns", digits(*time)),
            Self::Ratios(rounds) => Ratio::of_rounds(rounds.iter().copied()).fmt(f),
        }
    }
}

/// Measures each of `N` contestants once in each round, and returns the rounds. `measure` gets the
/// number of the contestant. The order changes with each round. A first round only warms up.
pub(crate) fn interleaved<const N: usize>(
    rounds: usize,
    mut measure: impl FnMut(usize) -> Result<f64>,
) -> Result<Vec<[f64; N]>> {
    let mut all = vec![[0.0; N]; rounds + 1];
    for (round, values) in all.iter_mut().enumerate() {
        for turn in 0..N {
            let contestant = (round + turn) % N;
            values[contestant] = measure(contestant)?;
        }
    }
    Ok(all.split_off(1))
}
