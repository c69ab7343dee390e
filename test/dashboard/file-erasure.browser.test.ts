import { expect, test } from "vitest";
import { NfsClient } from "../fs/nfs/nfs-client.ts";
import { useLocalCluster } from "../harness/cluster/local-cluster.ts";
import { describeInBrowser, expectPresentable, useBrowser } from "./browser.ts";

describeInBrowser("erasure-coded file systems", () => {
  const cluster = useLocalCluster("--monitors=1", "--osds=4", "--no-nbd");
  const open = useBrowser(cluster);

  test("converts a file system, but not to a less redundant pool", async () => {
    await cluster.kelp("pool", "create", "coded", "--erasure=2+2");
    await cluster.kelp("pool", "create", "weak", "--erasure=2+1");
    await cluster.kelp("fs", "create", "photos");
    const client = await NfsClient.mount(cluster.info.nfs ?? "", "/photos");
    await client.write(await client.create(client.root, "a"), 0, Buffer.alloc(1 << 20, 1));
    client.close();

    const page = await open("#/file-systems", { expectedErrors: /status of 403/ });
    const dialog = page.getByRole("dialog");
    const save = async (pool: string) => {
      await dialog.getByLabel("Pool").selectOption(pool);
      await dialog.getByRole("button", { name: "Save" }).click();
    };
    await page.getByRole("button", { name: "Actions for photos" }).click();
    await page.locator(":popover-open").getByRole("button", { name: "Settings" }).click();
    await save("weak");
    await page.getByRole("alert").filter({ hasText: "weak" }).waitFor();
    await expectPresentable(page, "fs-settings");
    await save("coded");
    await page.getByText("1.0 MiB in coded (2+2)").waitFor();
    await expectPresentable(page, "fs-erasure-coded");
    expect(JSON.parse(await cluster.kelp("fs", "info", "photos", "--json")).pool).toBe("coded");
  });
});
