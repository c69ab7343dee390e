/**
 * A stub OSD that stores no data. It runs the production membership code (registration, map
 * updates, boot, heartbeats) and reports all its PGs as clean. Some stubs send false failure
 * reports. The ID and UUID survive restarts.
 */

import { assert } from "../../../cluster/base/assert.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { OsdId } from "../../../cluster/base/ids.ts";
import { randomChance, randomPick } from "../../../cluster/base/prng.ts";
import type { OsdInfo } from "../../../cluster/map/osd-info.ts";
import type { OsdMap } from "../../../cluster/map/osd-map.ts";
import { placementOf } from "../../../cluster/map/osd-map-placement.ts";
import type { PgId } from "../../../cluster/map/pg-id.ts";
import { pgState } from "../../../cluster/map/pg-state.ts";
import type { ControllerMessage } from "../../../cluster/message/controller.ts";
import type { PgStat } from "../../../cluster/message/osd-report.ts";
import type { Messenger } from "../../../cluster/net/messenger.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../../cluster/zookeeper/protocol/errors.ts";
import { OsdMembership } from "../../../osd/daemon/membership.ts";
import { lazyConnectivity } from "../../harness/lazy-connectivity.ts";
import { uuidOf } from "../../harness/uuid-of.ts";
import { type SimEnv, sleepRandom } from "../engine/process.ts";
import {
  addressOf,
  connectZooKeeper,
  createControllerMessenger,
  pgsOf,
  randomNonce,
  sendCommand,
  withRetry,
} from "./daemons.ts";
import type { MapChecker } from "./map-checker.ts";

const REPORT_MS_MEAN = 2_000;
const REQUEST_MS = 3_000;
const CLEAN = pgState("active", "clean");
const DISK_BYTES = 2 ** 40;

export interface StubOptions {
  readonly osd: OsdId;
  readonly host: string;
  readonly coordinator: string;
  readonly mapChecker: MapChecker;
  readonly graceMs: number;
  readonly sendsFalseReports: boolean;
  readonly isOver: () => boolean;
  readonly onStarted: (member: OsdMembership) => void;
}

export async function runStub(env: SimEnv<never>, options: StubOptions): Promise<void> {
  const { osd, host, coordinator, mapChecker } = options;
  const client = connectZooKeeper(env, coordinator);
  const nonce = randomNonce(env);
  await withRetry(env, () => registerOsd(env, client, osd));
  let messenger: Messenger<ControllerMessage> | undefined;
  const member = new OsdMembership({
    osd,
    uuid: uuidOf(osd),
    nonce,
    host,
    deviceClass: "",
    bytes: DISK_BYTES,
    version: "0",
    address: addressOf(env.name),
    heartbeatAddress: addressOf(env.name),
    graceMs: options.graceMs,
    client,
    clock: env.clock,
    log: env.log,
    network: env.streams,
    attach: (handler) => {
      messenger = createControllerMessenger(env, handler, mapChecker.observeOsd());
      return messenger;
    },
    connectivity: lazyConnectivity(() => messenger),
    pgPeers: () => new Set(),
    onMap: (map) => mapChecker.mapReceived(env.name, map),
    fail: (error) => {
      // The stub's ID and UUID are always valid, so a permanent rejection is a bug.
      if (isClusterError(error, "CONFIG_INVALID")) mapChecker.bootRejected(env.name, error.message);
      env.exit(error);
    },
  });
  await messenger?.listen(addressOf(env.name));
  options.onStarted(member);
  await new Reporter(env, member, { nonce, ...options }).run();
}

/** Registers a fixed OSD ID, so that it matches the process name. */
async function registerOsd(env: SimEnv<never>, client: ZooKeeperClient, osd: OsdId): Promise<void> {
  const response = await sendCommand(env, client, { type: "osdNew", uuid: uuidOf(osd), osd });
  assert(response.type === "commandDone", `osdNew failed: ${JSON.stringify(response)}`);
}

