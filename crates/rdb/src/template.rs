//! The hash templates of Redis 8.10: hashes that share the names of their fields.
//!
//! ```text
//! record := id, count, names                         before the keys of a file
//! names  := 0, listpack of names | 1, count, names
//!
//!            with its names, from DUMP               with the id of a record, in a file
//! packed     names, listpack of any id and values    listpack of the id and values
//! plain      names, values                           id, values
//! ```

use std::collections::BTreeMap;
use std::io::Read;

use codec::Slices;

use crate::input::{Error, Fault, Input};
use crate::kind;
use crate::packed::{Packed, Packing};

/// What the templates of a file may count for together. A file with more is refused.
const SIZE_MAX: usize = 512 << 20;
/// What a template counts for beside its names, and a name beside its bytes.
const TEMPLATE_SIZE: usize = 128;
const NAME_SIZE: usize = 16;

const PACKED_NAMES: u64 = 0;
const COUNTED_NAMES: u64 = 1;

/// The templates of a file, which are held until its end.
#[derive(Default)]
pub(crate) struct Templates {
    by_id: BTreeMap<u64, Slices>,
    size: usize,
}

impl Templates {
    /// Reads the record of a template.
    pub(crate) fn add<R: Read>(&mut self, input: &mut Input<R>) -> Result<(), Error> {
        let id = input.length()?;
        charge(input, &mut self.size, TEMPLATE_SIZE)?;
        let names = counted_names(input, &mut self.size)?;
        self.by_id.insert(id, names).map_or(Ok(()), |_| Err(damaged(input)))
    }

    /// Reads a hash. `take` gets the name and the value of each field.
    pub(crate) fn read_hash<R: Read, E: From<Error>>(
        &self,
        input: &mut Input<R>,
        kind: u8,
        mut take: impl FnMut(&[u8], Vec<u8>) -> Result<(), E>,
    ) -> Result<(), E> {
        let has_names = matches!(kind, kind::NAMES_AND_LISTPACK | kind::NAMES_AND_VALUES);
        let own = has_names.then(|| own_names(input)).transpose()?;
        let is_packed = matches!(kind, kind::NAMES_AND_LISTPACK | kind::TEMPLATE_AND_LISTPACK);
        if !is_packed {
            let names = match &own {
                Some(names) => names,
                None => self.by_id.get(&input.length()?).ok_or(damaged(input))?,
            };
            return names.iter().try_for_each(|name| take(name, input.string()?));
        }
        let bytes = input.string()?;
        let mut values = Packed::open(Packing::Listpack, &bytes).ok_or(damaged(input))?;
        let id = values.integer().ok_or(damaged(input))?;
        let names = own.as_ref().or_else(|| self.by_id.get(&id.try_into().ok()?));
        for name in names.ok_or(damaged(input))?.iter() {
            take(name, values.bytes().ok_or(damaged(input))?)?;
        }
        if values.is_empty() { Ok(()) } else { Err(damaged(input).into()) }
    }
}

fn own_names<R: Read>(input: &mut Input<R>) -> Result<Slices, Error> {
    match input.length()? {
        PACKED_NAMES => packed_names(input),
        COUNTED_NAMES => counted_names(input, &mut 0),
        _ => Err(damaged(input)),
    }
}

fn packed_names<R: Read>(input: &mut Input<R>) -> Result<Slices, Error> {
    let (bytes, mut names, mut size) = (input.string()?, Slices::new(), 0);
    let mut packed = Packed::open(Packing::Listpack, &bytes).ok_or(damaged(input))?;
    while !packed.is_empty() {
        let name = packed.bytes().ok_or(damaged(input))?;
        charge(input, &mut size, name.len())?;
        names.push(&name);
    }
    Ok(names)
}

fn counted_names<R: Read>(input: &mut Input<R>, size: &mut usize) -> Result<Slices, Error> {
    let mut names = Slices::new();
    for _ in 0..input.length()? {
        let name = input.string()?;
        charge(input, size, name.len())?;
        names.push(&name);
    }
    Ok(names)
}

/// Counts something that is held. The input has counted its bytes already, but empty names have
/// none.
fn charge<R: Read>(input: &mut Input<R>, held_size: &mut usize, size: usize) -> Result<(), Error> {
    *held_size += NAME_SIZE + size;
    if *held_size > SIZE_MAX {
        return Err(input.fail(Fault::TooLarge));
    }
    input.spend(NAME_SIZE as u64)
}

const fn damaged<R: Read>(input: &Input<R>) -> Error {
    input.damaged("a hash template")
}
