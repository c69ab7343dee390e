import * as fc from "fast-check";
import { describe, expect, test } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { decode, encode } from "../../../cluster/wire/codec.ts";
import { CodecError } from "../../../cluster/wire/codec-error.ts";
import { OPCODES } from "../../../cluster/zookeeper/protocol/records.ts";
import {
  type Batch,
  batch,
  type Entry,
  type EntryOf,
  MAX_EPOCH,
} from "../../../monitor/tree/batch.ts";
import type { ConnectionRef } from "../../../monitor/tree/session-table.ts";
import { DEFAULT_SETTINGS, isSameSettings, treeSettings } from "../../../monitor/tree/settings.ts";
import { computeDigest } from "../../../monitor/tree/tree.ts";
import {
  type Client,
  createFields,
  errorNameOf,
  TreeFixture,
  withSession,
} from "./tree-fixture.ts";

const EMPTY = new Uint8Array(0);
const ZERO_PASSWORD = new Uint8Array(16);

const connectionOf = ({ serverId, connection }: ConnectionRef) => ({ serverId, connection });

/** The entry that attaches the client's session to its current connection. */
function attachmentOf(
  fixture: TreeFixture,
  client: Client,
  from: ConnectionRef,
): EntryOf<"attachSession"> {
  const { session, serverId, connection } = client;
  const { password } = assertDefined(fixture.tree.sessions.find(session), "its session");
  const connectionRef = { serverId, connection };
  return { type: "attachSession", session, ...connectionRef, timeoutMs: 20_000, password, from };
}

describe("requests are applied once and in order", () => {
  function withRequest() {
    const { fixture, client } = withSession();
    const request = fixture.requestOf(client, "create", {
      ...createFields({ flags: 2 }),
      path: "/n",
    });
    return { fixture, client, request };
  }

  test("a duplicate is ignored and consumes no zxid", () => {
    const { fixture, client, request } = withRequest();
    expect(fixture.entry(request)).toMatchObject({ kind: "applied" });
    const [digest, { zxid }] = [computeDigest(fixture.tree), fixture];
    const duplicate = fixture.entry(request);
    expect(duplicate).toEqual({
      kind: "duplicate",
      zxid,
      error: 0,
      session: client.session,
      triggers: [],
    });
    expect(fixture.children(client, "/").length).toBe(2);
    expect(computeDigest(fixture.tree)).not.toBe(digest); // Only the batch index advanced.
    expect(fixture.zxid).toBe(zxid);
  });

  test("a request whose predecessor is missing is skipped until resent in order", () => {
    const { fixture, client, request } = withRequest();
    const next = fixture.requestOf(client, "delete", { path: "/n0000000000", version: -1 });
    expect(fixture.entry(next)).toMatchObject({ kind: "skipped", zxid: fixture.zxid });
    expect(fixture.entry(request)).toMatchObject({ kind: "applied", error: 0 });
    expect(fixture.entry(next)).toMatchObject({ kind: "applied", error: 0 });
    expect(fixture.entry(request)).toMatchObject({ kind: "duplicate" });
  });

  test("a failed request is also deduplicated", () => {
    const { fixture, client } = withRequest();
    client.sequence = 0;
    const failingRequest = fixture.requestOf(client, "delete", { path: "/none", version: -1 });
    expect(fixture.entry(failingRequest).error).toBe(-101);
    expect(fixture.entry(failingRequest)).toMatchObject({ kind: "duplicate" });
  });
});

