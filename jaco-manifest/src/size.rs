//! The size of part of a manifest, as counted against the limits.

use std::iter::Sum;
use std::ops::Add;

/// A number of keys, values and list items, and the bytes of their text.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Size {
    pub(crate) items: usize,
    pub(crate) bytes: usize,
}

impl Size {
    pub(crate) fn items(items: usize) -> Self {
        Self { items, bytes: 0 }
    }

    pub(crate) fn bytes(bytes: usize) -> Self {
        Self { items: 0, bytes }
    }

    pub(crate) fn of_text(text: &str) -> Self {
        Self::items(1) + Self::bytes(text.len())
    }

    pub(crate) fn of_pairs<'a>(pairs: impl IntoIterator<Item = (&'a String, &'a String)>) -> Self {
        let pairs = pairs.into_iter();
        pairs
            .map(|(key, value)| Self::of_text(key) + Self::of_text(value))
            .sum()
    }
}

impl Add for Size {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            items: self.items.saturating_add(other.items),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }
}

impl Sum for Size {
    fn sum<I: Iterator<Item = Self>>(sizes: I) -> Self {
        sizes.fold(Self::default(), Self::add)
    }
}
