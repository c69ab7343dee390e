import * as fc from "fast-check";
import { expect, test } from "vitest";
import { isOperationError } from "../../cluster/base/operation-error.ts";
import { changeHardware, listDisks } from "../../cluster/plan/inventory.ts";
import { checkRoom, MAX_FILE_BYTES } from "../../playground/cluster/limits.ts";
import {
  DEFAULT_RUN,
  formatRun,
  MAX_ACTIONS,
  MAX_HOSTS,
  MAX_OSDS,
  parseRun,
  type Run,
  readHardware,
  scaleDown,
} from "../../playground/cluster/run.ts";

const INVALID = expect.objectContaining({ code: "INVALID" });
const parse = (query: string) => parseRun(new URLSearchParams(query));

test("a link without parameters is the default run", () => {
  expect(parse("")).toEqual(DEFAULT_RUN);
});

test("accepts a layout whose plus sign is not escaped", () => {
  expect(parse("layout=4+2").layout).toBe("4+2");
});

test.each(["hosts", "layout"])("does not quote a long value of %s", (name) => {
  expect(() => parse(`${name}=${"x".repeat(5_000)}`)).toThrow(/^.{1,200}$/);
});

test("the longest run survives its link", () => {
  const action = { tick: 999_999_999, type: "store-replicated", argument: MAX_FILE_BYTES } as const;
  const run: Run = {
    seed: 999_999_999,
    hosts: new Array(MAX_HOSTS).fill("1000000GB,1000000GB"),
    layout: "8+4",
    actions: new Array(MAX_ACTIONS).fill(action),
  };
  expect(parseRun(new URLSearchParams(formatRun(run)))).toEqual(run);
});

test.each([
  "seed=-1",
  "seed=1e9",
  "hosts=",
  "hosts=25x1TB",
  "hosts=99999999999x1TB",
  `hosts=${"1TB_".repeat(MAX_HOSTS)}1TB`,
  "hosts=5x1MB",
  "hosts=5x2000TB",
  "hosts=4x1TB&layout=3%2B2",
  "layout=<script>",
  "do=1.constructor.0",
  "do=1.kill-monitor.3",
  "do=1.kill-osd.3_2.scene.0",
  "hosts=6x1TB&do=0.scene.0",
  `do=1.store-coded.${MAX_FILE_BYTES + 1}`,
  "do=2.kill-osd.0_1.kill-osd.1",
  `do=${"1.follow.0_".repeat(MAX_ACTIONS)}1.follow.0`,
  `other=${"x".repeat(100_000)}`,
])("refuses the link %#", (query) => {
  expect(() => parse(query)).toThrow(INVALID);
});

test("any link is either refused or within the limits", async () => {
  const unit = fc.constantFrom(..."0129x_.,:+-e", "TB", "GB", "kill-osd", "scene", "replicas");
  const text = fc.option(fc.string({ unit, maxLength: 8 }), { nil: undefined, freq: 2 });
  await fc.assert(
    fc.property(fc.record({ seed: text, hosts: text, layout: text, do: text }), (link) => {
      const query = new URLSearchParams(JSON.parse(JSON.stringify(link)));
      try {
        expect(listDisks(readHardware(parseRun(query)).inventory).length).toBeLessThanOrEqual(
          MAX_OSDS,
        );
      } catch (error) {
        if (!isOperationError(error, "INVALID")) throw error;
      }
    }),
    { numRuns: 2_000 },
  );
});

test.each([
  [
    ["4x4TB", "nas_1:2x8TB,4TB"],
    [
      [4, 4, 4, 4],
      [8, 8, 4],
    ],
  ],
  [new Array(20).fill("12x8TB"), new Array(MAX_HOSTS).fill([8, 8])],
])("scales an inventory down only if it is too large: %#", (add, terabytes) => {
  const run = scaleDown(changeHardware([], { add, remove: [] }), { k: 4, m: 2 });
  const { inventory, coding } = readHardware(parseRun(new URLSearchParams(formatRun(run))));
  expect(inventory.map(({ disks }) => disks.map(({ bytes }) => bytes / 1e12))).toEqual(terabytes);
  expect(coding).toMatchObject({ k: 4, m: 2 });
});

test("bounds the size, the total size and the number of files", () => {
  const largest = { size: MAX_FILE_BYTES };
  checkRoom([largest, largest], MAX_FILE_BYTES);
  expect(() => checkRoom([], MAX_FILE_BYTES + 1)).toThrow(INVALID);
  expect(() => checkRoom([largest, largest, largest], 1)).toThrow(INVALID);
  expect(() => checkRoom(new Array(8).fill({ size: 0 }), 0)).toThrow(INVALID);
});
