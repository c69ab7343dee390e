import { beforeAll, expect, onTestFinished, test } from "vitest";
import { LOAD_OBJECT } from "../../admin/load/frame-store.ts";
import { HOUR_MS } from "../../cluster/base/units.ts";
import { apiClient, createUser, signingClient } from "../admin/api/api-client.ts";
import { NfsClient } from "../fs/nfs/nfs-client.ts";
import { useLocalCluster } from "../harness/cluster/local-cluster.ts";
import { describeInBrowser, expectPresentable, useBrowser } from "./browser.ts";

const DATA = Buffer.alloc(2 ** 20, "kelp");
const POLL = { timeout: 120_000, interval: 1_000 };

describeInBrowser("activity", () => {
  const cluster = useLocalCluster("--monitors", "1", "--osds", "4", "--no-nbd");
  const open = useBrowser(cluster);
  const kelp = (line: string) => cluster.kelp(...line.split(" "));

  beforeAll(() => createUser(cluster, "ann"), 120_000);

  test("an admin finds a busy user, now and in its hour, and the marks of a failure", async () => {
    const ann = signingClient(cluster.info.s3.endpoint, "ann");
    await ann.put("/photos");
    await kelp("fs create shared");
    const nfs = await NfsClient.mount(cluster.info.nfs ?? "", "/shared", { reconnectMs: 50 });
    onTestFinished(() => nfs.close());
    const page = await open("#/");
    await page.locator('main a[href="#/activity"]').click();
    let isBusy = true;
    const load = (async () => {
      for (let count = 0; isBusy; count++) {
        await ann.put(`/photos/${count % 20}`, DATA);
        await nfs.getAttributes(nfs.root);
      }
    })();
    try {
      await page.getByRole("status").filter({ hasText: "user ann" }).waitFor();
      for (const name of [/User ann/, /Bucket photos/, /File system shared/, /Client 127/, /NFS/])
        await page.getByRole("row", { name }).waitFor();
    } finally {
      isBusy = false;
      await load;
    }
    const busyMs = JSON.parse(await kelp("top --json")).fromMs;

    await kelp("osd kill 3");
    await kelp("osd out 3");
    const marks = page.getByRole("list", { name: "Marks" }).getByRole("listitem");
    await marks.filter({ hasText: "osd.3" }).first().waitFor();
    await marks.filter({ hasText: "Rebuild" }).first().waitFor();
    await page.getByLabel("Period").selectOption(`${busyMs - (busyMs % HOUR_MS)}`);
    await page.getByRole("status").filter({ hasText: "user ann" }).first().waitFor();
    await expectPresentable(page, "activity");
    await page.getByRole("link", { name: "Last year" }).click();
    await page.getByRole("list", { name: "Capacity" }).getByText(/iB/).first().waitFor();
    await page.getByLabel("Host", { exact: true }).selectOption({ index: 1 });
    await page.getByRole("list", { name: "Disk operations" }).getByText("osd.1").waitFor();
    await expectPresentable(page, "activity-year");
    await page.evaluate('location.hash = "#/"');
    await page.getByRole("list", { name: "Throughput" }).waitFor();
    await expectPresentable(page, "activity-overview");
  });

  test("an ordinary user sees no load", async () => {
    const api = apiClient(new URL(cluster.info.dashboard).origin, "ann");
    for (const path of ["/v1/load/top", "/v1/load/charts?range=day"])
      expect((await api.get(path)).status).toBe(403);
  });

  test("the loss of the record harms nothing, and recording goes on", async () => {
    const read = () => kelp(`object get gateway.index ${LOAD_OBJECT}`).catch(() => undefined);
    await expect.poll(read, POLL).toBeDefined();
    await kelp("check");
    await kelp(`object rm gateway.index ${LOAD_OBJECT}`);
    await kelp("top --at now");
    await expect.poll(read, POLL).toBeDefined();
    await kelp("check");
  });
});
