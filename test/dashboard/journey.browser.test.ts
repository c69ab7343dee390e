/**
 * The README's three uses, from the command line and in the dashboard. Every CI run includes this
 * file, so details belong in other tests. The tests share one default cluster and run in order.
 */
import { randomBytes } from "node:crypto";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import type { Locator, Page } from "playwright-core";
import { expect, test } from "vitest";
import type { ObjectLocation } from "../../admin/view/schemas.ts";
import type { PlacementReport } from "../../bench/placement/report.ts";
import { assertDefined } from "../../cluster/base/assert.ts";
import { formatPercent } from "../../cluster/base/format.ts";
import { useLocalCluster } from "../harness/cluster/local-cluster.ts";
import { temporaryDirectory } from "../harness/temporary-directory.ts";
import { describeInBrowser, useBrowser } from "./browser.ts";

const POLL = { timeout: 180_000, interval: 1_000 };
const FROM_CLI = { name: "cli.bin", buffer: randomBytes(9 << 20) };
const FROM_BROWSER = { name: "browser.bin", mimeType: "", buffer: randomBytes(1 << 20) };

const click = (scope: Page | Locator, name: string) =>
  scope.getByRole("button", { name, exact: true }).click();
const follow = (page: Page, name: string) =>
  page.getByRole("main").getByRole("link", { name, exact: true }).click();

async function confirmPreview(page: Page, label: string): Promise<void> {
  const dialog = page.getByRole("dialog");
  await dialog.getByText("Data to move").waitFor();
  await click(dialog, label);
  await dialog.waitFor({ state: "detached" });
}

describeInBrowser("the quick start", () => {
  const cluster = useLocalCluster();
  const open = useBrowser(cluster);
  const query = async <T>(line: string): Promise<T> =>
    JSON.parse(await cluster.kelp(...line.split(" "), "--json"));

  async function expectObjectsOverHttp(): Promise<void> {
    for (const file of [FROM_CLI, FROM_BROWSER]) {
      const response = await fetch(`${cluster.info.s3.endpoint}/demo/${file.name}`);
      expect(response.status).toBe(200);
      expect(file.buffer.equals(Buffer.from(await response.arrayBuffer())), file.name).toBe(true);
    }
  }

  async function waitUntilCleanOn(...osds: number[]): Promise<void> {
    const readPlacement = async () => {
      const pgs = await query<{ state: string; acting: number[] }[]>("pg ls");
      return {
        unclean: pgs.filter(({ state }) => !state.split("+").includes("clean")).length,
        osds: new Set(pgs.flatMap(({ acting }) => acting)),
      };
    };
    await expect.poll(readPlacement, POLL).toEqual({ unclean: 0, osds: new Set(osds) });
  }

  test("stores and fetches objects", async () => {
    const path = join(temporaryDirectory(), FROM_CLI.name);
    await cluster.kelp("bucket", "create", "demo");
    await cluster.kelp("bucket", "public", "demo", "--write");
    const url = `${cluster.info.s3.endpoint}/demo/${FROM_CLI.name}`;
    expect((await fetch(url, { method: "PUT", body: FROM_CLI.buffer })).status).toBe(200);
    const { pieces } = await query<ObjectLocation>(`s3 locate s3://demo/${FROM_CLI.name}`);
    expect(new Set(pieces.map(({ acting }) => acting.length))).toEqual(new Set([3]));

    const page = await open("#/buckets");
    await follow(page, "demo");
    await page.getByLabel("Upload files").setInputFiles(FROM_BROWSER);
    await page.getByText("1 file uploaded").waitFor();
    await click(page, "Clear uploads");
    await follow(page, FROM_CLI.name);
    const [download] = await Promise.all([page.waitForEvent("download"), click(page, "Download")]);
    expect(FROM_CLI.buffer.equals(await buffer(await download.createReadStream()))).toBe(true);

    await cluster.kelp("s3", "cp", `s3://demo/${FROM_BROWSER.name}`, path);
    expect(FROM_BROWSER.buffer.equals(await readFile(path))).toBe(true);
    await expectObjectsOverHttp();
  });

  test("rebalances after commands kill and add an OSD", async () => {
    await cluster.kelp("config", "set", "controller", "down-out-interval", "2s");
    await cluster.kelp("osd", "kill", "1");
    await expectObjectsOverHttp();
    await waitUntilCleanOn(0, 2, 3);
    await cluster.kelp("disk", "add", "spare");
    await waitUntilCleanOn(0, 2, 3, 4);
  });

  test("rebalances after the dashboard kills and adds an OSD", async () => {
    // With the short down-out interval, some PGs may not have reported since the first kill.
    await expect.poll(() => query("map dump"), POLL).toMatchObject({ rebuiltOsds: [1] });
    const page = await open("#/cluster");
    await click(page, "Actions for osd.2");
    await click(page, "Kill");
    await confirmPreview(page, "Kill");
    await page.getByRole("article", { name: "osd.2" }).getByText("down, out").waitFor();
    await click(page, "Add OSD");
    await page.getByRole("combobox").selectOption("A new host");
    await page.getByLabel("Name of the new host").fill("second-spare");
    await confirmPreview(page, "Add");
    await page.getByRole("article", { name: "osd.5" }).getByText("up", { exact: true }).waitFor();
    await waitUntilCleanOn(0, 3, 4, 5);
    await page.getByText("All PGs are clean").waitFor();
    await expectObjectsOverHttp();
  });

  test("compares placement algorithms, with the same result in the dashboard", async () => {
    const { schemes } = await query<PlacementReport>(
      "bench placement --racks 1 --hosts 6 --osds 4 --pgs 1024",
    );
    expect(schemes.length).toBeGreaterThan(3);
    const page = await open("#/placement");
    await click(page, "24 OSDs");
    await page.getByText("Calculated in this browser").waitFor();
    await click(page, "Reset");
    for (const { name, balance } of schemes) {
      const row = page.getByRole("row").filter({ hasText: name });
      await row
        .getByText(formatPercent(assertDefined(balance, name).max))
        .first()
        .waitFor();
    }
  });
});
