import { beforeEach, describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import {
  type GuardedResult,
  guardedWrite,
  type LeaderTerm,
} from "../../../cluster/coordination/guarded-write.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { MapFixture } from "./map-fixture.ts";

const OPS = [{ type: "setData", path: "/kelp/osd", data: utf8("x"), version: 0 }] as const;

let fixture: MapFixture;
let client: ZooKeeperClient;
let term: LeaderTerm;
beforeEach(async () => {
  fixture = await MapFixture.start();
  client = fixture.connect();
  const created = client.create("/kelp/controller/me", utf8(""), { mode: "EPHEMERAL" });
  await fixture.until(created);
  term = { client, check: { type: "check", path: "/kelp/controller/me", version: -1 } };
});

const isWritten = (): boolean => fixture.server.nodes.get("/kelp/osd")?.version === 1;
const isDone = async (): Promise<boolean> => (await client.getData("/kelp/osd")).stat.version === 1;
const write = (options: Partial<LeaderTerm> = {}): Promise<GuardedResult> =>
  fixture.until(guardedWrite({ ...term, ...options }, OPS, isDone), 120_000);

describe("a guarded write", () => {
  test("returns the results of its operations", async () => {
    expect(await write()).toMatchObject({ type: "done", results: [{ type: "setData" }] });
    expect(isWritten()).toBe(true);
  });

  test.each([1, 3])("is retried after %i lost requests", async (times) => {
    fixture.server.loseNext("losesRequest", "multi", times);
    expect(await write()).toMatchObject({ type: "done" });
    expect(isWritten()).toBe(true);
  });

  test("is confirmed by reading back after a lost response, and is not repeated", async () => {
    fixture.server.loseNext("losesReply", "multi", 1);
    expect(await write()).toEqual({ type: "done", results: undefined });
    expect(fixture.server.log.filter((line) => line === "multi")).toHaveLength(1);
  });

  test("counts as done if the first attempt is applied after the retry was sent", async () => {
    let count = 0;
    fixture.server.losesRequest = ({ op }) => {
      if (op !== "multi") return false;
      count += 1;
      // The first attempt takes effect just before the second.
      if (count === 2) fixture.server.change("/kelp/osd", utf8("x"));
      return count === 1;
    };
    expect(await write()).toEqual({ type: "done", results: undefined });
  });

  test("is not executed once the check fails", async () => {
    fixture.server.change("/kelp/controller/me", undefined);
    expect(await write()).toEqual({ type: "deposed" });
    expect(isWritten()).toBe(false);
  });

  test("that executed before the session expired is confirmed in the renewed session", async () => {
    fixture.server.losesReply = ({ op }) => {
      if (op === "multi") fixture.server.rejectsSessions = true;
      return op === "multi";
    };
    const result = guardedWrite(term, OPS, isDone);
    await fixture.untilTrue(isWritten);
    await fixture.advanceClock(100);
    fixture.server.expire(client.sessionId);
    fixture.server.rejectsSessions = false;
    expect(await fixture.until(result)).toEqual({ type: "done", results: undefined });
  });

  test("that was lost before the session expired is not executed in the renewed session", async () => {
    fixture.server.losesRequest = ({ op }) => {
      if (op === "multi") fixture.server.rejectsSessions = true;
      return op === "multi";
    };
    const result = guardedWrite(term, OPS, isDone);
    await fixture.untilTrue(() => client.status === "disconnected");
    fixture.server.expire(client.sessionId);
    fixture.server.losesRequest = () => false;
    fixture.server.rejectsSessions = false;
    expect(await fixture.until(result)).toEqual({ type: "deposed" });
    expect(isWritten()).toBe(false);
  });

  test("throws a server error with the index of the failed operation", async () => {
    fixture.server.change("/kelp/osd", utf8("other"));
    fixture.server.change("/kelp/osd", utf8("other"));
    await expect(write()).rejects.toMatchObject({ code: "BADVERSION", failed: { index: 1 } });
  });

  test("outlasts an outage longer than the session timeout", async () => {
    fixture.server.rejectsSessions = true;
    fixture.server.dropConnections();
    const result = guardedWrite(term, OPS, isDone);
    await fixture.advanceClock(45_000);
    expect(isWritten()).toBe(false);
    fixture.server.rejectsSessions = false;
    expect(await fixture.until(result)).toMatchObject({ type: "done" });
  });

  test("ends when its signal aborts", async () => {
    const abort = new AbortController();
    fixture.server.rejectsSessions = true;
    fixture.server.dropConnections();
    const result = guardedWrite({ ...term, signal: abort.signal }, OPS, isDone);
    await fixture.advanceClock(5_000);
    abort.abort();
    expect(await fixture.until(result)).toEqual({ type: "deposed" });
  });
});
