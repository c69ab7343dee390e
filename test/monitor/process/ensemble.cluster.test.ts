/** Three monitor processes: acknowledged writes and sessions survive kills and restarts. */

import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { Ensemble, servingDeadlineMs } from "../../support/cluster/ensemble.ts";
import { Writer } from "./writer.ts";

const TEST_TIMEOUT_MS = 60_000;

let ensemble: Ensemble;
beforeAll(async () => {
  ensemble = await Ensemble.start({ size: 3 });
}, TEST_TIMEOUT_MS);
afterAll(() => ensemble.close());

/** Restart any member that the previous test stopped. */
beforeEach(() => ensemble.start(), TEST_TIMEOUT_MS);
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
      const killed = role === "leader" ? leader : followers[0];
      const client = ensemble.client();
      const session = await withEphemeral(client);
      const writer = new Writer(client);
      await writer.start();
      await killed.kill("SIGKILL");
      await writer.untilAcknowledged(50);
      const deadlineMs = await servingDeadlineMs();
      killed.start();
      await killed.untilServing(deadlineMs);
      await writer.untilAcknowledged(50);
      await writer.end();
      await expectEverywhere(writer);
      expect(await client.getEphemerals()).toEqual(["/ephemeral"]);
      expect(client.sessionId).toBe(session);
    },
    TEST_TIMEOUT_MS,
  );

  test(
    "lose nothing when all are killed at once, and serve again within 5 s",
    async () => {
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
    },
    TEST_TIMEOUT_MS,
  );

  test(
    "transfer leadership on SIGTERM without failing a request",
    async () => {
      for (let turn = 0; turn < 3; turn++) {
        const { leader, followers } = await ensemble.roles();
        // The writer's own server stays up, so any failure comes from the ensemble.
        const writer = new Writer(ensemble.client([followers[0]]));
        await writer.start();
        await leader.kill("SIGTERM");
        await writer.untilAcknowledged(50);
        await writer.end();
        expect(writer.lostCount).toBe(0);
        const tookOver = new RegExp(`taking over leadership from mon.${leader.id}`);
        expect(followers.some(({ daemon }) => tookOver.test(daemon.stderr))).toBe(true);
        leader.start();
        await leader.untilServing();
      }
    },
    TEST_TIMEOUT_MS,
  );
});

test(
  "an ensemble bootstraps in any start order, logs what it waits for, and later serves with two members",
  async () => {
    const fresh = await Ensemble.create({ size: 3 });
    try {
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
    } finally {
      await fresh.close();
    }
  },
  TEST_TIMEOUT_MS,
);