describe("sessions", () => {
  test("use their creation zxid as id", () => {
    const fixture = new TreeFixture();
    const { session } = fixture.connect();
    expect(session).toBe(fixture.zxid);
    expect(fixture.connect().session).toBe(session + 1);
  });

  test("are created idempotently per connection", () => {
    const fixture = new TreeFixture();
    const { session, connection } = fixture.connect();
    const { zxid } = fixture;
    const password = new Uint8Array(16);
    const entry: Entry = { type: "createSession", serverId: 7, connection, timeoutMs: 5, password };
    expect(fixture.entry(entry)).toMatchObject({ kind: "applied", error: 0, session, zxid });
    expect(fixture.tree.sessions.count).toBe(1);
  });

  test("reattach with their password, after which the old connection gets SESSIONMOVED", () => {
    const { fixture, client } = withSession();
    fixture.create(client, "/a");
    const old = { ...client };
    const { zxid } = fixture;
    expect(fixture.move(client)).toMatchObject({ error: 0, session: client.session, zxid });
    const fromOld = fixture.entry(fixture.rawRequest(old, OPCODES.delete, EMPTY));
    expect(errorNameOf(fromOld.error)).toBe("SESSIONMOVED");
    expect(fromOld.zxid).toBe(zxid + 1);
    expect(fixture.create(client, "/b").error).toBe("OK");
  });

  test.each([
    ["with a wrong password", { password: new Uint8Array(16).fill(0xff) }, "AUTHFAILED"],
    ["with an unknown id", { session: 99 }, "SESSIONEXPIRED"],
  ])("do not reattach %s", (_, fields, error) => {
    const fixture = new TreeFixture();
    const { session } = fixture.connect();
    const [digest, { zxid }] = [computeDigest(fixture.tree), fixture];
    const connectionRef = {
      session,
      serverId: 9,
      connection: 9,
      timeoutMs: 5,
      password: ZERO_PASSWORD,
    };
    const from = { serverId: 7, connection: 1 };
    const outcome = fixture.entry({ type: "attachSession", ...connectionRef, from, ...fields });
    expect(errorNameOf(outcome.error)).toBe(error);
    expect(outcome.zxid).toBe(zxid);
    expect(fixture.tree.sessions.find(session)).toMatchObject({ serverId: 7 });
    expect(computeDigest(fixture.tree)).not.toBe(digest);
  });

  test("keep their request sequence on a duplicate attach", () => {
    const { fixture, client } = withSession();
    const from = connectionOf(client);
    fixture.move(client);
    const attach = attachmentOf(fixture, client, from);
    const create = fixture.rawRequest(client, OPCODES.delete, EMPTY);
    expect(fixture.entry(create).kind).toBe("applied");
    expect(fixture.entry(attach)).toMatchObject({ kind: "applied", error: 0 });
    expect(fixture.entry(create).kind).toBe("duplicate");
  });

  function withStaleAttach() {
    const { fixture, client } = withSession();
    const first = connectionOf(client);
    fixture.move(client);
    const staleAttach = attachmentOf(fixture, client, first);
    const create = fixture.requestOf(client, "create", {
      ...createFields({ flags: 2 }),
      path: "/n",
    });
    fixture.entry(create);
    fixture.move(client);
    return { fixture, client, staleAttach, create };
  }

  test("are not moved back by a stale attach", () => {
    const { fixture, client, staleAttach, create } = withStaleAttach();
    const connectionRef = connectionOf(client);
    const { zxid } = fixture;
    expect(fixture.entry(staleAttach)).toMatchObject({
      kind: "skipped",
      zxid,
      session: client.session,
    });
    expect(fixture.tree.sessions.find(client.session)).toMatchObject(connectionRef);
    expect(errorNameOf(fixture.entry(create).error)).toBe("SESSIONMOVED");
    expect(fixture.children(client, "/")).toHaveLength(2);
  });

  test.each(["closeSession", "expireSession"] as const)(
    "end on %s, deleting their ephemeral znodes",
    (how) => {
      const fixture = new TreeFixture();
      const [client, other] = [fixture.connect(), fixture.connect()];
      for (const path of ["/c", "/b", "/a"]) fixture.create(client, path, { flags: 1 });
      fixture.create(other, "/d", { flags: 1 });
      const entry: Entry =
        how === "closeSession"
          ? fixture.rawRequest(client, OPCODES.closeSession, EMPTY)
          : { type: "expireSession", session: client.session };
      const { zxid } = fixture;
      const outcome = fixture.entry(entry);
      expect(outcome).toMatchObject({ error: 0, zxid: zxid + 1, session: client.session });
      expect(outcome.response).toBeUndefined();
      // The order of ZooKeeper's cloned HashSet: /a, /b and /c are in adjacent buckets.
      expect(outcome.triggers.map(({ type, path }) => `${type} ${path}`)).toEqual(
        ["/a", "/b", "/c"].flatMap((path) => [`nodeDeleted ${path}`, "nodeChildrenChanged /"]),
      );
      expect(fixture.children(other, "/").toSorted()).toEqual(["d", "zookeeper"]);
      expect(errorNameOf(fixture.entry(entry).error)).toBe("SESSIONEXPIRED");
      expect(fixture.stat(other, "/").pzxid).toBe(zxid + 1);
    },
  );

  test("are limited in number", () => {
    const fixture = new TreeFixture();
    Object.defineProperty(fixture.tree.sessions, "count", { value: 1_000_000 });
    expect(() => fixture.connect()).toThrow("the new session is missing");
  });
});

