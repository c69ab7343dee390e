import { describe, expect, test } from "vitest";
import { utf8 } from "../../../../cluster/base/bytes.ts";
import { epoch } from "../../../../cluster/base/ids.ts";
import { messageSize } from "../../../../cluster/net/outgoing.ts";
import { osdRegistry } from "../../../../osd/message/peer-messages.ts";
import { CopyWriter } from "../../../../osd/pg/backend/pg-writer.ts";
import {
  answerLog,
  answerMissing,
  answerOfNone,
  answerPull,
  scan,
} from "../../../../osd/pg/peering/peer-queries.ts";
import { PgCopy } from "../../../../osd/pg/state/local-pg.ts";
import type { LogEntry } from "../../../../osd/pg/state/log-entry.ts";
import { positionOf } from "../../../../osd/store/position.ts";
import { createMemoryObjectStore } from "../../store/memory-object-store.ts";
import { entry, hashOf, v } from "../entries.ts";
import { POOL, putObject } from "../stored-objects.ts";

const PG = { pool: POOL, seed: 0 };
const ABOUT = { sender: { nonce: 1, epoch: epoch(1) }, pg: PG, since: epoch(1) };

async function parts() {
  const store = await createMemoryObjectStore();
  const copy = new PgCopy(PG);
  const writer = new CopyWriter(store, copy, () => {});
  return { store, copy, writer };
}

describe("a log travels", () => {
  test("from the last entry on that both may have, in messages that are not too large", async () => {
    const own = await parts();
    const results = [{ type: "output" as const, output: new Uint8Array(60_000) }];
    const asked = (number: number) => ({ client: "client.a", number, unanswered: 0 });
    for (let number = 1; number <= 200; number++) {
      own.copy.append(entry(`1'${number}`, { results, request: asked(number) }), 0);
    }
    own.copy.trimTo(100, { nowMs: 0 });
    const entries: LogEntry[] = [];
    for (let after = v("1'150"); ; ) {
      const answer = await answerLog(own, { type: "askLog", ...ABOUT, after });
      messageSize(osdRegistry, { message: answer });
      expect(answer.base).toEqual(after);
      entries.push(...answer.entries);
      if (answer.end === undefined) after = (entries.at(-1) as LogEntry).version;
      else {
        // Of too many answers the newest are worth most.
        expect(answer.end.duplicates.at(-1)?.request.number).toBe(100);
        break;
      }
    }
    expect(entries.map(({ version }) => version.number)).toEqual(
      Array.from({ length: 50 }, (_, i) => 151 + i),
    );
  });

  test("from its beginning to who has nothing of it", async () => {
    const own = await parts();
    for (let number = 1; number <= 200; number++) own.copy.append(entry(`1'${number}`), 0);
    own.copy.trimTo(100, { nowMs: 0 });
    const answer = await answerLog(own, { type: "askLog", ...ABOUT, after: v("1'7") });
    expect([answer.base, answer.entries.length]).toEqual([v("1'100"), 100]);
  });
});

test("what a copy misses is told in messages that are not too large, and all of it", async () => {
  const own = await parts();
  const rows = Array.from({ length: 64 }, (_, index) => utf8(`${1000 + index}`.padEnd(1_000, "x")));
  const names = Array.from({ length: 300 }, (_, index) => `o${index}`);
  for (const object of names) own.copy.missed(entry("1'5", { object, prior: v("1'1"), rows }));
  const told: string[] = [];
  for (let isLast = false; !isLast; ) {
    const answer = answerMissing(own, { type: "askMissing", ...ABOUT, after: told.at(-1) ?? "" });
    messageSize(osdRegistry, { message: answer });
    told.push(...answer.objects.map(({ object }) => object));
    isLast = answer.isLast;
  }
  expect(told).toEqual([...names].sort());
});

test("an object is given in the version that is asked for, or not at all", async () => {
  const own = await parts();
  await putObject(own.store, "o", { rows: { a: "1", b: "2" }, version: v("1'5") });
  const asked = {
    type: "pull" as const,
    ...ABOUT,
    hash: hashOf("o"),
    have: undefined,
    rows: [],
    cursor: undefined,
  };
  const whole = await answerPull(own, { ...asked, object: "o", need: v("1'5") });
  expect(whole?.piece.change.rows).toHaveLength(2);
  const some = { have: v("1'4"), rows: [utf8("b")] };
  const partial = await answerPull(own, { ...asked, object: "o", need: v("1'5"), ...some });
  expect(partial?.piece.change.rows).toHaveLength(1);
  expect(await answerPull(own, { ...asked, object: "o", need: v("1'4") })).toBeUndefined();
  expect(await answerPull(own, { ...asked, object: "p", need: v("1'5") })).toBeUndefined();
});

test("a scan says how far it has come", async () => {
  const own = await parts();
  const names = Array.from({ length: 1_030 }, (_, index) => `o${index}`);
  await Promise.all(names.map((name) => putObject(own.store, name, {})));
  const end = positionOf({ hash: 0xffff_ffff, name: "z" });
  const first = await scan(own, { from: new Uint8Array(0), until: end });
  expect(first.until).not.toEqual(end);
  const second = await scan(own, { from: first.until, until: end });
  expect(second.until).toEqual(end);
  const found = [...first.objects, ...second.objects].map(({ name }) => name);
  expect(new Set(found)).toEqual(new Set(names));
});

test("an OSD without the PG says so to who would ask for ever", () => {
  const from = new Uint8Array(0);
  const question = {
    ...ABOUT,
    object: "o",
    hash: 1,
    need: v("1'1"),
    have: undefined,
    rows: [],
    cursor: undefined,
  };
  expect(answerOfNone({ type: "pull", ...question })).toEqual({ type: "pulled", piece: undefined });
  expect(answerOfNone({ type: "scan", ...ABOUT, from, until: from })).toMatchObject({
    objects: [],
    until: from,
  });
  expect(answerOfNone({ type: "askInfo", ...ABOUT })).toMatchObject({ info: undefined });
  expect(answerOfNone({ type: "askLog", ...ABOUT, after: v("1'1") })).toBeUndefined();
});
