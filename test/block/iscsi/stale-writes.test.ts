/** Invariant B13: a write that its initiator has given up on never lands later. */
import { describe, expect, test } from "vitest";
import { PING_AFTER_TICKS, TICK_MS } from "../../../block/iscsi/session.ts";
import { removeInitiator, resealChapSecrets } from "../../../block/volume/initiators.ts";
import { Latch } from "../../../cluster/base/waiters.ts";
import { PgOutage } from "../../harness/pg-outage.ts";
import { until } from "../nbd/server-fixture.ts";
import { type IscsiClient, LOGIN, TMF } from "./iscsi-client.ts";
import { HOST, NEW, OLD, OTHER_HOST, SEAL, startTarget, ZERO } from "./server-fixture.ts";

const STANDBY = "02/04/0b";

/** Opens a session whose volume has its first object. */
async function setUp() {
  const fixture = await startTarget();
  const client = await fixture.open();
  await client.write(0, ZERO);
  const park = async () => {
    const outage = new PgOutage(fixture.objects, (name) => name.startsWith("data."));
    const written = client.write(0, OLD);
    await until(() => expect(outage.waiters.count).toBe(1));
    return { outage, written };
  };
  /** Ends the server's attachment, as a standby does when it takes over. */
  const depose = async () => {
    await fixture.volumes.catalog.update({ name: "disk" }, (volume) => ({
      ...volume,
      attachments: [],
    }));
    // READ CAPACITY makes the server read the record.
    await client.query("25");
  };
  return { ...fixture, client, park, depose };
}

type Fixture = Awaited<ReturnType<typeof setUp>>;

async function readAccessState(client: IscsiClient): Promise<number | undefined> {
  return (await client.query("a3 0a 00000000 000000ff")).data[4];
}

test("a standby refuses writes until it is active and a new ping has been answered", async () => {
  const { server, client, addServer } = await setUp();
  const { open, clock } = await addServer();
  const standby = await open();
  standby.answersPings = false;
  expect([
    await standby.write(0, OLD),
    (await standby.read(0)).status,
    await standby.testUnitReady(),
  ]).toEqual([STANDBY, STANDBY, STANDBY]);
  expect([await readAccessState(client), await readAccessState(standby)]).toEqual([0, 2]);
  expect(await standby.query("25")).toEqual(await client.query("25"));
  await client.write(0, NEW);
  for (let tick = 0; tick < PING_AFTER_TICKS; tick++) clock.advance(TICK_MS);

  await server.close();
  await until(() => expect(standby.pings).toHaveLength(2));
  expect(await standby.testUnitReady()).toBe("06/2a/06");
  expect(await readAccessState(standby)).toBe(0);
  standby.answerPing(); // This ping preceded the activation.
  expect(await standby.write(0, OLD)).toBe("busy");
  standby.answerPing();
  expect((await standby.read(0)).data).toEqual(NEW);
});

test.each<[string, (fixture: Fixture) => Promise<unknown>]>([
  ["ABORT TASK", ({ client }) => client.manage(TMF.abortTask, client.lastTag)],
  ["ABORT TASK SET", ({ client }) => client.manage(TMF.abortTaskSet)],
  ["a target reset", ({ client }) => client.manage(TMF.warmReset)],
  [
    "a reset by another host",
    async ({ open, grant }) => (await open(await grant(OTHER_HOST))).manage(TMF.lunReset),
  ],
  ["a logout", ({ client }) => client.logout()],
  ["a shutdown", ({ server }) => server.close()],
  ["a second login", ({ open }) => open()],
  [
    "a login after a disconnect",
    async ({ client, server, open }) => {
      client.socket.end();
      await client.closed.released;
      expect(server.countPaths().active).toBe(1);
      await open();
    },
  ],
  ["a login after a detach", ({ depose, open }) => depose().then(() => open())],
])("%s waits for a running write", async (_, act) => {
  const fixture = await setUp();
  const { client, holdNextRequest, addServer } = fixture;
  const bystander = await (await addServer()).connect();
  await bystander.login(LOGIN.finish, { InitiatorName: HOST, SessionType: "Discovery" });
  const { reached, release } = holdNextRequest();
  const written = client.write(0, OLD);
  await reached;
  const done = new Latch();
  const acting = act(fixture).finally(done.release);
  // These are many more round trips than any of the actions needs.
  for (let count = 0; count < 40; count++) await bystander.sendTargets();
  expect(done.isReleased).toBe(false);
  release();
  await acting;
  client.close();
  expect(await written).toBe("closed");
});

