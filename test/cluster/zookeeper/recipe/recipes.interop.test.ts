/** Tests the recipes against a real Apache ZooKeeper server. */

import { randomBytes, randomUUID } from "node:crypto";
import { afterAll, beforeAll, expect, test } from "vitest";
import { decodeUtf8, utf8 } from "../../../../cluster/base/bytes.ts";
import { tcpNetwork } from "../../../../cluster/net/tcp.ts";
import { realClock } from "../../../../cluster/runtime/real-clock.ts";
import { ZooKeeperClient } from "../../../../cluster/zookeeper/client/client.ts";
import {
  currentLeader,
  LeaderElection,
} from "../../../../cluster/zookeeper/recipe/leader-election.ts";
import { MemberList, Registration } from "../../../../cluster/zookeeper/recipe/service-registry.ts";
import { Ensemble } from "../../../support/cluster/ensemble.ts";
import {
  APACHE,
  APACHE_TOOL,
  SHORT_SESSION_SETTINGS,
} from "../../../support/cluster/server-kind.ts";
import { GatedNetwork } from "../../../support/gated-network.ts";
import { interopTool } from "../../../support/interop.ts";
import { acquireLock } from "./lock.ts";
import { WatchedValue } from "./watched-value.ts";

interopTool(APACHE_TOOL)("with Apache ZooKeeper", () => {
  let server: Ensemble;
  const clients: ZooKeeperClient[] = [];
  beforeAll(async () => {
    server = await Ensemble.start({ kind: APACHE, size: 1, settings: SHORT_SESSION_SETTINGS });
  }, 90_000);
  afterAll(async () => {
    await Promise.all(clients.map((client) => client.close()));
    await server?.close();
  }, 30_000);

  function newClient(network = tcpNetwork, sessionTimeoutMs = 10_000): ZooKeeperClient {
    const client = new ZooKeeperClient({
      servers: server.connectString,
      network,
      clock: realClock,
      seed: randomBytes(6).readUIntBE(0, 6),
      renews: true,
      sessionTimeoutMs,
    });
    clients.push(client);
    return client;
  }

  test("leadership passes on when a partitioned leader's session expires", async () => {
    const gate = new GatedNetwork(tcpNetwork);
    const roles: string[] = [];
    const waits: { wanted: string; resolve: () => void }[] = [];
    const until = (wanted: string): Promise<void> =>
      new Promise((resolve) => {
        if (roles.includes(wanted)) resolve();
        else waits.push({ wanted, resolve });
      });
    const addCandidate = (name: string, client: ZooKeeperClient): LeaderElection =>
      new LeaderElection({
        client,
        path: "/app/election",
        id: randomUUID(),
        address: utf8(name),
        onRole: (role) => {
          roles.push(`${name} ${role}`);
          for (const { wanted, resolve } of waits) if (roles.includes(wanted)) resolve();
        },
      });
    const observer = newClient();
    addCandidate("a", newClient(gate, 2000));
    await until("a leading");
    const second = addCandidate("b", newClient());
    const leader = await currentLeader(observer, "/app/election");
    expect(decodeUtf8(leader?.address ?? utf8(""))).toBe("a");
    gate.close();
    await until("a suspended");
    await until("b leading");
    expect(roles).toEqual(["a leading", "a suspended", "b leading"]);
    gate.open();
    await until("a waiting");
    await second.stop();
    await until("a leading");
  });

  test("a lock is exclusive", async () => {
    let holders = 0;
    let uses = 0;
    const use = async (): Promise<void> => {
      const client = newClient();
      for (let round = 0; round < 5; round++) {
        const lock = await acquireLock({ client, path: "/app/lock", id: randomUUID() });
        holders += 1;
        uses += 1;
        expect(holders).toBe(1);
        await client.sync("/");
        holders -= 1;
        await lock.release();
      }
    };
    await Promise.all([use(), use(), use(), use()]);
    expect(uses).toBe(20);
  });

  test("a registry lists its members", async () => {
    const seen: string[] = [];
    let check = (): void => {};
    const failed = (error: unknown): void => {
      throw error;
    };
    const list = new MemberList({
      client: newClient(),
      path: "/app/members",
      onChange: (members) => {
        seen.push([...members].map(([name, data]) => `${name}=${decodeUtf8(data)}`).join(" "));
        check();
      },
      onFailure: failed,
    });
    const shows = (text: string): Promise<void> =>
      new Promise((resolve) => {
        check = () => {
          if (seen.at(-1) === text) resolve();
        };
        check();
      });
    const members = ["a", "b", "c"].map((name) => ({ name, client: newClient() }));
    const registrations = members.map(
      ({ name, client }) =>
        new Registration({
          client,
          path: "/app/members",
          name,
          data: utf8("1"),
          onFailure: failed,
        }),
    );
    await shows("a=1 b=1 c=1");
    registrations[1]?.update(utf8("2"));
    await shows("a=1 b=2 c=1");
    await registrations[0]?.stop();
    await shows("b=2 c=1");
    await Promise.all(registrations.map((registration) => registration.stop()));
    await list.stop();
  });

  test("a watched value reports each change", async () => {
    const writer = newClient();
    const seen: string[] = [];
    let check = (): void => {};
    const value = new WatchedValue({
      client: newClient(),
      path: "/value",
      onChange: (now) => {
        seen.push(now === undefined ? "none" : decodeUtf8(now.data));
        check();
      },
      onFailure: (error) => {
        throw error;
      },
    });
    const shows = (text: string): Promise<void> =>
      new Promise((resolve) => {
        check = () => {
          if (seen.at(-1) === text) resolve();
        };
        check();
      });
    await shows("none");
    await writer.create("/value", utf8("1"));
    await shows("1");
    await writer.setData("/value", utf8("2"));
    await shows("2");
    await writer.delete("/value");
    await shows("none");
    expect(seen).toEqual(["none", "1", "2", "none"]);
    await value.stop();
  });
});
