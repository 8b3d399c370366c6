//! SHA-256 (FIPS 180-4) of several messages at once, with one message in each lane of a vector.
//!
//! Code that handles vectors must be inlined into a caller that enables the instruction set, so it uses no closures.

use crate::Digest;
use crate::vector::Vector;

const BLOCK_BYTES: usize = 64;
type Block = [u8; BLOCK_BYTES];

/// The first 32 fractional bits of the square roots of the first primes.
const INITIAL: [u32; 8] = root_fractions(2);
/// The same for their cube roots.
const ROUND_CONSTANTS: [u32; 64] = root_fractions(3);

const fn root_fractions<const COUNT: usize>(degree: u32) -> [u32; COUNT] {
    let mut fractions = [0; COUNT];
    let (mut found, mut candidate) = (0, 2_u128);
    while found < COUNT {
        let mut divisor = 2;
        while candidate % divisor != 0 {
            divisor += 1;
        }
        if divisor == candidate {
            // Finds the integer root of the scaled prime, bit by bit.
            let (mut root, mut bit) = (0_u128, 1 << 36);
            while bit > 0 {
                if (root | bit).pow(degree) <= candidate << (32 * degree) {
                    root |= bit;
                }
                bit >>= 1;
            }
            fractions[found] = root as u32;
            found += 1;
        }
        candidate += 1;
    }
    fractions
}

/// A message with its padding.
struct Padded<'a> {
    body: &'a [Block],
    tail: [Block; 2],
    blocks: usize,
}

impl<'a> Padded<'a> {
    fn new(message: &'a [u8]) -> Self {
        let (body, rest) = message.as_chunks();
        let tail_bytes = (rest.len() + 9).next_multiple_of(BLOCK_BYTES);
        let mut tail = [[0; BLOCK_BYTES]; 2];
        let bytes = tail.as_flattened_mut();
        bytes[..rest.len()].copy_from_slice(rest);
        bytes[rest.len()] = 0x80;
        bytes[tail_bytes - 8..tail_bytes].copy_from_slice(&(8 * message.len() as u64).to_be_bytes());
        Self { body, tail, blocks: body.len() + tail_bytes / BLOCK_BYTES }
    }

    /// Beyond the message's end, the result is an arbitrary block.
    #[inline(always)]
    fn block(&self, index: usize) -> &Block {
        match self.body.get(index) {
            Some(block) => block,
            None => &self.tail[(index - self.body.len()) % 2],
        }
    }
}

/// Hashes one to `N` messages, in the time of the longest. `zero` has `N` lanes.
#[inline(always)]
pub(crate) fn hash<V: Vector, const N: usize>(zero: V, messages: &[&[u8]]) -> Vec<Digest> {
    let padded: [Padded<'_>; N] =
        std::array::from_fn(|lane| Padded::new(messages.get(lane).unwrap_or(&messages[0])));
    let mut digests = vec![Digest::default(); messages.len()];
    let mut state = [zero; 8];
    for (vector, word) in state.iter_mut().zip(INITIAL) {
        *vector = zero.splat(word);
    }
    let mut done = 0;
    while let Some(end) = padded.iter().map(|own| own.blocks).filter(|end| *end > done).min() {
        for index in done..end {
            compress(&mut state, load(zero, &padded, index));
        }
        done = end;
        for (lane, digest) in digests.iter_mut().enumerate() {
            if padded[lane].blocks == end {
                for (bytes, vector) in digest.as_chunks_mut().0.iter_mut().zip(state) {
                    *bytes = vector.lane(lane).to_be_bytes();
                }
            }
        }
    }
    digests
}

/// Returns the words of one block of every message: vector `i` has word `i` of each.
#[inline(always)]
fn load<V: Vector, const N: usize>(zero: V, messages: &[Padded<'_>; N], index: usize) -> [V; 16] {
    let mut words = [zero; 16];
    for (part, square) in words.as_chunks_mut::<N>().0.iter_mut().enumerate() {
        for (row, message) in square.iter_mut().zip(messages) {
            *row = zero.load(&message.block(index)[4 * N * part..][..4 * N]);
        }
        // These perfect shuffles transpose the square.
        for _ in 0..N.ilog2() {
            let rows = *square;
            for row in 0..N / 2 {
                (square[2 * row], square[2 * row + 1]) = rows[row].zip(rows[row + N / 2]);
            }
        }
    }
    // The words are big-endian, and every processor with lanes is little-endian.
    for word in &mut words {
        *word = (rotate(*word, 8) & zero.splat(0xff00_ff00)) | (rotate(*word, 24) & zero.splat(0x00ff_00ff));
    }
    words
}

#[inline(always)]
fn rotate<V: Vector>(vector: V, right: u32) -> V {
    (vector >> right) | (vector << (32 - right))
}

#[inline(always)]
fn compress<V: Vector>(state: &mut [V; 8], mut words: [V; 16]) {
    let mut working = *state;
    for (pass, constants) in ROUND_CONSTANTS.as_chunks::<16>().0.iter().enumerate() {
        // With constant indexes, the words stay in registers.
        macro_rules! rounds {
            ($($index:literal)*) => {
                if pass > 0 {
                    $(words[$index] = next_word(&words, $index);)*
                }
                $(working = round(working, words[$index] + words[$index].splat(constants[$index]));)*
            };
        }
        rounds!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15);
    }
    for (old, new) in state.iter_mut().zip(working) {
        *old = *old + new;
    }
}

/// The word of the schedule that replaces the one at `index`.
#[inline(always)]
fn next_word<V: Vector>(words: &[V; 16], index: usize) -> V {
    let (w15, w2) = (words[(index + 1) % 16], words[(index + 14) % 16]);
    let sigma0 = rotate(w15, 7) ^ rotate(w15, 18) ^ (w15 >> 3);
    let sigma1 = rotate(w2, 17) ^ rotate(w2, 19) ^ (w2 >> 10);
    words[index] + sigma0 + words[(index + 9) % 16] + sigma1
}

#[inline(always)]
fn round<V: Vector>([a, b, c, d, e, f, g, h]: [V; 8], input: V) -> [V; 8] {
    let sum1 = rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25);
    let choice = g ^ (e & (f ^ g));
    let t1 = h + input + choice + sum1;
    let sum0 = rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22);
    let majority = (a & b) | (c & (a | b));
    [t1 + sum0 + majority, a, b, c, d + t1, e, f, g]
}
