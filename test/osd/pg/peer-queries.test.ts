import { describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { epoch } from "../../../cluster/base/ids.ts";
import { messageSize } from "../../../cluster/net/transport.ts";
import { scan } from "../../../osd/pg/backend/chunk.ts";
import { PgWriter } from "../../../osd/pg/backend/pg-writer.ts";
import { type OsdMessageOf, osdRegistry } from "../../../osd/pg/message/peer-messages.ts";
import { readLogPage, readMissingPage, respondWithoutPg } from "../../../osd/pg/peer-queries.ts";
import { readRecoveryChunk } from "../../../osd/pg/recovery/push-builder.ts";
import { LocalPg } from "../../../osd/pg/state/local-pg.ts";
import { positionOf } from "../../../osd/store/position.ts";
import type { LogEntry } from "../../../osd/types/log-entry.ts";
import { createMemoryObjectStore } from "../store/memory-object-store.ts";
import { entry, hashOf, v } from "./entries.ts";
import { POOL, putObject } from "./stored-objects.ts";

const PG = { pool: POOL, seed: 0 };
const HEADER = { sender: { nonce: 1, epoch: epoch(1) }, pg: PG, since: epoch(1) };

const PULL: OsdMessageOf<"pull"> = {
  type: "pull",
  ...HEADER,
  object: "o",
  hash: hashOf("o"),
  need: v("1'5"),
  omapKeys: [],
};

async function createContext() {
  const store = await createMemoryObjectStore();
  const local = new LocalPg(PG);
  const writer = new PgWriter(store, local, () => {});
  return { store, local, writer };
}

describe("a log request", () => {
  test("returns the entries after the given version, in pages that fit in a message", async () => {
    const context = await createContext();
    const results = [{ type: "output" as const, output: new Uint8Array(60_000) }];
    const requestId = (number: number) => ({
      client: "client.a",
      sequence: number,
      oldestInFlight: 0,
    });
    for (let number = 1; number <= 200; number++) {
      context.local.append(entry(`1'${number}`, { results, request: requestId(number) }), 0);
    }
    context.local.trimTo(100, 0);
    const entries: LogEntry[] = [];
    for (let after = v("1'150"); ;) {
      const response = await readLogPage(context, { type: "queryLog", ...HEADER, after });
      messageSize(osdRegistry, { message: response });
      expect(response.base).toEqual(after);
      entries.push(...response.entries);
      if (response.end === undefined) after = (entries.at(-1) as LogEntry).version;
      else {
        // If the duplicates do not fit, the newest are kept.
        expect(response.end.duplicates.at(-1)?.request.sequence).toBe(100);
        break;
      }
    }
    expect(entries.map(({ version }) => version.number)).toEqual(
      Array.from({ length: 50 }, (_, i) => 151 + i),
    );
  });

  test("returns the entire log if the given version is before its tail", async () => {
    const context = await createContext();
    for (let number = 1; number <= 200; number++) context.local.append(entry(`1'${number}`), 0);
    context.local.trimTo(100, 0);
    const response = await readLogPage(context, { type: "queryLog", ...HEADER, after: v("1'7") });
    expect([response.base, response.entries.length]).toEqual([v("1'100"), 100]);
  });
});

test("the missing set is returned in full, in pages that fit in a message", async () => {
  const context = await createContext();
  const omapKeys = Array.from({ length: 64 }, (_, index) =>
    utf8(`${1000 + index}`.padEnd(1_000, "x")),
  );
  const names = Array.from({ length: 300 }, (_, index) => `o${index}`);
  for (const object of names)
    context.local.addMissing(entry("1'5", { object, prior: v("1'1"), omapKeys }));
  const received: string[] = [];
  for (let isLast = false; !isLast;) {
    const after = received.at(-1) ?? "";
    const response = readMissingPage(context, { type: "queryMissing", ...HEADER, after });
    messageSize(osdRegistry, { message: response });
    received.push(...response.objects.map(({ object }) => object));
    isLast = response.isLast;
  }
  expect(received).toEqual([...names].sort());
});

test("a pull returns the requested version or nothing", async () => {
  const context = await createContext();
  await putObject(context.store, "o", { omapEntries: { a: "1", b: "2" }, version: v("1'5") });
  const pull = (overrides: Partial<OsdMessageOf<"pull">>) =>
    readRecoveryChunk(context, { ...PULL, ...overrides });
  expect((await pull({}))?.chunk.change.omapEntries).toHaveLength(2);
  const partial = await pull({ have: v("1'4"), omapKeys: [utf8("b")] });
  expect(partial?.chunk.change.omapEntries).toHaveLength(1);
  expect(await pull({ need: v("1'4") })).toBeUndefined();
  expect(await pull({ object: "p" })).toBeUndefined();
});

test("a scan reports the end of the range that it covered", async () => {
  const context = await createContext();
  const names = Array.from({ length: 1_030 }, (_, index) => `o${index}`);
  await Promise.all(names.map((name) => putObject(context.store, name, {})));
  const end = positionOf({ hash: 0xffff_ffff, name: "z" });
  const first = await scan(context, { from: new Uint8Array(0), until: end });
  expect(first.until).not.toEqual(end);
  const second = await scan(context, { from: first.until, until: end });
  expect(second.until).toEqual(end);
  const found = [...first.objects, ...second.objects].map(({ name }) => name);
  expect(new Set(found)).toEqual(new Set(names));
});

test("an OSD without the PG responds to info, pull and scan requests", () => {
  const from = new Uint8Array(0);
  expect(respondWithoutPg(PULL)).toEqual({ type: "pulled", chunk: undefined });
  expect(respondWithoutPg({ type: "scan", ...HEADER, from, until: from })).toMatchObject({
    objects: [],
    until: from,
  });
  expect(respondWithoutPg({ type: "queryInfo", ...HEADER })).toMatchObject({ info: undefined });
  expect(respondWithoutPg({ type: "queryLog", ...HEADER, after: v("1'1") })).toBeUndefined();
});
