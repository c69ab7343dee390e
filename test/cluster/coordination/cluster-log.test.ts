import { beforeEach, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import {
  ClusterLogFollower,
  ClusterLogWriter,
  MAX_EVENTS,
  readClusterLog,
} from "../../../cluster/coordination/cluster-log.ts";
import { ACL, type Controller, MapFixture } from "./map-fixture.ts";

let fixture: MapFixture;
let controller: Controller;
let writer: ClusterLogWriter;

const writerOf = ({ term }: Controller) =>
  new ClusterLogWriter({ ...term, acl: ACL, log: fixture.log });
beforeEach(async () => {
  fixture = await MapFixture.start();
  controller = await fixture.controller();
  writer = writerOf(controller);
});

function append(text: string, to = writer): void {
  to.append({ wallMs: 1, level: "info", text });
}

async function appendAndFlush(text: string): Promise<void> {
  append(text);
  await fixture.until(writer.flushed());
}

async function appendMany(count: number, first = 1): Promise<void> {
  for (let index = 0; index < count; index++) {
    append(`event ${first + index}`);
    if (index % 150 === 149) await fixture.until(writer.flushed());
  }
  await fixture.until(writer.flushed());
}

async function readNewest(count: number): Promise<string[]> {
  const events = await fixture.until(readClusterLog(fixture.connect(), count));
  return events.map(({ number, text }) => `${number} ${text}`);
}

describe("the cluster log", () => {
  test("stores events in order, batched into znodes", async () => {
    expect(await readNewest(5)).toEqual([]);
    append("a");
    await appendAndFlush("b");
    await appendAndFlush("c");
    expect(fixture.server.children("/kelp/event")).toEqual(["1.2", "3.1"]);
    expect(fixture.server.nodes.get("/kelp/event/1.2")?.acl).toEqual(ACL);
    expect(await readNewest(5)).toEqual(["1 a", "2 b", "3 c"]);
    expect(await readNewest(2)).toEqual(["2 b", "3 c"]);
  });

  test("keeps the newest 1,000 events", async () => {
    await appendMany(2_350);
    const all = await readNewest(10_000);
    expect(all.length).toBeLessThanOrEqual(MAX_EVENTS);
    expect(all.length).toBeGreaterThan(MAX_EVENTS - 100);
    expect(all.at(-1)).toBe("2350 event 2350");
    expect(all[0]).toBe(`${2351 - all.length} event ${2351 - all.length}`);
  });

  test.each(["losesRequest", "losesReply"] as const)(
    "stores each event once despite lost connections (%s)",
    async (fault) => {
      fixture.server.loseNext(fault, "multi", 3);
      for (const text of ["a", "b", "c"]) await appendAndFlush(text);
      expect(await readNewest(9)).toEqual(["1 a", "2 b", "3 c"]);
    },
  );

  test("is not written by a deposed controller, and is continued by the next", async () => {
    await appendAndFlush("a");
    await fixture.depose(controller);
    const second = await fixture.controller();
    await appendAndFlush("late");
    const next = writerOf(second);
    append("b", next);
    await fixture.until(next.flushed());
    expect(await readNewest(9)).toEqual(["1 a", "2 b"]);
  });

  test("drops the oldest events on overflow and logs a warning", async () => {
    fixture.networkOf(controller.client).close();
    for (let index = 1; index <= MAX_EVENTS + 250; index++) append(`event ${index}`);
    fixture.networkOf(controller.client).open();
    await fixture.until(writer.flushed());
    expect((await readNewest(1))[0]).toMatch(/event 1250$/);
    expect(fixture.logLines).toContainEqual(expect.stringMatching(/^warn: .*\b\d+ events/));
  });

  test("loses no events that are appended during or right after a write", async () => {
    append("a");
    await Promise.resolve();
    await Promise.resolve();
    fixture.networkOf(controller.client).close();
    for (let index = 1; index <= MAX_EVENTS; index++) append(`event ${index}`);
    fixture.networkOf(controller.client).open();
    const written = writer.flushed().then(() => {
      append("last");
    });
    await fixture.until(written);
    await fixture.until(writer.flushed());
    const texts = (await readNewest(9_999)).map((line) => line.replace(/^\d+ /, ""));
    expect(texts.at(-1)).toBe("last");
    expect(texts.slice(-MAX_EVENTS + 100, -1)).toEqual(
      Array.from({ length: MAX_EVENTS - 101 }, (_, index) => `event ${index + 102}`),
    );
  });

  test("accepts a fractional timestamp", async () => {
    writer.append({ wallMs: 1.5, level: "warn", text: "a" });
    await fixture.until(writer.flushed());
    expect(await readNewest(1)).toEqual(["1 a"]);
  });

  test("truncates long text to valid Unicode", async () => {
    await appendAndFlush(`${"x".repeat(499)}\u{1F600}`);
    const [event] = await fixture.until(readClusterLog(fixture.connect(), 1));
    expect(event?.text).toBe(`${"x".repeat(499)}\ufffd`);
  });

  test("recovers after its znodes are changed externally", async () => {
    await appendMany(1_000);
    fixture.server.change("/kelp/event/1.100", undefined);
    const oldest = assertDefined(fixture.server.children("/kelp/event")[0], "a node");
    fixture.server.change(`/kelp/event/${oldest}`, undefined);
    fixture.server.change("/kelp/event/foreign", utf8("x"));
    await appendMany(300, 1_001);
    expect((await readNewest(1))[0]).toBe("1300 event 1300");
  });

  test("skips undecodable batches", async () => {
    await appendAndFlush("a");
    await appendAndFlush("b");
    fixture.server.change("/kelp/event/1.1", utf8("?"));
    expect(await readNewest(9)).toEqual(["2 b"]);
  });
});

describe("a cluster log follower", () => {
  function follow(from?: number) {
    const reported: string[] = [];
    const client = fixture.connect();
    const follower = new ClusterLogFollower({
      client,
      ...(from === undefined ? {} : { from }),
      onEvents: (events) => reported.push(...events.map(({ number, text }) => `${number} ${text}`)),
      onFailure: (error) => reported.push(String(error)),
    });
    return { reported, client, follower };
  }

  test("receives new events once and in order", async () => {
    await appendMany(3);
    const { reported, follower } = follow();
    await fixture.advanceClock(100);
    await appendMany(250, 4);
    await fixture.untilTrue(() => reported.length === 250);
    expect(reported[0]).toBe("4 event 4");
    expect(reported.at(-1)).toBe("253 event 253");
    await fixture.until(follower.stop());
    await appendMany(1, 254);
    await fixture.advanceClock(100);
    expect(reported).toHaveLength(250);
  });

  test("can start from an event in the middle of a batch", async () => {
    await appendMany(5);
    const { reported } = follow(4);
    await fixture.untilTrue(() => reported.length === 2);
    expect(reported).toEqual(["4 event 4", "5 event 5"]);
  });

  test("misses no events across a disconnect and session expiry", async () => {
    const { reported, client } = follow(1);
    await appendMany(1);
    await fixture.untilTrue(() => reported.length === 1);
    fixture.networkOf(client).close();
    await appendMany(2, 2);
    fixture.server.expire(client.sessionId);
    fixture.networkOf(client).open();
    await fixture.untilTrue(() => reported.length === 3);
    expect(reported).toEqual(["1 event 1", "2 event 2", "3 event 3"]);
  });
});
