/** Upgrades three servers from the previous release's .deb to this build's, under load. */
import { randomUUID } from "node:crypto";
import { copyFileSync } from "node:fs";
import { basename, join } from "node:path";
import { setTimeout as delay } from "node:timers/promises";
import { beforeEach, expect, test, vi } from "vitest";
import type { ProtectionItem } from "../../../admin/view/protection.ts";
import type { VersionReport } from "../../../cli/commands/cluster/versions.ts";
import { FEATURES } from "../../../cluster/map/features.ts";
import { buildCurrentDeb } from "../../deploy/debs.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { describeWithLinux, type LinuxGuest } from "../../interop/vm/linux-guest.ts";
import type { Server } from "../story/server.ts";
import { Site, WAIT } from "../story/site.ts";
import { buildPreviousDeb, hasPreviousCommit, PREVIOUS_COMMIT } from "./previous-build.ts";

const TIMEOUT_MS = 45 * 60_000;
const SNAPSHOT_WAIT_MS = 30_000;
const CONVERSION_WAIT = { timeout: 900_000, interval: 5_000 };
const DISKS_PER_HOST = 2;
/** The S3 client has three uploads in flight, and the hosts restart their gateways five times in all. */
const MAX_INTERRUPTED_UPLOADS = 15;
const RESERVED_STRIPE = /-\d+\.0$/;
const INSTALL = "apt install ./kelp_*.deb";
const RESTART = "kelp restart --rolling";
const VAULT_KEYS = "--access-key VAULT --secret-key test-only";

const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();

function copyPackage(site: Site, deb: string): void {
  copyFileSync(deb, join(site.directory, basename(deb)));
}

/** Returns a guest that can mount the file systems. */
async function createCluster(site: Site): Promise<LinuxGuest> {
  const [host1, host2, host3] = site.servers;
  await Promise.all(site.servers.map((server) => server.powerOn()));
  await Promise.all(site.servers.map((server) => site.follow(server, INSTALL)));
  const output = await site.follow(host1, "kelp bootstrap --address 10.0.0.1 --disk /mnt/disk*");
  await site.follow(host2, "kelp join TOKEN --disk /mnt/disk*");
  await host3.run(`kelp join ${/kelp1_\S+/.exec(output)} --disk /mnt/disk*`);
  await site.waitForHealth();
  await site.startClients();
  const guest = await site.startIscsiClient();
  await host1.run(`kelp env > s3.env; mkdir large; kelp bucket create s3://large
    kelp user create vault ${VAULT_KEYS}`);
  // The cluster is its own remote.
  const remote = `kelp remote create vault https://s3.example.com:9000 ${VAULT_KEYS} --ca-file ca.pem`;
  await vi.waitFor(() => host1.run(remote), WAIT);
  await host1.run("kelp backup enable vault/backups --yes");
  await site.follow(
    host1,
    "(umask 077 && kelp backup key > backup.key)",
    "kelp backup key --check backup.key",
  );
  await site.follow(host1, "kelp endpoint set --port 443");
  await finishStep(site, host1, "the setup");
  return guest;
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
  const osds = builds.filter(({ kind }) => kind === "osd");
  const releases = osds.flatMap(({ build, daemons }) =>
    daemons.map((name) => [name, build?.release]),
  );
  return {
    releases: Object.fromEntries(releases) as Record<string, string | undefined>,
    features: features.flatMap(({ name, isEnabled }) => (isEnabled ? name : [])),
  };
}

/** Like a reboot, this also replaces the supervisor. */
async function restartService(server: Server): Promise<void> {
  await server.run(`kelp host maintenance enter ${server.name}; systemctl restart kelp`);
  await vi.waitFor(() => server.run(`kelp host maintenance exit ${server.name}`), WAIT);
}

