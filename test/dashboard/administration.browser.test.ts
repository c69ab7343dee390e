import { execFile } from "node:child_process";
import { readdirSync, readFileSync } from "node:fs";
import { promisify } from "node:util";
import {
  CreateBucketCommand,
  ListBucketsCommand,
  PutObjectCommand,
  S3Client,
} from "@aws-sdk/client-s3";
import type { Locator, Page } from "playwright-core";
import { expect, onTestFinished, test } from "vitest";
import { startHttp } from "../admin/alerts/receivers.ts";
import { Nfs4Client } from "../fs/nfs4/nfs4-client.ts";
import { useLocalCluster } from "../harness/cluster/local-cluster.ts";
import { waitFor } from "../harness/cluster/wait.ts";
import { KELP_SCRIPT } from "../harness/kelp-script.ts";
import { temporaryDirectory } from "../harness/temporary-directory.ts";
import { describeInBrowser, expectPresentable, useBrowser } from "./browser.ts";

const HOSTILE = '<img src=x onerror="alert(1)">';
const POLL = { intervalMs: 200 };

const button = (scope: Page | Locator, name: string) =>
  scope.getByRole("button", { name, exact: true });
const link = (page: Page, name: string) =>
  page.getByRole("main").getByRole("link", { name, exact: true });
const row = (page: Page, hasText: string) => page.getByRole("row").filter({ hasText });
const dialogOf = (page: Page) => page.getByRole("dialog");
const alertOf = (page: Page, hasText: string) => page.getByRole("alert").filter({ hasText });

async function chooseAction(page: Page, subject: string, action: string): Promise<void> {
  await button(page, `Actions for ${subject}`).click();
  await button(page.locator(":popover-open"), action).click();
}

async function submit(page: Page, label: string): Promise<void> {
  await button(dialogOf(page), label).click();
  await dialogOf(page).waitFor({ state: "hidden" });
}

