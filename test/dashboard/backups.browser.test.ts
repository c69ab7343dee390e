/** The tests run in order, on a cluster that is its own remote. */
import { execFile } from "node:child_process";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { promisify } from "node:util";
import type { Page } from "playwright-core";
import { afterAll, beforeAll, expect, onTestFinished, test } from "vitest";
import { apiClient, createUser, keyPairOf, signingClient } from "../admin/api/api-client.ts";
import { FaultyProxy } from "../cli/commands/s3/faulty-proxy.ts";
import { NfsClient } from "../fs/nfs/nfs-client.ts";
import { useLocalCluster } from "../harness/cluster/local-cluster.ts";
import { KELP_SCRIPT } from "../harness/kelp-script.ts";
import { describeInBrowser, expectPresentable, useBrowser } from "./browser.ts";

/** A Swift container, whose name needs quotes and is not valid for a new bucket. */
const CONTAINER = "Bob's  $HOME";
const SIZE = 4_096;

const click = (page: Page, name: string) => page.getByRole("button", { name, exact: true }).click();
const openRow = (page: Page, name: string) =>
  page.getByRole("row", { name }).getByRole("button", { name: "Backups" }).click();

describeInBrowser("backups", () => {
  const cluster = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd");
  const open = useBrowser(cluster);
  const proxy = new FaultyProxy();
  const image = join(cluster.directory, "image");
  const kelp = (line: string) => cluster.kelp(...line.split(" "));
  afterAll(() => proxy.close());

  async function sendSwift(method: string, path: string, body?: string) {
    const headers = { "x-auth-user": "bob", "x-auth-key": keyPairOf("bob").secretKey };
    const session = (await fetch(`${cluster.info.s3.endpoint}/auth/v1.0`, { headers })).headers;
    const response = await fetch(`${session.get("x-storage-url")}/${encodeURI(path)}`, {
      method,
      headers: { "x-auth-token": `${session.get("x-auth-token")}` },
      body: body ?? null,
    });
    expect(response.ok).toBe(true);
    return await response.text();
  }

  async function writeAll(text: string, nfs: NfsClient): Promise<void> {
    await sendSwift("PUT", `${CONTAINER}/secret-name`, text);
    await nfs.write(await nfs.lookup(nfs.root, "file"), 0, Buffer.from(text));
  }

  /** Chooses a backup, pastes its command into a shell, and returns the name of the copy. */
  async function restore(page: Page, position: number): Promise<string> {
    await page.getByRole("radio").nth(position).check();
    await click(page, "Copy the command");
    const command = await page.evaluate<string>("getSelection().toString()");
    const script = `kelp() { "$NODE" "$KELP" "$@"; }; ${command}`;
    const env = { NODE: process.execPath, KELP: KELP_SCRIPT, KELP_DIR: cluster.directory };
    await promisify(execFile)("/bin/sh", ["-c", script], { env: { ...process.env, ...env } });
    await click(page, "Close");
    return /restored-\S+$/.exec(command)?.[0] ?? "";
  }

  beforeAll(async () => {
    const { endpoint, accessKey, secretKey } = cluster.info.s3;
    const url = await proxy.listen(new URL(endpoint).host);
    await createUser(cluster, "bob");
    await sendSwift("PUT", CONTAINER);
    await kelp("fs create shared");
    const nfs = await NfsClient.mount(cluster.info.nfs ?? "", "/shared", { reconnectMs: 50 });
    await nfs.create(nfs.root, "file");
    await writeAll("one", nfs);
    writeFileSync(image, Buffer.alloc(SIZE, "disk"));
    await kelp(`volume import ${image} web`);
    await kelp(`remote create vault ${url} --access-key=${accessKey} --secret-key=${secretKey}`);
    await kelp("backup enable vault/backups --yes");
    await kelp("backup run");
    await writeAll("two", nfs);
    await kelp("backup run");
    await writeAll("new", nfs);
    nfs.close();
    await kelp("volume rm web --yes");
  }, 180_000);

  test("the command restores the chosen backup of a bucket, and leaves the bucket alone", async () => {
    const page = await open("#/backup");
    await page.getByRole("button", { name: "Find backups" }).waitFor();
    await expectPresentable(page, "backup-copies");
    await openRow(page, "Bob's");
    await page.getByRole("radio").first().waitFor();
    await expectPresentable(page, "backup-list");
    const bob = signingClient(cluster.info.s3.endpoint, "bob");
    for (const [position, text] of ["two", "one"].entries()) {
      expect((await bob.get(`/${await restore(page, position)}/secret-name`)).text).toBe(text);
      await openRow(page, "Bucket Bob's");
    }
    expect(await sendSwift("GET", `${CONTAINER}/secret-name`)).toBe("new");
  });

  test("the commands restore a file system and a removed volume", async () => {
    const page = await open("#/backup");
    await openRow(page, "File system shared");
    const copy = await restore(page, 1);
    await kelp(`fs set ${copy} --clients 127.0.0.1`);
    const nfs = await NfsClient.mount(cluster.info.nfs ?? "", `/${copy}`, { reconnectMs: 50 });
    onTestFinished(() => nfs.close());
    const data = await nfs.read(await nfs.lookup(nfs.root, "file"), 0, 10);
    expect(Buffer.from(data).toString()).toBe("one");

    await page.getByLabel("Unlisted name").fill("volume:web");
    await click(page, "Find backups");
    await kelp(`volume export ${await restore(page, 0)} ${image}.out`);
    expect(readFileSync(`${image}.out`).subarray(0, SIZE)).toEqual(readFileSync(image));
  });

  test("the role read-only gets times and sizes, and other users get nothing", async () => {
    await createUser(cluster, "viewer", "--role", "read-only");
    const path = `/v1/backups/kept?target=${encodeURIComponent(`s3://${CONTAINER}`)}`;
    const { text } = await apiClient(cluster.info.dashboard, "viewer").get(path);
    const number = expect.any(Number);
    const flags = { isPinned: false, followsLoss: false };
    const command = expect.stringMatching(/^kelp restore /);
    const backup = { id: number, createdMs: number, size: number, command, ...flags };
    const { backups, ...rest } = JSON.parse(text);
    expect(text).not.toContain("secret-name");
    expect([backups[0], rest]).toEqual([backup, { problems: [] }]);
    expect((await apiClient(cluster.info.dashboard, "bob").get(path)).status).toBe(403);
  });

  test("a remote that stalls or is down fails only the dialog", async () => {
    const page = await open("#/backup", { expectedErrors: /backups\/kept/ });
    const alert = page.getByRole("dialog").getByRole("alert");
    proxy.inject(/manifest/, () => undefined, Infinity);
    await openRow(page, "File system shared");
    await alert.filter({ hasText: /vault\/backups.*no response/ }).waitFor();
    proxy.close();
    await click(page, "Retry");
    await alert.filter({ hasText: /vault\/backups.*ECONNREFUSED/ }).waitFor();
    await expectPresentable(page, "backup-remote-down");
    await click(page, "Close");
    await page.getByRole("row", { name: "File system shared" }).waitFor();
  });
});
