import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { equalBytes } from "../../../cluster/base/bytes.ts";
import { epoch } from "../../../cluster/base/ids.ts";
import { createPrng, randomBytes } from "../../../cluster/base/prng.ts";
import {
  checkpointHeader,
  decodeBody,
  epochNode,
  epochOfChunk,
  joinChunks,
  MAX_CHUNK_SIZE,
  MAX_CHUNKS,
  MAX_EMBEDDED_SIZE,
  prepareBody,
  splitBytes,
} from "../../../cluster/coordination/map-nodes.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { createOp } from "../../../cluster/zookeeper/client/transaction.ts";
import { multiRequest } from "../../../cluster/zookeeper/protocol/multi-records.ts";
import { ACL } from "./map-fixture.ts";

/** ZooKeeper's jute.maxbuffer. */
const MAX_REQUEST_SIZE = 0xfffff;
const NAMING = { mapEpoch: epoch(7), token: "abc" };
const content = (size: number): Uint8Array => randomBytes(createPrng(size), size);

describe("an encoded incremental", () => {
  const sizes = [0, 1, 1000, MAX_CHUNK_SIZE - 6, MAX_CHUNK_SIZE, MAX_CHUNK_SIZE + 1, 1_000_000];

  test.each(sizes)("of %i bytes round-trips, in chunks if necessary", (size) => {
    const body = content(size);
    const { node, chunks } = prepareBody(body, NAMING);
    expect(node.byteLength).toBeLessThanOrEqual(MAX_CHUNK_SIZE);
    for (const { data } of chunks) expect(data.byteLength).toBeLessThanOrEqual(MAX_CHUNK_SIZE);
    const stored = decodeBody(node);
    if (stored.type === "inline") {
      expect(chunks).toEqual([]);
      expect(equalBytes(stored.body, body)).toBe(true);
      return;
    }
    expect(size).toBeGreaterThan(MAX_CHUNK_SIZE - 100);
    expect(stored.names).toEqual(chunks.map(({ name }) => name));
    const joined = joinChunks(
      stored,
      chunks.map(({ data }) => data),
    );
    expect(equalBytes(joined, body)).toBe(true);
  });

  test("with missing or reordered chunks is rejected", () => {
    const { node, chunks } = prepareBody(content(600_000), NAMING);
    const stored = decodeBody(node);
    const parts = chunks.map(({ data }) => data);
    if (stored.type !== "chunks") throw new Error("expected a chunked body");
    expect(() => joinChunks(stored, parts.slice(1))).toThrow(CodecError);
    expect(() => joinChunks(stored, parts.toReversed())).toThrow(CodecError);
  });

  test("has chunks named after its epoch and token", () => {
    const names = prepareBody(content(600_000), NAMING).chunks.map(({ name }) => name);
    expect(names).toEqual(["7-abc-0", "7-abc-1", "7-abc-2"]);
    expect(names.map(epochOfChunk)).toEqual([7, 7, 7]);
    expect(["", "x-1-0", "-7"].map(epochOfChunk)).toEqual([undefined, undefined, undefined]);
  });

  test("is split into full-size chunks without loss", async () => {
    await fc.assert(
      fc.property(fc.nat({ max: 3 * MAX_CHUNK_SIZE }), (size) => {
        const parts = splitBytes(content(size));
        expect(equalBytes(Buffer.concat(parts), content(size))).toBe(true);
        for (const chunk of parts.slice(0, -1)) expect(chunk.byteLength).toBe(MAX_CHUNK_SIZE);
        expect(parts.at(-1)?.byteLength).not.toBe(0);
      }),
      { numRuns: 20 },
    );
  });
});

test("the largest possible publish fits within jute.maxbuffer", () => {
  const largest = new Uint8Array(MAX_CHUNK_SIZE);
  const names = Array.from(
    { length: MAX_CHUNKS },
    (_, index) => `${2 ** 52}-${"f".repeat(17)}-${index}`,
  );
  expect(JSON.stringify(names).length).toBeLessThan(MAX_CHUNK_SIZE);
  const newest = encode(epochNode, {
    epoch: epoch(2 ** 52),
    digest: 2n ** 64n - 1n,
    checkpoint: epoch(2 ** 52),
    incremental: new Uint8Array(MAX_EMBEDDED_SIZE),
  });
  const publish = encode(multiRequest, [
    { type: "check", path: `/kelp/controller/n-${"f".repeat(64)}-0000000000`, version: -1 },
    { type: "setData", path: "/kelp/map/epoch", data: newest, version: 1 },
    createOp("/kelp/map/inc/1", largest, { acl: ACL }),
    createOp("/kelp/map/undo/1", largest, { acl: ACL }),
  ]);
  expect(publish.byteLength).toBeLessThan(MAX_REQUEST_SIZE);
});

test("decoding random bytes throws only CodecError", async () => {
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 80 }), (bytes) => {
      for (const read of [
        () => decodeBody(bytes),
        () => decode(epochNode, bytes),
        () => decode(checkpointHeader, bytes),
      ]) {
        try {
          read();
        } catch (error) {
          expect(error).toBeInstanceOf(CodecError);
        }
      }
    }),
  );
});
