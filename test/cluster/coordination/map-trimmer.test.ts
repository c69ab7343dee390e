import { beforeEach, describe, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { epoch } from "../../../cluster/base/ids.ts";
import { readNewestMap } from "../../../cluster/coordination/map-reader.ts";
import { type TrimOutcome, trimMap } from "../../../cluster/coordination/map-trimmer.ts";
import { type Controller, changeHost, MapFixture } from "./map-fixture.ts";

let fixture: MapFixture;
beforeEach(async () => {
  fixture = await MapFixture.start();
});

function trim({ term }: Controller, below: number): Promise<TrimOutcome> {
  return fixture.until(trimMap(term, epoch(below)));
}

const listEpochs = (path: string): number[] =>
  fixture.server
    .children(path)
    .map(Number)
    .toSorted((left, right) => left - right);
const range = (first: number, last: number): number[] =>
  Array.from({ length: last - first + 1 }, (_, index) => first + index);

async function expectReadable(expected: Controller): Promise<void> {
  const { map } = await fixture.until(readNewestMap(fixture.connect()));
  expect(map).toEqual(expected.map);
}

async function publishHistory(count: number, { checkpointEpochs = 5, size = 0 } = {}) {
  const controller = await fixture.controller({ checkpointEpochs });
  await fixture.publish(controller, count, size);
  return controller;
}

describe("trimming", () => {
  test.each([
    [0, 0, 1, [1, 6, 11, 16]],
    [1, 1, 1, [1, 6, 11, 16]],
    [5, 1, 2, [1, 6, 11, 16]],
    [6, 6, 6, [6, 11, 16]],
    [13, 11, 12, [11, 16]],
    [17, 16, 17, [16]],
    [1000, 16, 17, [16]],
  ])(
    "below %i keeps everything from checkpoint %i",
    async (below, oldestCheckpoint, first, checkpoints) => {
      const controller = await publishHistory(18);
      expect(listEpochs("/kelp/map/full")).toEqual([1, 6, 11, 16]);
      expect(await trim(controller, below)).toMatchObject({
        type: "trimmed",
        oldestEpoch: oldestCheckpoint,
      });
      expect(listEpochs("/kelp/map/inc")).toEqual(range(first, 18));
      expect(listEpochs("/kelp/map/undo")).toEqual(range(first, 18));
      expect(listEpochs("/kelp/map/full")).toEqual(checkpoints);
      await expectReadable(controller);
      await fixture.publish(controller, 1);
      await expectReadable(controller);
    },
  );

  test("deletes the chunks of trimmed epochs and failed attempts", async () => {
    const controller = await publishHistory(4, { checkpointEpochs: 2, size: 600_000 });
    const orphan = "/kelp/map/chunk/4-lost-0";
    fixture.server.change(orphan, utf8("x"));
    fixture.server.change("/kelp/map/chunk/5-soon-0", utf8("x"));
    fixture.server.change("/kelp/map/chunk/foreign", utf8("x"));
    await trim(controller, 4);
    const chunks = fixture.server.children("/kelp/map/chunk");
    expect(chunks.filter((name) => name.startsWith("4-"))).toHaveLength(3);
    expect(chunks.map((name) => name.split("-", 1)[0])).toEqual(
      expect.arrayContaining(["4", "5", "foreign"]),
    );
    expect(chunks).not.toContain("4-lost-0");
    expect(chunks.some((name) => /^[123]-/.test(name))).toBe(false);
    await expectReadable(controller);
  });

  test("deletes abandoned checkpoints, but not one that may be in progress", async () => {
    const controller = await publishHistory(7);
    for (const name of ["4", "4/0", "7", "7/0"]) {
      fixture.server.change(`/kelp/map/full/${name}`, utf8(""));
    }
    await trim(controller, 1);
    expect(listEpochs("/kelp/map/full")).toEqual([1, 6, 7]);
  });

  test("keeps everything while there is no checkpoint", async () => {
    const controller = await fixture.controller();
    await fixture.publish(controller, 1);
    expect(await trim(controller, 2)).toMatchObject({
      type: "trimmed",
      oldestEpoch: 0,
      deletedCount: 0,
    });
    expect(listEpochs("/kelp/map/inc")).toEqual([1]);
  });

  test("works in batches, and is finished by the next controller if interrupted", async () => {
    const controller = await publishHistory(205, { checkpointEpochs: 100 });
    let multis = 0;
    fixture.server.losesRequest = ({ op }) => {
      if (op === "multi" && ++multis === 2) fixture.server.expire(controller.client.sessionId);
      return false;
    };
    expect(await trim(controller, 202)).toEqual({ type: "deposed" });
    expect(listEpochs("/kelp/map/inc")).toHaveLength(105);
    await fixture.until(controller.election.stop());
    const second = await fixture.controller();
    await expectReadable(second);
    expect(await trim(second, 202)).toMatchObject({ type: "trimmed", oldestEpoch: 201 });
    expect(multis).toBeGreaterThan(3);
    expect(listEpochs("/kelp/map/inc")).toEqual(range(202, 205));
    expect(listEpochs("/kelp/map/undo")).toEqual(range(202, 205));
    await expectReadable(second);
  });

  test.each(["losesRequest", "losesReply"] as const)(
    "continues despite lost connections (%s)",
    async (fault) => {
      const controller = await publishHistory(12);
      fixture.server.loseNext(fault, "multi", 2);
      expect(await trim(controller, 12)).toMatchObject({ type: "trimmed", oldestEpoch: 11 });
      expect(listEpochs("/kelp/map/inc")).toEqual([12]);
    },
  );

  test("tolerates znodes that were already deleted", async () => {
    const controller = await publishHistory(12);
    let isFirst = true;
    fixture.server.losesRequest = ({ op }) => {
      if (op === "multi" && isFirst) fixture.server.change("/kelp/map/inc/3", undefined);
      if (op === "multi") isFirst = false;
      return false;
    };
    expect(await trim(controller, 12)).toMatchObject({ type: "trimmed", oldestEpoch: 11 });
    expect(listEpochs("/kelp/map/inc")).toEqual([12]);
  });

  test("is fenced out for a deposed controller", async () => {
    const first = await publishHistory(12);
    await fixture.depose(first);
    await fixture.controller();
    expect(await trim(first, 12)).toEqual({ type: "deposed" });
    expect(listEpochs("/kelp/map/inc")).toEqual(range(1, 12));
  });
});

test("readers get a valid map during concurrent publishing and trimming", async () => {
  const controller = await publishHistory(1, { checkpointEpochs: 3 });
  let isFinished = false;
  const reader = (async (): Promise<number> => {
    const client = fixture.connect();
    let reads = 0;
    for (let last = 0; !isFinished; reads++) {
      const { map } = await readNewestMap(client);
      expect(map.epoch).toBeGreaterThanOrEqual(last);
      last = map.epoch;
    }
    return reads;
  })();
  for (let round = 0; round < 30; round++) {
    const publication = changeHost(controller.map, { osd: round % 7, host: `r${round}` });
    expect(await fixture.until(controller.publisher.publish(publication))).toBe("published");
    controller.map = publication.map;
    await trim(controller, controller.map.epoch);
  }
  isFinished = true;
  expect(await fixture.until(reader)).toBeGreaterThan(20);
  await expectReadable(controller);
});
