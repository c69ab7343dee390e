/** Reads of a corrupt extent through real frames, which the simulator omits (invariant D18). */
import { randomBytes } from "node:crypto";
import { expect, test, vi } from "vitest";
import { requirePool } from "../../cli/commands/pool/pool-list.ts";
import { withOsds } from "../../cli/connect/controller.ts";
import type { ClusterClient, ObjectAddress } from "../../client/cluster-client.ts";
import { sliceBlob } from "../../osd/blob/blob-store.ts";
import { KvBlobStore } from "../../osd/blob/kv-blob-store.ts";
import { Pg } from "../../osd/pg/pg.ts";
import { EXTENT_BYTES } from "../../osd/store/object-data.ts";
import { PART_BYTES } from "../../osd/store/part-checksums.ts";
import { FaultyCluster } from "../controller/health/faulty-cluster.ts";
import { waitFor } from "../harness/cluster/wait.ts";

const DATA = randomBytes(2 * EXTENT_BYTES);
const WHOLE = { offset: 0, length: DATA.length, size: DATA.length };
const TIMEOUT = { timeout: 120_000 };

/** The first copy of the object's first extent that is read stays corrupt. Counts its reads. */
function corruptOneCopy(): () => number {
  const { read } = KvBlobStore.prototype;
  let victim: { store: KvBlobStore; number: number } | undefined;
  let count = 0;
  vi.spyOn(KvBlobStore.prototype, "read").mockImplementation(async function (
    this: KvBlobStore,
    number,
    slice,
  ) {
    const bytes = await read.call(this, number);
    if (bytes && DATA.subarray(0, EXTENT_BYTES).equals(bytes)) victim ??= { store: this, number };
    if (victim?.store !== this || victim.number !== number) return sliceBlob(bytes, slice);
    count += 1;
    return sliceBlob(new Uint8Array(EXTENT_BYTES), slice);
  });
  return () => count;
}

async function withCorruptObject(
  poolOptions: string,
  check: (client: ClusterClient, address: ObjectAddress, countReads: () => number) => Promise<void>,
): Promise<void> {
  const cluster = await FaultyCluster.start(3);
  await cluster.run(`pool create data 1 ${poolOptions} --yes`);
  await withOsds({}, async ({ client, map }) => {
    const address = { pool: requirePool(map, "data").pool, object: "object" };
    await client.operate(address, [{ type: "writeFull", length: DATA.length }], { data: DATA });
    await check(client, address, corruptOneCopy());
  });
}

async function expectIntact(client: ClusterClient, address: ObjectAddress): Promise<void> {
  const result = await client.readImmutable(address, WHOLE);
  expect(result.type === "done" && DATA.equals(Buffer.concat(result.chunks))).toBe(true);
}

test("a mismatch at the client makes the primary repair its replica", TIMEOUT, () =>
  withCorruptObject("--size 3", async (client, address, countReads) => {
    await expectIntact(client, address);
    await expectIntact(client, address);
    // The unverified read, then the verified one and its retry.
    expect(countReads()).toBe(3);
  }),
);

test("the OSD verifies an operation with several reads", TIMEOUT, () =>
  withCorruptObject("--size 3", async (client, address) => {
    const result = await client.operate(address, [
      { type: "read", offset: DATA.length - 1, length: 1 },
      { type: "read", offset: 0, length: DATA.length },
    ]);
    expect(result.type === "done" && DATA.equals(result.data.subarray(1))).toBe(true);
  }),
);

test("a small read verifies one part, and a mismatch makes the primary repair it", TIMEOUT, () =>
  withCorruptObject("--size 3", async (client, address) => {
    const result = await client.operate(address, [{ type: "read", offset: 0, length: 4096 }]);
    expect(result.type === "done" && DATA.subarray(0, 4096).equals(result.data)).toBe(true);
    const firstPart = { start: 0, end: PART_BYTES };
    expect(KvBlobStore.prototype.read).toHaveBeenCalledWith(expect.any(Number), firstPart);
  }),
);

test("a corrupt fragment is decoded from the others, and its OSD learns of it", TIMEOUT, () =>
  withCorruptObject("--erasure 2+1", async (client, address) => {
    const noted = vi.spyOn(Pg.prototype, "noteCorruptCopy");
    await expectIntact(client, address);
    await waitFor("the OSD finds the damage", () => noted.mock.calls.length > 0);
  }),
);
