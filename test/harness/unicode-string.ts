import * as fc from "fast-check";

const FIRST_SURROGATE = 0xd800;
const SURROGATE_COUNT = 0x800;

const character = fc.nat(0x10ffff - SURROGATE_COUNT).map(
  (index) => String.fromCodePoint(index < FIRST_SURROGATE ? index : index + SURROGATE_COUNT),
  // The inverse lets fast-check mix in troublesome strings, such as "__proto__".
  (text) => {
    const code = String(text).codePointAt(0) ?? 0;
    if (text !== String.fromCodePoint(code)) throw new Error("not a single code point");
    return code < FIRST_SURROGATE ? code : code - SURROGATE_COUNT;
  },
);

/** Like `fc.string({ unit: "binary" })`, which first spends a second on indexing all code points. */
export function unicodeString(maxLength: number): fc.Arbitrary<string> {
  return fc.string({ unit: character, maxLength });
}
