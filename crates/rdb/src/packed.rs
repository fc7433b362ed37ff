//! Strings that hold a small collection: listpacks, and the older ziplists, zipmaps and intsets.

use codec::Reader;

const END: u8 = 0xff;

/// How a collection is packed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Packing {
    Listpack,
    Ziplist,
    Zipmap,
    Intset,
}

/// One element.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Element<'a> {
    Bytes(&'a [u8]),
    Integer(i64),
}

impl Element<'_> {
    pub(crate) fn to_vec(self) -> Vec<u8> {
        match self {
            Self::Bytes(bytes) => bytes.to_vec(),
            Self::Integer(number) => number.to_string().into_bytes(),
        }
    }

    pub(crate) fn integer(self) -> Option<i64> {
        match self {
            Self::Bytes(bytes) => str::from_utf8(bytes).ok()?.parse().ok(),
            Self::Integer(number) => Some(number),
        }
    }
}

/// The elements of a packed collection. `None` always means that it is damaged.
pub(crate) struct Packed<'a> {
    packing: Packing,
    reader: Reader<'a>,
    /// The width of an intset's numbers.
    width: usize,
    /// In a zipmap, whether a value comes next.
    is_value: bool,
}

impl<'a> Packed<'a> {
    pub(crate) fn open(packing: Packing, bytes: &'a [u8]) -> Option<Self> {
        let number = |at: usize| {
            let bytes = bytes.get(at..)?.first_chunk()?;
            usize::try_from(u32::from_le_bytes(*bytes)).ok()
        };
        let (mut width, elements) = (0, || bytes.strip_suffix(&[END]));
        let elements = match packing {
            Packing::Listpack if number(0)? == bytes.len() => elements()?.get(6..)?,
            Packing::Ziplist if number(0)? == bytes.len() => elements()?.get(10..)?,
            Packing::Zipmap => elements()?.get(1..)?,
            Packing::Intset => {
                width = number(0).filter(|width| matches!(width, 2 | 4 | 8))?;
                let size = number(4)?.checked_mul(width)?;
                bytes.get(8..).filter(|numbers| numbers.len() == size)?
            }
            Packing::Listpack | Packing::Ziplist => return None,
        };
        Some(Self { packing, reader: Reader::new(elements), width, is_value: false })
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.reader.is_empty()
    }

    pub(crate) fn element(&mut self) -> Option<Element<'a>> {
        match self.packing {
            Packing::Listpack => self.of_listpack(),
            Packing::Ziplist => self.of_ziplist(),
            Packing::Zipmap => self.of_zipmap(),
            Packing::Intset => self.signed(self.width),
        }
    }

    pub(crate) fn bytes(&mut self) -> Option<Vec<u8>> {
        self.element().map(Element::to_vec)
    }

    pub(crate) fn integer(&mut self) -> Option<i64> {
        self.element()?.integer()
    }

    fn of_listpack(&mut self) -> Option<Element<'a>> {
        let before = self.reader.rest().len();
        let element = match self.byte()? {
            first @ ..0x80 => Element::Integer(first.into()),
            first @ 0x80..0xc0 => self.text((first & 0x3f).into())?,
            first @ 0xc0..0xe0 => {
                let bits = i16::from_be_bytes([first, self.byte()?]);
                Element::Integer((bits << 3 >> 3).into())
            }
            first @ 0xe0..0xf0 => {
                let size = u16::from_be_bytes([first & 0x0f, self.byte()?]);
                self.text(size.into())?
            }
            0xf0 => {
                self.reader.array().ok().and_then(|size| self.text(u32::from_le_bytes(size)))?
            }
            first @ 0xf1..=0xf3 => self.signed(usize::from(first - 0xf1) + 2)?,
            0xf4 => self.signed(8)?,
            _ => return None,
        };
        let size = before - self.reader.rest().len();
        if is_disputed(size) && self.reader.rest().first() == Some(&0) {
            self.byte()?;
        }
        self.reader.take(trailer_size(size)).ok()?;
        Some(element)
    }

    fn of_ziplist(&mut self) -> Option<Element<'a>> {
        // The size of the element before.
        if self.byte()? == 0xfe {
            self.reader.take(4).ok()?;
        }
        match self.byte()? {
            first @ ..0x40 => self.text(first.into()),
            first @ 0x40..0x80 => {
                let size = u16::from_be_bytes([first & 0x3f, self.byte()?]);
                self.text(size.into())
            }
            0x80 => self.reader.array().ok().and_then(|size| self.text(u32::from_be_bytes(size))),
            0xc0 => self.signed(2),
            0xd0 => self.signed(4),
            0xe0 => self.signed(8),
            0xf0 => self.signed(3),
            0xfe => self.signed(1),
            first @ 0xf1..=0xfd => Some(Element::Integer((first - 0xf1).into())),
            _ => None,
        }
    }

    fn of_zipmap(&mut self) -> Option<Element<'a>> {
        let size = match self.byte()? {
            0xfe => u32::from_le_bytes(self.reader.array().ok()?),
            size => size.into(),
        };
        let padding = if self.is_value { self.byte()? } else { 0 };
        self.is_value = !self.is_value;
        let element = self.text(size)?;
        self.reader.take(padding.into()).ok().map(|_| element)
    }

    fn byte(&mut self) -> Option<u8> {
        self.reader.byte().ok()
    }

    fn text(&mut self, size: u32) -> Option<Element<'a>> {
        self.reader.take(size.try_into().ok()?).ok().map(Element::Bytes)
    }

    /// Reads a little-endian number of `width` bytes.
    fn signed(&mut self, width: usize) -> Option<Element<'a>> {
        let mut bytes = [0; 8];
        bytes[8 - width..].copy_from_slice(self.reader.take(width).ok()?);
        Some(Element::Integer(i64::from_le_bytes(bytes) >> (64 - 8 * width)))
    }
}

