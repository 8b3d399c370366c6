//! The NT hash that NTLM authenticates with: MD4 (RFC 1320) of the password in UTF-16.

/// Each round's constant, order of words and rotations.
const ROUNDS: [(u32, [usize; 16], [u32; 4]); 3] = [
    (0, [0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15], [3, 7, 11, 19]),
    (0x5a82_7999, [0, 4, 8, 12, 1, 5, 9, 13, 2, 6, 10, 14, 3, 7, 11, 15], [3, 5, 9, 13]),
    (0x6ed9_eba1, [0, 8, 4, 12, 2, 10, 6, 14, 1, 9, 5, 13, 3, 11, 7, 15], [3, 9, 11, 15]),
];

/// In uppercase hexadecimal, as Samba stores it. It is enough to sign in, so it is as secret as the password.
pub fn nt_hash(password: &str) -> String {
    let mut message = Vec::from_iter(password.encode_utf16().flat_map(u16::to_le_bytes));
    let bits = message.len() as u64 * 8;
    message.push(0x80);
    message.resize((message.len() + 8).next_multiple_of(64) - 8, 0);
    message.extend(bits.to_le_bytes());
    let mut state = [0x6745_2301_u32, 0xefcd_ab89, 0x98ba_dcfe, 0x1032_5476];
    for block in message.as_chunks::<4>().0.as_chunks::<16>().0 {
        let [mut a, mut b, mut c, mut d] = state;
        for (round, (constant, order, rotations)) in ROUNDS.into_iter().enumerate() {
            for (step, word) in order.into_iter().enumerate() {
                let mixed = [(b & c) | (!b & d), (b & c) | (b & d) | (c & d), b ^ c ^ d][round];
                let terms = [mixed, u32::from_le_bytes(block[word]), constant];
                let sum = terms.into_iter().fold(a, u32::wrapping_add);
                (a, b, c, d) = (d, sum.rotate_left(rotations[step % 4]), b, c);
            }
        }
        state = std::array::from_fn(|index| state[index].wrapping_add([a, b, c, d][index]));
    }
    hex::encode_upper(state.map(u32::to_le_bytes).concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_hashes() {
        assert_eq!(nt_hash(""), "31D6CFE0D16AE931B73C59D7E0C089C0");
        assert_eq!(nt_hash("password"), "8846F7EAEE8FB117AD06BDD830B7586C");
    }
}
