/** Starts this build on the hosts of each release, whose certificates have expired (see record-release.ts). */
import { execFileSync } from "node:child_process";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { checkNamespaceSupport } from "../../harness/cluster/net-hosts.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { HOST_ARCHIVES, SampleHosts } from "./host-data.ts";

test.skipIf(checkNamespaceSupport()).each(readdirSync(HOST_ARCHIVES))(
  "the hosts in %s serve their data, resume their backups and admit a third",
  async (archive) => {
    const root = temporaryDirectory();
    execFileSync("tar", ["-xzf", join(HOST_ARCHIVES, archive), "-C", root]);
    const hosts = new SampleHosts(root);
    onTestFinished(() => hosts.close());
    for (const number of [1, 2])
      await hosts.run(number, "kelp osd fsck --dir /mnt/disk1; kelp agent --detach");
    for (const number of [1, 2]) {
      await hosts.waitUntil(`eval "$(kelp env)"
        kelp s3 cat --endpoint https://127.0.0.${number}:9000 s3://photos/sample | cmp sample`);
    }

    await hosts.waitUntil("kelp backup status | grep 'photos  *protected'");
    await hosts.run(
      2,
      `kelp restore s3://photos --at yesterday --from-backup --to s3://restored
      kelp s3 cat s3://restored/sample | cmp sample`,
    );

    await hosts.join(3, 2);
    const readHealth = () => hosts.run(3, "kelp health --detail || true");
    await expect.poll(readHealth, { timeout: 180_000, interval: 2_000 }).toMatch(/^HEALTH_OK/);
    await hosts.run(3, "kelp check");
  },
  600_000,
);
