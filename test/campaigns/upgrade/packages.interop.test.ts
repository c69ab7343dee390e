/** Upgrades three servers from the previous release's .deb to this build's, under load. */
import { copyFileSync, readdirSync } from "node:fs";
import { basename, join } from "node:path";
import { beforeEach, expect, test, vi } from "vitest";
import type { ProtectionItem } from "../../../admin/view/protection.ts";
import type { VersionReport } from "../../../cli/commands/cluster/versions.ts";
import { BASELINE, FEATURES } from "../../../cluster/map/features.ts";
import { buildCurrentDeb } from "../../deploy/debs.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { describeWithLinux } from "../../interop/vm/linux-guest.ts";
import type { Server } from "../story/server.ts";
import { Site, WAIT } from "../story/site.ts";
import { buildPreviousDeb, hasPreviousCommit, PREVIOUS_COMMIT } from "./previous-build.ts";

const TIMEOUT_MS = 45 * 60_000;
const INSTALL = "apt install ./kelp_*.deb";
const PREVIOUS_RELEASE = "0.1.0";
const VAULT_KEYS = "--access-key VAULT --secret-key test-only";

const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

function copyPackage(site: Site, deb: string): void {
  copyFileSync(deb, join(site.directory, basename(deb)));
}

async function createCluster(site: Site): Promise<void> {
  const [host1, host2, host3] = site.servers;
  await Promise.all(site.servers.map((server) => server.powerOn()));
  await Promise.all(site.servers.map((server) => site.follow(server, INSTALL)));
  const output = await site.follow(host1, "kelp bootstrap --address 10.0.0.1 --disk /mnt/disk*");
  await site.follow(host2, "kelp join TOKEN --disk /mnt/disk*");
  await host3.run(`kelp join ${/kelp1_\S+/.exec(output)} --disk /mnt/disk* --blob-store files`);
  await site.waitForHealth();
  await site.startClients();
  await site.startIscsiClient();
  await host1.run(`kelp env > s3.env; mkdir large; kelp s3 mb s3://large
    kelp user create vault ${VAULT_KEYS}`);
  // The cluster is its own remote.
  const remote = `kelp remote create vault https://s3.example.com:9000 ${VAULT_KEYS} --ca-file ca.pem`;
  await vi.waitFor(() => host1.run(remote), WAIT);
  await host1.run("kelp backup enable vault/backups");
  await site.follow(
    host1,
    "(umask 077 && kelp backup key > backup.key)",
    "kelp backup key --check backup.key",
  );
  // The previous release changes only the URL. Its gateways have no option to listen on this port.
  await site.follow(host1, "kelp endpoint set --port 443");
  await finishStep(site, host1, "the setup");
}

/** Adds a multipart object with the command of `server`, and requires that no client has failed. */
async function finishStep(site: Site, server: Server, event: string): Promise<void> {
  await site.waitForHealth();
  await server.run(`. ./s3.env; file=$(mktemp large/XXXXXX)
    head -c 9M /dev/urandom > $file; kelp s3 cp $file s3://$file`);
  expect.soft(await site.resume(event), event).toEqual([]);
}

async function readVersions({ servers: [host1] }: Site) {
  const { builds, features }: VersionReport = JSON.parse(await host1.run("kelp versions --json"));
  const upgraded = builds.filter(({ build }) => build && build.release !== PREVIOUS_RELEASE);
  return {
    upgradedOsds: upgraded.flatMap(({ kind, daemons }) => (kind === "osd" ? daemons : [])),
    features: features.flatMap(({ name, isEnabled }) => (isEnabled ? name : [])),
  };
}

async function restartDaemons(site: Site, server: Server, upgradedOsds: string[]): Promise<void> {
  await site.follow(server, "kelp restart --rolling");
  await checkRestart(site, server, upgradedOsds);
}

/** Like a reboot, this also replaces the supervisor. */
async function restartService(site: Site, server: Server, upgradedOsds: string[]): Promise<void> {
  await server.run(`kelp host maintenance enter ${server.name}; systemctl restart kelp`);
  await vi.waitFor(() => server.run(`kelp host maintenance exit ${server.name}`), WAIT);
  await checkRestart(site, server, upgradedOsds);
}

async function checkRestart(site: Site, server: Server, upgradedOsds: string[]): Promise<void> {
  await finishStep(site, server, `the restart of ${server.name}`);
  // Only the supervisor may keep its release.
  const outdated = await server.run(`find /proc/[0-9]*/exe -lname '/usr/lib/kelp/*' \\
    ! -lname "$(realpath /usr/lib/kelp/current)/*" \\
    ! -path /proc/$(systemctl show --value --property=MainPID kelp)/exe || true`);
  expect.soft(outdated, server.name).toBe("");
  expect(await readVersions(site)).toEqual({ upgradedOsds, features: BASELINE });
}

