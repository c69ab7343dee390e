import { createHash, randomBytes } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { S3 } from "@aws-sdk/client-s3";
import type { Locator, Page } from "playwright-core";
import { beforeAll, expect, test } from "vitest";
import { useLocalCluster } from "../support/cluster/local-cluster.ts";
import { useTemporaryDirectory } from "../support/temporary-directory.ts";
import { describeInBrowser, expectPresentable, useBrowser } from "./browser.ts";

const SCRIPT = "<script>localStorage.ran = 1; alert(1)</script>";
const MARKUP_KEY = '<img src=x onerror="alert(1)">';
const HOSTILE_KEYS = [
  ...[MARKUP_KEY, "a+b %2F?c#d&e", "bell\u0007", "line\r\nbreak", "\u202egpj.exe"],
  ...["/leading", "x//double", "x/../victim", "x/./dot", "x/trailing/", "é".repeat(512)],
];
/** Chromium logs every failed response, including the 404 for a missing setting or object. */
const NOT_FOUND = /status of 404/;

const button = (scope: Page | Locator, name: string) =>
  scope.getByRole("button", { name, exact: true });
const link = (page: Page, name: string) =>
  page.getByRole("main").getByRole("link", { name, exact: true });
const digest = (bytes: Uint8Array) => createHash("sha256").update(bytes).digest("hex");

async function submit(page: Page, label: string): Promise<void> {
  await button(page.getByRole("dialog"), label).click();
  await page.getByRole("dialog").waitFor({ state: "detached" });
}

async function download(page: Page): Promise<Buffer> {
  const started = page.waitForEvent("download");
  await button(page, "Download").click();
  return await buffer(await (await started).createReadStream());
}

function isUnloadPrevented(page: Page): Promise<boolean> {
  return page.evaluate('!dispatchEvent(new Event("beforeunload", { cancelable: true }))');
}

async function expectImageWidth(page: Page, width: number): Promise<void> {
  const read = () => page.evaluate('document.querySelector("main img")?.naturalWidth');
  await expect.poll(read, { timeout: 60_000 }).toBe(width);
}

