import fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { compareBytes } from "../../../cluster/base/bytes.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { ClassFixture } from "./class-fixture.ts";
import { LOG_START, logClass, logMarker, markerBefore } from "./fixtures/log.ts";

let fixture: ClassFixture;
beforeEach(() => {
  fixture = new ClassFixture();
});

/** Parses "5a" as an entry at 5 ms with the key "a". */
const entry = (text: string) => ({
  timeMs: Number.parseInt(text, 10),
  key: Buffer.from(text.replace(/^\d+/, "")),
  data: Buffer.from(text),
});
const add = (texts: readonly string[], isAtEnd = false) =>
  fixture.call(logClass.add, { entries: texts.map(entry), isAtEnd });

async function read(marker: Uint8Array = LOG_START, limit = 100) {
  const page = await fixture.call(logClass.list, { marker, limit });
  if (typeof page === "string") throw new Error(page);
  const texts = page.entries.map(({ timeMs, key }) => `${timeMs}${Buffer.from(key)}`);
  return { ...page, texts };
}

test("entries are listed by time, then key, regardless of insertion order", async () => {
  await add(["300b", "5b"]);
  await add(["300a", "4z"]);
  expect((await read()).texts).toEqual(["4z", "5b", "300a", "300b"]);
});

test("an entry with the same time and key replaces the old one", async () => {
  await add(["5a"]);
  await fixture.call(logClass.add, {
    entries: [{ ...entry("5a"), data: Buffer.from("new") }],
    isAtEnd: false,
  });
  expect((await read()).entries.map(({ data }) => String(Buffer.from(data)))).toEqual(["new"]);
});

test("a reader pages through the log with markers", async () => {
  await add(["1a", "2a", "2b", "3a", "4a"]);
  const first = await read(LOG_START, 2);
  expect(first).toMatchObject({ texts: ["1a", "2a"], isComplete: false });
  const second = await read(first.marker, 3);
  expect(second).toMatchObject({ texts: ["2b", "3a", "4a"], isComplete: true });
  expect(await read(second.marker)).toMatchObject({ texts: [], marker: second.marker });
  expect((await read(markerBefore(3))).texts).toEqual(["3a", "4a"]);
});

test("isAtEnd keeps entries visible to a reader despite clock skew", async () => {
  await add(["100a"]);
  const { marker } = await read();
  await add(["7a", "200a", "8a"], true);
  expect((await read(marker)).texts).toEqual(["101a", "200a", "201a"]);
  await add(["7b"]);
  expect((await read(marker)).texts).toEqual(["101a", "200a", "201a"]);
});

test("trim removes entries up to a marker and keeps the highest marker", async () => {
  await add(["1a", "2a", "3a", "4a"]);
  const { marker } = await read(LOG_START, 2);
  await fixture.call(logClass.trim, { marker: LOG_START });
  expect((await read()).texts).toHaveLength(4);
  await fixture.call(logClass.trim, { marker });
  expect((await read()).texts).toEqual(["3a", "4a"]);
  await fixture.call(logClass.trim, { marker: markerBefore(4) });
  expect((await read()).texts).toEqual(["4a"]);
  const end = await read();
  await fixture.call(logClass.trim, end);
  expect((await read()).texts).toEqual([]);
  expect(await fixture.call(logClass.info, {})).toEqual({ marker: end.marker });
});

test("a new log is empty", async () => {
  expect(await read()).toMatchObject({ entries: [], marker: LOG_START, isComplete: true });
  expect(await fixture.call(logClass.info, {})).toEqual({ marker: LOG_START });
});

describe("a malformed omap key fails the listing", () => {
  test.each([
    ["too short", "log.x"],
    ["invalid time", "log.\xff\xff\xff\xff\xff\xff\xff\xff"],
  ])("%s", async (_, key) => {
    const row = { key: Buffer.from(key, "latin1"), value: Buffer.from("") };
    await fixture.operate([{ type: "setRows", rows: [row] }]);
    expect(await fixture.call(logClass.list, { marker: LOG_START, limit: 1 })).toBe("INVALID");
  });
});

const request = fc.record({
  timeMs: fc.oneof(fc.nat(3), fc.maxSafeNat()),
  key: fc.uint8Array({ minLength: 1, maxLength: 3 }),
});

test("markers sort by time, then key", () => {
  const property = fc.property(request, request, (left, right) => {
    const [leftMarker, rightMarker] = [encode(logMarker, left), encode(logMarker, right)];
    const expected = left.timeMs - right.timeMs || compareBytes(left.key, right.key);
    expect(Math.sign(compareBytes(leftMarker, rightMarker))).toBe(Math.sign(expected));
    expect(compareBytes(markerBefore(left.timeMs), leftMarker)).toBeLessThan(0);
    expect(decode(logMarker, leftMarker)).toEqual(left);
  });
  fc.assert(property);
});

test("a marker with a negative or unsafe time fails to decode", () => {
  expect(() => decode(logMarker, Buffer.alloc(8, 0xff))).toThrow("invalid time -1");
  expect(() => decode(logMarker, Buffer.alloc(8, 0x7f))).toThrow("invalid time");
});
