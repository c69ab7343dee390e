import { setTimeout as delay } from "node:timers/promises";
import type { Page } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { createUser, signingClient } from "../admin/api/api-client.ts";
import { NfsClient } from "../fs/nfs/nfs-client.ts";
import { useLocalCluster } from "../harness/cluster/local-cluster.ts";
import { describeInBrowser, expectPresentable, useBrowser } from "./browser.ts";

const POLL = { timeout: 120_000, interval: 1_000 };

const click = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click();
const timelineOf = (page: Page) => page.getByRole("region", { name: "Timeline" });

/** Waits for the next whole second, and returns it as the value of a time field. */
async function mark(): Promise<string> {
  const date = await delay(1_100).then(() => new Date());
  // The browser normalizes zero seconds away.
  return date.toLocaleString("sv").replace(" ", "T").replace(/:00$/, "");
}

async function restore(page: Page, screenshot?: string): Promise<void> {
  await page.getByRole("radio", { checked: true }).waitFor();
  await click(page, "Preview");
  await page.getByText(/^Preview, .* 1 restored/).waitFor();
  if (screenshot) await expectPresentable(page, screenshot);
  await click(page, "Restore");
  await page.getByText(/^Done, /).waitFor();
  await click(page, "Close");
}

describeInBrowser("history", () => {
  const cluster = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd");
  const open = useBrowser(cluster);
  const kelp = (line: string) => cluster.kelp(...line.split(" "));

  test("a user restores a deleted bucket's folder, and then one object", async () => {
    await createUser(cluster, "ann");
    const ann = signingClient(cluster.info.s3.endpoint, "ann");
    const paths = ["/photos/2026/cat.jpg", "/photos/notes.txt"];
    await ann.put("/photos");
    await kelp("bucket set photos --history 7d");
    for (const path of paths) await ann.put(path, path);
    // Changes in the same millisecond have no time between them.
    await delay(5);
    await ann.put("/photos/notes.txt", "overwritten");
    await delay(5);
    for (const path of [...paths, "/photos"]) await ann.delete(path);

    const page = await open("#/buckets", { user: "ann" });
    await click(page, "Recently deleted");
    await page.getByRole("radio").last().check();
    await page.getByRole("button", { name: "2026/" }).waitFor();
    await expectPresentable(page, "timeline-bucket");
    await click(page, "2026/");
    await page.getByRole("row", { name: /cat.jpg.*deleted/ }).waitFor();
    await timelineOf(page).getByText("notes.txt").waitFor({ state: "hidden" });
    await page.getByRole("radio").check();
    await restore(page, "restore-bucket");
    await page.getByRole("link", { name: "photos" }).click();
    await click(page, "History");
    await page.getByRole("radio").last().check();
    await click(page, "notes.txt");
    await page.getByRole("radio").nth(1).check();
    await restore(page);
    await page.getByRole("link", { name: "notes.txt" }).waitFor();
    for (const path of paths) expect((await ann.get(path)).text).toBe(path);
  });

  test("a user stops its restore, in the dialog and on its page", async () => {
    await createUser(cluster, "cat");
    const cat = signingClient(cluster.info.s3.endpoint, "cat");
    await cat.put("/slow");
    await kelp("bucket set slow --history 7d");
    await cat.put("/slow/a", "x".repeat(4 << 20));
    await delay(5);
    await cat.delete("/slow/a");
    await kelp("user set cat --bandwidth 16K");
    const page = await open("#/buckets/slow", { user: "cat", expectedErrors: /restores/ });
    const start = async () => {
      await click(page, "Preview");
      await click(page, "Restore");
      await page.getByRole("button", { name: "Stop" }).waitFor();
    };
    await click(page, "History");
    await page.getByRole("radio", { checked: true }).waitFor();
    await page.getByLabel("Destination").fill("s3://slow-old");
    await start();
    await expectPresentable(page, "restore-running");
    await click(page, "Stop");
    await page.getByRole("dialog").getByRole("alert").waitFor();
    await start();
    await click(page, "Close");
    await page.getByRole("link", { name: "My keys" }).click();
    const row = page.getByRole("row", { name: /slow-old/ });
    await row.waitFor();
    await expectPresentable(page, "running-restores");
    await click(page, "Stop");
    await row.waitFor({ state: "hidden" });
    expect((await cat.get("/slow-old/a")).status).toBe(404);
  });

  test("an admin's answer covers only the owner that the preview has named", async () => {
    const s3 = (user: string) => signingClient(cluster.info.s3.endpoint, user);
    const createBucket = async (user: string, name: string) => {
      await s3(user).put(`/${name}`);
      await kelp(`bucket set ${name} --history 7d`);
    };
    for (const user of ["dan", "eve", "fay"]) await createUser(cluster, user);
    await createBucket("dan", "payroll");
    await createBucket("eve", "payroll-old");
    await s3("dan").put("/payroll/a", "secret");
    await delay(5);
    await s3("dan").delete("/payroll/a");
    const page = await open("#/buckets/payroll?user=dan", { expectedErrors: /restores/ });
    await click(page, "History");
    await page.getByRole("radio", { checked: true }).waitFor();
    await page.getByLabel("Destination").fill("s3://payroll-old");
    await click(page, "Preview");
    await page.getByText(/user dan .* user eve/).waitFor();
    await expectPresentable(page, "restore-handover");
    await s3("eve").delete("/payroll-old");
    await createBucket("fay", "payroll-old");
    await click(page, "Restore anyway");
    await page.getByText(/user dan .* user fay/).waitFor();
    expect((await s3("fay").get("/payroll-old/a")).status).toBe(404);
  });

  test("an admin turns history on, and restores a file and a removed volume", async () => {
    await kelp("fs create shared");
    const client = await NfsClient.mount(cluster.info.nfs ?? "", "/shared");
    onTestFinished(() => client.close());
    await client.create(client.root, "report.txt");
    const page = await open("#/file-systems");
    await click(page, "History");
    await click(page, "Turn on history for");
    await expect.poll(() => kelp("history fs:shared --json"), POLL).toContain("fromMs");
    await click(page, "Close");
    await client.remove(client.root, "report.txt");
    await click(page, "History");
    await page.getByRole("radio").last().check();
    await click(page, "report.txt");
    await restore(page, "restore-file");
    await client.lookup(client.root, "report.txt");

    for (const line of ["create web --size 1M", "set web --history 1d", "rm web --yes"])
      await kelp(`volume ${line}`);
    await page.getByRole("link", { name: "Volumes" }).click();
    await page.getByRole("heading", { name: "Volumes" }).waitFor();
    await click(page, "Recently deleted");
    await restore(page, "restore-volume");
    await page.getByRole("link", { name: "web" }).waitFor();
  });

  test("a time that only a backup reaches gets a command that works", async () => {
    const { endpoint, accessKey, secretKey } = cluster.info.s3;
    await createUser(cluster, "bob");
    const bob = signingClient(endpoint, "bob");
    await bob.put("/letters");
    await bob.put("/letters/old", "text");
    await kelp(
      `remote create self ${endpoint} --access-key=${accessKey} --secret-key=${secretKey}`,
    );
    await kelp("backup enable self/backups --no-lock");
    await kelp("backup run");
    const time = await mark().then(mark);
    await bob.delete("/letters/old");
    await kelp("bucket set letters --history 7d");

    const expectedErrors = /history\/entries|restores/;
    const page = await open("#/buckets/letters", { user: "bob", expectedErrors });
    await click(page, "History");
    await page.getByRole("textbox", { name: "Time" }).fill(time);
    await click(page, "Preview");
    const advice = await page.getByText("kelp restore s3://letters").innerText();
    expect(await page.getByRole("dialog").getByRole("alert").count()).toBe(1);
    await expectPresentable(page, "restore-beyond-history");
    await kelp(/kelp (restore .*) --dry-run/.exec(advice)?.[1] ?? "");
    expect((await bob.get("/letters/old")).text).toBe("text");
    await expect(kelp("restore s3://letters --at yesterday")).rejects.toThrow("kelp backup ls");
  });

  test("a file system's history counts against its budget, and its named snapshots do not", async () => {
    await kelp("fs create busy");
    const client = await NfsClient.mount(cluster.info.nfs ?? "", "/busy", { reconnectMs: 50 });
    onTestFinished(() => client.close());
    const names = ["named", "scheduled"];
    for (const name of names) {
      await client.create(client.root, name);
      await client.write(await client.lookup(client.root, name), 0, Buffer.alloc(65_536, name));
      if (name === "named") await kelp("fs snapshot busy@kept");
    }
    await kelp("fs set busy --history 1h --history-budget 16K");
    await expect.poll(() => kelp("history fs:busy --json"), POLL).toContain("fromMs");
    for (const name of names) await client.remove(client.root, name);
    await expect.poll(() => kelp("health --json"), POLL).toContain("HISTORY_OVER_BUDGET");

    const overview = await open("#/");
    await overview.getByText(/^Includes .* of history/).waitFor();
    await expectPresentable(overview, "history-over-budget");
    const page = await open("#/file-systems");
    // The list is sorted by name, and has a button for each file system.
    await page.getByRole("button", { name: "History", exact: true }).first().click();
    await page.getByText(/64 KiB.*16 KiB.*8m/).waitFor();
    await expectPresentable(page, "history-budget");
  });

  test("the risks of unlocked backups are shown as notices", async () => {
    const [risk] = JSON.parse(await kelp("backup status --json")).risks;
    const page = await open("#/backup");
    await page.getByRole("status").filter({ hasText: risk }).waitFor();
    await expectPresentable(page, "backup-risk");
  });
});
