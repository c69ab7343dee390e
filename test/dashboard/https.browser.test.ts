import { expect, test } from "vitest";
import { useLocalCluster } from "../harness/cluster/local-cluster.ts";
import { createThirdPartyCa } from "../harness/third-party-ca.ts";
import { describeInBrowser, expectPresentable, useBrowser } from "./browser.ts";
import { startOidcProvider } from "./oidc-provider.ts";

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

  test("signs in through an OIDC provider on another site, and stores an object without a key", async () => {
    const redirectUri = `${new URL(cluster.info.dashboard).origin}/oidc/corp`;
    const options = [...(await startOidcProvider(redirectUri)), "--admin-group", "ops"];
    expect(await cluster.kelp("user", "oidc", "create", "corp", ...options)).toContain(redirectUri);
    const page = await open("", { user: null, expectedErrors: /status of 40[34]/ });
    // The provider's login page imports a font.
    await page.route(/^https:\/\/fonts\./, (route) => route.fulfill({ contentType: "text/css" }));
    const button = (name: string) => page.getByRole("button", { name, exact: true }).first();
    await button("Sign in with corp").waitFor();
    await expectPresentable(page, "sign-in-oidc");
    await button("Sign in with corp").click();
    await page.locator("[name=login]").fill("ann");
    await page.locator("[name=password]").fill("any");
    await button("Sign-in").click();
    await button("Continue").click();
    await page.getByRole("heading", { name: "Overview" }).waitFor();
    const ann = JSON.parse(await cluster.kelp("user", "info", "ann@corp", "--json"));
    expect(ann).toMatchObject({
      role: "admin",
      groups: ["ops"],
      keys: [],
      oidc: { subject: "ann" },
    });

    await page.getByRole("link", { name: "Buckets", exact: true }).click();
    await button("Create bucket").click();
    await page.getByRole("dialog").getByLabel("Name").fill("anns");
    await button("Create").click();
    await button("New folder").waitFor();
    const file = { name: "a.txt", mimeType: "text/plain", buffer: Buffer.from("a") };
    await page.getByLabel("Upload files").setInputFiles(file);
    await page.getByRole("main").getByRole("link", { name: "a.txt" }).waitFor();

    await cluster.kelp("user", "oidc", "rm", "corp", "--yes");
    await page.getByText("Your session has ended").waitFor();
  });

  test("sets the endpoint, and uploads a file under its name", async () => {
    // Chromium resolves the subdomains of localhost itself.
    const name = "s3.kelp.localhost";
    const page = await open("#/settings", { expectedErrors: /status of 404/ });
    const ca = await createThirdPartyCa("Operator CA");
    await page.getByRole("button", { name: "Set endpoint" }).click();
    await page.getByLabel("DNS name").fill(name);
    await expectPresentable(page, "endpoint-dialog");
    await page.getByLabel("Use my own certificate").check();
    await page.getByLabel("New chain").fill(await ca.issue("CN=a", { names: [name] }));
    await page.getByRole("button", { name: "Save" }).click();
    await page.getByText("Operator CA").waitFor();
    await expectPresentable(page, "endpoint");
    const link = new URL(await cluster.kelp("dashboard"));
    expect(await (await page.goto(link.href))?.securityDetails()).toMatchObject({
      issuer: "Operator CA",
    });
    await page.getByRole("link", { name: "Buckets", exact: true }).click();
    await page.getByRole("link", { name: "photos" }).click();
    const upload = page.waitForRequest((request) => request.method() === "PUT");
    const file = { name: "b.txt", mimeType: "text/plain", buffer: Buffer.from("b") };
    await page.getByLabel("Upload files").setInputFiles(file);
    expect(new URL((await upload).url()).hostname).toBe(name);
    await page.getByRole("main").getByRole("link", { name: "b.txt" }).waitFor();
  });
});
