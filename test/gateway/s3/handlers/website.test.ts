import { expect, test } from "vitest";
import { WEBSITE_DOMAIN } from "../../http/assembled-gateway.ts";
import { startFixture } from "./gateway-fixture.ts";

const PUBLIC = { "x-amz-acl": "public-read" };
const INDEX = "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>";
const ERROR = "<ErrorDocument><Key>error.html</Key></ErrorDocument>";
const HOST = `site.${WEBSITE_DOMAIN}`;

function websiteXml(content: string): string {
  return `<WebsiteConfiguration>${content}</WebsiteConfiguration>`;
}

function ruleXml(condition: string, redirect: string): string {
  return `<RoutingRules><RoutingRule><Condition>${condition}</Condition><Redirect>${redirect}</Redirect></RoutingRule></RoutingRules>`;
}

async function start(configuration: string, owner: "alice" | "carol" = "alice") {
  const fixture = startFixture();
  const caller = fixture.caller(owner);
  await caller.put("/site");
  for (const key of ["index.html", "docs/index.html", "error.html"])
    await caller.put(`/site/${key}`, key, PUBLIC);
  await caller.put("/site/private.html", "secret");
  expect((await caller.put("/site?website", websiteXml(configuration))).outcome).toBe("200");
  /** Returns the status, and the redirect's location or else the body. */
  const visit = async (path: string, headers: Record<string, string> = {}, method = "GET") => {
    const response = await fixture.caller("").send(method, path, "", { host: HOST, ...headers });
    const { location = response.text } = response.headers;
    return `${response.status} ${location}`;
  };
  return { fixture, caller, visit };
}

test("serves index documents, and redirects a directory to its trailing slash", async () => {
  const { visit } = await start(INDEX);
  expect(await visit("/")).toBe("200 index.html");
  expect(await visit("/docs/?acl&versionId=1")).toBe("200 docs/index.html");
  expect(await visit("/docs?a=b")).toBe(`302 http://${HOST}/docs/?a=b`);
  expect(await visit("/", { range: "bytes=0-4" })).toBe("206 index");
  expect(await visit("/", { "if-none-match": "*" })).toBe("304 ");
});

test("serves only public objects, even to their owner, and accepts no writes", async () => {
  const { caller, visit } = await start(INDEX);
  expect(await visit("/private.html")).toMatch(/^403 <!doctype html>.*AccessDenied/s);
  expect((await caller.get("/private.html", { host: HOST })).status).toBe(403);
  expect((await caller.delete("/index.html", { host: HOST })).status).toBe(405);
  expect(await visit("/")).toBe("200 index.html");
});

test("serves the whole error document with the error's status", async () => {
  const { caller, visit } = await start(INDEX + ERROR);
  expect(await visit("/missing", { range: "bytes=0-1", "if-none-match": "*" })).toBe(
    "403 error.html",
  );
  await caller.put("/site?acl", "", PUBLIC);
  expect(await visit("/missing")).toBe("404 error.html");
  await caller.put("/site/error.html", "secret");
  expect(await visit("/missing")).toMatch(/^404 <!doctype html>.*NoSuchKey/s);
});

test("follows the redirect location of a public object only", async () => {
  const { caller, visit } = await start(INDEX);
  const redirect = { "x-amz-website-redirect-location": "/docs/" };
  await caller.put("/site/old", "", { ...PUBLIC, ...redirect });
  await caller.put("/site/hidden", "", redirect);
  expect(await visit("/old")).toBe("301 /docs/");
  expect(await visit("/hidden")).toMatch(/^403/);
});

test.each([
  [
    "<RedirectAllRequestsTo><HostName>example.com</HostName><Protocol>https</Protocol></RedirectAllRequestsTo>",
    "/a%20b",
    "301 https://example.com/a%20b",
  ],
  [
    INDEX +
      ruleXml(
        "<KeyPrefixEquals>docs/</KeyPrefixEquals>",
        "<ReplaceKeyPrefixWith>v2/</ReplaceKeyPrefixWith>",
      ),
    "/docs/a",
    `301 http://${HOST}/v2/a`,
  ],
  [
    INDEX +
      ruleXml("<KeyPrefixEquals>docs/</KeyPrefixEquals>", "<ReplaceKeyWith>x</ReplaceKeyWith>"),
    "/",
    "200 index.html",
  ],
  [
    INDEX +
      ERROR +
      ruleXml(
        "<HttpErrorCodeReturnedEquals>403</HttpErrorCodeReturnedEquals>",
        "<HttpRedirectCode>307</HttpRedirectCode><ReplaceKeyWith>a\nb</ReplaceKeyWith>",
      ),
    "/missing",
    `307 http://${HOST}/a%0Ab`,
  ],
])("applies and returns the configuration %s", async (configuration, path, expected) => {
  const { caller, visit } = await start(configuration);
  expect(await visit(path)).toBe(expected);
  expect((await caller.get("/site?website")).text).toContain(
    `>${configuration}</WebsiteConfiguration>`,
  );
});

test("addresses a tenant's bucket as tenant_bucket", async () => {
  const { visit } = await start(INDEX, "carol");
  expect(await visit("/", { host: `acme_${HOST}:9000` })).toBe("200 index.html");
  expect(await visit("/")).toMatch(/^404.*NoSuchBucket/s);
});

test("stops serving when the configuration is deleted", async () => {
  const { caller, visit } = await start(INDEX);
  await caller.delete("/site?website");
  expect(await visit("/")).toMatch(/^404.*NoSuchWebsiteConfiguration/s);
});

test.each([
  ERROR,
  "<IndexDocument><Suffix>a/b</Suffix></IndexDocument>",
  `${INDEX}<RedirectAllRequestsTo><HostName>a</HostName></RedirectAllRequestsTo>`,
  "<RedirectAllRequestsTo><HostName>a/b</HostName></RedirectAllRequestsTo>",
  INDEX + ruleXml("", ""),
  INDEX + ruleXml("", "<Protocol>javascript</Protocol>"),
  INDEX + ruleXml("", "<HttpRedirectCode>200</HttpRedirectCode>"),
  INDEX +
    ruleXml("", "<ReplaceKeyWith>a</ReplaceKeyWith><ReplaceKeyPrefixWith>a</ReplaceKeyPrefixWith>"),
])("rejects the configuration %s", async (configuration) => {
  const { caller, visit } = await start(INDEX);
  expect((await caller.put("/site?website", websiteXml(configuration))).status).toBe(400);
  expect(await visit("/")).toBe("200 index.html");
});