class Reporter {
  readonly #env: SimEnv<never>;
  readonly #member: OsdMembership;
  readonly #options: StubOptions & { readonly nonce: number };
  #sequence = 0;

  constructor(
    env: SimEnv<never>,
    member: OsdMembership,
    options: StubOptions & { readonly nonce: number },
  ) {
    this.#env = env;
    this.#member = member;
    this.#options = options;
  }

  async run(): Promise<void> {
    for (;;) {
      await sleepRandom(this.#env, REPORT_MS_MEAN);
      const { map, isUp } = this.#member;
      if (map === undefined || !isUp) continue;
      await this.#attempt(() => this.#report(map));
      if (this.#options.sendsFalseReports && !this.#options.isOver())
        await this.#attempt(() => this.#reportFalseFailure(map));
    }
  }

  async #report(map: OsdMap): Promise<void> {
    const { osd, nonce } = this.#options;
    const { controller } = this.#member;
    const primaryPgs = [...pgsOf(map)].filter(
      (pg) => placementOf(map).pgToActing(pg).primary === osd,
    );
    const created = primaryPgs.filter(
      ({ pool, seed }) => map.creating.get(pool)?.has(seed) === true,
    );
    if (created.length > 0) {
      const message = { type: "pgsCreated", osd, nonce, pgs: created } as const;
      await controller.request(message, { timeoutMs: REQUEST_MS });
    }
    await controller.request(
      {
        type: "stats",
        osd,
        nonce,
        epoch: map.epoch,
        stat: { ...IDLE_STATS, wallMs: this.#env.clock.wallMs() },
        pgs: primaryPgs.map((pg) => this.#statOf(map, pg)),
      },
      { timeoutMs: REQUEST_MS },
    );
  }

  /** Sends a false failure report, then retracts it. One report alone must not mark an OSD down. */
  async #reportFalseFailure(map: OsdMap): Promise<void> {
    const { osd: reporter } = this.#options;
    const others = [...map.osds].filter(([id, { up }]) => up && id !== reporter);
    if (others.length === 0 || randomChance(this.#env.prng, 0.5)) return;
    const [osd, { upFrom }]: readonly [OsdId, OsdInfo] = randomPick(this.#env.prng, others);
    const report = {
      type: "failure",
      reporter,
      osd,
      upFrom,
      kind: "silent",
      silentMs: 60_000,
    } as const;
    await this.#member.controller.request(report, { timeoutMs: REQUEST_MS });
    await sleepRandom(this.#env, REPORT_MS_MEAN);
    const retraction = { type: "alive", reporter, osd, upFrom } as const;
    await this.#member.controller.request(retraction, { timeoutMs: REQUEST_MS });
  }

  #statOf(map: OsdMap, pg: PgId): PgStat {
    this.#sequence += 1;
    const placement = placementOf(map);
    return {
      pg,
      state: CLEAN,
      sequence: this.#sequence,
      up: placement.pgToUp(pg).osds as readonly OsdId[],
      acting: placement.pgToActing(pg).osds as readonly OsdId[],
      lastClean: map.epoch,
      objects: 1,
      bytes: 4096,
      degraded: 0,
      misplaced: 0,
      unfound: 0,
      scrubErrors: 0,
      transfers: [],
    };
  }

  async #attempt(action: () => Promise<void>): Promise<void> {
    try {
      await action();
    } catch (error) {
      if (!isClusterError(error) && !isZooKeeperError(error)) throw error;
    }
  }
}

const IDLE_STATS = {
  totalBytes: DISK_BYTES,
  usedBytes: 2 ** 30,
  slowOps: 0,
  oldestSlowMs: 0,
  readOps: 0,
  writeOps: 0,
  readBytes: 0,
  writtenBytes: 0,
  recoveredObjects: 0,
  recoveredBytes: 0,
  readMs: 0,
  writeMs: 0,
  commitMs: 0,
};
