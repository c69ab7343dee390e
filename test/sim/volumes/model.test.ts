import { expect, test } from "vitest";
import { Model } from "./model.ts";

function setUp() {
  const model = new Model();
  const volume = model.volume("a");
  const write = (sector: number, value: number, isCertain = true): void => {
    const change = { ...model.begin(), isCertain };
    volume.assign(sector, value, change);
    model.end(change);
  };
  const read = (value: number) =>
    volume.observe(0, value, { start: model.tick(), end: model.tick() });
  return { model, write, read };
}

test("a read must return the last acknowledged write", () => {
  const { write, read } = setUp();
  write(0, 1);
  write(0, 2);
  expect([read(0), read(1), read(2)]).toEqual([false, false, true]);
});

test.each([1, 2])("a failed write has one outcome for all reads: %d", (value) => {
  const { write, read } = setUp();
  write(0, 1);
  write(0, 2, false);
  expect([read(value), read(3 - value), read(value)]).toEqual([true, false, true]);
});

test("a snapshot that has a write must have all earlier ones, and cannot change", () => {
  const { model, write } = setUp();
  const command = model.begin();
  const snapshot = model.snapshot("a", model.nameSnapshot(command));
  write(0, 1);
  write(1, 2);
  model.end(command);
  write(2, 3);
  expect(snapshot.observe(1, 2)).toBe(true);
  expect([snapshot.observe(0, 0), snapshot.observe(0, 1)]).toEqual([false, true]);
  expect([snapshot.observe(1, 0), snapshot.observe(2, 3)]).toEqual([false, false]);
});
