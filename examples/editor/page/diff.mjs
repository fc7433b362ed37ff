// Compares texts. A browser counts UTF-16 units and Starling counts Unicode scalar values; offsets
// here are the browser's, and only `splice` returns Starling's.

const scalarCount = (text) => [...text].length;

/// Whether `offset` is between the two halves of a surrogate pair.
const splitsPair = (text, offset) => offset > 0 && text.codePointAt(offset - 1) > 0xffff;

function prefixSize(one, other) {
  let size = 0;
  while (size < one.length && one[size] === other[size]) {
    size += 1;
  }
  return splitsPair(one, size) || splitsPair(other, size) ? size - 1 : size;
}

function suffixSize(one, other) {
  let size = 0;
  while (size < one.length && one.at(-1 - size) === other.at(-1 - size)) {
    size += 1;
  }
  const splits = (text) => splitsPair(text, text.length - size);
  return splits(one) || splits(other) ? size - 1 : size;
}

/// The edit that an input made. What was typed ends at the caret, which tells which "l" of "hello"
/// is the new one.
export function splice(before, after, caret) {
  const suffix = suffixSize(before, after.slice(caret));
  const [old, fresh] = [before, after].map((text) => text.slice(0, text.length - suffix));
  const prefix = prefixSize(old, fresh);
  return {
    index: scalarCount(old.slice(0, prefix)),
    delete: scalarCount(old.slice(prefix)),
    // Half a pair is not UTF-8. Its replacement counts as one, too.
    insert: fresh.slice(prefix).toWellFormed(),
  };
}

/// A long passage of `one` that is in `other`, too: tries the whole, then halves, then quarters.
function anchor(one, other, sizeMin) {
  for (let size = Math.min(one.length, other.length); size >= sizeMin; size >>= 1) {
    for (let from = 0; from + size <= one.length; from += Math.ceil(size / 2)) {
      const isWhole = !splitsPair(one, from) && !splitsPair(one, from + size);
      const to = isWhole ? other.indexOf(one.slice(from, from + size)) : -1;
      if (to >= 0) {
        return { from, to, size };
      }
    }
  }
  return null;
}

/// The passages that both texts have, in order: `size` units at `from` in one, at `to` in the
/// other. Long ones are matched first, since a minimal diff would scatter a sentence over the
/// letters of another. Between changes, passages shorter than `sizeMin` are ignored.
export function shared(before, after, sizeMin) {
  const found = [];
  const open = [{ from: 0, to: 0, one: before, other: after }];
  while (open.length > 0) {
    let { from, to, one, other } = open.pop();
    const prefix = prefixSize(one, other);
    found.push({ from, to, size: prefix });
    [from, to, one, other] = [from + prefix, to + prefix, one.slice(prefix), other.slice(prefix)];
    const suffix = suffixSize(one, other);
    [one, other] = [one, other].map((text) => text.slice(0, text.length - suffix));
    found.push({ from: from + one.length, to: to + other.length, size: suffix });
    const middle = anchor(one, other, sizeMin);
    if (middle) {
      // The anchor is the prefix of the second part.
      open.push({ from, to, one: one.slice(0, middle.from), other: other.slice(0, middle.to) });
      open.push({ from: from + middle.from, to: to + middle.to,
        one: one.slice(middle.from), other: other.slice(middle.to) });
    }
  }
  return found.filter(({ size }) => size > 0).sort((one, other) => one.from - other.from);
}

/// Where a caret belongs after a change: behind the last character before it that is still there.
export function moved(offset, passages) {
  const last = passages.findLast(({ from }) => from < offset);
  return last ? last.to + Math.min(offset - last.from, last.size) : 0;
}
