import { beforeAll, expect, onTestFinished, test } from "vitest";
import { createUser, signingClient } from "../admin/api/api-client.ts";
import { NfsClient } from "../fs/nfs/nfs-client.ts";
import { useLocalCluster } from "../harness/cluster/local-cluster.ts";
import { describeInBrowser, expectPresentable, useBrowser } from "./browser.ts";

const DATA = Buffer.alloc(2 ** 20, "kelp");

describeInBrowser("space", () => {
  const cluster = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd");
  const open = useBrowser(cluster);
  const kelp = (line: string) => cluster.kelp(...line.split(" "));

  beforeAll(async () => {
    await createUser(cluster, "ann");
    const ann = signingClient(cluster.info.s3.endpoint, "ann");
    await ann.put("/photos");
    await kelp("bucket set photos --history 7d");
    for (const key of ["2026/cat.jpg", "2026/cat.jpg", "notes.txt"])
      await ann.put(`/photos/${key}`, DATA);
  }, 120_000);

  test("an admin follows the space from the overview to a file", async () => {
    await kelp("volume create vm --size 1G");
    await kelp("fs create shared");
    const client = await NfsClient.mount(cluster.info.nfs ?? "", "/shared", { reconnectMs: 50 });
    onTestFinished(() => client.close());
    const home = await client.mkdir(client.root, "home");
    await client.write(await client.create(home, "report"), 0, DATA);

    const page = await open("#/");
    await page.locator('a[href="#/cluster/space"]').waitFor();
    await expectPresentable(page, "space-overview");
    await page.locator('a[href="#/cluster/space"]').click();
    await page.getByRole("row", { name: /volume:vm/ }).waitFor();
    await expectPresentable(page, "space");
    await page.getByRole("link", { name: "fs:shared" }).click();
    await page.getByRole("link", { name: "fs:shared/home/" }).click();
    await page.getByRole("row", { name: /home\/report.*1.0 MiB/ }).waitFor();
    await expectPresentable(page, "space-folder");

    await page.evaluate('location.hash = "#/file-systems"');
    await page.locator('a[href^="#/cluster/space?scan=fs"]').waitFor();
    await expectPresentable(page, "space-file-system");
    await page.evaluate('location.hash = "#/volumes/vm"');
    await page.getByRole("progressbar").waitFor();
    await expectPresentable(page, "space-volume");
  });

  test("a user cancels the scan of a bucket, repeats it, and opens a folder", async () => {
    const page = await open("#/buckets/photos", { user: "ann" });
    await page.route("**/v1/space/scan?*", () => {}, { times: 1 });
    await page.getByRole("link", { name: "Space" }).click();
    await page.getByRole("progressbar").waitFor();
    await expectPresentable(page, "space-scanning");
    const cancelled = page.waitForEvent("requestfailed");
    await page.getByRole("button", { name: "Cancel" }).click();
    expect((await cancelled).url()).toContain("/v1/space/scan");
    await page.getByRole("button", { name: "Scan again" }).click();
    await page.getByRole("row", { name: /2026\/.*2.0 MiB/ }).waitFor();
    await expectPresentable(page, "space-bucket");
    await page.getByRole("link", { name: "s3://photos/2026/" }).click();
    await page.getByRole("row", { name: /cat.jpg/ }).waitFor();
  });
});
