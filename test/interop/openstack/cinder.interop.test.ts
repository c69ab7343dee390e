/**
 * Runs Tempest and Nova's attachment requests against real Cinder services with Kelp's driver.
 * The driver's settings come from docs/how-to/clouds.md, and Tempest's expected results from
 * docs/reference/support.md.
 */

import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { apiClient, apiKeyOf, createUser } from "../../admin/api/api-client.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { interopTool } from "../../harness/interop.ts";
import { temporaryDirectory, useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { Cinder, TEMPEST_SETTINGS } from "./cinder.ts";
import { Keystone } from "./keystone.ts";
import { IS_RECENT_RELEASE, readCinderVersion, releasePackage } from "./release.ts";
import { runTempestPackage, TEMPEST_TIMEOUT_MS } from "./tempest.ts";

vi.setConfig({ testTimeout: TEMPEST_TIMEOUT_MS, hookTimeout: TEMPEST_TIMEOUT_MS });

const GIB = 2 ** 30;
const { accessKey, secretKey } = apiKeyOf("cinder");

interopTool(releasePackage("cinder"))("Cinder", () => {
  const cluster = useLocalCluster("--monitors", "1", "--osds", "1");
  const directory = useTemporaryDirectory(beforeAll);
  let keystone: Keystone;
  let cinder: Cinder;

  beforeAll(async () => {
    await createUser(cluster, "cinder", "--role", "provisioner");
    keystone = await Keystone.start(directory);
    const [closedPort] = await freePorts(1);
    cinder = await Cinder.start(keystone, directory, {
      kelp_api_urls: `http://127.0.0.1:${closedPort},${new URL(cluster.info.dashboard).origin}`,
      kelp_access_key: accessKey,
      kelp_secret_key: secretKey,
      kelp_ca_file: "",
    });
  });
  afterAll(() => Promise.all([cinder?.daemon.kill(), keystone?.daemon.kill()]));

  const readKelp = async (path: string) =>
    JSON.parse((await apiClient(cluster.info.dashboard, "cinder").get(`/v1/volumes${path}`)).text);
  const initiatorOf = (host: string) => `iqn.2000-01.test.example:${host}`;
  const listHosts = async (id: string) =>
    (await readKelp(`/volume-${id}`)).initiators.map(
      ({ initiator = "" }) => initiator.split(":")[1],
    );

  async function attach(volume_uuid: string, host: string, instance_uuid = randomUUID()) {
    const connector = { host, initiator: initiatorOf(host), multipath: true };
    const body = { attachment: { volume_uuid, instance_uuid, connector } };
    const { attachment } = await cinder.send("POST /attachments", body);
    await cinder.send(`POST /attachments/${attachment.id}/action`, { "os-complete": null });
    return attachment;
  }

  interopTool(releasePackage("tempest"))("Tempest", () => {
    // On a recent release, cinder-services.interop.test.ts runs these packages with more services.
    test.skipIf(IS_RECENT_RELEASE).each(["volume", "volume.admin"])(
      "%s passes, except for tests that need other services",
      async (name) => {
        const { passed, failed, skipped } = await runTempestPackage(
          keystone,
          name,
          TEMPEST_SETTINGS,
          temporaryDirectory(),
        );
        // This test needs Glance but does not declare it, so it fails before its first request.
        const { "VolumesExtendTest.test_volume_extend": undeclared, ...others } = failed;
        expect(others).toEqual({});
        const reasons = Object.values(skipped);
        if (undeclared !== undefined) {
          expect(undeclared).toContain("no attribute 'images_client'");
          reasons.push("Glance");
        }
        const countOf = (pattern: RegExp) => reasons.filter((each) => pattern.test(each)).length;
        const [nova, glance, backups] = [
          countOf(/compute/),
          countOf(/image|Glance/),
          countOf(/backup/),
        ];
        expect(reasons).toHaveLength(nova + glance + backups);
        expect(readFileSync("docs/reference/support.md", "utf8")).toContain(
          `| ${readCinderVersion()} | \`tempest.api.${name}\` | ${passed.length} | ${nova} | ${glance} | ${backups} |`,
        );
        await expect.poll(() => readKelp(""), { timeout: 60_000 }).toEqual({ volumes: [] });
      },
    );
  });

  describe("driver", () => {
    test("both hosts have access during a live migration, and no secret is logged", async () => {
      const id = await cinder.create("volume", { size: 1 });
      const source = await attach(id, "a");
      await attach(id, "b", source.instance);
      expect(await listHosts(id)).toEqual(["a", "b"]);
      await cinder.send(`DELETE /attachments/${source.id}`);
      expect(await listHosts(id)).toEqual(["b"]);
      const log = await readFile(join(directory, "cinder.log"), "utf8");
      expect(log).toContain(source.connection_info.target_iqn);
      for (const secret of [secretKey, source.connection_info.auth_password])
        expect(log.split("\n").filter((line) => line.includes(secret))).toEqual([]);
    });

    test("a host keeps access until its last detach, or a forced one", async () => {
      const volume_type = { name: "shared", extra_specs: { multiattach: "<is> True" } };
      await cinder.send("POST /types", { volume_type });
      const id = await cinder.create("volume", { size: 1, volume_type: "shared" });
      const [first, second] = [await attach(id, "a"), await attach(id, "a")];
      expect(second.connection_info.auth_password).toBe(first.connection_info.auth_password);
      await cinder.send(`DELETE /attachments/${first.id}`);
      expect(await listHosts(id)).toEqual(["a"]);
      await cinder.send(`DELETE /attachments/${second.id}`);
      expect(await listHosts(id)).toEqual([]);

      await attach(id, "a");
      const { id: attachment_id } = await attach(id, "b");
      await cinder.send(`POST /volumes/${id}/action`, { "os-force_detach": { attachment_id } });
      expect(await listHosts(id)).toEqual([]);
    });

    test("deletes a volume and its snapshot before their clones", async () => {
      const id = await cinder.create("volume", { size: 1 });
      const snapshot_id = await cinder.create("snapshot", { volume_id: id });
      const clones = [
        await cinder.create("volume", { size: 2, snapshot_id }),
        await cinder.create("volume", { size: 2, source_volid: id }),
      ];
      await cinder.remove("snapshot", snapshot_id);
      await cinder.remove("volume", id);
      for (const clone of clones) {
        expect(await readKelp(`/volume-${clone}`)).toMatchObject({ size: 2 * GIB });
        // Cinder can also delete a volume that is already gone.
        await cluster.kelp("volume", "rm", `volume-${clone}`, "--yes");
        await cinder.remove("volume", clone);
      }
    });

    test("adopts a volume only once, and keeps its size when reverting to a smaller snapshot", async () => {
      await cluster.kelp("volume", "create", "old", "--size", "1M");
      await cluster.kelp("volume", "snapshot", "old@s");
      await cluster.kelp("user", "assign", "cinder", "volume", "old");
      const volume = { host: "node@kelp#kelp", ref: { "source-name": "old" } };
      const id = await cinder.create("volume", volume, "manageable_volumes");
      const again = (await cinder.send("POST /manageable_volumes", { volume })).volume.id;
      expect(await cinder.settle("volume", again)).toBe("error");
      await cinder.remove("volume", again);

      const snapshot = { volume_id: id, ref: { "source-name": "s" } };
      const snapshot_id = await cinder.create("snapshot", snapshot, "manageable_snapshots");
      await cinder.send(`POST /volumes/${id}/action`, { revert: { snapshot_id } });
      expect(await cinder.settle("volume", id)).toBe("available");
      expect(await readKelp("/old")).toMatchObject({ size: GIB });
    });
  });
});
