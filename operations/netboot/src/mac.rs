//! Ethernet addresses.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::str::FromStr;

/// The address of one network port. It is written in lowercase, with colons.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Mac(pub [u8; 6]);

impl FromStr for Mac {
    type Err = String;

    /// Also accepts the spellings of Windows, of macOS, of switches and of firmware screens.
    fn from_str(text: &str) -> Result<Self, String> {
        let mut bytes = [0; 6];
        let groups = Vec::from_iter(text.trim().split([':', '-', '.', ' ']));
        let digits = match groups.len() == bytes.len() && !groups.contains(&"") {
            true => groups.iter().map(|group| format!("{group:0>2}")).collect(),
            false => groups.concat(),
        };
        match hex::decode_to_slice(digits, &mut bytes) {
            Ok(()) if bytes[0] & 1 == 0 && bytes != [0; 6] => Ok(Self(bytes)),
            _ => Err(format!(
                "{:?} is not the MAC address of a network port, such as 52:54:00:12:34:56",
                format!("{text:.40}")
            )),
        }
    }
}

impl fmt::Display for Mac {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0.map(|byte| format!("{byte:02x}")).join(":"))
    }
}

impl TryFrom<String> for Mac {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<Mac> for String {
    fn from(mac: Mac) -> Self {
        mac.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_spellings_give_the_same_address() {
        for text in [
            "52:54:00:ab:cd:ef\n",
            "52-54-00-AB-CD-EF",
            "52:54:0:ab:cd:ef",
            "5254.00ab.cdef",
            "52 54 00 AB CD EF",
        ] {
            assert_eq!(text.parse::<Mac>().unwrap().to_string(), "52:54:00:ab:cd:ef");
        }
        for text in ["", "52:54:00:ab:cd", "ff:ff:ff:ff:ff:ff", "00:00:00:00:00:00", "52:54:00:ab:cd:eé"] {
            assert!(text.parse::<Mac>().is_err(), "{text}");
        }
    }
}