/// After each element a listpack repeats its size, seven bits to a byte, to be read backwards.
const fn trailer_size(size: usize) -> usize {
    (size | 1).ilog2() as usize / 7 + 1
}

/// For elements of these sizes Redis 7.4 and earlier put a zero before the trailer, and Redis 8.8
/// and Valkey 9.1 do not. Each crashes on the other's form. Both are read here, the later written.
pub(crate) const fn is_disputed(size: usize) -> bool {
    matches!(size, 0x3fff | 0x1f_ffff | 0xfff_ffff)
}

/// The bytes before a string of 4,096 bytes or more.
pub(crate) const LONG_HEAD_SIZE: usize = 5;

/// Builds a listpack.
pub(crate) struct Listpack {
    bytes: Vec<u8>,
    count: u16,
}

impl Listpack {
    pub(crate) fn new() -> Self {
        Self { bytes: vec![0; 6], count: 0 }
    }

    pub(crate) fn integer(&mut self, number: i64) {
        let bytes = number.to_le_bytes();
        match number {
            0..=127 => self.push(&[], &bytes[..1]),
            -0x8000..=0x7fff => self.push(&[0xf1], &bytes[..2]),
            -0x8000_0000..=0x7fff_ffff => self.push(&[0xf3], &bytes[..4]),
            _ => self.push(&[0xf4], &bytes),
        }
    }

    pub(crate) fn count(&mut self, count: usize) {
        self.integer(count.try_into().expect("it counts what is in memory"));
    }

    pub(crate) fn string(&mut self, bytes: &[u8]) {
        let size = u32::try_from(bytes.len()).expect("strings are far below 4 GiB");
        let [first, second, third, fourth] = size.to_le_bytes();
        match size {
            ..64 => self.push(&[0x80 | first], bytes),
            64..4096 => self.push(&[0xe0 | second, first], bytes),
            _ => self.push(&[0xf0, first, second, third, fourth], bytes),
        }
    }

    fn push(&mut self, head: &[u8], body: &[u8]) {
        self.bytes.extend_from_slice(head);
        self.bytes.extend_from_slice(body);
        let size = head.len() + body.len();
        let groups_count = trailer_size(size);
        for group in (0..groups_count).rev() {
            let bits = (size >> (7 * group)).to_le_bytes()[0] & 0x7f;
            self.bytes.push(if group + 1 == groups_count { bits } else { bits | 0x80 });
        }
        // The highest count stands for any from there on.
        self.count = self.count.saturating_add(1);
    }

    pub(crate) fn finish(mut self) -> Vec<u8> {
        self.bytes.push(END);
        let size = u32::try_from(self.bytes.len()).expect("answers are far below 4 GiB");
        self.bytes[..4].copy_from_slice(&size.to_le_bytes());
        self.bytes[4..6].copy_from_slice(&self.count.to_le_bytes());
        self.bytes
    }
}
