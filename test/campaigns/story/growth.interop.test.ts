/** A cluster grows from one server to five and shrinks to three. The owner follows what Kelp prints. */
import { copyFileSync } from "node:fs";
import { join } from "node:path";
import { beforeEach, describe, expect, test, vi } from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import type { PoolDfRow } from "../../../cluster/message/query.ts";
import { buildCurrentDeb } from "../../deploy/debs.ts";
import { useCleanup } from "../../harness/cleanup.ts";
import { checkNamespaceSupport } from "../../harness/cluster/net-hosts.ts";
import { interopTool } from "../../harness/interop.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { Server } from "./server.ts";
import { Site, WAIT } from "./site.ts";

const root = useTemporaryDirectory(beforeEach);
const onCleanup = useCleanup();
const LONG_WAIT = { timeout: 900_000, interval: 5_000 };
const APPLY_COMMAND = /kelp plan [\w +-]*--apply[\w +-]*/;

const kelp = (site: Site, line: string) => site.servers[0].run(`kelp ${line}`);

async function waitUntilSettled(site: Site, event: string): Promise<string[]> {
  await vi.waitFor(async () => {
    const health = await kelp(site, "health --detail || true");
    if (!health.startsWith("HEALTH_OK")) throw new Error(health);
  }, LONG_WAIT);
  return await site.resume(event);
}

/** Runs the command in `advice`, and waits for the conversion. */
async function applyAdvice(site: Site, advice: string): Promise<void> {
  site.log(advice);
  const command = assertDefined(APPLY_COMMAND.exec(advice)?.[0], advice);
  site.log(await site.servers[0].run(`${command} --yes`));
  await vi.waitFor(async () => {
    expect(JSON.parse(await kelp(site, "status --json")).conversion).toBeUndefined();
  }, LONG_WAIT);
  expect(await waitUntilSettled(site, command)).toEqual([]);
}

async function expectOnlyTargetsUsed(site: Site): Promise<void> {
  const { plan } = JSON.parse(await kelp(site, "map dump --json"));
  const pools: PoolDfRow[] = JSON.parse(await kelp(site, "df --json")).pools;
  const others = pools.filter(({ pool }) => pool !== plan.objectPool && pool !== plan.filePool);
  expect(others.map(({ name }) => name).sort()).toEqual([
    "filesystems",
    "gateway.data",
    "gateway.index",
    "volumes",
  ]);
  expect(others.find(({ name }) => name === "gateway.data")?.objects).toBe(0);
}

async function reboot(site: Site, server: Server): Promise<void> {
  await kelp(site, `host maintenance enter ${server.name}`);
  await server.run("systemctl stop kelp; sync -f /");
  await server.cutPower();
  expect(await site.resume(`the stop of ${server.name}`)).toEqual([]);
  await server.powerOn();
  await vi.waitFor(async () => {
    const { osds } = JSON.parse(await kelp(site, "status --json"));
    expect(osds.up).toBe(osds.count);
  }, WAIT);
  await kelp(site, `host maintenance exit ${server.name}`);
  expect(await waitUntilSettled(site, `the reboot of ${server.name}`)).toEqual([]);
}

async function removeServer(site: Site, server: Server): Promise<void> {
  const drain = `host drain ${server.name} --yes 2>&1`;
  const output = await kelp(site, `${drain} || true`);
  if (APPLY_COMMAND.test(output)) await applyAdvice(site, output);
  site.log(await kelp(site, drain));
  site.log(await kelp(site, `host rm ${server.name} --yes 2>&1`));
  await server.cutPower();
  expect(await waitUntilSettled(site, `the removal of ${server.name}`)).toEqual([]);
}

describe.skipIf(checkNamespaceSupport())("as root", { timeout: 60 * 60_000 }, () => {
  interopTool({ command: "linux.uml", debianPackage: "user-mode-linux" })("real hosts", () => {
    test("one server becomes three, five and three again", async () => {
      const site = new Site(root, [4, 2, 2]);
      const extras = site.spareNets.map(
        (net, at) => new Server({ name: `host${at + 4}`, root, net, diskCount: 2 }),
      );
      onCleanup(async () => {
        await Promise.allSettled(extras.map((server) => server.remove()));
        await site.close(".ci/out/growth");
      });
      const [host1, host2, host3] = site.servers;
      copyFileSync(buildCurrentDeb(root), join(site.directory, "kelp_current.deb"));
      const install = async (server: Server) => {
        await server.powerOn();
        await site.follow(server, "apt install ./kelp_*.deb");
      };
      const addServers = async (servers: readonly Server[], options = "") => {
        for (const server of servers) {
          await install(server);
          const [token] = /kelp1_\S+/.exec(await kelp(site, `host add ${options}`)) ?? [];
          await server.run(`kelp join ${token} --disk /mnt/disk*`);
        }
        await site.resume(`the join of ${servers.map(({ name }) => name)}`);
      };

      await install(host1);
      await host1.run(
        site.localize("kelp bootstrap --address 10.0.0.1 --disk /mnt/disk* --erasure 2+2"),
      );
      await kelp(site, "config set gateway gc-grace-period 30s");
      await site.startClients();
      await host1.run(
        "head -c 3000000 /dev/urandom > original; kelp s3 cp original s3://photos/original",
      );
      const pastTime = await host1.run("sleep 2; date -u +%FT%TZ; sleep 2");
      await kelp(site, "s3 rm s3://photos/original");

      await addServers([host2, host3]);
      await applyAdvice(site, await kelp(site, "plan"));
      await expectOnlyTargetsUsed(site);
      await reboot(site, host3);

      await addServers(extras, "--roles osd");
      await applyAdvice(site, await kelp(site, "plan"));
      await expectOnlyTargetsUsed(site);

      for (const server of extras.toReversed()) await removeServer(site, server);
      await expectOnlyTargetsUsed(site);
      await reboot(site, host2);

      await kelp(site, `restore s3://photos/original --at ${pastTime} --yes`);
      await host1.run("kelp s3 cp s3://photos/original restored; cmp original restored");
      site.log(await site.clients.verify());
      site.log(await kelp(site, "check"));
    });
  });
});
