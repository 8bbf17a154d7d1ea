//! Polynomials over GF(2), with one bit for each coefficient.

use super::crypto::random;

/// The degree of a repository's polynomial.
pub(super) const DEGREE: u32 = 53;

/// Returns a random irreducible polynomial of [`DEGREE`].
pub(super) fn random_irreducible() -> u64 {
    loop {
        let lower_terms = u64::from_le_bytes(random()) >> (u64::BITS - DEGREE);
        let candidate = 1 << DEGREE | lower_terms | 1;
        if is_irreducible(candidate) {
            return candidate;
        }
    }
}

pub(super) fn remainder(mut dividend: u128, divisor: u64) -> u64 {
    while dividend != 0 && dividend.ilog2() >= divisor.ilog2() {
        dividend ^= u128::from(divisor) << (dividend.ilog2() - divisor.ilog2());
    }
    dividend as u64
}

/// Applies Rabin's test. The degree is prime, so a polynomial is irreducible if it divides
/// x^(2^degree) - x and has neither 0 nor 1 as a root.
fn is_irreducible(polynomial: u64) -> bool {
    const X: u64 = 0b10;

    let has_root = polynomial & 1 == 0 || polynomial.count_ones().is_multiple_of(2);
    let power = (0..DEGREE).fold(X, |power, _| remainder(square(power), polynomial));
    !has_root && power == X
}

fn square(polynomial: u64) -> u128 {
    let terms = (0..u64::BITS).filter(|exponent| polynomial >> exponent & 1 == 1);
    terms.map(|exponent| 1 << (2 * exponent)).sum()
}