describe("zxids", () => {
  test("are consumed by failed writes too", () => {
    const { fixture, client } = withSession();
    const { zxid } = fixture;
    expect(fixture.delete(client, "/none").outcome.zxid).toBe(zxid + 1);
    expect(fixture.entry({ type: "expireSession", session: 77 }).zxid).toBe(zxid + 2);
  });

  test("are not consumed by settings", () => {
    const fixture = new TreeFixture();
    fixture.connect();
    const { zxid } = fixture;
    expect(fixture.settings({ skipAcl: true })).toMatchObject({ error: 0, zxid });
  });
});

describe("batch encoding", () => {
  const password = new Uint8Array(16).fill(9);
  const ENTRIES: Entry[] = [
    {
      type: "request",
      session: 2 ** 52,
      serverId: 2 ** 53 - 1,
      connection: 2 ** 32 - 1,
      sequence: 1,
      identities: [{ scheme: "ip", id: "::1" }],
      op: -11,
      body: Uint8Array.of(1, 2, 3),
    },
    { type: "createSession", serverId: 1, connection: 2, timeoutMs: 4000, password },
    {
      type: "attachSession",
      session: 5,
      serverId: 1,
      connection: 3,
      timeoutMs: 4000,
      password,
      from: { serverId: 9, connection: 2 },
    },
    { type: "expireSession", session: 5 },
    { type: "reap", path: "/c", kind: "container" },
    { type: "reap", path: "/t", kind: "ttl" },
    { type: "settings", settings: { ...DEFAULT_SETTINGS, superDigest: "a:b" } },
  ];

  test("every entry type round-trips", () => {
    const original: Batch = {
      epoch: MAX_EPOCH,
      index: 3,
      wallMs: 1_700_000_000_000,
      entries: ENTRIES,
    };
    expect(decode(batch, encode(batch, original))).toEqual(original);
  });

  test.each([
    ["an epoch too large for a zxid", { epoch: MAX_EPOCH + 1, entries: [] }],
    [
      "a password of the wrong size",
      { entries: [{ ...ENTRIES[1], password: new Uint8Array(15) }] },
    ],
  ])("a batch with %s cannot be encoded", (_, fields) => {
    const original = { epoch: 1, index: 0, wallMs: 0, ...fields } as Batch;
    expect(() => encode(batch, original)).toThrow();
  });

  test("corrupt bytes throw only CodecError", async () => {
    const validBytes = encode(batch, { epoch: 1, index: 0, wallMs: 5, entries: ENTRIES });
    const change = fc.record({ at: fc.nat(validBytes.byteLength - 1), byte: fc.nat(255) });
    await fc.assert(
      fc.property(change, fc.nat(validBytes.byteLength), ({ at, byte }, size) => {
        const bytes = Uint8Array.from(validBytes.subarray(0, size));
        if (at < size) bytes[at] = byte;
        try {
          decode(batch, bytes);
        } catch (error) {
          expect(error).toBeInstanceOf(CodecError);
        }
      }),
      { numRuns: 2000 },
    );
  });

  test("settings round-trip through the codec", () => {
    const settings = { ...DEFAULT_SETTINGS, config: Uint8Array.of(1, 2) };
    expect(isSameSettings(settings, decode(treeSettings, encode(treeSettings, settings)))).toBe(
      true,
    );
  });

  test.each([
    { superDigest: "super:x" },
    { skipAcl: true },
    { quota: { maxBytes: 1, clusterDigest: "" } },
    { extendedTypes: true },
    { ipv6Acls: false },
    { saslAcls: true },
    { x509Acls: true },
    { pathQuotas: { isEnforced: false } },
    { config: Uint8Array.of(1) },
  ])("settings differ if %j differs", (difference) => {
    expect(isSameSettings(DEFAULT_SETTINGS, { ...DEFAULT_SETTINGS, ...difference })).toBe(false);
  });
});