/** Upgrades every host, but enables no feature. `whileRolledBack` runs when host3 has the old package again. */
async function upgradeHosts(site: Site, deb: string, whileRolledBack?: () => Promise<void>) {
  const [host1, host2, host3] = site.servers;
  const before = await readVersions(site);
  const check = async (server: Server, upgradedHosts: number) => {
    await finishStep(site, server, `the restart of ${server.name}`);
    // Only the supervisor may keep its release.
    const outdated = await server.run(`find /proc/[0-9]*/exe -lname '/usr/lib/kelp/*' \\
      ! -lname "$(realpath /usr/lib/kelp/current)/*" \\
      ! -path /proc/$(systemctl show --value --property=MainPID kelp)/exe || true`);
    expect.soft(outdated, server.name).toBe("");
    const { releases, features } = await readVersions(site);
    const changed = Object.keys(releases).filter((osd) => releases[osd] !== before.releases[osd]);
    expect({ changed: changed.sort(), features }).toEqual({
      changed: Array.from({ length: upgradedHosts * DISKS_PER_HOST }, (_, id) => `osd.${id}`),
      features: before.features,
    });
  };
  await host1.run("mkdir old; mv kelp_*.deb old");
  copyPackage(site, deb);
  await site.follow(
    host1,
    "kelp config set controller auto-enable-features false",
    INSTALL,
    RESTART,
  );
  await check(host1, 1);
  await site.follow(host2, INSTALL);
  await restartService(host2);
  await check(host2, 2);
  await site.follow(host3, INSTALL);
  await restartService(host3);
  await check(host3, 3);

  // host1 runs new daemons under an old supervisor. The rollback makes host3 do the reverse.
  await host3.run("echo 'APT::Get::Assume-Yes true;' > /etc/apt/apt.conf");
  await site.follow(host3, "apt install --allow-downgrades ./old/kelp_*.deb", RESTART);
  await check(host3, 2);
  await whileRolledBack?.();
  await site.follow(host3, INSTALL, RESTART);
  await check(host3, 3);
}

async function enableFeatures(site: Site): Promise<void> {
  const [host1] = site.servers;
  await site.follow(host1, "kelp config set controller auto-enable-features true");
  await expect.poll(() => readVersions(site), WAIT).toMatchObject({ features: FEATURES });
  for (const server of site.servers)
    await expect.poll(() => server.run("ss -Hltn sport = 443"), WAIT).not.toBe("");
  await finishStep(site, host1, "enabling the features");
}

/** Converts the objects and files, with their history, to the recommended erasure coding. */
async function applyPlan(site: Site): Promise<void> {
  const [host1] = site.servers;
  const read = async (command: string) => JSON.parse(await host1.run(`kelp ${command} --json`));
  const listReplicated = () => read("object ls gateway.data");
  expect((await listReplicated()).length).toBeGreaterThan(2 * MAX_INTERRUPTED_UPLOADS);
  await host1.run("kelp config set gateway gc-grace-period 30s");
  expect(await read("plan --apply --yes")).toMatchObject({ conversion: { layout: "3+3" } });
  await expect.poll(async () => (await read("status")).conversion, CONVERSION_WAIT).toBeUndefined();
  expect((await read("map dump")).plan).toMatchObject({ state: "done" });
  // An interrupted upload leaves its reserved stripe for up to 20 minutes (invariant G26).
  const left: { name: string }[] = await listReplicated();
  expect(left.filter(({ name }) => !RESERVED_STRIPE.test(name))).toEqual([]);
  expect(left.length).toBeLessThanOrEqual(MAX_INTERRUPTED_UPLOADS);
  await finishStep(site, host1, "the conversion");
}