async function enableFeatures(site: Site): Promise<void> {
  const [host1, , host3] = site.servers;
  const listSegments = () => host3.run("find /mnt/disk1 -name '*.seg'");
  expect(await listSegments()).not.toBe("");
  await site.follow(host1, "kelp config set controller auto-enable-features true");
  await expect.poll(() => readVersions(site), WAIT).toMatchObject({ features: FEATURES });
  await expect.poll(listSegments, WAIT).toBe("");
  for (const server of site.servers)
    await expect.poll(() => server.run("ss -Hltn sport = 443"), WAIT).not.toBe("");
  await finishStep(site, host1, "enabling the features");
}

async function useHistory(site: Site): Promise<void> {
  const [host1] = site.servers;
  await site.follow(
    host1,
    "kelp bucket set photos --history 30d",
    "kelp volume set web --history 30d",
    "kelp fs set shared --history 30d",
  );
  await host1.run("kelp bucket set large --history 30d");
  const at = new Date().toISOString();
  await host1.run("for file in large/*; do kelp s3 rm s3://$file; done");
  const restore = async (args: string) =>
    JSON.parse(await host1.run(`kelp restore ${args} --json`));
  const restored = readdirSync(join(site.directory, "large")).length;
  expect(await restore(`s3://large --at ${at}`)).toMatchObject({ restored, failed: 0 });
  for (const args of ["volume:web --to volume:web-old", "fs:shared/0 --to fs:shared-old"]) {
    // This fails until the first scheduled snapshot exists.
    const report = await vi.waitFor(() => restore(`${args} --at "1s ago"`), WAIT);
    expect.soft(report).toMatchObject({ restored: 1, failed: 0 });
  }
}

async function extendBackups(site: Site): Promise<void> {
  const [host1] = site.servers;
  await site.follow(host1, "kelp backup enable vault/backups --yes");
  // The previous release has not tested its backups of the volumes. A scheduled run may be in progress.
  await vi.waitFor(() => host1.run("kelp backup run"), WAIT);
  const listProtected = async (): Promise<string[]> => {
    const status = await host1.run("kelp backup status --json || true");
    const groups: { items: ProtectionItem[] }[] = JSON.parse(status).groups;
    const items = groups.flatMap(({ items }) => items);
    return items.flatMap(({ name, state }) => (state === "protected" ? name : []));
  };
  await expect
    .poll(listProtected, WAIT)
    .toEqual(expect.arrayContaining(["photos", "large", "disk", "web", "shared"]));
}

describeWithLinux("servers with the previous release's package", () => {
  test("upgrade and roll back without a failed request", { timeout: TIMEOUT_MS }, async ({
    skip,
  }) => {
    skip(!hasPreviousCommit(), `needs commit ${PREVIOUS_COMMIT}; run git fetch --unshallow`);
    const [previous, current] = [buildPreviousDeb(), buildCurrentDeb(root)];
    const site = new Site(root, [1, 1, 1]);
    onCleanup(() => site.close(".ci/out/upgrade"));
    const [host1, host2, host3] = site.servers;
    copyPackage(site, previous);
    await createCluster(site);

    await host1.run("mkdir old; mv kelp_*.deb old");
    copyPackage(site, current);
    await site.follow(host1, "kelp config set controller auto-enable-features false", INSTALL);
    await restartDaemons(site, host1, ["osd.0"]);
    await site.follow(host2, INSTALL);
    await restartService(site, host2, ["osd.0", "osd.1"]);
    await site.follow(host3, INSTALL);
    await restartService(site, host3, ["osd.0", "osd.1", "osd.2"]);

    // host1 runs new daemons under an old supervisor. The rollback makes host3 do the reverse.
    await host3.run("echo 'APT::Get::Assume-Yes true;' > /etc/apt/apt.conf");
    await site.follow(host3, "apt install --allow-downgrades ./old/kelp_*.deb");
    await restartDaemons(site, host3, ["osd.0", "osd.1"]);
    await site.follow(host3, INSTALL);
    await restartDaemons(site, host3, ["osd.0", "osd.1", "osd.2"]);

    await enableFeatures(site);
    await useHistory(site);
    await extendBackups(site);
    await finishStep(site, host1, "using the features");

    site.log(await site.clients.verify());
    expect(site.clients.takeFailures()).toEqual([]);
    await host1.run("for file in large/*; do kelp s3 cat s3://$file | cmp $file; done");
    site.log(await host1.run("kelp check"));
    // Reads would hide a bad replica on the converted store.
    await host3.run("systemctl stop kelp; kelp osd fsck --dir /mnt/disk1");
  });
});
