import { expect, test } from "vitest";
import {
  describeAccess,
  parseInitiatorName,
  parseTargetName,
  targetNameOf,
} from "../../../block/volume/initiators.ts";
import { MAX_GRANTS } from "../../../block/volume/record.ts";
import { MemoryCluster } from "./memory-cluster.ts";

const HOST = "iqn.2026-01.test:host";
const GRANT = { access: "write", newSecret: "0123456789ab" } as const;
const INVALID = expect.objectContaining({ code: "INVALID" });

async function createVolume(name = "disk") {
  const volumes = new MemoryCluster().connect();
  return { volumes, volume: await volumes.create(name, { size: 512 }) };
}

test.each(["disk", "Disk", "a_B.c-", "X_"])(
  "the target name of %s survives case folding",
  (name) => {
    const target = targetNameOf({ name, id: "0a1b" });
    expect(target).toMatch(/^iqn\.[a-z0-9.:-]+$/);
    expect(parseTargetName(target.toUpperCase())).toEqual({ name, id: "0a1b" });
  },
);

test("rejects the names of other targets", () => {
  const names = ["", ".hidden", "a@b", "a:1"].map((name) => targetNameOf({ name, id: "0a1b" }));
  expect([...names, "", HOST].flatMap((name) => parseTargetName(name) ?? [])).toEqual([]);
});

test("normalizes and validates initiator names", () => {
  expect(parseInitiatorName(HOST.toUpperCase())).toBe(HOST);
  for (const name of ["host", `${HOST}\n`, `${HOST} x`, HOST.padEnd(224, "x")])
    expect(() => parseInitiatorName(name)).toThrow(INVALID);
});

test("a grant keeps its secret until it is revoked", async () => {
  const { volumes } = await createVolume();
  const again = { ...GRANT, newSecret: "another-secret" };
  const granted = await volumes.grantInitiator("disk", HOST, GRANT);
  expect(await volumes.grantInitiator("disk", HOST, again)).toEqual(granted);
  await volumes.revokeInitiator("disk", HOST);
  await volumes.revokeInitiator("disk", HOST);
  const { initiators } = await volumes.grantInitiator("disk", HOST, again);
  expect(initiators?.get(HOST)?.secret).toBe(again.newSecret);
});

test("a grant that is cancelled while it reads the catalog changes nothing", async () => {
  const { volumes, volume } = await createVolume();
  const caller = new AbortController();
  const granting = volumes.grantInitiator("disk", HOST, GRANT, caller.signal);
  caller.abort();
  await expect(granting).rejects.toBe(caller.signal.reason);
  expect(await volumes.catalog.require(volume)).toEqual(volume);
});

test("an initiator without a session still prevents a rollback and a shrink", async () => {
  const { volumes } = await createVolume();
  await volumes.snapshot("disk", "base");
  await volumes.grantInitiator("disk", HOST, GRANT);
  await volumes.resize("disk", 1_024);
  await expect(volumes.resize("disk", 512)).rejects.toMatchObject({ code: "BUSY" });
  await expect(volumes.rollback("disk", "base")).rejects.toMatchObject({ code: "BUSY" });
  await volumes.revokeInitiator("disk", HOST);
  expect(await volumes.rollback("disk", "base")).toMatchObject({ size: 512 });
});

test("only one of two exclusive grants succeeds", async () => {
  const { volumes } = await createVolume();
  const grant = (host: string, access: "read" | "write" = "write") =>
    volumes.grantInitiator("disk", host, { ...GRANT, access, isExclusive: true });
  expect(await Promise.allSettled([grant(HOST), grant(`${HOST}2`)])).toMatchObject([
    { status: "fulfilled" },
    { reason: { code: "BUSY" } },
  ]);
  await expect(grant(HOST, "read")).rejects.toMatchObject({ code: "EXISTS" });
});

test("refuses an overlong target name and too many initiators", async () => {
  const long = "X".repeat(128);
  const { volumes } = await createVolume(long);
  await expect(volumes.grantInitiator(long, HOST, GRANT)).rejects.toEqual(INVALID);
  await volumes.create("a", { size: 512 });
  for (let count = 0; count < MAX_GRANTS; count++)
    await volumes.grantInitiator("a", HOST + count, GRANT);
  await expect(volumes.grantInitiator("a", HOST, GRANT)).rejects.toEqual(INVALID);
});

test("lists the active portal first, and otherwise spreads volumes across the portals", async () => {
  const { volumes, volume } = await createVolume();
  const portals = ["a:1", "b:1", "c:1"];
  const listFirstPortals = (record = volume) =>
    new Set(
      [..."0123456789abcdef"].map(
        (id) =>
          describeAccess({ ...record, id }, { initiator: HOST, secret: "" }, portals).portals[0],
      ),
    );
  expect(listFirstPortals()).toEqual(new Set(portals));
  const path = await volumes.createPaths("c:1").open(volume);
  expect(listFirstPortals(path.attachment.volume)).toEqual(new Set(["c:1"]));
  await path.close();
});
