import { describe, expect, test, vi } from "vitest";
import { createPrng, randomBetween, randomPick } from "../../../cluster/base/prng.ts";
import { MAX_ENTRIES_PER_CLIENT } from "../../../fs/state/client-table.ts";
import { MAX_WAITERS_PER_FILE, RESERVATION_MS } from "../../../fs/state/lock-queue.ts";
import { TICK_MS } from "../../../fs/state/service-clock.ts";
import { SHARE, TO_END } from "../../../fs/state/types.ts";
import {
  ANONYMOUS,
  FILE,
  LEASE_MS,
  OPEN,
  OTHER_FILE_SYSTEM,
  StateFixture,
  startLocked,
  WHOLE_FILE,
} from "./fixture.ts";

const ALL = { maxClients: 10, maxLocks: 100 };

describe("byte-range locks", () => {
  test("split, merge and conflict like a per-byte model, above 2^63", async () => {
    const { f, a, b, locked } = await startLocked();
    f.table.unlock(a, FILE, locked, WHOLE_FILE);
    const other = await f.lock(b, { offset: 0n, length: 1n });
    f.table.unlock(b, FILE, other, WHOLE_FILE);
    const owners = [
      { client: a, stateid: { ...locked, seqid: 0 }, bytes: Array<string>(16).fill("-") },
      { client: b, stateid: { ...other, seqid: 0 }, bytes: Array<string>(16).fill("-") },
    ];
    const prng = createPrng(1);
    const rangeOf = (from: number, size: number) => ({
      offset: 2n ** 63n + BigInt(from),
      length: BigInt(size),
    });
    for (let step = 0; step < 200; step++) {
      const { client, stateid, bytes } = randomPick(prng, owners);
      const [from, size] = [randomBetween(prng, 0, 11), randomBetween(prng, 1, 5)];
      const mode = randomPick(prng, ["r", "w", "-"]);
      const held = owners.find((each) => each.client !== client)?.bytes.slice(from, from + size);
      const isDenied = held?.some((each) => ["ww", "wr", "rw"].includes(each + mode));
      const request = {
        stateid,
        newOwner: undefined,
        isWrite: mode === "w",
        ...rangeOf(from, size),
      };
      if (mode === "-") f.table.unlock(client, FILE, stateid, request);
      else expect(await f.statusOf(f.lock(client, request))).toBe(isDenied ? "DENIED" : "OK");
      if (!isDenied) bytes.fill(mode, from, from + size);
      const runs = [...bytes.join("").matchAll(/w+/g), ...bytes.join("").matchAll(/r+/g)];
      expect(f.table.list(ALL).clients.find(({ id }) => id === client.key)?.locks).toEqual(
        runs.map(({ 0: run, index }) => ({
          isWrite: run[0] === "w",
          ...FILE,
          ...rangeOf(index, run.length),
        })),
      );
    }
    for (const { client } of owners) f.table.closeFile(client, FILE, await f.open(client));
    expect(f.table.counts).toMatchObject({ opens: 0, locks: 0 });
    expect([a.entries, b.entries]).toEqual([a.usages.size, b.usages.size]);
  });

  test("report the conflict, and refuse invalid requests", async () => {
    const { f, a, b } = await startLocked();
    const query = { owner: "other", isWrite: false, offset: TO_END, length: TO_END };
    const conflict = { clientId: a.id, isWrite: true, ...WHOLE_FILE };
    await expect(f.table.testLock(a, FILE, query)).rejects.toMatchObject({ conflict });
    await f.table.testLock(a, FILE, { ...query, owner: OPEN.owner });
    const stateid = await f.open(b, { access: SHARE.read });
    expect(await f.statusOf(f.lock(b, { stateid }))).toBe("OPENMODE");
    expect(await f.statusOf(f.write(b, stateid))).toBe("OPENMODE");
    expect(await f.statusOf(f.lock(b, { length: 0n }))).toBe("INVAL");
    expect(await f.statusOf(f.lock(b, { offset: 2n, length: TO_END - 1n }))).toBe("INVAL");
  });

  test("are handed over in order, past a waiter that does not return", async () => {
    const { f, a, b, locked } = await startLocked();
    const c = await f.mount("c");
    const notified: string[] = [];
    const wait = (client: typeof a) =>
      f.statusOf(f.lock(client, { onAvailable: () => notified.push(client.identity.host) }));
    for (const client of [b, c, b]) expect(await wait(client)).toBe("DENIED");
    f.table.unlock(a, FILE, locked, WHOLE_FILE);
    expect([await wait(a), notified]).toEqual(["DENIED", ["b"]]);
    await f.advance(RESERVATION_MS);
    expect([await wait(c), notified]).toEqual(["OK", ["b", "c"]]);
    f.table.closeFile(c, FILE, await f.open(c));
    expect(notified).toEqual(["b", "c", "a"]);
    // A reservation does not affect a non-blocking request.
    await f.lock(b);
  });

  test("are offered to a waiter when the holder's lease runs out", async () => {
    const { f, b } = await startLocked();
    const onAvailable = vi.fn();
    await f.advance(LEASE_MS);
    expect(await f.statusOf(f.lock(b, { onAvailable }))).toBe("DENIED");
    await f.advance(1_000);
    expect(onAvailable).toHaveBeenCalledOnce();
    await f.lock(b, { onAvailable });
  });

  test("can be released at the client's limit, which does not affect others", async () => {
    const { f, a, b, locked } = await startLocked();
    a.charge(MAX_ENTRIES_PER_CLIENT - a.entries);
    const split = () => f.table.unlock(a, FILE, locked, { offset: 1n, length: 1n });
    for (const call of [split, () => f.lock(a), () => f.open(a, { owner: "other" })])
      expect(await f.statusOf(call)).toBe("NOSPC");
    f.table.unlock(a, FILE, locked, WHOLE_FILE);
    await f.lock(b);
  });
});

