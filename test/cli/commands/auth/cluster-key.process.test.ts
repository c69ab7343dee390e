/** Rotates the key of a cluster of `kelp up`, and then recovers it from the loss of its monitor. */
import { execFile } from "node:child_process";
import { copyFileSync, rmSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import { beforeEach, expect, test } from "vitest";
import { openAccounts, openTempUrlSeal } from "../../../../admin/s3/gateway.ts";
import { openVolumes } from "../../../../admin/volumes/volumes.ts";
import { withContext } from "../../../../cli/connect/controller.ts";
import { useCleanup } from "../../../harness/cleanup.ts";
import { followAdvice } from "../../../harness/health-advice.ts";
import { KELP_SCRIPT } from "../../../harness/kelp-script.ts";
import { useTemporaryDirectory } from "../../../harness/temporary-directory.ts";
import { expectEncryptedObjects, openS3, putEncryptedObjects } from "./encrypted-objects.ts";

const { KELP_LONG } = process.env;
const ROTATE = "auth rotate-cluster-key new.key --force";
const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

async function kelp(command: string): Promise<string> {
  const args = [KELP_SCRIPT, ...command.split(" ")];
  const env = { ...process.env, KELP_DIR: "cluster" };
  return (await promisify(execFile)(process.execPath, args, { env, cwd: root })).stdout;
}

/** Restarting the only OSD needs --force. */
const forced = (...args: string[]) =>
  kelp(`${args.join(" ")}${args[0] === "auth" ? " --force" : ""}`);

async function up(options: string) {
  const { s3 } = JSON.parse(await kelp(`up --detach --json --port 0 ${options}`));
  return openS3(s3, await kelp("auth ca"));
}

test.each(KELP_LONG ? ["--tls", "--no-tls"] : ["--tls"])(
  "kelp up %s",
  { timeout: 600_000 },
  async (tls) => {
    onCleanup(() => kelp("down"));
    const s3 = await up(`${tls} --monitors 1 --osds 1 --no-nfs`);
    await kelp("gateway kms create payroll");
    await kelp("bucket webhook create audit https://example.com/ --allow *");
    await putEncryptedObjects(s3);
    await kelp("volume create disk --size 1M");
    await kelp("volume grant disk iqn.2026-01.test:a");
    await kelp("monitor backup --out old.snapshot");
    await kelp(ROTATE);
    await expectEncryptedObjects(s3);
    let output = "";
    const run = async (...args: string[]) => {
      const text = await forced(...args);
      output += text;
      return text;
    };
    await followAdvice(run, "KEY_ROTATION_UNFINISHED", {
      values: { FILE: "new.key" },
      confirm: true,
    });
    expect(output).toContain("disk iqn.2026-01.test:a");

    await kelp("down");
    rmSync(join(root, "cluster/mon.1/kelp"), { recursive: true });
    rmSync(join(root, "cluster/key"));
    await kelp("cluster recover --key-file new.key");
    await expectEncryptedObjects(await up(tls));
    expect(await kelp("bucket webhook ls")).toContain("audit");
    // The switch adds a version, and --retire repeats the switch before it adds its own.
    expect(JSON.parse(await kelp("gateway kms ls --json"))).toMatchObject([
      { versionCount: 4 },
      { versionCount: 4 },
    ]);
    if (!KELP_LONG) return;

    // A snapshot from before the rotation needs both keys, and the last two stages again.
    await kelp("down");
    for (const name of ["cluster/key", "new.key"])
      copyFileSync(join(root, "new.key.old"), join(root, name));
    await kelp("cluster recover --force --snapshot old.snapshot");
    await up(tls);
    await kelp(`${ROTATE} --retire --yes`);
    await kelp("down");
    await expectEncryptedObjects(await up(tls));
  },
);

test("plaintext CHAP secrets and TempURL keys are encrypted, and survive a rotation", {
  timeout: 600_000,
}, async () => {
  const [initiator, header] = ["iqn.2026-01.test:a", "x-account-meta-temp-url-key"];
  const flags = { dir: join(root, "cluster") };
  const read = () =>
    withContext(flags, async (context) => {
      const { volumes, createSeal } = await openVolumes(context);
      const { initiators } = await volumes.catalog.require({ name: "disk" });
      const secret = initiators?.get(initiator)?.secret;
      const key = (await (await openAccounts(context)).get("project")).get(header);
      const opened = [createSeal().open(secret), (await openTempUrlSeal(context)).open(key)];
      return { hasPlaintext: [secret, key].includes("plain"), opened };
    });
  onCleanup(() => kelp("down"));
  await up("--no-tls --monitors 1 --osds 1 --no-nfs");
  await kelp("volume create disk --size 1M");
  const { secret } = JSON.parse(await kelp(`volume grant disk ${initiator}2 --json`));
  await withContext(flags, async (context) => {
    const { volumes } = await openVolumes(context);
    const volume = await volumes.grantInitiator("disk", initiator, {
      access: "write",
      newSecret: "plain",
    });
    expect(volume.initiators?.get(`${initiator}2`)?.secret).not.toContain(secret);
    await (await openAccounts(context)).update("project", () => new Map([[header, "plain"]]));
  });
  await kelp("down");
  await up("--no-tls");
  const encrypted = { hasPlaintext: false, opened: ["plain", "plain"] };
  await expect.poll(read, { timeout: 60_000, interval: 500 }).toEqual(encrypted);
  await kelp(ROTATE);
  await kelp(`${ROTATE} --retire --yes`);
  expect(await read()).toEqual(encrypted);
});
