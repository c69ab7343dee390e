/** The Overview and Cluster pages. The tests share one cluster and run in order. */
import { randomBytes } from "node:crypto";
import { buffer } from "node:stream/consumers";
import { S3 } from "@aws-sdk/client-s3";
import type { Page } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import type { HostView, SessionView } from "../../admin/view/schemas.ts";
import type { PgMapping } from "../../cli/commands/pg/pg-mapping.ts";
import type { ClusterStatus, HealthReport, OsdDf } from "../../cluster/message/query.ts";
import { useLocalCluster } from "../harness/cluster/local-cluster.ts";
import { describeInBrowser, expectPresentable, rewriteSession, useBrowser } from "./browser.ts";

const POLL = { timeout: 120_000, interval: 1_000 };

describeInBrowser("the dashboard", () => {
  const cluster = useLocalCluster("--monitors", "1");
  const open = useBrowser(cluster);
  const query = async <T>(...args: string[]): Promise<T> =>
    JSON.parse(await cluster.kelp(...args, "--json"));

  test("Overview explains a failing health check, mutes it and logs that", async () => {
    const page = await open("#/overview");
    await cluster.kelp("cluster", "flag", "set", "noout");
    const check = page.getByRole("article", { name: "osdmap_flags" });
    await check.getByText("kelp cluster flag unset").waitFor();
    await expectPresentable(page, "overview");

    await check.getByRole("button", { name: "Mute" }).click();
    await check.getByRole("button", { name: "Unmute" }).waitFor();
    const { checks } = await query<HealthReport>("health");
    expect(checks).toContainEqual(expect.objectContaining({ code: "OSDMAP_FLAGS", isMuted: true }));
    await page
      .getByRole("list", { name: "Events" })
      .getByText(/muted health check/i)
      .waitFor();

    await cluster.kelp("cluster", "flag", "unset", "noout");
    await page.getByText("All health checks pass.").waitFor();

    const readBackground = () => page.evaluate("getComputedStyle(document.body).backgroundColor");
    const light = await readBackground();
    await page.getByRole("button", { name: "Switch theme" }).click();
    expect(await readBackground()).not.toBe(light);
  });

  test("Overview runs the doctor only on request, and shows a problem with its fix", async () => {
    await cluster.kelp("config", "rm", "controller", "snapshot-pool");
    const page = await open("#/overview");
    let runCount = 0;
    page.on("request", (request) => {
      if (request.url().endsWith("/diagnosis")) runCount += 1;
    });
    await page.reload();
    await page.getByRole("button", { name: "Run checks" }).click();
    await page.getByRole("alert").getByText("kelp config set controller snapshot-pool").waitFor();
    expect(runCount).toBe(1);
    const ports = page.getByRole("article", { name: "ports" });
    expect(await ports.locator(".badge.good").count()).toBe(1);
    await expectPresentable(page, "doctor");
  });

  test("Cluster puts one host at a time into maintenance, and ends it", async () => {
    const page = await open("#/cluster/hosts", { expectedErrors: /status of 409.*maintenance/ });
    const dialog = page.getByRole("dialog");
    const submit = (name: string) => dialog.getByRole("button", { name, exact: true }).click();
    const readHosts = () => query<HostView[]>("host", "ls");
    const listInMaintenance = async () =>
      (await readHosts()).filter(({ state }) => state === "maintenance").map(({ name }) => name);
    const hosts = (await readHosts()).filter(({ osds }) => osds.length > 0);
    const [first = "", second = ""] = hosts.map(({ name }) => name);
    await expect.poll(() => cluster.kelp("osd", "ok-to-stop", "0"), POLL).toBeDefined();
    await chooseAction(page, first, "Start maintenance");
    await expectPresentable(page, "maintenance-start");
    await submit("Start maintenance");
    await dialog.getByRole("status").waitFor();
    await expectPresentable(page, "maintenance-started");
    await submit("Close");

    await chooseAction(page, second, "Start maintenance");
    await submit("Start maintenance");
    expect(await dialog.getByRole("alert").innerText()).not.toContain("--force");
    await expectPresentable(page, "maintenance-refused");
    await submit("Cancel");
    expect(await listInMaintenance()).toEqual([first]);
    await expectPresentable(page, "hosts-maintenance");

    await chooseAction(page, first, "End maintenance");
    await expectPresentable(page, "maintenance-end");
    await submit("End maintenance");
    await dialog.waitFor({ state: "detached" });
    expect(await listInMaintenance()).toEqual([]);
  });

  test("Cluster replaces a disk", async () => {
    const readOsd = () => query<{ uuid: string; up: boolean }>("osd", "info", "0");
    const { uuid } = await readOsd();
    await cluster.kelp("config", "set", "controller", "down-out-interval", "10m");
    await cluster.kelp("osd", "stop", "0");
    const page = await open("#/cluster/hosts");
    await page.getByRole("row", { name: /^h0 .* down osd.0/ }).waitFor();
    await expectPresentable(page, "hosts-disks");
    await page.setViewportSize({ width: 390, height: 844 });
    const menu = await page.getByRole("button", { name: "Actions for osd.0" }).boundingBox();
    expect(menu && menu.x + menu.width).toBeLessThan(390);
    await chooseAction(page, "osd.0", "Replace disk");
    await expectPresentable(page, "hosts-replace");
    await page.getByRole("dialog").getByRole("button", { name: "Replace" }).click();
    await page.getByRole("dialog").waitFor({ state: "detached" });
    expect(await readOsd()).toMatchObject({ up: true, uuid: expect.not.stringMatching(uuid) });
    await page.getByRole("link", { name: "Cluster", exact: true }).click();
    await page.getByText("All PGs are clean").waitFor();
  });

  test("Cluster shows a killed OSD's data being restored, and the object survives", async () => {
    const { endpoint, accessKey: accessKeyId, secretKey: secretAccessKey } = cluster.info.s3;
    const credentials = { accessKeyId, secretAccessKey };
    const s3 = new S3({ endpoint, region: "us-east-1", forcePathStyle: true, credentials });
    onTestFinished(() => s3.destroy());
    await s3.createBucket({ Bucket: "photos" });
    const page = await open("#/buckets/photos");
    const file = { name: "kelp.bin", mimeType: "", buffer: randomBytes(1 << 20) };
    await page.getByLabel("Upload files").setInputFiles(file);
    await page.getByText("1 file uploaded").waitFor();
    await page.getByRole("button", { name: "Clear uploads" }).click();
    await page.getByRole("link", { name: "Cluster", exact: true }).click();
    await page.getByRole("article").getByText("1.0 MiB").first().waitFor();
    const { rows } = await query<OsdDf>("df", "--osds");
    await cluster.kelp("config", "set", "controller", "down-out-interval", "1s");
    // Recovery is paused, because it could finish before the page has shown it.
    await cluster.kelp("cluster", "flag", "set", "norecover", "nobackfill");

    const victim = `osd.${rows.toSorted((left, right) => right.dataBytes - left.dataBytes)[0]?.osd}`;
    await chooseAction(page, victim, "Kill");
    await confirm(page, "Kill");
    await page.getByRole("article", { name: victim }).getByText("down, out").waitFor();
    const legend = page.getByRole("list", { name: "PG states" });
    await legend.getByText("degraded").waitFor();
    const flows = page.getByRole("img", { name: /^Data to copy/ });
    await flows.waitFor();
    await expectPresentable(page, "cluster");

    await cluster.kelp("cluster", "flag", "unset", "norecover", "nobackfill");
    await page.getByText("All PGs are clean").waitFor();
    await flows.waitFor({ state: "detached" });

    await page.getByRole("application").first().press("Home");
    await page.keyboard.press("ArrowRight");
    const { acting } = await query<PgMapping>("pg", "map", "1.1");
    await page.getByText(`On ${acting.osds.map((osd) => `osd.${osd}`).join(", ")}`).waitFor();
    await page
      .getByRole("article", { name: `osd.${acting.primary}` })
      .getByText("primary")
      .waitFor();

    await page.goBack();
    await page.getByRole("main").getByRole("link", { name: file.name, exact: true }).click();
    const download = page.waitForEvent("download");
    await page.getByRole("button", { name: "Download", exact: true }).click();
    const downloaded = await buffer(await (await download).createReadStream());
    expect(downloaded.equals(file.buffer)).toBe(true);
  });

  test("Overview offers the demo after an upload, until the user hides it for this cluster", async () => {
    await cluster.kelp("bucket", "create", "demo");
    const page = await open("#/buckets/demo");
    const file = { name: "big.bin", mimeType: "", buffer: randomBytes(2 << 20) };
    await page.getByLabel("Upload files").setInputFiles(file);
    await page.getByText("1 file uploaded").waitFor();
    const readStatus = () => query<ClusterStatus>("status");
    await expect.poll(async () => (await readStatus()).storedBytes, POLL).toBeGreaterThan(2 << 20);
    await page.getByRole("link", { name: "Overview" }).click();
    const card = page.getByRole("heading", { name: "Get started" });
    const countAfterReload = async () => {
      await page.reload();
      await page.getByRole("region", { name: "Health" }).waitFor();
      return await card.count();
    };
    expect(await countAfterReload()).toBe(1);

    await page.getByRole("button", { name: "Hide these steps" }).click();
    await card.waitFor({ state: "detached" });
    expect(await countAfterReload()).toBe(0);

    // Imitate a browser in which the card was hidden for an earlier cluster at the same address.
    const { clusterId } = await readStatus();
    await page.evaluate(`for (const [key, value] of Object.entries(localStorage)) {
      localStorage.removeItem(key);
      localStorage.setItem(key.replace("${clusterId}", "earlier"), value);
    }`);
    expect(await countAfterReload()).toBe(1);
  });

  test("Cluster corrupts a replica and shows that scrub repaired it", async () => {
    const { rows } = await query<OsdDf>("df", "--osds");
    const victim = `osd.${rows.find(({ isUp }) => isUp)?.osd}`;
    // Otherwise the OSD would be marked out while it restarts.
    await cluster.kelp("config", "set", "controller", "down-out-interval", "10m");
    const page = await open("#/cluster");
    await chooseAction(page, victim, "Corrupt a replica");
    await page.getByRole("dialog").getByRole("button", { name: "Corrupt", exact: true }).click();
    const events = page.getByRole("list", { name: "Events" });
    const repair = await events.getByText(/deep scrub repaired/i).textContent();
    expect(repair).toContain(`on ${victim}`);
  });

  test("Cluster adds a host, and removes its disk if the others can take the data", async () => {
    const page = await open("#/cluster/hosts", { expectedErrors: /status of 409.*removed-osd/ });
    const dialog = page.getByRole("dialog");
    await cluster.kelp("config", "set", "controller", "balancer", "off");
    await page.getByRole("button", { name: "Add host" }).click();
    await page.getByLabel("Name of the new host").fill("spare");
    await confirm(page, "Add");
    await page.getByRole("row", { name: /^spare .* up osd.4/ }).waitFor();

    // The other three hosts cannot hold four replicas.
    await cluster.kelp("pool", "create", "wide", "4", "--size", "4");
    await chooseAction(page, "osd.4", "Remove disk");
    await dialog.getByRole("alert").waitFor();
    expect(await dialog.getByRole("button", { name: "Drain" }).isDisabled()).toBe(true);
    await expectPresentable(page, "hosts-remove");
    await dialog.getByRole("button", { name: "Cancel" }).click();

    await cluster.kelp("pool", "set", "wide", "size", "3", "--yes");
    await chooseAction(page, "osd.4", "Remove disk");
    await confirm(page, "Drain");
    await page.getByRole("row", { name: / up out osd.4/ }).waitFor();
    await chooseAction(page, "osd.4", "Remove disk");
    await expect.poll(() => cluster.kelp("osd", "safe-to-destroy", "4"), POLL).toBeDefined();
    await dialog.getByRole("button", { name: "Remove" }).click();
    await dialog.waitFor({ state: "detached" });
    expect((await query<OsdDf>("df", "--osds")).rows).toHaveLength(4);
  });

  test("Cluster guides a join and notices the new host, and offers no demo outside kelp up", async () => {
    const page = await open("#/cluster");
    const reloadWith = (traits: Partial<SessionView>) =>
      rewriteSession(page, (session) => ({ ...session, isLocal: false, ...traits }));
    await reloadWith({ needsDisk: true });
    await page.getByRole("button", { name: "Add disk" }).waitFor();
    expect(await page.getByRole("button", { name: "Load sample data" }).count()).toBe(0);
    await page.getByRole("link", { name: "Hosts and disks" }).click();
    await page.getByRole("button", { name: "Add host" }).click();
    await page.getByText("kelp host add").waitFor();
    await cluster.kelp("disk", "add", "newcomer");
    const notices = page.getByRole("dialog").getByRole("status");
    await notices.getByText("newcomer").waitFor();
    expect(await notices.count()).toBe(1);
    await expectPresentable(page, "hosts-add");

    await reloadWith({ needsDisk: false, canManageOsds: false });
    await page.getByRole("button", { name: "Add host" }).click();
    await page.getByText("osd.replicas").waitFor();
  });

  test("Pools previews and creates an erasure-coded pool", async () => {
    const page = await open("#/settings/pools", {
      expectedErrors: /status of 4.*\/previews\/command/,
    });
    await page.getByRole("button", { name: "Create pool" }).click();
    await page.getByLabel("Use erasure coding").check();
    await page.getByLabel("Name", { exact: true }).fill("coded");
    await page.getByRole("alert").filter({ hasText: "4+2" }).waitFor();
    await page.getByLabel("Data fragments").fill("2");
    await page.getByLabel("Parity fragments").fill("1");
    await page.getByRole("region", { name: "Preview" }).getByText(/^67%/).waitFor();
    await expectPresentable(page, "pools-erasure");
    await page.getByLabel("Failure domain").selectOption("osd");
    await confirm(page, "Create");
    expect(await query("pool", "ls", "--detail")).toContainEqual(
      expect.objectContaining({ name: "coded", erasure: { k: 2, m: 1 }, failureDomain: "osd" }),
    );
  });
});

async function chooseAction(page: Page, subject: string, action: string): Promise<void> {
  await page.getByRole("button", { name: `Actions for ${subject}` }).click();
  await page.getByRole("button", { name: action, exact: true }).click();
}

/** Waits for the open dialog's preview, then submits the dialog. */
async function confirm(page: Page, label: string): Promise<void> {
  const dialog = page.getByRole("dialog");
  await dialog.getByText("Data to move").waitFor();
  await dialog.getByRole("button", { name: label, exact: true }).click();
  await dialog.waitFor({ state: "detached" });
}
