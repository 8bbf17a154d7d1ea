//! A mutation fuzzer for parsers of untrusted input. `JACO_FUZZ` sets the number of inputs (`make
//! fuzz`).

use std::hash::{BuildHasher, Hasher, RandomState};

/// The number of inputs if `JACO_FUZZ` is not set.
const DEFAULT_INPUTS: u64 = 20_000;
/// The maximum length of an input.
const MAX_INPUT_BYTES: usize = 2_000;

/// Calls `take` with each input. A panic prints the seed; set `JACO_FUZZ_SEED` to reproduce it.
pub fn each(corpus: &[&[u8]], take: impl FnMut(&[u8])) {
    each_of(DEFAULT_INPUTS, corpus, take);
}

/// Works like [`each`], with a different default number of inputs.
pub(crate) fn each_of(default: u64, corpus: &[&[u8]], mut take: impl FnMut(&[u8])) {
    let number = |name: &str| std::env::var(name).ok()?.parse::<u64>().ok();
    let count = number("JACO_FUZZ");
    // An ordinary test run is reproducible. Only a long run tries new inputs.
    let seed = number("JACO_FUZZ_SEED").or(count.is_none().then_some(1));
    let count = count.unwrap_or(default);
    let seed = seed.unwrap_or_else(|| RandomState::new().build_hasher().finish());
    println!("JACO_FUZZ_SEED={seed} JACO_FUZZ={count}");
    let mut random = Random(seed | 1);
    let mut input = Vec::with_capacity(MAX_INPUT_BYTES * 2);
    for _ in 0..count {
        input.clear();
        input.extend_from_slice(random.of(corpus));
        for _ in 0..random.below(6) {
            mutate(&mut input, corpus, &mut random);
        }
        input.truncate(MAX_INPUT_BYTES);
        take(&input);
    }
    println!("fuzz inputs={count} panics=0");
}

fn mutate(input: &mut Vec<u8>, corpus: &[&[u8]], random: &mut Random) {
    let at = random.below(input.len() + 1);
    let to = (at + random.below(16)).min(input.len());
    match random.below(6) {
        0 => {
            if let Some(byte) = input.get_mut(at) {
                *byte = random.next() as u8;
            }
        }
        1 => drop(input.drain(at..to)),
        2 => {
            const SEPARATORS: &[u8] = b"\r\n\0 :/,;\"{}[]0xF\xff\x80";
            input.insert(at, random.of(SEPARATORS));
        }
        3 => input.extend_from_within(at..to),
        4 => {
            let other = random.of(corpus);
            let from = random.below(other.len() + 1);
            input.truncate(at);
            input.extend_from_slice(&other[from..]);
        }
        _ => input.truncate(at),
    }
}

struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        self.0.wrapping_mul(0x2545_f491_4f6c_dd1d) >> 16
    }

    fn below(&mut self, end: usize) -> usize {
        (self.next() % end.max(1) as u64) as usize
    }

    fn of<T: Copy>(&mut self, list: &[T]) -> T {
        list[self.below(list.len())]
    }
}
