/**
 * Runs Tempest's volume tests with Glance and cinder-backup, and follows a disk's data through
 * images, backups and a migration. Run it with `.ci/run cinder`.
 *
 * The settings come from docs/how-to/clouds.md, and Tempest's expected results from
 * docs/reference/support.md.
 */
import { execFile } from "node:child_process";
import { randomBytes, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { readFile, truncate, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { promisify } from "node:util";
import { describe, expect, test } from "vitest";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { describeWithLinux } from "../vm/linux-guest.ts";
import { TEMPEST_SETTINGS } from "./cinder.ts";
import { IS_RECENT_RELEASE, readCinderVersion } from "./release.ts";
import { ISCSI_PORTS, type StorageCloud, startStorageCloud } from "./storage-cloud.ts";
import { runTempestPackage } from "./tempest.ts";

const MIB = 2 ** 20;
const GIB = 2 ** 30;
const TIMEOUT_MS = 60 * 60_000;
/** Cinder's API shares the guest's only CPU with the data copies, so polls must be rare. */
const POLL = { timeout: 20 * 60_000, interval: 3_000 };
const TEMPEST_POLL = { build_timeout: POLL.timeout / 1_000, build_interval: POLL.interval / 1_000 };
/** A qemu-io command. It writes far behind the image's data, and across two backup objects. */
const CHANGE = "write -P 7 999M 2M";

const run = promisify(execFile);

describe.runIf(IS_RECENT_RELEASE)("with KELP_OPENSTACK_VENV", () =>
  describeWithLinux("Cinder with Glance and backups", () => {
    test.each([
      ["volume", "Swift"],
      ["volume.admin", "S3"],
    ])("passes Tempest's %s tests over %s", { timeout: TIMEOUT_MS }, async (name, protocol) => {
      const cloud = await startStorageCloud(protocol);
      const { image } = await createImage(cloud);
      const settings = {
        ...TEMPEST_SETTINGS,
        service_available: { cinder: true, glance: true, neutron: false, nova: false },
        "service-clients": { http_timeout: 300 },
        compute: { image_ref: image },
        "compute-feature-enabled": { volume_multiattach: true },
        image: TEMPEST_POLL,
        volume: { ...TEMPEST_SETTINGS.volume, ...TEMPEST_POLL, catalog_type: "volumev3" },
        "volume-feature-enabled": { ...TEMPEST_SETTINGS["volume-feature-enabled"], backup: true },
      };
      const { passed, failed, skipped } = await runTempestPackage(
        cloud.keystone,
        name,
        settings,
        temporaryDirectory(),
        TIMEOUT_MS,
      );
      expect(failed).toEqual({});
      const skips = Object.entries(skipped);
      expect(skips.filter(([, reason]) => !/compute|Nova/.test(reason))).toEqual([]);
      const row = [
        readCinderVersion(),
        `\`tempest.api.${name}\``,
        passed.length,
        skips.length,
        0,
        0,
      ];
      expect(readFileSync("docs/reference/support.md", "utf8")).toContain(`| ${row.join(" | ")} |`);
      await cloud.glance.remove(image);
      await expectNothingLeft(cloud);
    });

    test.each(["Swift", "S3"])(
      "keeps a disk's data over %s",
      { timeout: TIMEOUT_MS },
      async (protocol) => {
        const cloud = await startStorageCloud(protocol);
        const { cinder, glance } = cloud;
        const { image, rawFile } = await createImage(cloud);
        const volume_id = await cinder.create("volume", { size: 1, imageRef: image });
        const full = await cinder.create("backup", { volume_id });

        // Cinder reads a volume that is in use from a temporary clone.
        const attachment = await attachAndChange(cloud, volume_id);
        const incremental = await cinder.create("backup", {
          volume_id,
          incremental: true,
          force: true,
        });
        await cinder.send(`DELETE /attachments/${attachment}`);
        await cinder.remove("volume", volume_id);
        expect(await listUsedBuckets(cloud)).toEqual(
          protocol === "S3" ? ["cinder-backups", "glance-images"] : ["glance", "volumebackups"],
        );

        const { restore } = await cinder.send(`POST /backups/${incremental}/restore`, {
          restore: {},
        });
        expect(await cinder.settle("volume", restore.volume_id)).toBe("available");
        const migrated = await adoptAndMigrate(cloud, restore.volume_id);
        const copy = await uploadVolume(cloud, migrated);
        const copyFile = join(temporaryDirectory(), "copy.qcow2");
        await writeFile(copyFile, await glance.download(copy));
        await truncate(rawFile, GIB);
        await run("qemu-io", ["-f", "raw", "-c", CHANGE, rawFile]);
        await run("qemu-img", ["compare", "-f", "raw", "-F", "qcow2", rawFile, copyFile]);
        await expectMultipath(cloud);

        await cinder.remove("volume", migrated);
        for (const id of [incremental, full]) await cinder.remove("backup", id);
        for (const id of [image, copy]) await glance.remove(id);
        await expectNothingLeft(cloud);
      },
    );
  }),
);

/** Returns the ID of a new qcow2 image, and a raw file with the same data. */
async function createImage({ glance }: StorageCloud) {
  const rawFile = join(temporaryDirectory(), "disk");
  await writeFile(rawFile, [randomBytes(MIB), Buffer.alloc(MIB), randomBytes(MIB)]);
  await run("qemu-img", ["convert", "-f", "raw", "-O", "qcow2", rawFile, `${rawFile}.qcow2`]);
  return { image: await glance.upload("qcow2", await readFile(`${rawFile}.qcow2`)), rawFile };
}

/** Attaches the volume as Nova does, and writes CHANGE. Returns the attachment's ID. */
async function attachAndChange({ cinder }: StorageCloud, volume_uuid: string): Promise<string> {
  const connector = { host: "compute", initiator: "iqn.2000-01.test.example:compute" };
  const { attachment } = await cinder.send("POST /attachments", {
    attachment: { volume_uuid, instance_uuid: randomUUID(), connector },
  });
  await cinder.send(`POST /attachments/${attachment.id}/action`, { "os-complete": null });
  const access = attachment.connection_info;
  const device = {
    driver: "iscsi",
    transport: "tcp",
    portal: access.target_portal,
    target: access.target_iqn,
    lun: access.target_lun,
    user: access.auth_username,
    password: access.auth_password,
    "initiator-name": connector.initiator,
  };
  const options = Object.entries(device).map((option) => option.join("="));
  await run("qemu-io", ["--image-opts", "-c", CHANGE, options.join()]);
  return attachment.id;
}

/**
 * Releases and adopts the volume, then copies it to the other back end. Returns its new ID. The
 * destination's record starts as a copy of the source's, which holds an adopted volume's name.
 */
async function adoptAndMigrate({ cinder }: StorageCloud, original: string): Promise<string> {
  await cinder.send(`POST /volumes/${original}/action`, { "os-unmanage": null });
  expect(await cinder.settle("volume", original)).toBe("deleted");
  const volume = { host: "node@kelp#kelp", ref: { "source-name": `volume-${original}` } };
  const id = await cinder.create("volume", volume, "manageable_volumes");
  const host = "node@kelp2#kelp2";
  await cinder.send(`POST /volumes/${id}/action`, {
    "os-migrate_volume": { host, force_host_copy: true },
  });
  const read = async () => (await cinder.send(`GET /volumes/${id}`)).volume;
  await expect.poll(async () => (await read()).migration_status, POLL).toMatch(/success|error/);
  expect(await read()).toMatchObject({
    migration_status: "success",
    "os-vol-host-attr:host": host,
  });
  return id;
}

/** Returns the ID of the new qcow2 image. */
async function uploadVolume({ cinder }: StorageCloud, id: string): Promise<string> {
  const action = "os-volume_upload_image";
  const response = await cinder.send(`POST /volumes/${id}/action`, {
    [action]: { image_name: "copy", disk_format: "qcow2" },
  });
  expect(await cinder.settle("volume", id)).toBe("available");
  return response[action].image_id;
}

/** Checks that every attachment so far has tried both iSCSI servers. */
async function expectMultipath({ logFile }: StorageCloud): Promise<void> {
  const log = await readFile(logFile, "utf8");
  const [first, second] = ISCSI_PORTS.map((port) => {
    const logins = log.split(`:${port} --login" returned: 0`).length - 1;
    expect(logins).toBeGreaterThan(0);
    // In a slow guest, iscsiadm can time out on its own lock. os-brick then uses the other path.
    const failures = log.match(new RegExp(`Exception connecting to \\S+:${port}`, "g")) ?? [];
    return logins + failures.length;
  });
  expect(second).toBe(first);
}

async function listUsedBuckets({ kelp }: StorageCloud): Promise<string[]> {
  const buckets: { name: string; usage: { objects: number } }[] = await kelp("bucket ls");
  return buckets.flatMap(({ name, usage }) => (usage.objects > 0 ? [name] : [])).sort();
}

async function expectNothingLeft(cloud: StorageCloud): Promise<void> {
  const poll = { ...POLL, timeout: 120_000 };
  await expect.poll(() => cloud.kelp("volume ls"), poll).toEqual([]);
  await expect.poll(() => listUsedBuckets(cloud), poll).toEqual([]);
  expect(await cloud.guest.run("ls /sys/class/iscsi_session")).toBe("");
}
