/** OSDs reuse the buffers of writes (invariant R19). Every recycled buffer is overwritten at once. */
import { expect, test } from "vitest";
import type { OsdId, PeerName } from "../../../cluster/base/ids.ts";
import { createPrng, randomInt } from "../../../cluster/base/prng.ts";
import type { ObjectStep } from "../../../cluster/message/osd-op.ts";
import { xxh64 } from "../../../cluster/wire/checksum.ts";
import { allocatePayload } from "../../../cluster/wire/payload-pool.ts";
import { EXTENT_BYTES } from "../../../osd/store/object-data.ts";
import { CREATE, PgCluster, type PgClusterOptions, type ThreeOsds } from "./pg-cluster.ts";
import type { WireMessage } from "./pg-osd.ts";

const SIZE = 2 * EXTENT_BYTES;
const DATA = "a".repeat(SIZE);
const WRITE = [{ type: "writeFull", length: SIZE }] as const;
const POISON = "!".charCodeAt(0);

/** Receives payloads into pooled buffers, and reads a sender's buffer as late as a socket may. */
class PoisoningCluster extends PgCluster {
  /** The OSD that received each recycled buffer. */
  readonly recycledBy: OsdId[] = [];
  /** How long a replicated write waits in the send queue. */
  queueMs: (to: OsdId) => number = () => 0;
  readonly #received = new Map<ArrayBufferLike, OsdId>();
  readonly #sizes = new Set<number>();

  static override async start(options: PgClusterOptions = {}): Promise<PoisoningCluster> {
    const cluster = new PoisoningCluster(options);
    await cluster.boot();
    return cluster;
  }

  override request(from: PeerName, to: OsdId, request: WireMessage, timeoutMs: number) {
    return super.request(from, to, this.#receive(to, request), timeoutMs);
  }

  override send(from: PeerName, to: OsdId, sent: WireMessage): void {
    const checksum = xxh64(sent.payload);
    this.scheduler.after(sent.message.type === "replicate" ? this.queueMs(to) : 0, () => {
      this.#poison();
      if (xxh64(sent.payload) !== checksum) this.fail(new Error("a queued payload has changed"));
      super.send(from, to, this.#receive(to, sent));
    });
  }

  protected override transmit(from: string, to: string, deliver: () => void): void {
    this.#poison();
    super.transmit(from, to, () => {
      deliver();
      this.#poison();
    });
  }

  /** Checks the data in memory and on disk. It compares checksums, which keeps a failure short. */
  async expectStored(object: string, data: string): Promise<void> {
    for (const osd of this.acting) {
      expect(checksumOf(await this.dataOn(osd, object))).toBe(checksumOf(data));
      await this.flushJournal(osd);
      expect(checksumOf(await this.dataOn(osd, object))).toBe(checksumOf(data));
    }
  }

  #receive(osd: OsdId, { message, payload }: WireMessage): WireMessage {
    if (payload.byteLength === 0) return { message, payload };
    this.#poison();
    const copy = allocatePayload(payload.byteLength);
    copy.set(payload);
    this.#received.set(copy.buffer, osd);
    this.#sizes.add(copy.byteLength);
    return { message, payload: copy };
  }

  /** The pool hands out the most recently recycled buffer first. */
  #poison(): void {
    for (const size of this.#sizes) {
      for (;;) {
        const reused = allocatePayload(size);
        const osd = this.#received.get(reused.buffer);
        if (osd === undefined) break;
        reused.fill(POISON);
        this.recycledBy.push(osd);
      }
    }
  }
}

function checksumOf(data: string | undefined): bigint {
  return xxh64(Buffer.from(data ?? ""));
}

test.each([
  ["replicated", {}],
  ["erasure-coded", { erasure: { k: 2, m: 1 } }],
])("every member reuses the buffer of a committed write: %s", async (_, options) => {
  const cluster = await PoisoningCluster.start(options);
  await cluster.put("object", DATA);
  expect(cluster.recycledBy.toSorted()).toEqual(cluster.acting.toSorted());
  expect(checksumOf(await cluster.get("object"))).toBe(checksumOf(DATA));
  if (!("erasure" in options)) await cluster.expectStored("object", DATA);
});

