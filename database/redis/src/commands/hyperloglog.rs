//! HyperLogLog sketches, as strings in Redis's format: a header, and registers in a sparse or dense encoding.

use super::{Command, read, strings, write};
use crate::args::Args;
use crate::reply::{Fault, Reply, Result};
use crate::store::Store;
use bytes::Bytes;

pub const COMMANDS: &[Command] =
    &[write("pfadd", -2, add), read("pfcount", -2, count), write("pfmerge", -2, merge)];

const INDEX_BITS: u32 = 14;
const REGISTERS: usize = 1 << INDEX_BITS;
/// The highest value that hashing gives a register.
const MAX_RANK: usize = 64 - INDEX_BITS as usize + 1;
const SEED: u64 = 0xadc8_3b19;
const HEADER_BYTES: usize = 16;
const DENSE_BYTES: usize = REGISTERS * 6 / 8;
const MAX_SPARSE_BYTES: usize = 3000;
const MAX_SPARSE_RANK: u8 = 32;

struct Sketch {
    registers: Vec<u8>,
    /// A dense sketch stays dense.
    dense: bool,
}

impl Sketch {
    fn new() -> Self {
        Self { registers: vec![0; REGISTERS], dense: false }
    }

    /// The count that Redis caches in the header is ignored, so that PFCOUNT never has to write.
    fn decode(bytes: &[u8]) -> Result<Self> {
        let (registers, dense) = match bytes.split_at_checked(HEADER_BYTES) {
            Some(([b'H', b'Y', b'L', b'L', 0, ..], body)) if body.len() == DENSE_BYTES => {
                (unpack(body), true)
            }
            Some(([b'H', b'Y', b'L', b'L', 1, ..], body)) => {
                let corrupt = || Fault::Reply("INVALIDOBJ Corrupted HLL object detected".into());
                (expand(body).ok_or_else(corrupt)?, false)
            }
            _ => {
                return Err(Fault::Reply("WRONGTYPE Key is not a valid HyperLogLog string value.".into()));
            }
        };
        Ok(Self { registers, dense })
    }

    fn encode(&self) -> Vec<u8> {
        let sparse = if self.dense { None } else { compress(&self.registers) };
        let mut header = [0; HEADER_BYTES];
        header[..4].copy_from_slice(b"HYLL");
        // The last bit marks the cached count as stale.
        (header[4], header[HEADER_BYTES - 1]) = (sparse.is_some().into(), 0x80);
        [&header[..], &sparse.unwrap_or_else(|| pack(&self.registers))].concat()
    }

    /// Returns whether a register has changed.
    fn add(&mut self, element: &[u8]) -> bool {
        let hash = murmur2::murmur64a(element, SEED);
        let rank = ((hash >> INDEX_BITS).trailing_zeros() + 1).min(MAX_RANK as u32) as u8;
        let register = &mut self.registers[hash as usize % REGISTERS];
        let old = std::mem::replace(register, rank.max(*register));
        rank > old
    }

    /// The improved estimator from Otmar Ertl, "New cardinality estimation algorithms for HyperLogLog
    /// sketches".
    fn estimate(&self) -> i64 {
        let (mut histogram, size) = ([0.0; 64], REGISTERS as f64);
        for rank in &self.registers {
            histogram[usize::from(*rank)] += 1.0;
        }
        let saturated = size * tau((size - histogram[MAX_RANK]) / size);
        let ranked = histogram[1..MAX_RANK].iter().rfold(saturated, |sum, count| (sum + count) / 2.0);
        let alpha = 0.5 / std::f64::consts::LN_2;
        (alpha * size * size / (ranked + size * sigma(histogram[0] / size))).round() as i64
    }
}

/// Sums a series until its terms no longer change the result.
fn converge(mut sum: f64, mut term: impl FnMut() -> f64) -> f64 {
    loop {
        let next = sum + term();
        if next == sum {
            return sum;
        }
        sum = next;
    }
}

/// The correction for empty registers.
fn sigma(mut fraction: f64) -> f64 {
    if fraction == 1.0 {
        return f64::INFINITY;
    }
    let mut weight = 0.5;
    converge(fraction, || {
        (fraction, weight) = (fraction * fraction, weight * 2.0);
        fraction * weight
    })
}

/// The correction for saturated registers.
fn tau(mut fraction: f64) -> f64 {
    if fraction == 0.0 {
        return 0.0;
    }
    let mut weight = 1.0;
    let sum = converge(1.0 - fraction, || {
        (fraction, weight) = (fraction.sqrt(), weight / 2.0);
        -(1.0 - fraction).powi(2) * weight
    });
    sum / 3.0
}

