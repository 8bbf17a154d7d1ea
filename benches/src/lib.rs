//! Code shared by the benchmarks: medians, and machine-readable result rows.

pub mod clusters;
pub mod front;
pub mod parity;
pub mod peer;
pub mod web;

/// Returns the median, or zero for an empty slice.
pub fn median(figures: &mut [f64]) -> f64 {
    figures.sort_by(f64::total_cmp);
    match figures.len() {
        0 => 0.0,
        n if n % 2 == 1 => figures[n / 2],
        n => f64::midpoint(figures[n / 2 - 1], figures[n / 2]),
    }
}

/// A result row: JACO's figure and those of its peers from the same run.
#[derive(Clone, Debug)]
pub struct Row {
    name: String,
    ours: f64,
    unit: String,
    /// Each peer's name, figure and, if measured in rounds, median per-round ratio.
    peers: Vec<(String, f64, Option<f64>)>,
    worst: Option<f64>,
}

impl Row {
    /// Creates a row without peers.
    pub fn new(name: &str, ours: f64, unit: &str) -> Self {
        Self {
            name: name.to_owned(),
            ours,
            unit: unit.to_owned(),
            peers: Vec::new(),
            worst: None,
        }
    }

    /// Adds a peer's figure.
    #[must_use]
    pub fn with_peer(mut self, peer: &str, figure: f64) -> Self {
        self.peers.push((peer.to_owned(), figure, None));
        self
    }

    /// Adds a peer's figure and the median of the per-round ratios, which noise affects less than
    /// the ratio of the medians.
    #[must_use]
    pub fn with_peer_by_round(mut self, peer: &str, figure: f64, by_round: f64) -> Self {
        self.peers.push((peer.to_owned(), figure, Some(by_round)));
        self
    }

    /// Adds JACO's worst figure.
    #[must_use]
    pub fn worst(mut self, figure: f64) -> Self {
        self.worst = Some(figure);
        self
    }

    /// Prints one line per peer: `bench <row> ours=… peer=…:… ratio=… unit=…`, followed by
    /// `worst=…` and the ratio `by_round=…` if they are set. Without peers, prints only JACO's
    /// figure.
    pub fn print(&self) {
        let known = |name: &str, figure: Option<f64>| {
            figure.map_or_else(String::new, |figure| format!(" {name}={figure:.3}"))
        };
        let worst = known("worst", self.worst);
        if self.peers.is_empty() {
            let Self {
                name, ours, unit, ..
            } = self;
            println!("bench {name} ours={ours:.3} unit={unit}{worst}");
        }
        for (peer, figure, by_round) in &self.peers {
            let by_round = known("by_round", *by_round);
            let ratio = if *figure == 0.0 {
                0.0
            } else {
                self.ours / figure
            };
            println!(
                "bench {} ours={:.3} peer={peer}:{figure:.3} ratio={ratio:.3} \
                 unit={}{worst}{by_round}",
                self.name, self.ours, self.unit
            );
        }
    }
}

#[cfg(test)]
mod tests {
    use super::median;

    #[test]
    fn median_of_odd_and_even_counts() {
        assert!((median(&mut [3.0, 1.0, 2.0]) - 2.0).abs() < 1e-9);
        assert!((median(&mut [4.0, 1.0, 2.0, 3.0]) - 2.5).abs() < 1e-9);
    }
}