test("a resent write stays intact while its first copy is queued", async () => {
  const cluster = await PoisoningCluster.start();
  const [, slow] = cluster.acting as ThreeOsds;
  const delaysMs = [3_000];
  cluster.queueMs = (to) => (to === slow ? (delaysMs.pop() ?? 0) : 0);
  const startedAtMs = cluster.clock.nowMs();
  await cluster.put("object", DATA);
  expect(cluster.clock.nowMs() - startedAtMs).toBeLessThan(3_000);
  await cluster.advance(3_000);
  await cluster.expectStored("object", DATA);
});

test("a queued write stays intact if it outlasts its interval", async () => {
  const cluster = await PoisoningCluster.start();
  const [, slow, failed] = cluster.acting as ThreeOsds;
  cluster.queueMs = (to) => (to === slow ? 500 : 0);
  const written = cluster.operate("object", WRITE, { data: DATA });
  await cluster.advance(10);
  cluster.stop(failed);
  expect((await cluster.waitFor(written)).type).toBe("operationResult");
  await cluster.advance(500);
  await cluster.expectStored("object", DATA);
});

test("the primary does not reuse the buffer of a write that has waited for recovery", async () => {
  const cluster = await PoisoningCluster.start({ osds: 3 });
  const [primary, stale] = cluster.acting as ThreeOsds;
  cluster.stop(stale);
  await cluster.execute("object", CREATE);
  cluster.admit = () => new Promise(() => {}); // Stops background recovery.
  await cluster.restart(stale);
  await cluster.until("the stale replica", () => cluster.pgOn(stale)?.replica?.isActive === true);
  await cluster.put("object", DATA);
  expect(cluster.recycledBy).not.toContain(primary);
  await cluster.expectStored("object", DATA);
});

test.each(["cached", "unverified"] as const)(
  "a read in mode %s keeps the bytes of an uncommitted write",
  async (mode) => {
    const cluster = await PoisoningCluster.start();
    const written = cluster.operate("object", WRITE, { data: DATA });
    const reads = [];
    for (const osd of cluster.acting) {
      const { store } = cluster.osd(osd);
      await cluster.until("the write", () => cluster.pgOn(osd)?.local.log.head.number === 1);
      const object = await store.open(cluster.keyOf("object"));
      reads.push(await store.readParts(object, 0, SIZE, mode));
      object.close();
    }
    await cluster.waitFor(written);
    for (const parts of reads)
      expect(xxh64(Buffer.concat(parts as Uint8Array[]))).toBe(checksumOf(DATA));
  },
);

test.each([
  ["journaled", 8 << 10],
  ["inline", 100],
])("%s data stays intact in memory after the commit", async (_, size) => {
  const cluster = await PoisoningCluster.start();
  await cluster.execute("object", [...WRITE, { type: "truncate", size }], { data: DATA });
  await cluster.expectStored("object", DATA.slice(0, size));
});

test.each([1, 2, 3])("overlapping writes and reads with resends, seed %i", async (seed) => {
  const prng = createPrng(seed);
  const cluster = await PoisoningCluster.start();
  cluster.queueMs = () => randomInt(prng, 4);
  const expected = Buffer.alloc(2 * SIZE, "a");
  await cluster.put("object", String(expected));
  const read: ObjectStep[] = [{ type: "read", offset: 0, length: expected.length }];
  const checks: Promise<void>[] = [];
  for (const letter of "bcdefghijklmnopq") {
    const offset = randomInt(prng, SIZE);
    const length = (1 + randomInt(prng, 8)) * (SIZE / 8);
    const options = { data: letter.repeat(length), oldestInFlight: 1 };
    void cluster.operate("object", [{ type: "write", offset, length }], options);
    const checksum = xxh64(expected.fill(letter, offset, offset + length));
    if (randomInt(prng, 3) === 0)
      checks.push(
        cluster
          .operate("object", read, { oldestInFlight: 1 })
          .then(({ text }) => expect(checksumOf(text)).toBe(checksum)),
      );
    await cluster.advance(randomInt(prng, 12));
  }
  await cluster.waitFor(Promise.all(checks));
  expect(checksumOf(await cluster.get("object"))).toBe(xxh64(expected));
  await cluster.expectStored("object", String(expected));
  expect(cluster.recycledBy).not.toHaveLength(0);
});
