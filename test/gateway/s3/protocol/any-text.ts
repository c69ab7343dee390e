import fc from "fast-check";

const codePoint = fc.oneof(
  fc.integer({ min: 0, max: 0xff }),
  fc.integer({ min: 0, max: 0xd7ff }),
  fc.integer({ min: 0xe000, max: 0x10ffff }),
);

/** Whatever UTF-8 can say, control characters included. The library's own "binary" takes seconds to set up. */
export const anyText = fc.string({ unit: codePoint.map((code) => String.fromCodePoint(code)) });
