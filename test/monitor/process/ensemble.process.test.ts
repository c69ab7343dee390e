/** Three monitor processes: acknowledged writes and sessions survive kills and restarts. */

import { randomUUID } from "node:crypto";
import {
  afterAll,
  afterEach,
  beforeAll,
  beforeEach,
  describe,
  expect,
  onTestFinished,
  test,
} from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { isClusterError } from "../../../cluster/base/error.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { Ensemble, servingDeadlineMs } from "../../harness/cluster/ensemble.ts";

/** Creates znodes sequentially through server failures, and records which were acknowledged. */
class Writer {
  readonly #client: ZooKeeperClient;
  /** Parent of the created znodes. */
  readonly parent = `/written-${randomUUID()}`;
  readonly acknowledged: string[] = [];
  readonly #waiting: { readonly count: number; readonly resolve: () => void }[] = [];
  #running: Promise<void> | undefined;
  #isEnding = false;
  /** Number of requests with an unknown outcome. */
  lostCount = 0;
  #failure: unknown;

  constructor(client: ZooKeeperClient) {
    this.#client = client;
  }

  async start(): Promise<void> {
    await this.#client.create(this.parent);
    this.#running = this.#run();
    await this.untilAcknowledged(20);
  }

  /** Waits for `extraCount` further acknowledgements. */
  async untilAcknowledged(extraCount: number): Promise<void> {
    const count = this.acknowledged.length + extraCount;
    await new Promise<void>((resolve) => this.#waiting.push({ count, resolve }));
    if (this.#failure !== undefined) throw this.#failure;
  }

  async end(): Promise<void> {
    this.#isEnding = true;
    await this.#running;
    if (this.#failure !== undefined) throw this.#failure;
  }

  async #run(): Promise<void> {
    try {
      for (let index = 1; !this.#isEnding; index++) await this.#write(`${index}`);
    } catch (error) {
      this.#failure = error;
      for (const { resolve } of this.#waiting.splice(0)) resolve();
    }
  }

  /** A request with an unknown outcome counts as unacknowledged. */
  async #write(name: string): Promise<void> {
    try {
      await this.#client.create(`${this.parent}/${name}`, utf8(name));
    } catch (error) {
      if (!isClusterError(error, "CONNECTION_LOST") && !isClusterError(error, "UNREACHABLE")) {
        throw error;
      }
      this.lostCount += 1;
      return;
    }
    this.acknowledged.push(name);
    while ((this.#waiting[0]?.count ?? Number.POSITIVE_INFINITY) <= this.acknowledged.length) {
      this.#waiting.shift()?.resolve();
    }
  }
}

const START_TIMEOUT_MS = 60_000;

let ensemble: Ensemble;
beforeAll(async () => {
  ensemble = await Ensemble.start({ size: 3 });
}, START_TIMEOUT_MS);
afterAll(() => ensemble.close());

/** Restart any member that the previous test stopped. */
beforeEach(() => ensemble.start(), START_TIMEOUT_MS);
afterEach(() => ensemble.closeClients());

/** Checks the acknowledged writes through a separate session on each member. */
async function expectEverywhere({ parent, acknowledged }: Writer): Promise<void> {
  for (const member of ensemble.members) {
    const client = ensemble.client([member]);
    await client.sync();
    const { children } = await client.getChildren(parent);
    expect(children, `at mon.${member.id}`).toEqual(expect.arrayContaining([...acknowledged]));
    await client.close();
  }
}

async function withEphemeral(client: ZooKeeperClient): Promise<bigint> {
  await client.create("/ephemeral", new Uint8Array(), { mode: "EPHEMERAL" });
  return client.sessionId;
}

describe("three monitors", () => {
  test.each(["leader", "follower"] as const)(
    "keep serving and lose nothing when the %s is killed and restarted",
    async (role) => {
      const { leader, followers } = await ensemble.roles();
      const victim = role === "leader" ? leader : followers[0];
      const client = ensemble.client();
      const session = await withEphemeral(client);
      const writer = new Writer(client);
      await writer.start();
      await victim.kill("SIGKILL");
      await writer.untilAcknowledged(50);
      const deadlineMs = await servingDeadlineMs();
      victim.start();
      await victim.untilServing(deadlineMs);
      await writer.untilAcknowledged(50);
      await writer.end();
      await expectEverywhere(writer);
      expect(await client.getEphemerals()).toEqual(["/ephemeral"]);
      expect(client.sessionId).toBe(session);
    },
  );

  test("lose nothing when all are killed at once, and serve again within 5 s", async () => {
    const client = ensemble.client();
    const session = await withEphemeral(client);
    const writer = new Writer(client);
    await writer.start();
    await Promise.all(ensemble.members.map((member) => member.kill("SIGKILL")));
    const deadlineMs = await servingDeadlineMs();
    for (const member of ensemble.members) member.start();
    await Promise.all(ensemble.members.map((member) => member.untilServing(deadlineMs)));
    await writer.untilAcknowledged(20);
    await writer.end();
    await expectEverywhere(writer);
    expect(await client.getEphemerals()).toEqual(["/ephemeral"]);
    expect(client.sessionId).toBe(session);
  });

  test("transfer leadership on SIGTERM without failing a request", async () => {
    for (let turn = 0; turn < 3; turn++) {
      const { leader, followers } = await ensemble.roles();
      // The writer's own server stays up, so any failure comes from the ensemble.
      const writer = new Writer(ensemble.client([followers[0]]));
      await writer.start();
      await leader.kill("SIGTERM");
      await writer.untilAcknowledged(50);
      await writer.end();
      expect(writer.lostCount).toBe(0);
      const takeOverLog = new RegExp(`taking over leadership from mon.${leader.id}`);
      expect(followers.some(({ daemon }) => takeOverLog.test(daemon.stderr))).toBe(true);
      leader.start();
      await leader.untilServing();
    }
  });
});

test("an ensemble bootstraps in any start order, and later serves with two members", async () => {
  const fresh = await Ensemble.create({ size: 3 });
  onTestFinished(() => fresh.close());
  const [first, second, third] = [fresh.member(3), fresh.member(1), fresh.member(2)];
  first.start();
  await first.daemon.waitForLine(/listening on/);
  second.start();
  await second.untilLogged("no contact yet with mon.2");
  third.start();
  await Promise.all(fresh.members.map((member) => member.untilServing()));

  for (const member of [second, third, first]) await member.kill("SIGTERM");
  const deadlineMs = await servingDeadlineMs();
  third.start();
  await third.daemon.waitForLine(/listening on/);
  first.start();
  await Promise.all([third, first].map((member) => member.untilServing(deadlineMs)));
  await fresh.client([third, first]).create("/without-the-late-one");
  second.start();
  expect(await second.untilServing(deadlineMs)).toBe("follower");
  const late = fresh.client([second]);
  await late.sync();
  expect(await late.exists("/without-the-late-one")).toBeDefined();
});
