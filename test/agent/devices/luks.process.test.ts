/** Runs cryptsetup on image files, which needs neither root nor the device mapper. */
import { randomBytes, randomUUID } from "node:crypto";
import { readFileSync, truncateSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { runTool } from "../../../agent/devices/block-device.ts";
import { LuksDevice } from "../../../agent/devices/luks.ts";
import { listRecipients, recoverDiskKeys } from "../../../cluster/auth/disk-keys.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { generateNextKey } from "../../../cluster/auth/secrets.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { interopTool } from "../../harness/interop.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";

/** An ordinary user's PATH lacks this directory. */
const CRYPTSETUP = "/sbin/cryptsetup";
const run: typeof runTool = ([file = "", ...args], input) =>
  runTool([file === "cryptsetup" ? CRYPTSETUP : file, ...args], input);
const oldKey = randomBytes(32);
const newKey = generateNextKey(oldKey, REAL_MACHINE);
const recipients = listRecipients(new Keyring(newKey));

async function createDisk() {
  const image = join(temporaryDirectory(), "disk");
  const files = { key: `${image}.key`, header: `${image}.header` };
  writeFileSync(image, "");
  truncateSync(image, 32 << 20);
  const disk = new LuksDevice(image, files, run);
  await disk.format(randomUUID(), { recipient: recipients[0] ?? "", host: "host1" });
  return { image, files, disk };
}

const opens = (disk: LuksDevice, clusterKey: Uint8Array) =>
  recoverDiskKeys(clusterKey, disk.listSeals()).some((key) => key && disk.findSeal(key));

interopTool({ command: CRYPTSETUP, debianPackage: "cryptsetup-bin" })("N31: LUKS headers", () => {
  test("a rotation that is killed at any step locks nobody out, and can be repeated", async () => {
    for (let limit = 0, isFinished = false; !isFinished; limit++) {
      const { image, files, disk } = await createDisk();
      const oldDiskKey = readFileSync(files.key);
      let count = 0;
      const killed = new LuksDevice(image, files, (command, input) => {
        if (count++ >= limit) throw new Error("killed");
        return run(command, input);
      });
      await killed.reseal(recipients).catch(() => {});
      isFinished = count <= limit;
      expect(disk.findSeal()).toBeDefined();
      expect(opens(disk, newKey)).toBe(true);
      await disk.reseal(recipients);
      for (const each of [disk, new LuksDevice(files.header, files, run)]) {
        expect([opens(each, oldKey), opens(each, newKey)]).toEqual([false, true]);
        expect(() => each.run("open", ["--test-passphrase", "--key-file=-"], oldDiskKey)).toThrow();
      }
    }
  });

  test("keeps the old slot if the new one does not work", async () => {
    const { image, files, disk } = await createDisk();
    const faulty = new LuksDevice(image, files, (command, input) =>
      run(command, command.includes("luksAddKey") ? "another key" : input),
    );
    await expect(faulty.reseal(recipients)).rejects.toMatchObject({ code: "FAILED" });
    expect(disk.findSeal()).toBeDefined();
    expect(opens(disk, newKey)).toBe(true);
  });

  test("never returns to an older key, and keeps the owner's passphrase until the erasure", async () => {
    const { files, disk } = await createDisk();
    disk.run(
      "luksAddKey",
      [`--key-file=${files.key}`, "--pbkdf=pbkdf2", "--pbkdf-force-iterations=1000", "-"],
      "own",
    );
    const openAsOwner = () => disk.run("open", ["--test-passphrase", "--key-file=-"], "own");
    await disk.reseal(recipients, "host2");
    await expect(disk.reseal(recipients.slice(0, 1))).rejects.toMatchObject({ code: "FAILED" });
    expect(disk.listSeals()).toMatchObject([{ recipient: recipients[1], host: "host2" }]);
    openAsOwner();
    disk.eraseSlots();
    expect(opens(disk, newKey)).toBe(false);
    expect(openAsOwner).toThrow();
  });
});
