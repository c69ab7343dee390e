import { describe, expect, test } from "vitest";
import { measureOsds } from "../../../admin/space/account.ts";
import { Tally } from "../../../admin/space/tally.ts";
import { formatSize, NO_SIZES, needsScan } from "../../../admin/view/space.ts";
import type { OsdDfRow } from "../../../cluster/message/query.ts";

const MIB = 2 ** 20;
const GIB = 2 ** 30;

test("the overhead of OSDs omits a journal on another device, and an OSD without a report", () => {
  const store = { totalBytes: 100 * GIB, usedBytes: 2 * GIB, storeBytes: GIB, garbageBytes: MIB };
  const osd = { isHeard: true, ...store } as OsdDfRow;
  const metadata = { totalBytes: GIB, usedBytes: MIB };
  expect(measureOsds([osd, { ...osd, metadata }, { isHeard: false } as OsdDfRow])).toMatchObject({
    parts: [
      { name: "compaction", bytes: 2 * MIB },
      { name: "journals", bytes: 16 * MIB },
      { name: "ballast", bytes: 384 * MIB, isEstimate: true },
    ],
    diskBytes: 2 * GIB + 384 * MIB,
    silentOsds: 1,
  });
});

test("the data that awaits compaction is unknown if one store does not report it", () => {
  const osd = { isHeard: true, totalBytes: GIB, usedBytes: MIB, storeBytes: MIB } as OsdDfRow;
  const { parts } = measureOsds([osd, { ...osd, garbageBytes: MIB }]);
  expect(parts[0]).toEqual({ name: "compaction", isEstimate: true });
});

describe("a tally", () => {
  const entry = (target: string, bytes: number) => ({
    target,
    ...NO_SIZES,
    liveBytes: bytes,
    totalBytes: bytes,
  });

  test("finds the largest of many entries, and keeps the total exact", () => {
    const tally = new Tally();
    tally.add(entry("large", 500));
    for (let key = 0; key < 11_000; key++) tally.add(entry(`${key}`, 1));
    tally.add(entry("large", 500));
    const { entries, total } = tally.finish();
    expect(entries[0]).toMatchObject({ target: "large", totalBytes: 1_000, isEstimate: true });
    expect(total.totalBytes).toBe(12_000);
  });

  test("ranks an entry without a total by its known sizes", () => {
    const tally = new Tally();
    tally.add(entry("small", 1));
    tally.add({ target: "large", liveBytes: 2 });
    expect(tally.finish().entries.map(({ target }) => target)).toEqual(["large", "small"]);
  });

  test("has an unknown total if an entry is unknown", () => {
    const tally = new Tally();
    tally.add(entry("readable", 1));
    tally.add({ target: "unreadable" });
    const breakdown = tally.finish();
    expect(needsScan(breakdown)).toBe(true);
    expect(formatSize(breakdown.total.totalBytes)).not.toBe(formatSize(0));
  });
});