/// The dense encoding has four registers in three bytes, lowest bits first.
fn unpack(body: &[u8]) -> Vec<u8> {
    let four = |&[a, b, c]: &[u8; 3]| [a & 63, (a >> 6 | b << 2) & 63, (b >> 4 | c << 4) & 63, c >> 2];
    body.as_chunks().0.iter().map(four).collect::<Vec<_>>().into_flattened()
}

fn pack(registers: &[u8]) -> Vec<u8> {
    let three = |&[a, b, c, d]: &[u8; 4]| [a | b << 6, b >> 2 | c << 4, c >> 4 | d << 2];
    registers.as_chunks().0.iter().map(three).collect::<Vec<_>>().into_flattened()
}

/// The sparse encoding has short runs of zeros, long runs of zeros, and runs of up to four equal ranks.
fn expand(mut body: &[u8]) -> Option<Vec<u8>> {
    let (mut registers, mut end) = (vec![0; REGISTERS], 0);
    while let Some(&code) = body.split_off_first() {
        let start = end;
        end += 1 + usize::from(match code {
            ..0x40 => code.into(),
            0x40..0x80 => u16::from_be_bytes([code & 0x3f, *body.split_off_first()?]),
            _ => (code & 3).into(),
        });
        let run = registers.get_mut(start..end)?;
        if code >= 0x80 {
            run.fill(((code >> 2) & 31) + 1);
        }
    }
    (end == REGISTERS).then_some(registers)
}

/// Returns `None` if the sketch needs the dense encoding.
fn compress(registers: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    for run in registers.chunk_by(u8::eq) {
        match (run[0], run.len() - 1) {
            (0, extra @ ..0x40) => body.push(extra as u8),
            (0, extra) => body.extend((0x4000 | extra as u16).to_be_bytes()),
            (rank @ ..=MAX_SPARSE_RANK, _) => {
                body.extend(run.chunks(4).map(|part| 0x80 | (rank - 1) << 2 | (part.len() - 1) as u8));
            }
            _ => return None,
        }
    }
    (HEADER_BYTES + body.len() <= MAX_SPARSE_BYTES).then_some(body)
}

fn load(store: &Store, name: &[u8]) -> Result<Option<Sketch>> {
    strings::get(store, name)?.map(|bytes| Sketch::decode(&bytes)).transpose()
}

fn save(store: &Store, name: &[u8], sketch: &Sketch) -> Result<()> {
    strings::put(store, name, &sketch.encode(), store.find(name)?.expires_ms)
}

fn union(store: &Store, names: &[Bytes]) -> Result<Sketch> {
    let mut union = Sketch::new();
    for name in names {
        store.db.check()?;
        if let Some(sketch) = load(store, name)? {
            union.dense |= sketch.dense;
            for (highest, rank) in union.registers.iter_mut().zip(sketch.registers) {
                *highest = rank.max(*highest);
            }
        }
    }
    Ok(union)
}

fn add(store: &Store, args: &mut Args) -> Result {
    let name = args.bytes()?;
    let old = load(store, name)?;
    let (mut changed, mut sketch) = (old.is_none(), old.unwrap_or_else(Sketch::new));
    for element in args.rest() {
        changed |= sketch.add(element);
    }
    if changed {
        save(store, name, &sketch)?;
    }
    Ok(changed.into())
}

fn count(store: &Store, args: &mut Args) -> Result {
    Ok(union(store, args.rest())?.estimate().into())
}

fn merge(store: &Store, args: &mut Args) -> Result {
    let names = args.rest();
    save(store, &names[0], &union(store, names)?).map(|()| Reply::Ok)
}

/// Checks that a sketch that decodes has an estimate, and survives a round trip.
pub fn fuzz(body: &[u8]) {
    let dense: Vec<_> = body.iter().copied().cycle().take(DENSE_BYTES).collect();
    for (encoding, body) in [(0, &dense[..]), (1, body)] {
        if let Ok(sketch) = Sketch::decode(&[b"HYLL", &[encoding; HEADER_BYTES - 4][..], body].concat()) {
            assert!(sketch.estimate() >= 0);
            let again = Sketch::decode(&sketch.encode()).map(|again| again.registers);
            assert_eq!(again.ok(), Some(sketch.registers));
        }
    }
}