describe("a file with many lock owners", () => {
  const OWNERS = 1_000;
  const byteAt = (offset: number) => ({ offset: BigInt(offset), length: 1n });

  async function startCrowded() {
    const f = await StateFixture.start();
    const [a, b] = [await f.mount("a"), await f.mount("b")];
    for (let index = 1; index < OWNERS; index++)
      await f.lock(a, { newOwner: `${index}`, ...byteAt(index) });
    return { f, a, b, last: { ...(await f.lock(a, byteAt(0))), seqid: 0 } };
  }

  test("delays the requests of a host that searches it too often", async () => {
    const { f, a, b } = await startCrowded();
    const query = { owner: "other", isWrite: true, ...byteAt(OWNERS) };
    const flood = Array.from({ length: 4_000 }, () => f.table.testLock(a, FILE, query));
    const refused = Promise.all(flood).catch((error: Error) => error.message);
    expect(await refused).toBe("DELAY");
    await f.table.testLock(b, FILE, query);
    await f.advance(TICK_MS);
    await f.table.testLock(a, FILE, query);
  });

  test("defers notifications to the next tick after many releases", async () => {
    const { f, a, b, last } = await startCrowded();
    const onAvailable = vi.fn();
    for (let index = 0; index < MAX_WAITERS_PER_FILE; index++)
      await f.lock(b, { onAvailable, newOwner: `${index}`, ...byteAt(0) }).catch(() => {});
    for (let count = 0; count < 10; count++) f.table.unlock(a, FILE, last, byteAt(OWNERS));
    f.table.unlock(a, FILE, last, WHOLE_FILE);
    expect(onAvailable).not.toHaveBeenCalled();
    await f.advance(TICK_MS);
    expect(onAvailable.mock.calls).toEqual([["0"]]);
  });
});

test("a stateid is valid only for its client, file, server and latest seqid", async () => {
  const { f, a, b, locked } = await startLocked();
  await f.lock(a);
  const statuses = [0, 1, 2, 3].map((seqid) => f.table.testStateid(a, { ...locked, seqid }));
  expect(statuses).toEqual(["OK", "OLD_STATEID", "OK", "BAD_STATEID"]);
  const stateid = { ...locked, seqid: 0 };
  expect(await f.statusOf(f.write(b, stateid))).toBe("BAD_STATEID");
  expect(() => f.table.unlock(a, OTHER_FILE_SYSTEM, stateid, WHOLE_FILE)).toThrow("BAD_STATEID");
  expect(() => f.table.freeStateid(a, stateid)).toThrow("LOCKS_HELD");
  await f.failOver();
  const returned = await f.mount("a");
  await f.lock(returned);
  expect(f.table.testStateid(returned, stateid)).toBe("BAD_STATEID");
});

test("a share reservation refuses opens and anonymous I/O until it is downgraded", async () => {
  const f = await StateFixture.start();
  const [a, b] = [await f.mount("a"), await f.mount("b")];
  const stateid = await f.open(a, { deny: SHARE.write });
  expect(await f.statusOf(f.open(b))).toBe("SHARE_DENIED");
  expect(await f.statusOf(f.open(b, { access: SHARE.read, deny: SHARE.read }))).toBe(
    "SHARE_DENIED",
  );
  expect(await f.statusOf(f.write(b, ANONYMOUS))).toBe("LOCKED");
  expect(() => f.table.downgrade(a, FILE, stateid, { ...OPEN, deny: SHARE.both })).toThrow("INVAL");
  f.table.downgrade(a, FILE, stateid, OPEN);
  await f.write(b, ANONYMOUS);
});

test("a failed OPEN restores the previous state", async () => {
  const f = await StateFixture.start();
  const a = await f.mount("a");
  (await f.table.open(a, FILE, OPEN)).undo();
  expect(f.onReleased.mock.calls).toEqual([["home", 2]]);
  const stateid = await f.open(a, { access: SHARE.read });
  (await f.table.open(a, FILE, OPEN)).undo();
  expect(await f.statusOf(f.write(a, stateid))).toBe("OPENMODE");
});

test("a listing puts lock holders first, and is bounded", async () => {
  const { f, a, b } = await startLocked();
  for (const offset of [0n, 2n, 4n]) await f.lock(b, { offset, length: 1n }, OTHER_FILE_SYSTEM);
  await f.mount("c");
  expect(f.table.list({ maxClients: 2, maxLocks: 3 })).toMatchObject({
    total: 3,
    clients: [
      { host: "b", name: "Linux?", lockCount: 3, locks: { length: 2 } },
      { host: "a", status: "active", openCount: 1, locks: [WHOLE_FILE] },
    ],
  });
  expect(f.table.list({ fileSystem: "home", ...ALL }).clients).toMatchObject([{ id: a.key }]);
});