describeInBrowser("the administration pages", () => {
  const cluster = useLocalCluster("--monitors", "1", "--osds", "2");
  const open = useBrowser(cluster);
  const json = async (...args: string[]) => JSON.parse(await cluster.kelp(...args, "--json"));
  const findPool = async (name: string) =>
    (await json("pool", "ls", "--detail")).find((pool: { name: string }) => pool.name === name);

  test("lists and removes a webhook", async () => {
    await cluster.kelp(
      "bucket",
      "webhook",
      "add",
      "thumbnails",
      "https://example.com/a",
      "--allow",
      "*",
    );
    const page = await open("#/settings");
    await row(page, "arn:aws:sns:::thumbnails").waitFor();
    await expectPresentable(page, "webhooks");
    await button(page, "Remove thumbnails").click();
    await submit(page, "Remove webhook");
    await page.getByText("No webhooks").waitFor();
    expect(await json("bucket", "webhook", "ls")).toEqual([]);
  });

  test("adds and tests an alert destination", async () => {
    const { url, requests } = await startHttp();
    const page = await open("#/settings/alerts");
    await button(page, "Add destination").click();
    await dialogOf(page).getByLabel(/^Name/).fill("pager");
    await dialogOf(page).getByLabel(/^URL/).fill(url);
    await expectPresentable(page, "alerts-dialog");
    await submit(page, "Test and add");
    await button(row(page, "pager"), "Test").click();
    await expectPresentable(page, "alerts");
    await expect.poll(() => requests.length, { timeout: 20_000 }).toBe(2);
    await cluster.kelp("alert", "rm", "pager");
  });

  test("manages a user, its quota and its keys", async () => {
    const page = await open("#/users", { expectedErrors: /status of (?:400|409).*\/v1\/users\)/ });
    const dialog = dialogOf(page);
    await chooseAction(page, "default", "Edit profile");
    await dialog.getByLabel("Role").selectOption("user");
    await dialog.getByText("This is your own account.").waitFor();
    await submit(page, "Cancel");

    await button(page, "Create user").click();
    await dialog.getByLabel("User name").fill("a/b");
    await dialog.getByLabel("Display name").fill(HOSTILE);
    await button(dialog, "Create").click();
    await alertOf(page, "User name must be").waitFor();
    await expectPresentable(page, "users-invalid");
    await dialog.getByLabel("User name").fill("alice");
    await button(dialog, "Create").click();
    await button(dialog, "Copy secret key").click();
    const [accessKeyId = "", secretAccessKey = "", endpoint = ""] = await dialog
      .locator("code")
      .allTextContents();
    await expectPresentable(page, "users-secret");
    await submit(page, "Done");

    const credentials = { accessKeyId, secretAccessKey };
    const s3 = new S3Client({ endpoint, region: "us-east-1", forcePathStyle: true, credentials });
    onTestFinished(() => s3.destroy());
    const canList = () => s3.send(new ListBucketsCommand()).then(Boolean, () => false);
    const expectAccess = (isAllowed: boolean) =>
      waitFor(`access is ${isAllowed}`, async () => (await canList()) === isAllowed, POLL);
    await expectAccess(true);
    await s3.send(new CreateBucketCommand({ Bucket: "photos" }));
    await s3.send(new PutObjectCommand({ Bucket: "photos", Key: "a", Body: "x".repeat(768) }));

    await button(page, "Edit quota").click();
    await dialog.getByLabel("Size limit").fill("lots");
    await dialog.getByText("Enter a size").waitFor();
    expect(await button(dialog, "Save").isDisabled()).toBe(true);
    await dialog.getByLabel("Size limit").fill("1.5 KiB");
    await dialog.getByLabel("Bytes per second").fill("50 MiB");
    await dialog.getByLabel("Requests per second").fill("200");
    await expectPresentable(page, "user-quota");
    await submit(page, "Save");
    const alice = await json("user", "info", "alice");
    expect(alice).toMatchObject({
      displayName: HOSTILE,
      role: "user",
      quota: { bytesMax: 1536 },
      rateLimit: { bytesPerSecond: 50 << 20, requestsPerSecond: 200 },
    });

    await link(page, "All users").click();
    await page.getByText(HOSTILE).waitFor();
    await chooseAction(page, "alice", "Suspend");
    await submit(page, "Suspend");
    await expectAccess(false);
    await expectPresentable(page, "users");
    await page.getByRole("searchbox").fill(accessKeyId.toLowerCase());
    await row(page, "default").waitFor({ state: "hidden" });
    await chooseAction(page, "alice", "Resume");
    await expectAccess(true);

    await link(page, "alice").click();
    await page.getByText("50.0% of 1.5 KiB").waitFor();
    expect(await link(page, "Browse buckets").getAttribute("href")).toBe("#/buckets?user=alice");
    await button(page, "Add key").click();
    await submit(page, "Done");
    const policy = '{"Statement":{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}}';
    const savePolicy = async (opener: string, text: string) => {
      await button(page, opener).click();
      await dialog.getByLabel("Policy document").fill(text);
      await submit(page, "Save");
    };
    await savePolicy(`Policy of ${accessKeyId}`, policy);
    await row(page, accessKeyId).getByText("Scoped").waitFor();
    await expectAccess(false);
    await savePolicy("Edit user policy", policy.replace("GetObject", "List*"));
    await page.getByText('"Action": "s3:List*"').waitFor();
    await expectPresentable(page, "user");
    await savePolicy(`Policy of ${accessKeyId}`, "");
    await expectAccess(true);
    await button(page, "Add scoped key").click();
    await dialog.getByRole("combobox", { name: "Scope" }).selectOption("policy");
    await dialog.getByLabel("Policy document").fill(policy);
    await expectPresentable(page, "user-scoped-key");
    await button(dialog, "Add").click();
    await button(dialog, "Copy secret key").waitFor();
    await submit(page, "Done");
    await button(page, `Revoke ${accessKeyId}`).click();
    await dialog.getByLabel("It was stolen").check();
    await button(dialog, "Revoke").click();
    await dialog.getByText("user alice: access key").first().waitFor();
    await expectPresentable(page, "user-stolen-key");
    await button(dialog, "Close").click();
    await expectAccess(false);
    expect((await json("user", "info", "alice")).keys).toMatchObject([{}, { policy }]);

    await chooseAction(page, "alice", "Delete");
    await submit(page, "Delete");
    await expect(cluster.kelp("user", "info", "alice")).rejects.toThrow("no such user");
    await button(page, "Create user").click();
    await dialog.getByLabel("User name").fill("alice");
    await button(dialog, "Create").click();
    await dialog.getByLabel("Inherit the deleted user's buckets").check();
    await button(dialog, "Create").click();
    await button(dialog, "Done").waitFor();
  });

  test("adds an API key, whose role read-only sees every page but no action", async () => {
    await cluster.kelp("user", "create", "viewer", "--role", "read-only");
    await cluster.kelp("bucket", "create", "s3://viewed");
    const admin = await open("#/users/viewer");
    await button(admin, "Add API key").click();
    await button(admin, "Copy secret key").waitFor();
    const [accessKey = "", secretKey = ""] = await dialogOf(admin)
      .locator("code")
      .allTextContents();
    await submit(admin, "Done");
    await expectPresentable(admin, "user-api-keys");

    const page = await open("", { user: null });
    await page.getByLabel("Access key").fill(accessKey);
    await page.getByLabel("Secret key").fill(secretKey);
    await button(page, "Sign in").click();
    await button(page, "Sign out").waitFor();
    const pages = await page.evaluate<string[]>(
      '[...document.querySelectorAll("nav a")].map(({ hash }) => hash)',
    );
    expect(pages).toContain("#/settings");
    expect(pages.length).toBeLessThanOrEqual(10);
    const details = [
      "#/users/viewer",
      "#/users?view=keys",
      "#/cluster/hosts",
      "#/cluster/space",
      ...["pools", "history", "advanced"].map((tab) => `#/settings/${tab}`),
      ...["", "sharing", "settings"].map((view) => `#/buckets/viewed?view=${view}`),
    ];
    // Placement only simulates its changes. A refused request would be a console error.
    for (const hash of [...pages, ...details].filter((each) => each !== "#/placement")) {
      await page.evaluate(`location.hash = "${hash}"`);
      await page.reload();
      await page
        .getByRole("main")
        .filter({ hasNot: page.locator(".spin") })
        .getByRole("heading", { level: 1 })
        .waitFor();
      const name =
        /^(?:Actions|Add|Create|Delete|Edit|Load|Mute|New|Remove|Reset|Revoke|Save|Share|Undo|Upload)/;
      expect(await page.getByRole("button", { name }).allTextContents(), hash).toEqual([]);
    }
    await page.close();
    await button(admin, `Revoke ${accessKey}`).click();
    await submit(admin, "Revoke");
    expect((await json("user", "info", "viewer")).apiKeys).toEqual([]);
  });

  test("creates, changes and deletes a pool", async () => {
    const page = await open("#/settings/pools", {
      expectedErrors: /status of 409.*\/previews\/command/,
    });
    const dialog = dialogOf(page);
    await button(page, "Create pool").click();
    await dialog.getByLabel("Name").fill("scratch");
    await dialog.getByLabel("Placement groups").fill("4");
    await dialog.getByLabel("Replicas").fill("3");
    await dialog.getByText("Data to move").waitFor();
    await expectPresentable(page, "pools-create");
    await submit(page, "Create");
    expect(await page.getByRole("button", { name: "Undo" }).count()).toBe(0);
    expect(await findPool("scratch")).toMatchObject({ size: 3, pgNum: 4 });
    await cluster.kelp("pool", "set", "scratch", "size", "1", "--yes");
    await page.reload();

    await chooseAction(page, "scratch", "Edit");
    await dialog.getByLabel("Replicas").fill("2");
    await dialog.getByLabel("Size limit").fill("2 GB");
    await submit(page, "Save");
    await chooseAction(page, "scratch", "Rename");
    await dialog.getByLabel("New name").fill("archive");
    await submit(page, "Rename");
    expect(await findPool("archive")).toMatchObject({ size: 2, minSize: 1, quotaBytes: 2e9 });
    await row(page, "archive").waitFor();
    await expectPresentable(page, "pools");
    await chooseAction(page, "archive", "Placement groups");
    await dialog.getByRole("spinbutton").fill("8");
    await dialog.getByLabel("Split automatically").uncheck();
    await dialog.getByText("Data to move").waitFor();
    await expectPresentable(page, "pools-split");
    await submit(page, "Save");
    expect(await findPool("archive")).toMatchObject({ pgNumTarget: 8, autoscale: false });

    await chooseAction(page, "archive", "Delete");
    await alertOf(page, "Pool deletion is disabled").waitFor();
    await expectPresentable(page, "pools-delete");
    await submit(page, "Cancel");
    await cluster.kelp("config", "set", "controller", "pool-delete-allowed", "true");
    await chooseAction(page, "archive", "Delete");
    await dialog.getByText("Data to move").waitFor();
    expect(await button(dialog, "Delete pool").isDisabled()).toBe(true);
    await dialog.getByLabel("Type archive").fill("archive");
    await submit(page, "Delete pool");
    await row(page, "archive").waitFor({ state: "hidden" });
    expect(await findPool("archive")).toBeUndefined();
  });

  test("shows the quorum and browses znodes", async () => {
    const page = await open("#/cluster/hosts", { expectedErrors: /status of 404.*\/v1\/znodes/ });
    await row(page, cluster.info.zookeeper).getByText("Leader").waitFor();
    await page.getByText("controller.mon.1").waitFor();
    await expectPresentable(page, "monitors");

    await cluster.kelp("config", "set", "osd.1", "slow-operation", "7s");
    await page.getByRole("link", { name: "Settings" }).click();
    for (const name of ["Advanced", "Browse znodes", "kelp", "config", "osd.1", "slow-operation"]) {
      await link(page, name).click();
    }
    await page.reload();
    await page.getByText("7s", { exact: true }).waitFor();
    await page.getByLabel("Hex dump").check();
    await page.getByText("0000 37 73").waitFor();

    await link(page, "kelp").click();
    await page.getByLabel("Filter children").fill("us");
    await link(page, "config").waitFor({ state: "hidden" });
    await link(page, "cluster").waitFor();
    await expectPresentable(page, "znodes");
    await link(page, "cluster").click();
    await page.getByText("binary").waitFor();
    await expectPresentable(page, "znode");
    await page.evaluate('location.hash = "#/settings/znodes?path=/kelp/missing"');
    await alertOf(page, "/kelp/missing does not exist").waitFor();
  });

  test("sets and resets a setting", async () => {
    const page = await open("#/settings/advanced", {
      expectedErrors: /status of 400.*\/v1\/config/,
    });
    const dialog = dialogOf(page);
    const effective = (who: string) => json("config", "get", who, "backfills-max");
    const edit = button(page, "Edit backfills-max for all OSDs");
    await edit.click();
    await dialog.getByLabel("Applies to").selectOption("One OSD");
    await dialog.getByLabel("Daemon name").fill("1");
    await dialog.getByLabel("Value").fill("0");
    await button(dialog, "Save").click();
    await alertOf(page, '"0" is not valid').waitFor();
    await expectPresentable(page, "configuration-invalid");
    await dialog.getByLabel("Value").fill("4");
    await submit(page, "Save");
    const reset = button(page, "Reset backfills-max for osd.1");
    await reset.waitFor();

    await edit.click();
    await dialog.getByText("remains in effect for osd.1").waitFor();
    await dialog.getByLabel("Value").fill("3");
    await submit(page, "Save");
    await page.getByRole("listitem").filter({ has: edit }).getByText("Default: 2").waitFor();
    await expectPresentable(page, "configuration");
    expect(await effective("osd.1")).toMatchObject({ value: "4", source: "osd.1" });

    await page.getByRole("searchbox").fill("concurrent backfills");
    await page.getByText("Controller settings").waitFor({ state: "hidden" });
    await reset.click();
    await reset.waitFor({ state: "hidden" });
    expect(await effective("osd.1")).toMatchObject({ value: "3", source: "osd" });
  });

  test("creates, rotates and disables a master key", async () => {
    const page = await open("#/settings");
    await page.getByText("No master keys").waitFor();
    await button(page, "Create key").click();
    await dialogOf(page).getByLabel("Key name").fill("acme:invoices");
    await submit(page, "Create");
    await chooseAction(page, "acme:invoices", "Rotate");
    await page.getByRole("cell", { name: "2", exact: true }).waitFor();
    await chooseAction(page, "acme:invoices", "Disable");
    await submit(page, "Disable");
    await row(page, "Disabled").waitFor();
    await expectPresentable(page, "encryption");
    expect(await json("gateway", "kms", "ls")).toMatchObject([
      { isEnabled: false, versionCount: 2 },
    ]);
    await chooseAction(page, "acme:invoices", "Enable");
    await row(page, "Enabled").waitFor();
  });

  test("shows a map change as it happens, and undoes it", async () => {
    const page = await open("#/settings/history");
    await page.getByRole("table").waitFor();
    const { epoch } = await json("osd", "set", "1", "--reweight", "0.5");
    await button(page, `Undo epoch ${epoch}`).waitFor();
    await expectPresentable(page, "history");

    const rows = page.getByRole("row");
    const shownCount = await rows.count();
    await page.getByRole("checkbox").click();
    await rows.nth(shownCount).waitFor();
    await link(page, `${epoch}`).click();
    await row(page, "Weight of osd 1").getByText("1 → 0.5").waitFor();
    await expectPresentable(page, "epoch");
    await button(page, `Undo epoch ${epoch}`).click();
    await dialogOf(page).getByText("Data to move").waitFor();
    await submit(page, "Undo");
    expect(await cluster.kelp("map", "history")).toMatch(/default@\S+ +undid epoch/);

    await page.evaluate(`location.hash = "#/settings/history?all=1&to=${epoch - 1}"`);
    await link(page, `${epoch - 1}`).waitFor();
    expect(await link(page, `${epoch}`).count()).toBe(0);
    const creation = row(page, "Created pool").last();
    expect(await creation.getByRole("button").count()).toBe(0);
    await creation.getByRole("link").click();
    await page.getByText("Not possible: this epoch created").waitFor();
    await expectPresentable(page, "epoch-pool");
  });

  test("creates, changes and removes a file system", async () => {
    const page = await open("#/file-systems", { expectedErrors: /status of 400.*file-systems/ });
    const dialog = dialogOf(page);
    await button(page, "Create file system").click();
    await dialog.getByLabel("Name").fill("shared");
    await dialog.getByLabel("Owner").fill("1000:1000");
    await dialog.getByLabel("Size limit").fill("2 GiB");
    await dialog.getByLabel("Clients").fill("127.0.0.1, 10.0.0.0/24");
    await expectPresentable(page, "fs-create");
    await submit(page, "Create");
    await page.getByText("Active", { exact: true }).waitFor();
    expect((await json("fs", "info", "shared")).clients).toEqual(["127.0.0.1", "10.0.0.0/24"]);
    await expectPresentable(page, "file-systems");
    await button(page, "Mount").click();
    await dialog.getByText((await json("fs", "mount-command", "shared")).command).waitFor();
    await button(dialog, "Close").click();

    const client = await Nfs4Client.mount(cluster.info.nfs ?? "", "/shared", { ownerId: HOSTILE });
    await client.lock(await client.create(client.root, "orders.db"));
    await client.lock(await client.create(client.root, "x".repeat(200)), { length: 512n });
    const report = await client.create(await client.mkdir(client.root, "reports"), HOSTILE);
    await client.write(report, 0, Buffer.from(HOSTILE));
    client.close();
    await page.getByRole("link", { name: "Clients", exact: true }).click();
    await page.getByText("shared:/orders.db").waitFor();
    await expectPresentable(page, "nfs-clients");
    await button(page, "Evict").click();
    await submit(page, "Evict client");
    await page.getByText("No clients").waitFor();
    await page.getByRole("link", { name: "All file systems" }).click();

    await link(page, "Snapshots").click();
    await button(page, "Take snapshot").click();
    await dialog.getByLabel("Name").fill("monday");
    await submit(page, "Take snapshot");
    await link(page, "monday").waitFor();
    await expectPresentable(page, "fs-snapshots");
    await link(page, "monday").click();
    await link(page, "reports/").waitFor();
    await expectPresentable(page, "fs-snapshot-files");
    await link(page, "reports/").click();
    const download = page.waitForEvent("download");
    await button(page, `Download ${HOSTILE}`).click();
    expect(readFileSync(await (await download).path(), "utf8")).toBe(HOSTILE);
    expect((await download).suggestedFilename()).toContain("img src=x");
    await link(page, "Parent directory").click();
    await link(page, "All snapshots").click();
    await button(page, "Remove").click();
    await submit(page, "Remove");
    await page.getByText("No snapshots yet").waitFor();
    await link(page, "All file systems").click();

    await chooseAction(page, "shared", "Settings");
    await dialog.getByLabel("Clients").fill(HOSTILE);
    await button(dialog, "Save").click();
    await alertOf(page, "Invalid client address").waitFor();
    await dialog.getByLabel("Clients").fill("10.0.0.0/8, ::1");
    await dialog.getByLabel("Require a privileged port").uncheck();
    await cluster.kelp("fs", "set", "shared", "--read-only");
    await submit(page, "Save");
    const settings = {
      clients: ["10.0.0.0/8", "::1"],
      requiresPrivilegedPort: false,
      isReadOnly: true,
      maxBytes: 2 ** 31,
    };
    expect(await json("fs", "info", "shared")).toMatchObject(settings);

    await chooseAction(page, "shared", "Remove");
    await dialog.getByLabel("Type shared to confirm").fill("shared");
    await submit(page, "Remove file system");
    await page.getByText("No file systems yet").waitFor();
  });

  test("takes a volume through snapshot, clone, flatten and removal", async () => {
    // A poll gets a 404 if the removal of a volume finishes while its page is open.
    const expectedErrors = /status of 40[049].*\/v1\/volumes/;
    const page = await open("#/volumes", { expectedErrors });
    const dialog = dialogOf(page);
    const heading = (name: string) => page.getByRole("heading", { name, level: 1, exact: true });
    const remove = async (name: string) => {
      await chooseAction(page, name, "Remove");
      expect(await button(dialog, "Remove volume").isDisabled()).toBe(true);
      await dialog.getByLabel(`Type ${name} to confirm`).fill(name);
      await button(dialog, "Remove volume").click();
    };
    await page.getByText("No volumes yet").waitFor();
    await button(page, "Create volume").click();
    await dialog.getByLabel("Name").fill(HOSTILE);
    await button(dialog, "Create").click();
    await alertOf(page, "Invalid volume name").waitFor();
    await dialog.getByLabel("Name").fill("debian");
    await submit(page, "Create");
    await heading("debian").waitFor();

    await chooseAction(page, "debian", "Resize");
    await dialog.getByLabel("Size").fill("2 GiB");
    expect(await button(dialog, "Resize").isDisabled()).toBe(true);
    await dialog.getByLabel("all data beyond 2.0 GiB is lost").check();
    await submit(page, "Resize");
    await button(page, "Edit rate limit").click();
    await dialog.getByLabel("Requests per second").fill("-1");
    expect(await button(dialog, "Save").isDisabled()).toBe(true);
    await dialog.getByLabel("Requests per second").fill("2000");
    await dialog.getByLabel("Bytes per second").fill("50 MiB");
    await expectPresentable(page, "volume-rate-limit");
    await submit(page, "Save");
    await page.getByText("2,000 requests/s").waitFor();
    expect(await json("volume", "info", "debian")).toMatchObject({
      rateLimit: { requestsPerSecond: 2_000, bytesPerSecond: 50 << 20 },
    });
    await button(page, "Take snapshot").click();
    await dialog.getByLabel("Name").fill("base");
    await submit(page, "Take snapshot");
    await chooseAction(page, "debian@base", "Roll back");
    await dialog.getByLabel("Type debian to confirm").fill("debian");
    await submit(page, "Roll back");
    await page.getByText("0.0% of 2.0 GiB").waitFor();
    await expectPresentable(page, "volume");

    await chooseAction(page, "debian@base", "Clone");
    await dialog.getByLabel("Name").fill("web");
    await submit(page, "Clone");
    await heading("web").waitFor();
    await link(page, "debian@base").click();
    await chooseAction(page, "debian@base", "Remove");
    await submit(page, "Remove snapshot");
    await button(page, "Actions for debian@base").waitFor({ state: "hidden" });
    await remove("debian");
    await link(page, "web").click();
    await page.getByText("Kept from removed volume debian").waitFor();
    await expectPresentable(page, "volume-removed-parent");

    await chooseAction(page, "web", "Flatten");
    await submit(page, "Flatten");
    await page.getByText("debian@base (removed)").waitFor({ state: "hidden" });
    await chooseAction(page, "web", "Clone");
    await dialog.getByLabel("Name").fill("web2");
    await submit(page, "Clone");
    await heading("web2").waitFor();
    expect(await json("volume", "ls")).toMatchObject([
      { name: "web", size: 2 * 2 ** 30 },
      { name: "web2", parent: "web" },
    ]);
  });

  test("composes the commands that grant and revoke access to a volume", async () => {
    await cluster.kelp("volume", "create", "disk", "--size", "1M");
    const page = await open("#/volumes/disk");
    const [dialog, cwd] = [dialogOf(page), temporaryDirectory()];
    const runCommands = async () => {
      const env = { ...process.env, KELP_DIR: cluster.directory };
      const kelp = `kelp() { "${process.execPath}" "${KELP_SCRIPT}" "$@"; }`;
      const lines = [kelp, ...(await dialog.locator("code").allTextContents())];
      await promisify(execFile)("sh", ["-ec", lines.join("\n")], { cwd, env });
    };
    const initiator = "iqn.2004-10.com.example:h1";
    await button(page, "Grant access").click();
    await dialog.getByLabel("Client").fill("a'; touch injected; '");
    await dialog.getByText("injected").first().waitFor();
    await expect(runCommands()).rejects.toMatchObject({ code: 2 });
    await dialog.getByLabel("Client").fill(initiator);
    await dialog.getByText(initiator).waitFor();
    await runCommands();
    await dialog.getByLabel("Client").fill("hypervisor1");
    await dialog.getByLabel("Read-only").check();
    await expectPresentable(page, "volume-grant");
    await runCommands();
    expect(readdirSync(cwd)).toEqual(["hypervisor1"]);
    await button(dialog, "Close").click();
    await row(page, initiator).getByText("Read and write").waitFor();
    await row(page, "hypervisor1").getByText("Read-only").waitFor();
    await expectPresentable(page, "volume-grants");

    await button(row(page, "hypervisor1"), "Revoke").click();
    await expectPresentable(page, "volume-revoke");
    await runCommands();
    await button(dialog, "Close").click();
    await row(page, "hypervisor1").waitFor({ state: "hidden" });
    await button(row(page, initiator), "Revoke").click();
    await dialog.getByRole("button", { name: /^Revoke/ }).click();
    await row(page, initiator).waitFor({ state: "hidden" });
    // The page would poll the removed volume.
    await page.goto("about:blank");
    await cluster.kelp("volume", "rm", "disk", "--yes");
  });

  test("sets up off-site copies, and shows what they lack", async () => {
    const { endpoint, accessKey, secretKey } = cluster.info.s3;
    const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
    const s3 = new S3Client({ endpoint, credentials, region: "us-east-1", forcePathStyle: true });
    onTestFinished(() => s3.destroy());
    await s3.send(new CreateBucketCommand({ Bucket: "ledger" }));
    const encryption = { SSECustomerAlgorithm: "AES256", SSECustomerKey: btoa("k".repeat(32)) };
    await s3.send(
      new PutObjectCommand({ Bucket: "ledger", Key: HOSTILE, Body: "x", ...encryption }),
    );

    await cluster.kelp("fs", "create", "home");
    const page = await open("#/backup", { expectedErrors: /status of 404/ });
    const state = (name: string, text: string) => row(page, name).getByText(text, { exact: true });
    await state("Bucket ledger", "unprotected").waitFor();
    await state("File system home", "unprotected").waitFor();
    await button(page, "Add remote").click();
    // The cluster is its own remote.
    const fields = {
      Name: "vault",
      URL: endpoint,
      "Access key": accessKey,
      "Secret key": secretKey,
    };
    for (const [label, value] of Object.entries(fields))
      await dialogOf(page).getByLabel(label).fill(value);
    await expectPresentable(page, "remote");
    await submit(page, "Save");
    await button(row(page, endpoint), "Edit").click();
    await page.getByLabel("Bandwidth limit").fill("2");
    await page.getByLabel("Allowed for").fill("nonsense");
    await button(dialogOf(page), "Save").click();
    await alertOf(page, "nonsense").waitFor();
    await page.getByLabel("Allowed for").fill("default=own, group:lab=lab-*");
    await submit(page, "Save");
    const grants = [
      { type: "user", name: "default", buckets: "own" },
      { type: "group", name: "lab", buckets: "lab-*" },
    ];
    expect(await json("remote", "ls")).toMatchObject([{ bytesPerSecond: 2 << 20, grants }]);

    const keys = ["--access-key=archiver", "--secret-key=password"];
    await cluster.kelp("user", "create", "archiver", ...keys);
    await cluster.kelp("remote", "create", "archive", endpoint, ...keys);
    await page.reload();
    await button(page, "Schedule backups").click();
    await dialogOf(page).getByRole("combobox").selectOption("archive");
    await page.getByLabel("Hours between backups").fill("6");
    await submit(page, "Save");
    expect((await json("backup", "status")).schedule).toMatchObject({
      target: "archive/backups",
      isLocked: true,
      intervalMs: 6 * 3_600_000,
    });

    await link(page, "ledger").click();
    await button(page, "Replicate").click();
    await dialogOf(page).getByRole("combobox").selectOption("vault");
    await page.getByLabel("Target bucket").fill("mirror");
    await submit(page, "Start");
    await page.getByRole("status").filter({ hasText: HOSTILE }).waitFor();
    await expectPresentable(page, "replication");

    await cluster.kelp("user", "create", "auditor", "--role", "read-only");
    const auditor = await open("#/buckets/ledger?view=settings", { user: "auditor" });
    await auditor.getByText("vault/mirror").waitFor();
    expect(await auditor.getByText(HOSTILE).count()).toBe(0);
    expect(await button(auditor, "Stop replicating").count()).toBe(0);

    await page.getByRole("link", { name: "Backup", exact: true }).click();
    await state("Bucket ledger", "behind").waitFor();
    await expectPresentable(page, "backup");
    expect(await button(page, "Stop backups").count()).toBe(0);
    await cluster.kelp("backup", "disable");
    await page.reload();
    await button(page, "Schedule backups").waitFor();
    await link(page, "mirror").click();
    await button(page, "Fail over").click();
    await submit(page, "Fail over");
    expect(await json("bucket", "replicate", "mirror")).toMatchObject({ role: "source", term: 1 });
  });
});
