//! Time-based one-time passwords (RFC 6238): SHA-1, six digits and 30 seconds, which every app supports.

use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use stead_event::Timestamp;
use subtle::ConstantTimeEq;

#[derive(Clone, Serialize, Deserialize)]
pub struct Totp {
    pub secret: [u8; 20],
    /// A code is accepted only for a later step than this.
    pub last_step: i64,
}

impl Totp {
    fn code(&self, step: i64) -> String {
        let mac = Hmac::<sha1::Sha1>::new_from_slice(&self.secret).expect("HMAC takes a key of any length");
        let mac = mac.chain_update(step.to_be_bytes()).finalize().into_bytes();
        let value = mac
            .iter()
            .skip(usize::from(mac[19] & 15))
            .take(4)
            .fold(0, |value, byte| value << 8 | u32::from(*byte));
        format!("{:06}", (value & 0x7fff_ffff) % 1_000_000)
    }

    /// Uses up a code of the current, previous or next step.
    pub fn redeem(&mut self, code: &str, now: Timestamp) -> Result<(), &'static str> {
        let current = now.as_secs() / 30;
        let step = (current - 1..=current + 1)
            .rev()
            .find(|step| self.code(*step).as_bytes().ct_eq(code.as_bytes()).into());
        match step {
            None => return Err("the code is wrong, or a clock is more than 30 seconds off"),
            Some(step) if step <= self.last_step => {
                return Err("the code has already been used; wait for the next one");
            }
            Some(step) => self.last_step = step,
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_code_works_once_and_only_near_its_time() {
        let (mut totp, at) =
            (Totp { secret: [7; 20], last_step: 0 }, |step: i64| Timestamp::from_micros(step * 30_000_000));
        let code = totp.code(1000);
        assert!(totp.redeem(&code, at(998)).is_err() && totp.redeem(&code, at(1002)).is_err());
        assert_eq!(totp.redeem(&code, at(1001)), Ok(()));
        assert!(totp.redeem(&code, at(1001)).unwrap_err().contains("already"));
        assert!(totp.redeem(&totp.code(999), at(1000)).is_err(), "older than the last one");
    }
}
