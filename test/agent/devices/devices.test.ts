import { randomBytes, randomUUID } from "node:crypto";
import { describe, expect, test } from "vitest";
import {
  type BlockDevice,
  describeDevice,
  isDevicePath,
  LABEL,
} from "../../../agent/devices/block-device.ts";
import { whyNeeded } from "../../../agent/devices/erase.ts";
import { UNFINISHED_LABEL } from "../../../agent/devices/luks.ts";
import { refuseDamagedDisk, selectBlank } from "../../../agent/devices/prepare.ts";
import {
  type ConfirmFlags,
  requireConfirmation,
  requireExactConfirmation,
} from "../../../cli/args/subcommand.ts";
import { createDiskKey, listRecipients, recoverDiskKeys } from "../../../cluster/auth/disk-keys.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { generateNextKey } from "../../../cluster/auth/secrets.ts";
import { PG_STATES, type PgStateName } from "../../../cluster/map/pg-state.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";

describe("N30: formatting", () => {
  const blank: BlockDevice = {
    path: "/dev/sdb",
    type: "disk",
    size: 2 ** 40,
    model: null,
    serial: null,
    ro: false,
    signatures: [],
    isBusy: false,
    hasData: false,
  };
  const signed = (type: string, label: string | null, uuid: string = randomUUID()) => ({
    signatures: [{ type, label, uuid }],
  });
  const withCode = (code: string) => expect.objectContaining({ code });

  test.each(
    Object.entries({
      "a file system": signed("ext4", "kelp"),
      "a partition table": signed("gpt", null),
      "another LUKS header": signed("crypto_LUKS", null),
      "a path as its UUID": signed("crypto_LUKS", LABEL, "../../etc"),
      "RAID beside Kelp's label": {
        signatures: [...signed("ext4", LABEL).signatures, ...signed("raid", null).signatures],
      },
      "a holder": { children: [{ path: "/dev/md0" }] },
      "a mount": { isBusy: true },
      "the type of a partition": { type: "part" },
      "no medium": { size: 0 },
    }),
  )("refuses a device with %s", (_, fields) => {
    expect(() => selectBlank([blank, { ...blank, path: "/dev/sdc", ...fields }], true)).toThrow(
      withCode("REJECTED"),
    );
  });

  test("formats a device again only if it was never finished", () => {
    const finished = { ...blank, path: "/dev/sdc", ...signed("crypto_LUKS", LABEL) };
    const unfinished = { ...blank, path: "/dev/sdd", ...signed("crypto_LUKS", UNFINISHED_LABEL) };
    expect(selectBlank([blank, finished, unfinished], true)).toEqual([blank, unfinished]);
    for (const device of [blank, unfinished])
      expect(() => selectBlank([device], false)).toThrow(withCode("REJECTED"));
    for (const devices of [
      [blank, blank],
      [finished, { ...finished, path: "/dev/sde" }],
    ])
      expect(() => selectBlank(devices, true)).toThrow(withCode("INVALID"));
  });

  test("formats a missing disk whose header is damaged only to replace it", () => {
    const damaged = { ...blank, serial: "A1", hasData: true };
    const description = describeDevice({ ...damaged, path: "/dev/sdx" });
    const missing = [{ uuid: "5f0c2a9e-0000", description }];
    for (const replaces of [[], ["/mnt/kelp/00000000"]])
      expect(() => refuseDamagedDisk(damaged, missing, replaces)).toThrow(withCode("REJECTED"));
    refuseDamagedDisk(damaged, missing, ["/mnt/kelp/5f0c2a9e"]);
    refuseDamagedDisk({ ...damaged, serial: "B2" }, missing);
    refuseDamagedDisk({ ...damaged, hasData: false }, missing);
  });

  test("an answer at the prompt confirms neither another device nor a later step", () => {
    const answer = (): ConfirmFlags => ({ yes: true, confirmed: "serial A1" });
    expect(() => requireExactConfirmation(answer(), "serial B2")).toThrow(withCode("UNCONFIRMED"));
    const flags = answer();
    requireExactConfirmation(flags, "serial A1");
    expect(() => requireConfirmation(flags, "adoption")).toThrow(withCode("UNCONFIRMED"));
  });

  test("takes /dev/shm for a directory", () => {
    expect(["/dev/shm/a", "/devices", "/dev/sda"].filter(isDevicePath)).toEqual(["/dev/sda"]);
  });
});

describe("N31: disk keys", () => {
  const sealFor = (key: Uint8Array) =>
    createDiskKey(listRecipients(new Keyring(key)).at(-1) ?? "", "host1", REAL_MACHINE);

  test("a key file opens the disks of all earlier generations, and of no later one", () => {
    // An earlier build rotated to the first key, which therefore has no disk secrets.
    const keys = [generateNextKey(randomBytes(32), REAL_MACHINE).subarray(0, 96)];
    for (const previous of keys)
      if (keys.length < 4) keys.push(generateNextKey(previous, REAL_MACHINE));
    const disks = keys.map(sealFor);
    for (const [generation, key] of keys.entries()) {
      const { clusterKey } = Keyring.parse("key", new Keyring(key).exportClusterKeys());
      expect(
        recoverDiskKeys(
          clusterKey,
          disks.map(({ seal }) => seal),
        ),
      ).toEqual(disks.map((disk, index) => (index <= generation ? disk.key : undefined)));
    }
  });

  test("another host's name or a damaged seal does not yield the key", () => {
    const clusterKey = randomBytes(32);
    const { seal, key } = sealFor(clusterKey);
    const seals = [{ host: "host2" }, { ephemeral: "00".repeat(32) }, { ephemeral: "x" }].map(
      (change) => ({ ...seal, ...change }),
    );
    expect(recoverDiskKeys(clusterKey, seals)).not.toContainEqual(key);
  });

  test("the derivation never changes", () => {
    const clusterKey = new Uint8Array(32).fill(1);
    const seal = { ...sealFor(clusterKey).seal, ephemeral: "09".repeat(32) };
    expect(
      Buffer.from(recoverDiskKeys(clusterKey, [seal])[0] ?? []).toString("hex"),
    ).toMatchInlineSnapshot(`"92660eac315e812a790d9d4e999f1610a817de62d62ab3161a4b9ff6130ac528"`);
  });
});

test("N32: erasing needs an unused disk and clean PGs", () => {
  const stateOf = (...names: PgStateName[]) =>
    names.reduce((state, name) => state | (1 << PG_STATES.indexOf(name)), 0);
  const clean = stateOf("active", "clean");
  const cluster = { id: "a", stores: ["new"], paths: [], pgStates: [clean] };
  const contents = { isEmpty: false, cluster: "a", stores: ["old"] };
  for (const found of [contents, undefined]) {
    expect(whyNeeded("/disk", found, cluster)).toBeUndefined();
    expect(whyNeeded("/disk", found, { ...cluster, paths: ["/disk"] })).toBeDefined();
    for (const state of [
      0,
      stateOf("active", "degraded"),
      clean | stateOf("stale"),
      clean | stateOf("inconsistent"),
    ])
      expect(whyNeeded("/disk", found, { ...cluster, pgStates: [clean, state] })).toBeDefined();
  }
  expect(whyNeeded("/disk", { ...contents, cluster: "b" }, cluster)).toBeDefined();
  expect(whyNeeded("/disk", { ...contents, stores: ["old", "new"] }, cluster)).toBeDefined();
});
