//! The requests and replies of a walk over two hash trees.
//!
//! ```text
//! request = 0 | root 16 B | count      response = 0                        same
//!         | 1 | count | nodes, 4 B each         | 1 | depth 1 B | count | sums, 16 x 8 B each
//!                                               | 2 | depth 1 B            shallow
//! ```

use codec::DecodeError;
use merkle::{ChildSums, Depth, Digest, FANOUT, Fingerprint, NodeRef, WalkRequest, WalkResponse};

use super::{BodyReader, BodyWriter, Layout, variants};

variants!(WalkRequest { 0 => Open { root, count }, 1 => Nodes(nodes) });
variants!(WalkResponse { 0 => Same, 1 => Children { depth, sums }, 2 => Shallow { depth } });

impl Layout for Digest {
    fn write(&self, writer: &mut BodyWriter<'_>) {
        self.0.write(writer);
    }

    fn read(reader: &mut BodyReader<'_, '_>) -> Result<Self, DecodeError> {
        u128::read(reader).map(Self)
    }
}

impl Layout for Depth {
    fn write(&self, writer: &mut BodyWriter<'_>) {
        writer.byte(self.get());
    }

    fn read(reader: &mut BodyReader<'_, '_>) -> Result<Self, DecodeError> {
        Self::new(reader.bytes.byte()?).map_err(|_| DecodeError::Inconsistent("depth"))
    }
}

impl Layout for NodeRef {
    const SIZE_MIN: usize = 4;

    fn write(&self, writer: &mut BodyWriter<'_>) {
        writer.fixed(&self.bits().to_le_bytes());
    }

    fn read(reader: &mut BodyReader<'_, '_>) -> Result<Self, DecodeError> {
        let bits = u32::from_le_bytes(reader.bytes.array()?);
        Self::from_bits(bits).map_err(|_| DecodeError::Inconsistent("node"))
    }
}

impl Layout for ChildSums {
    const SIZE_MIN: usize = FANOUT * size_of::<u64>();

    fn write(&self, writer: &mut BodyWriter<'_>) {
        for Fingerprint(sum) in self {
            writer.fixed(&sum.to_le_bytes());
        }
    }

    fn read(reader: &mut BodyReader<'_, '_>) -> Result<Self, DecodeError> {
        let mut sums = [Fingerprint(0); FANOUT];
        for sum in &mut sums {
            *sum = Fingerprint(reader.bytes.u64()?);
        }
        Ok(sums)
    }
}
