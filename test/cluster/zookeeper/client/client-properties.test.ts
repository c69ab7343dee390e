/**
 * Clients on a faulty network with failing servers. Checks that each request executes at most once,
 * acknowledged requests were executed, unsent ones were not, and all clients converge.
 */
import { describe, expect, test } from "vitest";
import { decodeUtf8, utf8 } from "../../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../../cluster/base/error.ts";
import { peerName } from "../../../../cluster/base/ids.ts";
import {
  createPrng,
  type Prng,
  randomBetween,
  randomChance,
  randomInt,
  randomPick,
} from "../../../../cluster/base/prng.ts";
import type { ZooKeeperClient } from "../../../../cluster/zookeeper/client/client.ts";
import { isZooKeeperError } from "../../../../cluster/zookeeper/protocol/errors.ts";
import { withRetries } from "../../../../cluster/zookeeper/recipe/retry.ts";
import { WatchedValue } from "../recipe/watched-value.ts";
import { ADDRESSES, ClientFixture } from "./client-fixture.ts";

const SEEDS = Array.from({ length: 12 }, (_, index) => index + 1);
const CLIENT_COUNT = 3;
const ROUND_COUNT = 40;

interface Outcomes {
  readonly done: string[];
  readonly unknown: string[];
  readonly unsent: string[];
}

async function injectFault(fixture: ClientFixture, prng: Prng): Promise<void> {
  const client = peerName(`client.${randomBetween(prng, 1, CLIENT_COUNT)}`);
  const server = peerName("mon.0");
  const address = randomPick(prng, ADDRESSES);
  switch (randomInt(prng, 7)) {
    case 0:
      fixture.network.reset(client, server);
      break;
    case 1:
      fixture.network.partition([[client], [server]], "symmetric");
      break;
    case 2:
      fixture.network.clog(server, client, fixture.scheduler.nowMs + randomInt(prng, 8000));
      break;
    case 3:
      await fixture.kill(address);
      break;
    case 4:
      fixture.server.dropConnections(address);
      break;
    case 5: {
      const [id] = fixture.server.sessionIds;
      if (id !== undefined && randomChance(prng, 0.3)) fixture.server.expire(id);
      break;
    }
    default:
      await repairFaults(fixture);
  }
}

async function repairFaults(fixture: ClientFixture): Promise<void> {
  fixture.network.heal();
  for (const address of ADDRESSES) await fixture.kill(address);
  await fixture.start(...ADDRESSES);
}

async function create(client: ZooKeeperClient, name: string, outcomes: Outcomes): Promise<void> {
  try {
    await client.create(`/n/${name}`);
    outcomes.done.push(name);
  } catch (error) {
    if (isClusterError(error, "CONNECTION_LOST")) outcomes.unknown.push(name);
    else if (isClusterError(error, "UNREACHABLE")) outcomes.unsent.push(name);
    // The outcome is unknown if the session expired.
    else if (isZooKeeperError(error, "SESSIONEXPIRED")) outcomes.unknown.push(name);
    else throw error;
  }
}

describe("on a faulty network", () => {
  test.each(SEEDS)("requests execute at most once (seed %i)", async (seed) => {
    const fixture = new ClientFixture(seed);
    await fixture.start(...ADDRESSES);
    const prng = createPrng(seed);
    fixture.server.change("/n", utf8(""));
    fixture.server.change("/v", utf8("0"));
    const isLost = (): boolean => randomInt(prng, 60) === 0;
    fixture.server.losesReply = isLost;
    fixture.server.losesRequest = isLost;
    const clients = Array.from({ length: CLIENT_COUNT }, () => fixture.client({ renews: true }));
    const values: string[] = [];
    const failures: unknown[] = [];
    for (const client of clients) {
      new WatchedValue({
        client,
        path: "/v",
        onChange: (value) => values.push(decodeUtf8(value?.data ?? utf8("none"))),
        onFailure: (error) => failures.push(error),
      });
    }
    const outcomes: Outcomes = { done: [], unknown: [], unsent: [] };
    const creates: Promise<void>[] = [];
    for (let round = 0; round < ROUND_COUNT; round++) {
      for (let count = randomInt(prng, 6); count > 0; count--) {
        creates.push(create(randomPick(prng, clients), `${creates.length}`, outcomes));
      }
      if (randomChance(prng, 0.4)) fixture.server.change("/v", utf8(`${round}`));
      if (randomChance(prng, 0.4)) await injectFault(fixture, prng);
      await fixture.advanceClock(randomInt(prng, 1500));
    }
    fixture.server.losesReply = () => false;
    fixture.server.losesRequest = () => false;
    await repairFaults(fixture);
    fixture.server.change("/v", utf8("last"));
    await fixture.until(Promise.all(creates));
    const syncs = clients.map((client) => withRetries(client, () => client.sync()));
    await fixture.until(Promise.all(syncs));

    const executed = fixture.server.log.filter((line) => line.startsWith("create2 /n/"));
    expect(new Set(executed).size).toBe(executed.length);
    const nodes = new Set(fixture.server.children("/n"));
    for (const name of outcomes.done) expect(nodes).toContain(name);
    for (const name of outcomes.unsent) expect(nodes).not.toContain(name);
    expect(outcomes.done.length + outcomes.unknown.length + outcomes.unsent.length).toBe(
      creates.length,
    );
    expect(outcomes.done.length).toBeGreaterThan(creates.length / 5);
    await fixture.untilTrue(() => values.slice(-CLIENT_COUNT).every((text) => text === "last"));
    expect(failures).toEqual([]);
    await fixture.until(Promise.all(clients.map((client) => client.close())));
  });
});
