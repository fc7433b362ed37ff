//! Encodings that are just the fields in order, declared once for encoding and decoding.
//!
//! Unsigned numbers are varints, signed ones 8 bytes, little-endian. Bytes, lists and maps have
//! their length before them. An option, a boolean and the variant of an enum take one byte.

use std::collections::{BTreeMap, BTreeSet};

use sorted::{VecMap, VecSet};

use crate::{DecodeError, Reader, put_slice, put_varint};

/// A type with a fixed encoding that takes at least one byte.
pub trait Coded: Sized {
    /// Appends the value.
    fn put(&self, out: &mut Vec<u8>);

    /// Reads a value.
    ///
    /// # Errors
    /// The bytes are malformed.
    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError>;

    /// Returns the bytes of the value.
    fn to_bytes(&self) -> Vec<u8> {
        let mut out = Vec::new();
        self.put(&mut out);
        out
    }

    /// Decodes a value that must consume all of `bytes`.
    ///
    /// # Errors
    /// The bytes are malformed, or some are left over.
    fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let value = Self::read(&mut reader)?;
        reader.finish().map(|()| value)
    }
}

/// Implements `Coded` for a struct: the listed fields, in order. Omitting a field does not compile.
///
/// `field = function` decodes that field with a custom function, for extra validation.
#[macro_export]
macro_rules! coded_struct {
    ($name:ty { $($field:tt $(= $read:path)?),+ $(,)? }) => {
        impl $crate::Coded for $name {
            fn put(&self, out: &mut Vec<u8>) {
                $($crate::Coded::put(&self.$field, out);)+
            }

            fn read(reader: &mut $crate::Reader<'_>) -> Result<Self, $crate::DecodeError> {
                Ok(Self { $($field: $crate::read_field!(reader $(, $read)?)),+ })
            }
        }
    };
}

/// Implements `Coded` for an enum: the variant's tag, then its fields, listed as for
/// [`coded_struct`]. Never reuse a tag.
#[macro_export]
macro_rules! coded_enum {
    ($name:ty {
        $(
            $tag:literal => $variant:ident
            $(($($item:ident $(= $read_item:path)?),+))?
            $({ $($field:ident $(= $read:path)?),+ })?
        ),+ $(,)?
    }) => {
        impl $crate::Coded for $name {
            fn put(&self, out: &mut Vec<u8>) {
                match self {
                    $(Self::$variant $(($($item),+))? $({ $($field),+ })? => {
                        out.push($tag);
                        $($($crate::Coded::put($item, out);)+)?
                        $($($crate::Coded::put($field, out);)+)?
                    })+
                }
            }

            fn read(reader: &mut $crate::Reader<'_>) -> Result<Self, $crate::DecodeError> {
                match reader.byte()? {
                    $($tag => Ok(Self::$variant
                        $(($($crate::read_field!(reader $(, $read_item)?)),+))?
                        $({ $($field: $crate::read_field!(reader $(, $read)?)),+ })?
                    ),)+
                    _ => Err($crate::DecodeError::Unknown(stringify!($name))),
                }
            }
        }
    };
}

#[doc(hidden)]
#[macro_export]
macro_rules! read_field {
    ($reader:ident) => {
        $crate::Coded::read($reader)?
    };
    ($reader:ident, $read:path) => {
        $read($reader)?
    };
}

/// Encodes `u64` newtypes as 8 bytes, little-endian. For hashes, which a varint would not shorten.
#[macro_export]
macro_rules! coded_fixed {
    ($($name:ty),+) => {$(
        impl $crate::Coded for $name {
            fn put(&self, out: &mut Vec<u8>) {
                out.extend_from_slice(&self.0.to_le_bytes());
            }

            fn read(reader: &mut $crate::Reader<'_>) -> Result<Self, $crate::DecodeError> {
                reader.u64().map(Self)
            }
        }
    )+};
}

macro_rules! varints {
    ($($number:ty),+) => {$(
        impl Coded for $number {
            #[inline]
            fn put(&self, out: &mut Vec<u8>) {
                put_varint(out, u64::from(*self));
            }

            #[inline]
            fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
                Self::try_from(reader.varint()?).map_err(|_| DecodeError::Number)
            }
        }
    )+};
}
varints!(u16, u32, u64);

