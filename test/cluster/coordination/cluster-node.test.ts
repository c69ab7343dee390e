import * as fc from "fast-check";
import { beforeEach, describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { decodeUtf8, utf8 } from "../../../cluster/base/bytes.ts";
import { epoch } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import {
  type InitResult,
  initCluster,
  readCluster,
  requireFinishedUpgrade,
  startUpgradeCheck,
  waitForCluster,
} from "../../../cluster/coordination/cluster-node.ts";
import { createAclPolicy } from "../../../cluster/coordination/identity.ts";
import { readNewestMap } from "../../../cluster/coordination/map-reader.ts";
import {
  checkpointChunkPath,
  checkpointPath,
  chunkPath,
  configPath,
  DIRECTORIES,
  eventPath,
  incPath,
  PATHS,
  parseEpochName,
  undoPath,
} from "../../../cluster/coordination/paths.ts";
import { readAllNodes, readExistingNodes } from "../../../cluster/coordination/read-many.ts";
import { BASELINE, type Feature } from "../../../cluster/map/features.ts";
import { EMPTY_MAP } from "../../../cluster/map/incremental.ts";
import { Shutdown } from "../../../cluster/runtime/shutdown.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { nameOf, parentOf, validatePath } from "../../../cluster/zookeeper/protocol/path.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { ADDRESSES } from "../zookeeper/client/client-fixture.ts";
import { type Controller, KEYRING, MapFixture, publicationOf } from "./map-fixture.ts";

let fixture: MapFixture;
let client: ZooKeeperClient;

beforeEach(async () => {
  fixture = new MapFixture();
  await fixture.start(...ADDRESSES);
  client = fixture.connect();
});

const FIRST = { id: "one", createdMs: 5, format: 1 };

const init = (client: ZooKeeperClient, id = "one"): Promise<InitResult> =>
  initCluster(client, { id, wallMs: 5 });

describe("initCluster", () => {
  test("creates private znodes and the empty map", async () => {
    expect(await fixture.until(readCluster(client))).toBeUndefined();
    expect(await fixture.until(init(client))).toEqual({ type: "created", cluster: FIRST });
    expect(await fixture.until(readCluster(client))).toEqual(FIRST);
    const nodes = [...fixture.server.nodes].filter(([path]) => path !== "/");
    expect(nodes.map(([path]) => path).toSorted()).toEqual(
      [...DIRECTORIES, PATHS.mapEpoch, PATHS.cluster].toSorted(),
    );
    for (const [path, { acl }] of nodes) expect(acl).toEqual(createAclPolicy(KEYRING)(path));
    const newest = await fixture.until(readNewestMap(client));
    expect(newest).toEqual({ map: EMPTY_MAP, version: 0, checkpoint: 0 });
  });

  test("leaves an existing cluster unchanged", async () => {
    await fixture.until(init(client));
    const { zxid } = fixture.server;
    expect(await fixture.until(init(client, "two"))).toEqual({ type: "exists", cluster: FIRST });
    expect(fixture.server.zxid).toBe(zxid);
  });

  test.each([1, 2, 5, 9, DIRECTORIES.length, DIRECTORIES.length + 2])(
    "can be repeated after an interruption at create %i",
    async (number) => {
      let creates = 0;
      fixture.server.losesRequest = ({ op }) => {
        if (op === "create2") creates += 1;
        return op === "create2" && creates === number;
      };
      const attempt = init(client).catch(() => {});
      await fixture.untilTrue(() => creates === number);
      await fixture.until(client.close());
      await fixture.until(attempt);
      expect(fixture.server.nodes.has(PATHS.cluster)).toBe(false);
      const result = await fixture.until(init(fixture.connect()));
      expect(result).toEqual({ type: "created", cluster: FIRST });
    },
  );

  test.each([1, 8, DIRECTORIES.length + 1, DIRECTORIES.length + 2])(
    "succeeds if the response to create %i is lost",
    async (number) => {
      let creates = 0;
      fixture.server.losesReply = ({ op }) => {
        if (op === "create2") creates += 1;
        return op === "create2" && creates === number;
      };
      expect(await fixture.until(init(client))).toEqual({ type: "created", cluster: FIRST });
    },
  );

  test("has one winner when run concurrently", async () => {
    const attempts = [init(client, "one"), init(fixture.connect(), "two")];
    const results = await fixture.until(Promise.all(attempts));
    expect(results.map(({ type }) => type).toSorted()).toEqual(["created", "exists"]);
    expect(results[0]?.cluster).toEqual(results[1]?.cluster);
  });
});

describe("a configuration error is reported for", () => {
  test("a /kelp with an open ACL", async () => {
    fixture.server.change("/kelp", utf8(""));
    await expect(fixture.until(init(client))).rejects.toMatchObject({
      code: "CONFIG_INVALID",
      message: expect.stringMatching(/^\/kelp .*world:anyone:cdrwa.*super user/),
    });
    expect(fixture.server.nodes.has(PATHS.map)).toBe(false);
  });

  test("a chroot that does not exist", async () => {
    client = fixture.client({ servers: `${ADDRESSES[0]}/none` });
    const result = fixture.until(init(client));
    await expectRejection(result, "CONFIG_INVALID", "cannot create /kelp: the chroot");
  });

  test("a foreign or newer cluster record", async () => {
    await fixture.until(init(client));
    const data = Uint8Array.from(
      assertDefined(fixture.server.nodes.get(PATHS.cluster), "the cluster znode").data,
    );
    fixture.server.change(PATHS.cluster, utf8("{}"));
    await expect(fixture.until(readCluster(client))).rejects.toMatchObject({
      code: "CONFIG_INVALID",
      cause: { name: "CodecError" },
      message: expect.stringContaining(PATHS.cluster),
    });
    data[data.length - 4] = 9;
    fixture.server.change(PATHS.cluster, data);
    await expect(fixture.until(readCluster(client))).rejects.toMatchObject({
      message: expect.stringContaining("format 9 is newer"),
    });
  });
});

function startWaiting() {
  const warnings: string[] = [];
  const log = { ...SILENT_LOG, warn: (text: string) => void warnings.push(text) };
  const shutdown = new Shutdown(SILENT_LOG);
  const found = waitForCluster(client, { log, shutdown, clock: fixture.clock });
  return { warnings, shutdown, found };
}

test("waitForCluster polls until the cluster exists, logging periodically", async () => {
  const { warnings, found } = startWaiting();
  await fixture.untilTrue(() => warnings.length === 2);
  await fixture.until(initCluster(client, { id: "one", wallMs: 5 }));
  expect(await fixture.until(found)).toMatchObject({ id: "one" });
  expect(warnings[0]).toContain("kelp cluster init");
});

describe("a cluster that lacks a baseline feature", () => {
  let controller: Controller;
  const publishFeatures = async (features: readonly Feature[]): Promise<void> => {
    const draft = { ...controller.map, features: new Set(features) };
    const publication = publicationOf(controller.map, draft, "features");
    await fixture.until(controller.publisher.publish(publication));
    controller.map = publication.map;
  };

  beforeEach(async () => {
    await fixture.until(init(client));
    controller = await fixture.controller();
    await publishFeatures(BASELINE.slice(0, -1));
  });

  test("is refused", async () => {
    await expect(fixture.until(startWaiting().found)).rejects.toMatchObject({
      code: "UPGRADE_UNFINISHED",
    });
  });

  test("ends a process that checks it in the background", async () => {
    const failures: unknown[] = [];
    void startUpgradeCheck(client, (error) => failures.push(error));
    await fixture.untilTrue(() => failures.length > 0);
    expect(failures).toMatchObject([{ code: "UPGRADE_UNFINISHED" }]);
  });

  test("is accepted once it has the feature, although its older epochs do not", async () => {
    await publishFeatures(BASELINE);
    expect(await fixture.until(startWaiting().found)).toEqual(FIRST);
  });

  test("can still be repaired if its map is corrupt", async () => {
    fixture.server.change(PATHS.mapEpoch, utf8("garbage"));
    await expect(fixture.until(requireFinishedUpgrade(client))).resolves.toBeUndefined();
  });
});

test("waitForCluster rejects on shutdown", async () => {
  const { warnings, shutdown, found } = startWaiting();
  const ended = expect(fixture.until(found)).rejects.toMatchObject({ code: "INTERRUPTED" });
  await shutdown.close();
  await ended;
  expect(warnings.length).toBeLessThan(2);
});

test("znode paths are stable", () => {
  expect([incPath(epoch(7)), undoPath(epoch(7))]).toEqual(["/kelp/map/inc/7", "/kelp/map/undo/7"]);
  expect(checkpointPath(epoch(7))).toBe("/kelp/map/full/7");
  expect(checkpointChunkPath(epoch(7), 0)).toBe("/kelp/map/full/7/0");
  expect(chunkPath("7-a-0")).toBe("/kelp/map/chunk/7-a-0");
  expect(configPath("osd.3")).toBe("/kelp/config/osd.3");
  expect(eventPath("1.2")).toBe("/kelp/event/1.2");
});

test("DIRECTORIES has valid paths, with parents first", () => {
  for (const [index, path] of DIRECTORIES.entries()) {
    expect(validatePath(path)).toBeUndefined();
    const parent = parentOf(path);
    if (parent !== "/") expect(DIRECTORIES.slice(0, index)).toContain(parent);
  }
  const leaves: string[] = [PATHS.cluster, PATHS.mapEpoch];
  expect(Object.values(PATHS).toSorted()).toEqual([...DIRECTORIES, ...leaves].toSorted());
});

test("parseEpochName accepts only canonical epoch numbers", async () => {
  await fc.assert(
    fc.property(fc.nat({ max: Number.MAX_SAFE_INTEGER }), (value) => {
      expect(parseEpochName(nameOf(incPath(epoch(value))))).toBe(value);
    }),
  );
  const others = ["", "-1", "01", "1.0", "1e3", " 1", "a", "99999999999999999"];
  expect(others.map(parseEpochName)).toEqual(others.map(() => undefined));
});

test("reads many znodes in path order, and reports missing ones", async () => {
  await fixture.until(init(client));
  const names = Array.from({ length: 100 }, (_, index) => `${index}`);
  for (const name of names) fixture.server.change(`/kelp/osd/${name}`, utf8(name));
  const paths = names.toReversed().map((name) => `/kelp/osd/${name}`);
  const all = await fixture.until(readAllNodes(client, paths));
  expect(all?.map(decodeUtf8)).toEqual(names.toReversed());
  fixture.server.change("/kelp/osd/7", undefined);
  expect(await fixture.until(readAllNodes(client, paths))).toBeUndefined();
  const existing = await fixture.until(readExistingNodes(client, paths));
  expect(existing.flatMap((data, index) => (data === undefined ? [paths[index]] : []))).toEqual([
    "/kelp/osd/7",
  ]);
  expect(await fixture.until(readAllNodes(client, []))).toEqual([]);
});
