/** Tests the recipes against a real Apache ZooKeeper server. */

import { randomUUID } from "node:crypto";
import { expect, test } from "vitest";
import { decodeUtf8, utf8 } from "../../../../cluster/base/bytes.ts";
import { tcpNetwork } from "../../../../cluster/net/tcp.ts";
import type { ZooKeeperClient } from "../../../../cluster/zookeeper/client/client.ts";
import {
  currentLeader,
  LeaderElection,
} from "../../../../cluster/zookeeper/recipe/leader-election.ts";
import { MemberList, Registration } from "../../../../cluster/zookeeper/recipe/service-registry.ts";
import { APACHE_TOOL } from "../../../harness/cluster/server-kind.ts";
import { GatedNetwork } from "../../../harness/gated-network.ts";
import { interopTool } from "../../../harness/interop.ts";
import { Recorder, rethrow, useApacheEnsemble } from "../interop-fixture.ts";
import { acquireLock } from "./lock.ts";
import { WatchedValue } from "./watched-value.ts";

interopTool(APACHE_TOOL)("with Apache ZooKeeper", () => {
  const { newClient } = useApacheEnsemble(1, { renews: true });

  test("leadership passes on when a partitioned leader's session expires", async () => {
    const network = new GatedNetwork(tcpNetwork);
    const roles = new Recorder<string>();
    const until = (role: string) => roles.until(() => roles.all.includes(role));
    const addCandidate = (name: string, client: ZooKeeperClient): LeaderElection =>
      new LeaderElection({
        client,
        path: "/app/election",
        id: randomUUID(),
        address: utf8(name),
        onRole: (role) => roles.record(`${name} ${role}`),
      });
    const observer = newClient();
    addCandidate("a", newClient({ network, sessionTimeoutMs: 2000 }));
    await until("a leading");
    const second = addCandidate("b", newClient());
    const leader = await currentLeader(observer, "/app/election");
    expect(decodeUtf8(leader?.address ?? utf8(""))).toBe("a");
    network.close();
    await until("a suspended");
    await until("b leading");
    expect(roles.all).toEqual(["a leading", "a suspended", "b leading"]);
    network.open();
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
    const listings = new Recorder<string>();
    const list = new MemberList({
      client: newClient(),
      path: "/app/members",
      onChange: (members) =>
        listings.record(
          [...members].map(([name, data]) => `${name}=${decodeUtf8(data)}`).join(" "),
        ),
      onFailure: rethrow,
    });
    const member = { path: "/app/members", data: utf8("1"), onFailure: rethrow };
    const registrations = ["a", "b", "c"].map(
      (name) => new Registration({ ...member, client: newClient(), name }),
    );
    await listings.untilLast("a=1 b=1 c=1");
    registrations[1]?.update(utf8("2"));
    await listings.untilLast("a=1 b=2 c=1");
    await registrations[0]?.stop();
    await listings.untilLast("b=2 c=1");
    await Promise.all(registrations.map((registration) => registration.stop()));
    await list.stop();
  });

  test("a watched value reports each change", async () => {
    const writer = newClient();
    const values = new Recorder<string>();
    const watched = new WatchedValue({
      client: newClient(),
      path: "/value",
      onChange: (value) => values.record(value === undefined ? "none" : decodeUtf8(value.data)),
      onFailure: rethrow,
    });
    await values.untilLast("none");
    await writer.create("/value", utf8("1"));
    await values.untilLast("1");
    await writer.setData("/value", utf8("2"));
    await values.untilLast("2");
    await writer.delete("/value");
    await values.untilLast("none");
    expect(values.all).toEqual(["none", "1", "2", "none"]);
    await watched.stop();
  });
});