test.each<[string, (fixture: Fixture) => Promise<unknown>]>([
  ["an abort", ({ client }) => client.manage(TMF.abortTask, client.lastTag)],
  ["a second login", ({ open }) => open()],
  ["a detach", ({ depose }) => depose()],
])("%s discards a parked write without a response", async (_, act) => {
  const fixture = await setUp();
  const { outage, written } = await fixture.park();
  await act(fixture);
  outage.end();
  expect((await (await fixture.open()).read(0)).data).toEqual(ZERO);
  expect(await written).toBe("closed");
});

test("a detach ends idle sessions", async () => {
  const { open, grant, depose } = await setUp();
  const idle = await open(await grant(OTHER_HOST));
  await depose();
  expect(await idle.testUnitReady()).toBe("closed");
});

test("a write with an unknown outcome gets no response, and leaves the lock to be fenced", async () => {
  const { client, objects, record } = await setUp();
  objects.dropResponseTo((steps) => steps.some(({ type }) => type === "write"));
  expect(await client.write(0, OLD)).toBe("closed");
  expect((await record()).lock).toBeDefined();
});

test("a reset by a read-only initiator leaves the writes of others alone", async () => {
  const { open, grant, park } = await setUp();
  const { outage, written } = await park();
  const reader = await open(await grant(OTHER_HOST, "read"));
  expect(await reader.manage(TMF.lunReset)).toBe(0);
  expect(await reader.testUnitReady()).toBe("06/29/03");
  outage.end();
  expect(await written).toBe("good");
});

describe("revocation", () => {
  const changes: [string, (fixture: Fixture) => Promise<unknown>][] = [
    ["a removed grant", ({ volumes }) => volumes.revokeInitiator("disk", HOST)],
    [
      "a reduced grant",
      ({ volumes }) => volumes.grantInitiator("disk", HOST, { access: "read", newSecret: "" }),
    ],
    [
      "a new secret",
      // A slow server sees a revocation and the next grant as one change.
      ({ volumes }) =>
        volumes.changeLocked({ name: "disk" }, (volume) => ({
          ...volume,
          initiators: new Map(volume.initiators).set(HOST, { access: "write", secret: "another" }),
        })),
    ],
  ];

  test("encrypting a secret ends no session, and its stored form is not a password", async () => {
    const { volumes, client, account, open, record } = await setUp();
    await resealChapSecrets(volumes.catalog, SEAL);
    const { secret = "" } = (await record()).initiators?.get(HOST) ?? {};
    expect(secret).not.toContain(account.secret);
    // The server reads the record again when it gets the lock back.
    await volumes.revokeInitiator("disk", OTHER_HOST);
    expect(await client.write(0, NEW)).toBe("good");
    await expect(open({ ...account, secret })).rejects.toThrow();
    expect((await (await open()).read(0)).data).toEqual(NEW);
  });

  test.each(changes)("%s ends only that initiator's session", async (_, change) => {
    const fixture = await setUp();
    const other = await fixture.open(await fixture.grant(OTHER_HOST));
    await change(fixture);
    expect(await fixture.client.write(0, OLD)).toBe("closed");
    expect((await other.read(0)).data).toEqual(ZERO);
  });

  test.each(changes)("%s fails a login that has passed CHAP", async (_, change) => {
    const fixture = await setUp();
    const late = await fixture.connect();
    await late.authenticate(fixture.account);
    await change(fixture);
    await expect(late.finishLogin()).rejects.toThrow("login status 0201");
  });

  test("discards a write that waits for the lock", async () => {
    const { client, volumes, open, grant } = await setUp();
    const other = await open(await grant(OTHER_HOST));
    let written: Promise<string> | undefined;
    await volumes.changeLocked(
      { name: "disk" },
      (volume) => removeInitiator(volume, HOST),
      async () => {
        written = client.write(0, OLD);
        await client.ping();
      },
    );
    expect(await written).toBe("closed");
    expect((await other.read(0)).data).toEqual(ZERO);
  });
});
