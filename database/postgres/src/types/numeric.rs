//! The `numeric` type. SQLite stores it as a 64-bit integer or float. Its binary form has base-10,000 digits.

use stead_database::Value;

const NEGATIVE: u16 = 0x4000;
const NAN: u16 = 0xC000;
const INFINITY: u16 = 0xD000;
const NEGATIVE_INFINITY: u16 = 0xF000;

/// Formats a number with at least `scale` decimal places.
pub fn format(value: &Value, scale: u8) -> Option<String> {
    let text = match value {
        Value::Integer(number) => number.to_string(),
        // This also matches -0, which a numeric lacks.
        Value::Real(0.0) => "0".into(),
        Value::Real(number) if number.is_finite() => number.to_string(),
        // The digits of a result that no number holds exactly.
        Value::Blob(digits) => {
            let text = str::from_utf8(digits).ok()?;
            let unsigned = text.strip_prefix('-').unwrap_or(text).replacen('.', "", 1);
            let is_number =
                (1..=2000).contains(&unsigned.len()) && unsigned.bytes().all(|byte| byte.is_ascii_digit());
            is_number.then(|| text.into())?
        }
        _ => return None,
    };
    let ((whole, fraction), scale) = (text.split_once('.').unwrap_or((&text, "")), usize::from(scale));
    Some(format!("{whole}.{fraction:0<scale$}").trim_end_matches('.').into())
}

/// Converts the output of [`format`].
pub fn to_binary(text: &str) -> Vec<u8> {
    let unsigned = text.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let (left, right) = (whole.len().next_multiple_of(4), fraction.len().next_multiple_of(4));
    let padded = format!("{whole:0>left$}{fraction:0<right$}");
    let digit = |group: &[u8]| group.iter().fold(0, |sum, digit| sum * 10 + u16::from(digit - b'0'));
    let zeros = padded.as_bytes().chunks(4).take_while(|group| digit(group) == 0).count();
    let digits = padded.as_bytes().chunks(4).skip(zeros).map(digit);
    let weight = if digits.len() == 0 { 0 } else { (left / 4).wrapping_sub(1 + zeros) as u16 };
    let sign = if text.starts_with('-') { NEGATIVE } else { 0 };
    let header = [digits.len() as u16, weight, sign, fraction.len() as u16];
    header.into_iter().chain(digits).flat_map(u16::to_be_bytes).collect()
}

/// Converts the binary form to text.
pub fn from_binary(bytes: &[u8]) -> Option<String> {
    let (words, []) = bytes.as_chunks() else {
        return None;
    };
    let words: Vec<u16> = words.iter().copied().map(u16::from_be_bytes).collect();
    match words[..] {
        [0, _, NAN, _] => return Some("NaN".into()),
        [0, _, INFINITY, _] => return Some("Infinity".into()),
        [0, _, NEGATIVE_INFINITY, _] => return Some("-Infinity".into()),
        _ => {}
    }
    let [count, weight, sign @ (0 | NEGATIVE), scale, digits @ ..] = words.as_slice() else {
        return None;
    };
    let whole = i32::from(*weight as i16) + 1;
    if usize::from(*count) != digits.len() || digits.iter().any(|&digit| digit > 9999) || whole.abs() > 100 {
        return None;
    }
    let mut text = String::from(if *sign == NEGATIVE { "-0" } else { "0" });
    for position in whole.min(0)..whole.max(i32::from(*count)) {
        let digit = usize::try_from(position).ok().and_then(|index| digits.get(index));
        text += &format!("{}{:04}", if position == whole { "." } else { "" }, digit.unwrap_or(&0));
    }
    let (whole, fraction) = text.split_once('.').unwrap_or((&text, ""));
    let scale = usize::from(*scale);
    let width = scale.min(u8::MAX.into());
    Some(format!("{whole}.{fraction:0<width$.scale$}"))
}
