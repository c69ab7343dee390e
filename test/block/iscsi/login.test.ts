import { describe, expect, test, vi } from "vitest";
import { portGroupOf } from "../../../block/iscsi/protocol.ts";
import { LOGIN_TIMEOUT_MS } from "../../../block/iscsi/server.ts";
import { until } from "../nbd/server-fixture.ts";
import { encodeText, type IscsiClient, LOGIN } from "./iscsi-client.ts";
import { HOST, OTHER_HOST, startTarget } from "./server-fixture.ts";

const AUTHENTICATION_FAILED = "login status 0201";

describe("login", () => {
  test.each([
    ["5", "5"],
    ["5,6", "6"],
    ["8,5,7", "7"],
  ])("answers CHAP_A=%s with algorithm %s", async (offer, chosen) => {
    const { connect, account, portal } = await startTarget();
    const client = await connect();
    await client.authenticate({ ...account, username: HOST.toUpperCase() }, offer);
    await client.finishLogin();
    expect(client.keys).toMatchObject({
      CHAP_A: chosen,
      TargetPortalGroupTag: String(portGroupOf(portal)),
    });
    expect([await client.testUnitReady(), await client.testUnitReady()]).toEqual([
      "06/29/00",
      "good",
    ]);
  });

  test("refuses a wrong secret, a missing grant and a missing target alike", async () => {
    const { connect, account, record } = await startTarget();
    const before = await record();
    for (const wrong of [
      { secret: "a-wrong-secret" },
      { username: OTHER_HOST },
      { username: OTHER_HOST, secret: "" },
      { target: `${account.target}0` },
      { target: account.target.replace("disk", "none"), secret: "" },
      { target: "nonsense" },
    ]) {
      const client = await connect();
      await expect(client.open({ ...account, ...wrong })).rejects.toThrow(AUTHENTICATION_FAILED);
      expect(client.keys).toHaveProperty("CHAP_C");
      await client.closed.released;
    }
    expect(await record()).toEqual(before);
  });

  test("does not let an initiator skip CHAP", async () => {
    const { connect, account } = await startTarget();
    const names = { InitiatorName: HOST, TargetName: account.target };
    const attempts: ((client: IscsiClient) => Promise<unknown>)[] = [
      (client) => client.login(LOGIN.finish, names),
      (client) => client.login(LOGIN.skipOperational, names),
      (client) => client.login(LOGIN.skipOperational, { ...names, AuthMethod: "None" }),
      (client) => client.authenticate(account, "1"),
      (client) => client.authenticate(account, "5", { CHAP_R: "0b" }),
      (client) => client.authenticate(account, "5", { CHAP_N: OTHER_HOST }),
      (client) => client.authenticate(account, "5", { CHAP_I: "1", CHAP_C: "0x1234" }),
    ];
    for (const attempt of attempts)
      await expect(attempt(await connect())).rejects.toThrow(AUTHENTICATION_FAILED);
    const client = await connect();
    expect(await client.login(LOGIN.skipOperational, { ...names, AuthMethod: "CHAP" })).toBe(
      LOGIN.security,
    );
    await expect(client.finishLogin()).rejects.toThrow("login status 0200");
  });

  test("negotiates keys that span two PDUs", async () => {
    const { connect, account } = await startTarget();
    const client = await connect();
    await client.authenticate(account);
    const text = encodeText({
      ErrorRecoveryLevel: "2",
      MaxConnections: "4",
      InitialR2T: "No",
      MaxBurstLength: "0x1000",
      FirstBurstLength: "65536",
      DataDigest: "MD5",
      "X-unknown": "1",
    });
    await client.login(0x44, text.subarray(0, 9));
    await client.login(LOGIN.finish, text.subarray(9));
    expect(client.keys).toMatchObject({
      ErrorRecoveryLevel: "0",
      MaxConnections: "1",
      InitialR2T: "Yes",
      MaxBurstLength: "4096",
      FirstBurstLength: "4096",
      DataDigest: "Reject",
      "X-unknown": "NotUnderstood",
    });
  });

  test("reports an unreadable catalog as a temporary failure", async () => {
    const { open, objects } = await startTarget();
    objects.dropResponseTo(() => true);
    await expect(open()).rejects.toThrow("login status 0301");
    await open();
  });

  test("times out, but a session does not", async () => {
    const { open, connect, account, clock } = await startTarget();
    const [session, slow] = [await open(), await connect()];
    await slow.authenticate(account);
    clock.advance(LOGIN_TIMEOUT_MS);
    await slow.closed.released;
    expect(await session.testUnitReady()).toBe("good");
  });
});

describe("discovery", () => {
  async function discover(connect: () => Promise<IscsiClient>, InitiatorName = HOST) {
    const client = await connect();
    await client.finishLogin({
      InitiatorName,
      SessionType: "Discovery",
      MaxRecvDataSegmentLength: "512",
    });
    return client;
  }

  test("lists only the initiator's targets, with all portals", async () => {
    const { connect, volumes, grant, portal, addServer } = await startTarget();
    const addresses = [portal, (await addServer()).portal].map(
      (each) => `TargetAddress=${each},${portGroupOf(each)}`,
    );
    const expected: string[] = [];
    for (const name of "abcdefghij") {
      await volumes.create(name, { size: 1 << 20 });
      expected.push(`TargetName=${(await grant(OTHER_HOST, "read", name)).target}`, ...addresses);
    }
    const client = await discover(connect, OTHER_HOST);
    expect(await client.sendTargets()).toEqual(expected);
    expect(await client.logout()).toBe(0);
    expect(await (await discover(connect, "iqn.2026-01.test:stranger")).sendTargets()).toEqual([]);
  });

  test("shares a scan among waiting sessions, and pauses between scans", async () => {
    const { connect, ownVolumes, objects, clock } = await startTarget();
    const list = vi.spyOn(ownVolumes.catalog, "list");
    const paused = objects.pauseAfter(0);
    const first = (await discover(connect)).sendTargets();
    await paused;
    const others = [];
    for (let count = 0; count < 5; count++) others.push((await discover(connect)).sendTargets());
    await discover(connect);
    clock.advance(100);
    objects.resume();
    const targets = await first;
    expect(list).toHaveBeenCalledTimes(1);
    clock.advance(400);
    expect(await Promise.all(others)).toEqual(Array(5).fill(targets));
    expect(list).toHaveBeenCalledTimes(2);
  });

  test("accepts no SCSI commands", async () => {
    const { connect, server } = await startTarget();
    expect((await (await discover(connect)).read(0)).status).toBe("closed");
    await until(() => expect(server.connectionCount).toBe(0));
  });
});

test("port groups differ within a /16, and between the ports of a host", () => {
  const countGroups = (portalOf: (index: number) => string) =>
    new Set(Array.from({ length: 65_536 }, (_, index) => portGroupOf(portalOf(index)))).size;
  expect(countGroups((index) => `10.1.${index >> 8}.${index & 255}:3260`)).toBe(65_536);
  expect(countGroups((port) => `10.1.0.1:${port}`)).toBe(65_536);
  expect(portGroupOf("kelp-0:3260")).not.toBe(portGroupOf("kelp-1:3260"));
});
