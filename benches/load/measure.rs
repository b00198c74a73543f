//! What the scenarios share: figures, and rounds in which the contestants take turns.

#![allow(dead_code, reason = "what is used depends on the features")]

/// Errors are only shown to people, so any error with a message will do.
pub(crate) type Result<T> = std::result::Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// One result of a scenario.
pub(crate) struct Figure {
    /// The work and the unit, as the table shows them.
    pub(crate) what: String,
    pub(crate) value: f64,
}

impl Figure {
    pub(crate) fn new(what: impl Into<String>, value: f64) -> Self {
        Self { what: what.into(), value }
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

pub(crate) fn median(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(f64::NAN)
}
