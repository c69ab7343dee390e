import { expect, test } from "vitest";
import { useLocalCluster } from "../support/cluster/local-cluster.ts";
import { describeInBrowser, useBrowser } from "./browser.ts";

describeInBrowser("the dashboard over HTTPS", () => {
  const cluster = useLocalCluster("--tls", "--monitors", "1", "--osds", "1");
  const open = useBrowser(cluster);

  test("signs in, creates a bucket and uploads a file", async () => {
    // Chromium logs the 404 for each bucket setting that is not set.
    const page = await open("#/buckets", { expectedErrors: /status of 404/ });
    expect(page.url()).toMatch(/^https:/);
    await page.getByRole("button", { name: "Create bucket" }).first().click();
    await page.getByLabel("Name").fill("photos");
    await page.getByRole("dialog").getByRole("button", { name: "Create" }).click();
    await page.getByText("This bucket is empty").waitFor();
    const file = { name: "note.txt", mimeType: "text/plain", buffer: Buffer.from("hello") };
    await page.getByLabel("Upload files").setInputFiles(file);
    await page.getByRole("main").getByRole("link", { name: "note.txt", exact: true }).waitFor();
    expect(await cluster.kelp("s3", "ls", "s3://photos")).toContain("note.txt");
  });
});
