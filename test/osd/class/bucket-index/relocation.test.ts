import { expect, test } from "vitest";
import { indexClass } from "../../../../client/class/bucket-index/index-class.ts";
import { MAX_TIME_MS } from "../../../../client/class/bucket-index/index-values.ts";
import { OWNER_KINDS } from "../../../../client/class/bucket-index/relocation-class.ts";
import { EMPTY_BYTES } from "../../../../cluster/base/bytes.ts";
import { DAY_MS } from "../../../../cluster/base/units.ts";
import { auditShard } from "./history-audit.ts";
import { BUCKET, IndexFixture, striped } from "./index-fixture.ts";

const POLICY = { bucket: BUCKET, generation: 1, periodMs: DAY_MS };
const KEY = { bucket: BUCKET, key: "a" };
const TARGET = 9;

/** The history retains the stripes "old", and the current version has "new@7". */
async function startShard() {
  const shard = await IndexFixture.start();
  shard.wallMs = DAY_MS;
  await shard.callOk(indexClass.configureHistory, POLICY);
  for (const id of ["old", "new@7"]) {
    await shard.recordIntent("a", id);
    await shard.put("a", id, { data: striped(id, 1), size: 1 });
  }
  return shard;
}

async function find(shard: IndexFixture, kind: (typeof OWNER_KINDS)[number]) {
  const input = { bucket: BUCKET, kind, from: EMPTY_BYTES, exceptPools: [TARGET] };
  return (await shard.callOk(indexClass.findStripes, input)).items;
}

/** Prepares the move of the first version of that kind. */
async function copy(shard: IndexFixture, kind: "e" | "h", source: string) {
  const [{ version } = {}] = await find(shard, kind);
  const { found } = await shard.callOk(indexClass.readPast, {
    ...KEY,
    ref: version?.ref ?? { id: "", from: 0 },
  });
  const id = `${source.split("@")[0]}~copy@${TARGET}`;
  await shard.callOk(indexClass.intendCopy, {
    ...KEY,
    stripes: { id, count: 1 },
    isRenewal: false,
  });
  const moved = new Map([[source, id]]);
  return { ...KEY, sequence: found?.version.sequence ?? 0, holder: found?.holder, moved };
}

test("finds each kind of entry that names another pool", async () => {
  const shard = await startShard();
  await shard.recordIntent("b", "uploading@5");
  await shard.recordIntent("b", `placed@${TARGET}`);
  await shard.uploadPart("c", "part@6", 1);
  await shard.callOk(indexClass.relocate, await copy(shard, "e", "new@7"));
  const found: Record<string, unknown> = {};
  for (const kind of OWNER_KINDS)
    found[kind] = (await find(shard, kind)).flatMap(({ pools }) => pools);
  expect(found).toEqual({ i: [5], p: [6], e: [], v: [], h: [undefined], x: [7] });
});

test("moves a version of a deleted bucket's history, and keeps the counters right", async () => {
  const shard = await startShard();
  await shard.remove("a");
  await shard.callOk(indexClass.close, { bucket: BUCKET, generation: 2 });
  const { changes } = await auditShard(shard);
  await shard.callOk(indexClass.relocate, await copy(shard, "h", "old"));
  const referenced = [`old~copy@${TARGET}`, "new@7"];
  expect(await auditShard(shard)).toMatchObject({ changes, referenced });

  shard.wallMs = 3 * DAY_MS;
  await shard.callOk(indexClass.expireChanges, { ...POLICY, horizonMs: MAX_TIME_MS });
  expect(new Set((await auditShard(shard)).queued)).toEqual(new Set(["old", ...referenced]));
});

test("commits no copy of a version that has expired or has been overwritten meanwhile", async () => {
  const shard = await startShard();
  const moves = [await copy(shard, "h", "old"), await copy(shard, "e", "new@7")];
  shard.wallMs = 3 * DAY_MS;
  await shard.callOk(indexClass.expireChanges, { ...POLICY, horizonMs: MAX_TIME_MS });
  await shard.put("a", "inline");
  for (const move of moves) expect(await shard.call(indexClass.relocate, move)).toBe("NO_VERSION");
  expect(await auditShard(shard)).toMatchObject({ referenced: ["new@7"], queued: ["old"] });
});
