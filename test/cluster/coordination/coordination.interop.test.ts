/** Runs the coordination layer against both Apache ZooKeeper and Kelp's monitors (invariant C3). */
import { randomBytes, randomUUID } from "node:crypto";
import { fileURLToPath } from "node:url";
import { afterEach, expect, test } from "vitest";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { epoch, peerName } from "../../../cluster/base/ids.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { defineConfig, loadConfig } from "../../../cluster/config/config.ts";
import { duration } from "../../../cluster/config/config-value.ts";
import {
  CentralConfigWatch,
  setCentralConfig,
} from "../../../cluster/coordination/central-config.ts";
import {
  ClusterLogFollower,
  ClusterLogWriter,
  readClusterLog,
} from "../../../cluster/coordination/cluster-log.ts";
import { initCluster, readCluster } from "../../../cluster/coordination/cluster-node.ts";
import {
  createAclPolicy,
  loginOf,
  openCoordinator,
} from "../../../cluster/coordination/identity.ts";
import { MapPublisher } from "../../../cluster/coordination/map-publisher.ts";
import {
  readEpochNode,
  readHistory,
  readNewestMap,
  readUndo,
} from "../../../cluster/coordination/map-reader.ts";
import { MapSubscription } from "../../../cluster/coordination/map-subscription.ts";
import { trimMap } from "../../../cluster/coordination/map-trimmer.ts";
import { PATHS } from "../../../cluster/coordination/paths.ts";
import { RegistrationWatch, registerDaemon } from "../../../cluster/coordination/registration.ts";
import { advertiseBuild } from "../../../cluster/map/build.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { tcpNetwork } from "../../../cluster/net/tcp.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { childPath } from "../../../cluster/zookeeper/protocol/path.ts";
import { LeaderElection } from "../../../cluster/zookeeper/recipe/leader-election.ts";
import { expectRejection } from "../../harness/expect-rejection.ts";
import { GatedNetwork } from "../../harness/gated-network.ts";
import { eachServer } from "../../interop/zookeeper/each-server.ts";
import { InteractiveProcess } from "../../interop/zookeeper/interactive-process.ts";
import { Recorder, rethrow } from "../zookeeper/interop-fixture.ts";
import { ACL, changeHost, KEYRING, toggleNoout } from "./map-fixture.ts";

const PYTHON = "/usr/bin/python3";
const SCRIPT = fileURLToPath(new URL("closed-tree.py", import.meta.url));
const KAZOO = {
  command: "/usr/lib/python3/dist-packages/kazoo/client.py",
  debianPackage: "python3-kazoo",
};

/** Few rounds, because the client's reconnect backoff grows. */
const ROUNDS = 8;