async function verifyBackups(site: Site): Promise<void> {
  const [host1] = site.servers;
  // A scheduled run may be in progress.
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

/** The times at which the history and the backups have the deleted data. */
interface RestoreTimes {
  readonly history: string;
  readonly backup: string;
}

/** Fills a bucket, a volume and a file system, backs them up, and deletes their data. */
async function createDeletedData(site: Site, guest: LinuxGuest): Promise<RestoreTimes> {
  const [host1] = site.servers;
  // This period takes a snapshot every 11 seconds.
  await host1.run(
    site.localize(`mkdir archive; for size in 1K 3M 9M; do head -c $size /dev/urandom > archive/$size; done
    kelp config set global default-history 2h
    kelp volume import archive/9M archive; kelp fs create archive --clients 10.0.0.0/24`),
  );
  await vi.waitFor(() => host1.run("kelp bucket create s3://archive"), WAIT);
  await host1.run("for file in archive/*; do kelp s3 cp $file s3://$file; done");
  await guest.run(`${mount(site, "archive")}; cp ${site.directory}/archive/* /mnt; sync`);
  await delay(SNAPSHOT_WAIT_MS);
  // No backup has the data yet, so a restore to this time must use the history.
  const history = new Date().toISOString();
  await vi.waitFor(() => host1.run("kelp backup run"), WAIT);
  // The remote dates objects to the second.
  await delay(2_000);
  const backup = new Date().toISOString();
  await guest.run("rm /mnt/*; umount /mnt");
  await host1.run("kelp s3 rm -r s3://archive/ --yes; kelp volume rm archive --yes");
  return { history, backup };
}

function mount(site: Site, name: string): string {
  return site.localize(`mount -t nfs 10.0.0.100:/${name} /mnt`);
}

/** Restores the deleted data from the history and from the backups, and compares it. */
async function restoreDeletedData(
  site: Site,
  guest: LinuxGuest,
  server: Server,
  { history, backup }: RestoreTimes,
) {
  for (const source of [`--at ${history}`, `--at ${backup} --from-backup`]) {
    const copy = `copy-${randomUUID().slice(0, 8)}`;
    for (const scheme of ["s3://", "volume:", "fs:"])
      await server.run(`kelp restore ${scheme}archive --to ${scheme}${copy} ${source}`);
    await server.run(
      site.localize(`. ./s3.env
      for file in $(ls archive); do kelp s3 cat s3://${copy}/$file | cmp archive/$file; done
      kelp volume export ${copy} ${copy}.img; cmp archive/9M ${copy}.img
      kelp fs set ${copy} --clients 10.0.0.0/24`),
    );
    await vi.waitFor(() => guest.run(mount(site, copy)), WAIT);
    await guest.run(`diff -r ${site.directory}/archive /mnt && umount /mnt`);
    site.log(`${server.name}: restored the deleted data ${source}`);
  }
}

/** Extracts the deleted data from the backups that the previous release made, and compares it. */
async function extractDeletedData(site: Site, { backup }: RestoreTimes): Promise<void> {
  const remote = `--from https://s3.example.com/backups ${VAULT_KEYS} --ca-file ca.pem`;
  await site.servers[0].run(`
    kelp backup extract ${remote} --backup-key backup.key --at ${backup} --to /root/extracted
    diff -r archive /root/extracted/buckets/archive
    diff -r archive /root/extracted/fs/archive
    cmp archive/9M /root/extracted/volumes/archive.img`);
  site.log("extracted the deleted data");
}

async function verifyData(site: Site): Promise<void> {
  const [host1, , host3] = site.servers;
  await finishStep(site, host1, "using the features");
  site.log(await site.clients.verify());
  expect(site.clients.takeFailures()).toEqual([]);
  await host1.run("for file in large/*; do kelp s3 cat s3://$file | cmp $file; done");
  site.log(await host1.run("kelp check"));
  // Reads would hide a bad replica.
  await host3.run(
    "systemctl stop kelp; for disk in /mnt/disk*; do kelp osd fsck --dir $disk; done",
  );
}

function prepareSite() {
  const [previous, current] = [buildPreviousDeb(), buildCurrentDeb(root)];
  const site = new Site(root, [DISKS_PER_HOST, DISKS_PER_HOST, DISKS_PER_HOST]);
  onCleanup(() => site.close(".ci/out/upgrade"));
  copyPackage(site, previous);
  return { site, current };
}

describeWithLinux("servers upgrade and roll back without a failed request", () => {
  beforeEach(({ skip }) => {
    skip(!hasPreviousCommit(), `needs commit ${PREVIOUS_COMMIT}; run git fetch --unshallow`);
  });

  test("from the previous release, whose history and backups outlive a conversion", {
    timeout: TIMEOUT_MS,
  }, async () => {
    const { site, current } = prepareSite();
    const [host1, , host3] = site.servers;
    const guest = await createCluster(site);
    const times = await createDeletedData(site, guest);
    await upgradeHosts(site, current, async () => {
      // The old release must be able to read what the new one has added to the backups.
      await vi.waitFor(() => host1.run("kelp backup run"), WAIT);
      await delay(2_000);
      await host3.run(`. ./s3.env
        kelp restore s3://large --from-backup --at ${new Date().toISOString()} --to s3://large-copy
        for file in $(ls large); do kelp s3 cat s3://large-copy/$file | cmp large/$file; done`);
      await restoreDeletedData(site, guest, host3, times);
    });
    await enableFeatures(site);
    await applyPlan(site);
    await verifyBackups(site);
    await restoreDeletedData(site, guest, host1, times);
    await extractDeletedData(site, times);
    await verifyData(site);
  });
});
