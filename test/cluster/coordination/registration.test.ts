import * as fc from "fast-check";
import { beforeEach, describe, expect, test, vi } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import {
  diffRegistrations,
  type RegisteredDaemon,
  RegistrationWatch,
  readRegistrations,
  registerDaemon,
} from "../../../cluster/coordination/registration.ts";
import { advertiseBuild } from "../../../cluster/map/build.ts";
import { MapFixture } from "./map-fixture.ts";

let fixture: MapFixture;
let changeLog: string[];
let failures: unknown[];
beforeEach(async () => {
  fixture = await MapFixture.start();
  changeLog = [];
  failures = [];
});

const daemonOf = (nonce: number, uuid = "store"): RegisteredDaemon => ({
  address: "10.0.0.1:6800",
  nonce,
  host: "a",
  version: "1",
  uuid,
});

function register(name: string, daemon: RegisteredDaemon) {
  const client = fixture.connect();
  const blockedBy: (string | undefined)[] = [];
  const registration = registerDaemon({
    client,
    kind: "osd",
    name,
    daemon,
    onBlocked: (by) => blockedBy.push(by?.uuid),
    onFailure: (error) => failures.push(error),
  });
  return { client, registration, blockedBy };
}

function watch(): RegistrationWatch {
  return new RegistrationWatch({
    client: fixture.connect(),
    kind: "osd",
    log: fixture.log,
    onChange: (changes) => {
      const lines = changes.map((change) =>
        change.type === "removed"
          ? `${change.name} removed`
          : `${change.name} ${change.type} ${change.daemon.nonce}`,
      );
      changeLog.push(lines.join(", "));
    },
    onFailure: (error) => failures.push(error),
  });
}

const waitForChange = (line: string): Promise<void> =>
  fixture.untilTrue(() => changeLog.at(-1) === line);

describe("registrations", () => {
  test("report daemons that are added and removed", async () => {
    const watcher = watch();
    await waitForChange("");
    const first = register("1", daemonOf(1));
    await waitForChange("1 added 1");
    register("2", daemonOf(2, "other"));
    await waitForChange("2 added 2");
    expect([...watcher.daemons.keys()]).toEqual(["1", "2"]);
    expect(watcher.daemons.get("1")).toEqual({ ...daemonOf(1), version: advertiseBuild("1") });
    await fixture.until(first.registration.stop());
    await waitForChange("1 removed");
    const acl = fixture.server.nodes.get("/kelp/osd/2")?.acl;
    expect(acl?.map(({ id }) => id.id.split(":")[0])).toEqual(["kelp", "kelp-osd"]);
    expect(failures).toEqual([]);
  });

  test("can be read without leaving watches in the client", async () => {
    watch();
    register("1", daemonOf(1));
    await waitForChange("1 added 1");
    const client = fixture.connect();
    const spies = [vi.spyOn(client, "getChildren"), vi.spyOn(client, "getData")];
    const daemons = await fixture.until(readRegistrations(client, "osd"));
    expect(daemons.get("1")).toMatchObject({ nonce: 1 });
    for (const { mock } of spies)
      expect(mock.calls.map(([, options]) => options?.watch)).toEqual([undefined]);
  });

  test("report a daemon as removed on session expiry, and as added after renewal", async () => {
    watch();
    const { client } = register("1", daemonOf(1));
    await waitForChange("1 added 1");
    fixture.networkOf(client).close();
    fixture.server.expire(client.sessionId);
    await waitForChange("1 removed");
    fixture.networkOf(client).open();
    await waitForChange("1 added 1");
    expect(failures).toEqual([]);
  });

  test("skip and log undecodable entries", async () => {
    watch();
    await waitForChange("");
    fixture.server.change("/kelp/osd/9", utf8("?"));
    register("1", daemonOf(1));
    await waitForChange("1 added 1");
    expect(fixture.logLines[0]).toMatch(/^warn: .*osd\.9\b/);
  });
});

describe("a restarted daemon", () => {
  test("replaces its predecessor's znode before that session expires", async () => {
    watch();
    const before = register("1", daemonOf(1));
    await waitForChange("1 added 1");
    fixture.networkOf(before.client).close();
    const after = register("1", daemonOf(2));
    await fixture.untilTrue(() => changeLog.join().includes("2"));
    expect(after.blockedBy).toEqual([]);
    expect(changeLog.slice(2).join(", ")).toMatch(/^(1 changed 2|1 removed, 1 added 2)$/);
  });

  test("with a different store waits until the name is free", async () => {
    watch();
    const before = register("1", daemonOf(1));
    await waitForChange("1 added 1");
    const after = register("1", daemonOf(2, "another store"));
    await fixture.advanceClock(30_000);
    expect(after.blockedBy).toEqual(["store"]);
    expect(changeLog.at(-1)).toBe("1 added 1");
    fixture.networkOf(before.client).close();
    fixture.server.expire(before.client.sessionId);
    await waitForChange("1 added 2");
    expect(failures).toEqual([]);
  });

  test("does not take over an undecodable registration", async () => {
    fixture.server.change("/kelp/osd/1", utf8("?"));
    const { blockedBy } = register("1", daemonOf(1));
    await fixture.advanceClock(1000);
    expect(blockedBy).toEqual([undefined]);
  });
});

test("applying the result of diffRegistrations to the old set gives the new set", async () => {
  const daemons = fc
    .dictionary(fc.constantFrom("1", "2", "3"), fc.nat({ max: 2 }))
    .map(
      (nonces) => new Map(Object.entries(nonces).map(([name, nonce]) => [name, daemonOf(nonce)])),
    );
  await fc.assert(
    fc.property(daemons, daemons, (before, after) => {
      const result = new Map(before);
      for (const change of diffRegistrations(before, after)) {
        if (change.type === "removed") {
          expect(result.delete(change.name)).toBe(true);
          continue;
        }
        expect(result.has(change.name)).toBe(change.type === "changed");
        expect(result.get(change.name)).not.toEqual(change.daemon);
        result.set(change.name, change.daemon);
      }
      expect(result).toEqual(after);
    }),
  );
});