impl Coded for usize {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, *self as u64);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        reader.count("size", Self::MAX)
    }
}

impl Coded for i64 {
    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.to_le_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        reader.array().map(Self::from_le_bytes)
    }
}

impl Coded for bool {
    fn put(&self, out: &mut Vec<u8>) {
        out.push(u8::from(*self));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Self::try_from(reader.byte()?).map_err(|_| DecodeError::Unknown("boolean"))
    }
}

impl Coded for Vec<u8> {
    fn put(&self, out: &mut Vec<u8>) {
        put_slice(out, self);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(reader.slice("bytes", usize::MAX)?.to_vec())
    }
}

impl Coded for String {
    fn put(&self, out: &mut Vec<u8>) {
        put_slice(out, self.as_bytes());
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Self::from_utf8(Vec::read(reader)?).map_err(|_| DecodeError::Inconsistent("text"))
    }
}

impl<T: Coded> Coded for Box<T> {
    fn put(&self, out: &mut Vec<u8>) {
        T::put(self, out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        T::read(reader).map(Self::new)
    }
}

impl<T: Coded> Coded for Vec<T> {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.len() as u64);
        self.iter().for_each(|item| item.put(out));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        let count = reader.count("items", reader.rest().len())?;
        (0..count).map(|_| T::read(reader)).collect()
    }
}

impl<K: Coded + Ord, V: Coded> Coded for BTreeMap<K, V> {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.len() as u64);
        for (key, value) in self {
            key.put(out);
            value.put(out);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Vec::<(K, V)>::read(reader)?.into_iter().collect())
    }
}

impl<T: Coded + Ord> Coded for BTreeSet<T> {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.len() as u64);
        self.iter().for_each(|item| item.put(out));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Vec::<T>::read(reader)?.into_iter().collect())
    }
}

impl<K: Coded + Ord, V: Coded> Coded for VecMap<K, V> {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.len() as u64);
        for (key, value) in self {
            key.put(out);
            value.put(out);
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Vec::<(K, V)>::read(reader)?.into_iter().collect())
    }
}

impl<T: Coded + Ord> Coded for VecSet<T> {
    fn put(&self, out: &mut Vec<u8>) {
        put_varint(out, self.len() as u64);
        self.iter().for_each(|item| item.put(out));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Vec::<T>::read(reader)?.into_iter().collect())
    }
}

impl<T: Coded> Coded for Option<T> {
    fn put(&self, out: &mut Vec<u8>) {
        self.is_some().put(out);
        self.iter().for_each(|value| value.put(out));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        bool::read(reader)?.then(|| T::read(reader)).transpose()
    }
}

impl<A: Coded, B: Coded> Coded for (A, B) {
    fn put(&self, out: &mut Vec<u8>) {
        self.0.put(out);
        self.1.put(out);
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok((A::read(reader)?, B::read(reader)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq)]
    enum Shape {
        Bare,
        One(Option<u32>),
        Named { bytes: Vec<u8>, map: BTreeMap<u64, bool> },
    }
    coded_enum!(Shape { 0 => Bare, 1 => One(number), 7 => Named { bytes, map } });

    #[test]
    fn values_have_the_declared_layout_and_truncation_is_an_error() {
        let named = Shape::Named { bytes: vec![9], map: BTreeMap::from([(300, true)]) };
        let shapes = vec![Shape::Bare, Shape::One(Some(5)), named];
        let bytes = shapes.to_bytes();
        assert_eq!(bytes, [3, 0, 1, 1, 5, 7, 1, 9, 1, 0xac, 2, 1]);
        assert_eq!(Vec::from_bytes(&bytes), Ok(shapes));
        assert!((0..bytes.len()).all(|size| Vec::<Shape>::from_bytes(&bytes[..size]).is_err()));
        assert!(Shape::from_bytes(&[2]).is_err() && Shape::from_bytes(&[1, 2]).is_err());
    }
}