describeInBrowser("the Buckets page", () => {
  const cluster = useLocalCluster("--monitors", "1", "--osds", "3");
  const open = useBrowser(cluster);
  const directory = useTemporaryDirectory(beforeAll);
  let s3: S3;
  beforeAll(() => {
    const { endpoint, accessKey, secretKey } = cluster.info.s3;
    const credentials = { accessKeyId: accessKey, secretAccessKey: secretKey };
    s3 = new S3({ endpoint, region: "us-east-1", forcePathStyle: true, credentials });
    return () => s3.destroy();
  });

  async function listKeys(Bucket: string): Promise<string[]> {
    const { Contents = [] } = await s3.listObjectsV2({ Bucket, EncodingType: "url" });
    return Contents.map(({ Key = "" }) => decodeURIComponent(Key));
  }

  async function read(Bucket: string, Key: string): Promise<Buffer> {
    const { Body } = await s3.getObject({ Bucket, Key });
    return Buffer.from((await Body?.transformToByteArray()) ?? []);
  }

  test("loads the sample data, and pages, searches, previews and deletes it", async () => {
    const page = await open("#/buckets");
    await page.getByText("No buckets yet").waitFor();
    await expectPresentable(page, "buckets-empty");
    await button(page, "Load sample data").click();
    await page.getByText("332 files uploaded").waitFor();
    expect(await listKeys("sample-data")).toHaveLength(332);
    await page.getByRole("cell", { name: "332" }).waitFor();
    await button(page, "Clear uploads").click();

    await link(page, "sample-data").click();
    await link(page, "images/").click();
    await link(page, "lagoon.jpg").click();
    await expectImageWidth(page, 1440);
    await page.getByRole("button", { name: /osd\.0 up on/ }).waitFor();
    await expectPresentable(page, "buckets-image");

    await link(page, "sample-data").click();
    await link(page, "blocks/").click();
    await link(page, "block-099.bin").waitFor();
    expect(await page.getByRole("row").count()).toBe(101);
    await button(page, "Next page").first().click();
    await link(page, "block-100.bin").waitFor();
    await page.getByLabel("Search by prefix").fill("block-31");
    await link(page, "block-319.bin").waitFor();
    expect(await page.getByRole("row").count()).toBe(11);

    await link(page, "sample-data").click();
    await page.getByLabel("Select blocks/").check();
    await page.getByLabel("Select README.txt").check();
    await button(page, "Delete 2 selected").click();
    await submit(page, "Delete");
    expect(await listKeys("sample-data")).toHaveLength(11);
  });

  test("uploads files and folders, retries after a 503 and aborts a cancelled upload", async () => {
    const page = await open("#/buckets", { expectedErrors: /status of 503/ });
    await button(page, "Create bucket").click();
    await page.getByLabel("Name").fill("uploads");
    await submit(page, "Create");
    await page.getByText("This bucket is empty").waitFor();

    const folder = join(directory, "album");
    await mkdir(join(folder, "2024"), { recursive: true });
    await writeFile(join(folder, "2024", "note.txt"), "hello");
    const devTools = await page.context().newCDPSession(page);
    const data = { items: [], files: [folder], dragOperationsMask: 1 };
    for (const type of ["dragEnter", "dragOver", "drop"] as const) {
      await devTools.send("Input.dispatchDragEvent", { type, x: 700, y: 400, data });
    }
    await link(page, "album/").waitFor();
    expect(`${await read("uploads", "album/2024/note.txt")}`).toBe("hello");

    // The first request for part 2 gets a 503, and its retry is held until the upload is cancelled.
    const bytes = randomBytes(17 << 20);
    await writeFile(join(directory, "large.bin"), bytes);
    let attemptCount = 0;
    await page.route(/partNumber=2/, async (route) => {
      const headers = { "access-control-allow-origin": "*" };
      if (++attemptCount === 1) await route.fulfill({ status: 503, headers });
    });
    await page.getByLabel("Upload files").setInputFiles(join(directory, "large.bin"));
    await expect.poll(() => attemptCount, { timeout: 60_000 }).toBe(2);
    await expectPresentable(page, "buckets-uploading");
    expect(await isUnloadPrevented(page)).toBe(true);
    await page.getByRole("link", { name: "Pools" }).click();
    expect((await s3.listMultipartUploads({ Bucket: "uploads" })).Uploads).toHaveLength(1);
    await button(page, "Cancel large.bin").click();
    await page.getByText("Cancelled").waitFor();
    expect((await s3.listMultipartUploads({ Bucket: "uploads" })).Uploads).toBeUndefined();
    await page.unrouteAll();
    await button(page, "Retry large.bin").click();
    await page.getByText("1 file uploaded").waitFor();
    expect(await isUnloadPrevented(page)).toBe(false);
    await button(page, "Clear uploads").click();

    await page.goBack();
    await link(page, "large.bin").click();
    expect(digest(await download(page))).toBe(digest(bytes));
    await page.getByRole("cell", { name: "Stripe 5" }).waitFor();
    await expectPresentable(page, "buckets-stripes");
    await button(page, "Share").click();
    await page.getByLabel("Expires after").selectOption("1 hour");
    const url = await page.getByText("X-Amz-Expires=3600").innerText();
    expect(digest(Buffer.from(await (await fetch(url)).arrayBuffer()))).toBe(digest(bytes));
  });

  test("runs no uploaded script, and acts on exactly the hostile key that was chosen", async () => {
    const Bucket = "hostile";
    await s3.createBucket({ Bucket });
    for (const Key of [...HOSTILE_KEYS, "victim"]) await s3.putObject({ Bucket, Key, Body: Key });
    const page = await open("#/buckets/hostile", { expectedErrors: NOT_FOUND });
    const dialogs: string[] = [];
    page.on("dialog", (dialog) => {
      dialogs.push(dialog.message());
      void dialog.dismiss();
    });
    const svg = `<svg xmlns="http://www.w3.org/2000/svg" width="9" height="9">${SCRIPT}</svg>`;
    await page.getByLabel("Upload files").setInputFiles([
      { name: "page.html", mimeType: "text/html", buffer: Buffer.from(SCRIPT) },
      { name: "image.svg", mimeType: "image/svg+xml", buffer: Buffer.from(svg) },
    ]);
    await button(page, "Clear uploads").click();
    await link(page, MARKUP_KEY).waitFor();
    await link(page, "[U+202E]gpj.exe").waitFor();
    await link(page, "page.html").waitFor();
    await expectPresentable(page, "buckets-hostile");
    await link(page, "page.html").click();
    await page.getByText(SCRIPT).waitFor();
    expect(`${await download(page)}`).toBe(SCRIPT);
    await page.goBack();
    await link(page, "image.svg").click();
    await expectImageWidth(page, 9);

    const visit = (key: string) =>
      page.evaluate(`location.hash = "#/buckets/hostile?${new URLSearchParams({ key })}"`);
    for (const key of HOSTILE_KEYS) {
      await visit(key);
      await page.getByText(createHash("md5").update(key).digest("hex")).waitFor();
    }
    await visit("..");
    await page.getByText('A browser cannot request the key ".."').waitFor();
    await visit("x/../victim");
    expect(`${await download(page)}`).toBe("x/../victim");
    expect(dialogs).toEqual([]);
    expect(await page.evaluate("localStorage.ran")).toBeUndefined();
    expect(page.frames()).toHaveLength(1);

    await link(page, Bucket).click();
    await page.getByLabel("Select all on this page").check();
    await page.getByLabel("Select victim").uncheck();
    await page.getByRole("button", { name: /^Delete \d+ selected/ }).click();
    await submit(page, "Delete");
    expect(await listKeys(Bucket)).toEqual(["victim"]);
  });

  test("changes settings, restores a deleted object and deletes the bucket", async () => {
    const [Bucket, Key] = ["settings", "a+b c.txt"];
    await s3.createBucket({ Bucket });
    const Filter = { Tag: { Key: "tier", Value: "<temp>" } };
    const advanced = { ID: "tagged", Status: "Enabled", Filter, Expiration: { Days: 3 } } as const;
    await s3.putBucketLifecycleConfiguration({
      Bucket,
      LifecycleConfiguration: { Rules: [advanced] },
    });
    const page = await open("#/buckets/settings?view=settings", { expectedErrors: NOT_FOUND });
    await button(page, "Enable versioning").click();
    await button(page, "Suspend versioning").waitFor();
    await s3.putObject({ Bucket, Key, Body: "first" });

    await page.getByRole("radio", { name: "Public read Anyone" }).check();
    await button(page, "Save access").click();
    await button(page, "Copy the public URL").waitFor();
    expect(await (await fetch(`${cluster.info.s3.endpoint}/${Bucket}/${Key}`)).text()).toBe(
      "first",
    );
    await page.getByLabel("Policy document").fill("{ not JSON");
    await button(page, "Save policy").click();
    await page.getByRole("alert").waitFor();
    expect(await page.getByLabel("Policy document").inputValue()).toBe("{ not JSON");

    await button(page, "Add rule").click();
    await page.getByLabel("Name").fill("logs");
    await page.getByRole("dialog").getByLabel("Prefix").fill("logs/");
    await page.getByLabel("Delete objects after").fill("30");
    await submit(page, "Save rule");
    expect((await s3.getBucketLifecycleConfiguration({ Bucket })).Rules).toEqual([
      advanced,
      { ID: "logs", Status: "Enabled", Filter: { Prefix: "logs/" }, Expiration: { Days: 30 } },
    ]);
    await page.getByText("Delete objects after 30 days").waitFor();
    await expectPresentable(page, "buckets-settings");

    const { VersionId } = await s3.headObject({ Bucket, Key });
    await s3.putObject({ Bucket, Key, Body: "second" });
    await s3.deleteObject({ Bucket, Key });
    await link(page, "Objects").click();
    await page.getByLabel("Show deleted").check();
    await link(page, Key).click();
    await button(page, `Actions for version ${VersionId}`).click();
    await button(page, "Restore").click();
    await page.getByText("first", { exact: true }).waitFor();
    expect(`${await read(Bucket, Key)}`).toBe("first");
    await button(page, `Actions for version ${VersionId}`).click();
    await button(page, "Delete permanently").click();
    await submit(page, "Delete");
    expect((await s3.listObjectVersions({ Bucket })).Versions).toHaveLength(2);
    await expectPresentable(page, "buckets-versions");

    await link(page, "Buckets").click();
    await button(page, "Actions for settings").click();
    await button(page, "Delete bucket").click();
    await button(page.getByRole("dialog"), "Delete bucket").click();
    await page.getByText("The bucket still holds objects").waitFor();
    await page.getByLabel("Delete all its objects").check();
    await page.getByLabel("Type the bucket's name").fill(Bucket);
    await submit(page, "Delete bucket");
    await expect(s3.headBucket({ Bucket })).rejects.toMatchObject({ name: "NotFound" });
  });

  test("shows other users' buckets only to an admin", async () => {
    await s3.createBucket({ Bucket: "admin-only" });
    await s3.putObject({ Bucket: "admin-only", Key: "secret.txt", Body: "secret" });
    await cluster.kelp("user", "create", "alice");
    const admin = await open("#/buckets");
    await admin.getByLabel("Owner").selectOption("alice");
    await admin.getByText("This user has no buckets").waitFor();
    await button(admin, "Create bucket").click();
    await admin.getByLabel("Name").fill("alices");
    await submit(admin, "Create");

    const page = await open("#/buckets?user=default", {
      user: "alice",
      expectedErrors: /status of 403/,
    });
    await link(page, "alices").waitFor();
    expect(await page.getByRole("main").getByRole("link").allInnerTexts()).toEqual(["alices"]);
    expect(await page.getByLabel("Owner").count()).toBe(0);
    await page.evaluate('location.hash = "#/buckets/admin-only?user=default"');
    await page
      .getByRole("alert")
      .getByText(/denied/i)
      .waitFor();
    expect(await page.getByText("secret.txt").count()).toBe(0);
  });

  test("says when the gateway is unreachable or blocked by the page's policy", async () => {
    const page = await open("#/buckets", { expectedErrors: /ERR_FAILED|Content Security Policy/ });
    await link(page, "admin-only").waitFor();
    await expectPresentable(page, "buckets-list");
    await page.route(/X-Amz-Signature/, (route) => route.abort());
    await link(page, "admin-only").click();
    await page.getByText(/The S3 gateway at \S+ is not responding/).waitFor();
    await expectPresentable(page, "buckets-unreachable");

    await page.route("**/presigned-urls", (route) =>
      route.fulfill({ json: { url: "http://127.0.0.1:7/" } }),
    );
    await button(page, "Retry").click();
    await page.getByText("Reload to reach the S3 gateway").waitFor();
    await page.unrouteAll();
    await button(page, "Reload").click();
    await link(page, "secret.txt").waitFor();
  });
});