eachServer({ name: "a cluster's tree", size: 3, tools: [KAZOO] }, (ensemble) => {
  const resources: { close(): Promise<unknown> }[] = [];
  afterEach(async () => {
    for (const one of resources.splice(0).toReversed()) await one.close();
  });

  function connect({
    network = tcpNetwork as GatedNetwork | typeof tcpNetwork,
    keyring = KEYRING,
  } = {}): ZooKeeperClient {
    const coordinator = ensemble().connectString;
    const client = openCoordinator({
      randomBytes: REAL_MACHINE.randomBytes,
      coordinator,
      keyring,
      clock: realClock,
      network,
      sessionTimeoutMs: 6_000,
    });
    resources.push(client);
    return client;
  }

  async function becomeLeader(client: ZooKeeperClient, checkpointEpochs = 10) {
    const roles = new Recorder<string>();
    const election = new LeaderElection({
      client,
      path: PATHS.controller,
      id: randomUUID(),
      address: utf8("here"),
      onRole: roles.record,
    });
    resources.push({ close: () => election.stop() });
    await roles.untilLast("leading");
    const newest = await readNewestMap(client);
    const term = { client, check: assertDefined(election.check(), "the leader's check") };
    const options = { ...term, newest, acl: ACL, log: SILENT_LOG, randomBytes, checkpointEpochs };
    return { client, election, term, publisher: new MapPublisher(options), newest };
  }

  async function publish(
    { publisher }: { readonly publisher: MapPublisher },
    map: OsdMap,
    count: number,
    size = 0,
  ): Promise<OsdMap> {
    let newest = map;
    for (let index = 0; index < count; index++) {
      const publication =
        index % 2 === 0
          ? changeHost(newest, { osd: index % 7, host: `${newest.epoch}-`, size })
          : toggleNoout(newest);
      expect(await publisher.publish(publication)).toBe("published");
      newest = publication.map;
    }
    return newest;
  }

  test("is initialized once, and is accessible only with its key", async () => {
    const client = connect();
    const id = randomUUID();
    const result = await initCluster(client, { id, wallMs: 5 });
    expect(result).toMatchObject({ type: "created", cluster: { id } });
    const again = await initCluster(client, { id: randomUUID(), wallMs: 6 });
    expect(again).toEqual({ type: "exists", cluster: result.cluster });
    const keyring = new Keyring(new Uint8Array(32).fill(9));
    const outsider = connect({ keyring });
    await expectRejection(readCluster(outsider), "CONFIG_INVALID");
    const attempt = initCluster(outsider, { id, wallMs: 7 });
    await expect(attempt).rejects.toMatchObject({
      code: "CONFIG_INVALID",
      cause: { code: "NOAUTH" },
      message: expect.stringContaining("--key-file"),
    });
  });

  test("delivers every epoch to all subscribers, including large ones, and can be trimmed", async () => {
    const subscribers = Array.from({ length: 5 }, () => {
      const reported = new Recorder<number>();
      const subscription = new MapSubscription({
        client: connect(),
        log: SILENT_LOG,
        onMap: (map) => reported.record(map.epoch),
        onFailure: rethrow,
      });
      resources.push({ close: () => subscription.stop() });
      return { reported, subscription };
    });
    for (const { reported } of subscribers) await reported.until(() => reported.all.length > 0);
    const first = await becomeLeader(connect());
    const { client, term, publisher } = first;
    let map = await publish(first, first.newest.map, 25);
    map = await publish(first, map, 3, 1_500_000);
    map = await publish(first, map, 5);
    await publisher.idle();
    for (const { reported, subscription } of subscribers) {
      await reported.untilLast(map.epoch);
      expect(subscription.map).toEqual(map);
      expect(reported.all).toEqual(Array.from({ length: map.epoch + 1 }, (_, index) => index));
    }
    expect((await client.getChildren(PATHS.mapChunk)).children.length).toBeGreaterThan(5);
    expect((await readNewestMap(connect())).map).toEqual(map);
    expect(await readUndo(client, map.epoch)).toMatchObject({ epoch: map.epoch });

    const outcome = await trimMap(term, map.epoch);
    expect(outcome).toMatchObject({ type: "trimmed" });
    const retainedEpochs: number[] = [];
    for await (const record of readHistory(client, { from: epoch(0), to: map.epoch }))
      retainedEpochs.push(record.epoch);
    expect(retainedEpochs.length).toBeLessThan(14);
    expect(retainedEpochs.at(-1)).toBe(map.epoch);
    expect((await readNewestMap(connect())).map).toEqual(map);
    map = await publish(first, map, 1);
    expect((await readNewestMap(connect())).map).toEqual(map);
  });

  test("publishes each epoch once despite repeated connection loss", async () => {
    const gatedNetwork = new GatedNetwork(tcpNetwork);
    const first = await becomeLeader(connect({ network: gatedNetwork }));
    let { map } = first.newest;
    const before = await readEpochNode(first.client);
    for (let round = 0; round < ROUNDS; round++) {
      const publication = changeHost(map, { osd: round % 7, host: `round ${round}-` });
      const outcome = first.publisher.publish(publication);
      // Vary the timing, so that some requests have executed and others have not been sent.
      for (let turn = 0; turn < round * 3; turn++)
        await new Promise((resolve) => setImmediate(resolve));
      gatedNetwork.close();
      gatedNetwork.open();
      expect(await outcome).toBe("published");
      map = publication.map;
    }
    const reader = connect();
    await reader.sync(PATHS.root);
    expect((await readNewestMap(reader)).map).toEqual(map);
    expect((await readEpochNode(reader)).version).toBe(before.version + ROUNDS);
  });

  test("fences out a controller that was deposed during a partition", async () => {
    const gatedNetwork = new GatedNetwork(tcpNetwork);
    const first = await becomeLeader(connect({ network: gatedNetwork }));
    gatedNetwork.close();
    const late = first.publisher.publish(changeHost(first.newest.map, { host: "late" }));
    const admin = connect();
    await admin.delete(assertDefined(first.election.ownPath, "the leader's election znode"));
    const second = await becomeLeader(connect());
    const map = await publish(second, second.newest.map, 1);
    gatedNetwork.open();
    expect(await late).toBe("deposed");
    const { client, term } = first;
    expect(await trimMap(term, map.epoch)).toEqual({ type: "deposed" });
    await client.sync(PATHS.root);
    expect((await readNewestMap(client)).map).toEqual(map);
  });

  test("configures daemons while they run", async () => {
    const table = defineConfig({ grace: duration({ about: "a", default: "5s", runtime: true }) });
    const config = loadConfig(table, {});
    const updates = new Recorder<unknown>();
    const watch = new CentralConfigWatch({
      client: connect(),
      daemon: peerName("osd.3"),
      table,
      config,
      log: SILENT_LOG,
      onUpdate: updates.record,
      onFailure: rethrow,
    });
    resources.push({ close: () => watch.stop() });
    await updates.until(() => updates.all.length > 0);
    const admin = connect();
    await setCentralConfig(admin, { osd: table }, { who: "global", name: "grace", text: "6s" });
    await updates.until(() => config.values.grace === 6_000);
    await setCentralConfig(admin, { osd: table }, { who: "osd.3", name: "grace", text: "8s" });
    await updates.until(() => config.values.grace === 8_000);
    await admin.delete("/kelp/config/osd.3/grace");
    await updates.until(() => config.values.grace === 6_000);
  });

  test("lists daemons, and lets a restarted one replace its predecessor", async () => {
    const changeLog = new Recorder<string>();
    const watch = new RegistrationWatch({
      client: connect(),
      kind: "osd",
      log: SILENT_LOG,
      onChange: (changes) => {
        for (const change of changes) {
          changeLog.record(
            change.type === "removed" ? "removed" : `${change.type} ${change.daemon.nonce}`,
          );
        }
      },
      onFailure: rethrow,
    });
    resources.push({ close: () => watch.stop() });
    const daemon = { address: "127.0.0.1:1", host: "a", version: "1", uuid: "store" };
    const start = (
      nonce: number,
      network: GatedNetwork,
      onFailure: (error: unknown) => void = rethrow,
    ): void => {
      const registration = registerDaemon({
        client: connect({ network }),
        kind: "osd",
        name: "3",
        daemon: { ...daemon, nonce },
        onFailure,
      });
      resources.push({ close: () => registration.stop() });
    };
    const gatedNetwork = new GatedNetwork(tcpNetwork);
    // This registration fails when it reconnects, because its name has been taken.
    start(1, gatedNetwork, () => {});
    await changeLog.untilLast("added 1");
    gatedNetwork.close();
    start(2, new GatedNetwork(tcpNetwork));
    await changeLog.until(() => / 2$/.test(changeLog.all.at(-1) ?? ""));
    expect(watch.daemons.get("3")).toEqual({ ...daemon, nonce: 2, version: advertiseBuild("1") });
    gatedNetwork.open();
  });

  test("keeps a cluster log that can be followed", async () => {
    const events = new Recorder<string>();
    const follower = new ClusterLogFollower({
      client: connect(),
      from: 1,
      onEvents: (batch) => {
        for (const { number, text } of batch) events.record(`${number} ${text}`);
      },
      onFailure: rethrow,
    });
    resources.push({ close: () => follower.stop() });
    const { term, client } = await becomeLeader(connect());
    const writer = new ClusterLogWriter({
      ...term,
      acl: createAclPolicy(KEYRING)(PATHS.event),
      log: SILENT_LOG,
    });
    for (let index = 1; index <= 1_250; index++) {
      writer.append({ wallMs: index, level: "info", text: `event ${index}` });
      if (index % 250 === 0) await writer.flushed();
    }
    await events.untilLast("1250 event 1250");
    const all = await readClusterLog(client, 5_000);
    expect(all.length).toBeLessThanOrEqual(1_000);
    expect(all.at(-1)).toMatchObject({ number: 1_250, text: "event 1250" });
  });

  async function countPrivateNodes(client: ZooKeeperClient, path: string): Promise<number> {
    expect((await client.getAcl(path)).acl, path).toEqual(client.aclFor(path));
    const { children } = await client.getChildren(path);
    const below = children.map((name) => countPrivateNodes(client, childPath(path, name)));
    return (await Promise.all(below)).reduce((sum, count) => sum + count, 1);
  }

  test("denies anonymous clients and other identities on every znode", async () => {
    const { publisher, newest, client } = await becomeLeader(connect());
    await publisher.publish(changeHost(newest.map, { host: "large", size: 600_000 }));
    const daemon = { address: "127.0.0.1:1", nonce: 1, host: "a", version: "1", uuid: "u" };
    const registered = new Recorder<string>();
    for (const kind of ["osd", "gateway", "monitor", "agent"] as const) {
      const onRegistered = (): void => registered.record(kind);
      const one = registerDaemon({
        client,
        kind,
        name: "x",
        daemon,
        onRegistered,
        onFailure: rethrow,
      });
      resources.push({ close: () => one.stop() });
    }
    await registered.until(() => registered.all.length === 4);
    const count = await countPrivateNodes(client, PATHS.root);
    expect(count).toBeGreaterThan(50);
    const script = new InteractiveProcess(PYTHON, [SCRIPT]);
    resources.push({ close: () => script.stop() });
    script.send(ensemble().connectString);
    script.send(loginOf(KEYRING, "owner"));
    const output = await script.expectOutput(/^closed: .*$/m);
    expect(output).toContain(
      `closed: ${count} nodes below agent config controller event gateway map monitor osd`,
    );
    expect(await script.waitForExit()).toBe(0);
  });
});
