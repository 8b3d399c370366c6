//! The compact sequences that Redis stores inside one string: listpacks, ziplists, intsets and zipmaps.

use super::input::{Input, corrupt, ensure};
use crate::args;
use crate::reply::Result;
use bytes::Bytes;

const END: u8 = 0xff;
const LISTPACK_HEADER_BYTES: usize = 6;

#[derive(Clone, Copy)]
pub enum Format {
    Listpack,
    Ziplist,
    Intset,
    Zipmap,
}

enum Item {
    Integer(i64),
    Text(Bytes),
}

/// Reads the items of a sequence in order.
pub struct Reader {
    format: Format,
    input: Input,
    /// The number of items that the header states, if it is small enough for the header.
    expected: Option<u64>,
    count: u64,
    /// The size of an intset's items.
    width: usize,
}

impl Reader {
    pub fn new(bytes: Bytes, format: Format) -> Result<Self> {
        let (size, mut input, mut width) = (bytes.len() as u64, Input::new(bytes), 0);
        let expected = match format {
            Format::Listpack | Format::Ziplist => {
                ensure(input.unsigned(4)? == size)?;
                // The offset of the last item.
                input.take(if matches!(format, Format::Ziplist) { 4 } else { 0 })?;
                Some(input.unsigned(2)?).filter(|count| *count != 0xffff)
            }
            Format::Intset => {
                width = input.unsigned(4)? as usize;
                ensure(matches!(width, 2 | 4 | 8))?;
                Some(input.unsigned(4)?)
            }
            Format::Zipmap => Some(2 * input.unsigned(1)?).filter(|count| *count < 2 * 254),
        };
        Ok(Self { format, input, expected, count: 0, width })
    }

    /// Fails at an end that contradicts the header.
    pub fn at_end(&self) -> Result<bool> {
        let (ended, trailer) = match self.format {
            Format::Intset => (self.input.is_empty(), 0),
            _ => (self.input.peek()? == END, 1),
        };
        let complete = self.input.len() == trailer && self.expected.is_none_or(|count| count == self.count);
        ensure(!ended || complete).map(|()| ended)
    }

    pub fn text(&mut self) -> Result<Bytes> {
        Ok(match self.item()? {
            Item::Integer(number) => number.to_string().into(),
            Item::Text(text) => text,
        })
    }

    pub fn integer(&mut self) -> Result<i64> {
        match self.item()? {
            Item::Integer(number) => Ok(number),
            Item::Text(text) => args::integer(&text).ok_or_else(corrupt),
        }
    }

    fn item(&mut self) -> Result<Item> {
        self.count += 1;
        match self.format {
            Format::Listpack => listpack_item(&mut self.input),
            Format::Ziplist => ziplist_item(&mut self.input),
            Format::Intset => self.input.signed(self.width).map(Item::Integer),
            Format::Zipmap => zipmap_item(&mut self.input, self.count.is_multiple_of(2)),
        }
    }
}

/// Reads a string from `input`, and unpacks it.
pub fn elements(input: &mut Input, format: Format) -> Result<Vec<Bytes>> {
    let (mut reader, mut elements) = (Reader::new(input.string()?, format)?, Vec::new());
    while !reader.at_end()? {
        elements.push(input.keep(reader.text()?)?);
    }
    Ok(elements)
}

fn listpack_item(input: &mut Input) -> Result<Item> {
    let before = input.len();
    let item = match input.byte()? {
        number @ ..0x80 => Item::Integer(number.into()),
        first @ 0x80..0xc0 => Item::Text(input.take((first & 0x3f).into())?),
        first @ 0xc0..0xe0 => Item::Integer((i16::from_be_bytes([first, input.byte()?]) << 3 >> 3).into()),
        first @ 0xe0..0xf0 => {
            let length = u16::from_be_bytes([first & 0x0f, input.byte()?]);
            Item::Text(input.take(length.into())?)
        }
        0xf0 => {
            let length = input.unsigned(4)?;
            Item::Text(input.take(length)?)
        }
        first @ 0xf1..=0xf3 => Item::Integer(input.signed(usize::from(first - 0xef))?),
        0xf4 => Item::Integer(input.signed(8)?),
        _ => return Err(corrupt()),
    };
    // The item's size follows, in groups of 7 bits. Redis adds a leading zero to some sizes.
    let (size, mut stated) = (before - input.len(), usize::from(input.byte()?));
    for _ in 0..4 {
        if stated < size {
            stated = stated << 7 | usize::from(input.byte()? & 0x7f);
        }
    }
    ensure(stated == size).map(|()| item)
}

fn ziplist_item(input: &mut Input) -> Result<Item> {
    // The size of the previous item.
    match input.byte()? {
        END => return Err(corrupt()),
        0xfe => drop(input.take(4)?),
        _ => {}
    }
    if input.peek()? <= 0x80 {
        let length = input.length()?;
        return input.take(length).map(Item::Text);
    }
    Ok(Item::Integer(match input.byte()? {
        0xfe => input.signed(1)?,
        0xc0 => input.signed(2)?,
        0xf0 => input.signed(3)?,
        0xd0 => input.signed(4)?,
        0xe0 => input.signed(8)?,
        small @ 0xf1..=0xfd => (small - 0xf1).into(),
        _ => return Err(corrupt()),
    }))
}

fn zipmap_item(input: &mut Input, is_value: bool) -> Result<Item> {
    let length = match input.byte()? {
        END => return Err(corrupt()),
        0xfe => input.unsigned(4)?,
        length => length.into(),
    };
    let padding = if is_value { input.unsigned(1)? } else { 0 };
    let text = input.take(length)?;
    input.take(padding).map(|_| Item::Text(text))
}

/// Builds a listpack.
#[derive(Default)]
pub struct Listpack {
    items: Vec<u8>,
    count: usize,
}

impl Listpack {
    pub fn integer(&mut self, number: i64) {
        match number {
            0..0x80 => self.push(&[number as u8], &[]),
            -0x8000..0x8000 => self.push(&[0xf1], &(number as i16).to_le_bytes()),
            _ => self.push(&[0xf4], &number.to_le_bytes()),
        }
    }

    pub fn text(&mut self, text: &[u8]) {
        match text.len() {
            length @ ..0x40 => self.push(&[0x80 | length as u8], text),
            length @ 0x40..0x1000 => self.push(&(0xe000 | length as u16).to_be_bytes(), text),
            length => self.push(&[&[0xf0], &(length as u32).to_le_bytes()[..]].concat(), text),
        }
    }

    fn push(&mut self, header: &[u8], content: &[u8]) {
        let size = header.len() + content.len();
        // This is Valkey 9's form. Redis 7.2 expects one more group for sizes 2^14 - 1 and 2^21 - 1.
        let groups = size.ilog2() / 7 + 1;
        self.items.extend_from_slice(header);
        self.items.extend_from_slice(content);
        for group in (0..groups).rev() {
            let continuation = if group + 1 == groups { 0 } else { 0x80 };
            self.items.push(((size >> (7 * group)) as u8 & 0x7f) | continuation);
        }
        self.count += 1;
    }

    pub fn finish(self) -> Vec<u8> {
        let size = (LISTPACK_HEADER_BYTES + self.items.len() + 1) as u32;
        let count = u16::try_from(self.count).unwrap_or(u16::MAX);
        [&size.to_le_bytes()[..], &count.to_le_bytes(), &self.items, &[END]].concat()
    }
}
