/** A running gateway and dashboard follow `kelp endpoint`, and commands print its name. */
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import * as http from "node:http";
import * as https from "node:https";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { beforeAll, expect, test } from "vitest";
import { withCluster } from "../../../cli/connect/coordinator.ts";
import { updateEndpoint } from "../../../cluster/coordination/endpoint.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { followAdvice } from "../../harness/health-advice.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { createThirdPartyCa } from "../../harness/third-party-ca.ts";

const NAME = "s3.kelp.test";
const cluster = useLocalCluster("--tls", "--monitors", "1", "--osds", "1");
const file = join(useTemporaryDirectory(beforeAll), "file");

async function kelp(...args: string[]): Promise<string> {
  const { out, err, exitCode } = await runInProcess([...args, "--dir", cluster.directory]);
  expect(exitCode, err).toBe(0);
  return out;
}
const json = async (command: string) => JSON.parse(await kelp(...command.split(" "), "--json"));

/** Verifies the certificate against the URL's host, but connects to loopback. */
async function get(url: string, options: https.RequestOptions = {}): Promise<string> {
  const { protocol, host, port, pathname, search } = new URL(url);
  const ca = readFileSync(cluster.info.caFile ?? "");
  const target = { host: "127.0.0.1", port, path: pathname + search, ca, agent: false };
  const headers = { host, ...options.headers };
  const request = (protocol === "https:" ? https : http).get({ ...target, ...options, headers });
  const [response] = await once(request, "response");
  return `${response.statusCode} ${await text(response)}`;
}

test("serves the name and its subdomains with the cluster's CA", async () => {
  writeFileSync(file, "hello");
  await kelp("bucket", "create", "s3://photos");
  await kelp("s3", "cp", file, "s3://photos/a");
  const { s3Url, dashboardUrl } = (await json(`endpoint set --name ${NAME}`)).endpoint;
  expect(s3Url).toBe(cluster.info.s3.endpoint.replace("127.0.0.1", NAME));
  const { url } = await json("s3 share s3://photos/a");
  expect(new URL(url).origin).toBe(s3Url);
  await expect.poll(() => get(url)).toBe("200 hello");
  expect((await json("bucket public s3://photos")).url).toBe(`${s3Url}/photos/`);
  expect(await get(`${s3Url.replace("//", "//photos.")}/a`)).toBe("200 hello");
  expect(await json("env")).toMatchObject({
    AWS_ENDPOINT_URL: s3Url,
    AWS_CA_BUNDLE: cluster.info.caFile,
  });
  expect(new URL((await json("dashboard")).dashboard).hostname).toBe(NAME);
  await expect.poll(() => get(`${dashboardUrl}/v1/session`)).toMatch(/^200/);
  expect(await get(`${dashboardUrl.replace("//", "//photos.")}/v1/session`)).toMatch(/^403/);
});

test("health reports an expiring certificate, and its advice replaces it", async () => {
  const ca = await createThirdPartyCa("Operator CA");
  const notAfter = new Date(Date.now() + 3_600_000);
  writeFileSync(file, await ca.issue("CN=old", { names: [NAME], notAfter }));
  const { s3Url, dashboardUrl } = (await json(`endpoint set --cert ${file} --key ${file}`))
    .endpoint;
  writeFileSync(file, await ca.issue("CN=new", { names: [NAME] }));
  await followAdvice(kelp, "ENDPOINT_CERTIFICATE", { values: { CERT: file, KEY: file } });
  await expect.poll(() => get(`${s3Url}/photos/a`, { ca: ca.pem })).toBe("200 hello");
  await expect.poll(() => get(`${dashboardUrl}/v1/session`, { ca: ca.pem })).toMatch(/^200/);
  expect(await get(`${cluster.info.s3.endpoint}/photos/a`)).toBe("200 hello");
  expect(await json("env")).not.toHaveProperty("AWS_CA_BUNDLE");
});

test("trusts a proxy that sends plain HTTP", async () => {
  await json("endpoint set --no-cert --proxy 127.0.0.2 --dashboard-url https://kelp.test");
  const { s3, dashboard } = cluster.info;
  const keys = { "x-auth-user": s3.accessKey, "x-auth-key": s3.secretKey };
  const headers = { host: NAME, "x-forwarded-proto": "https", ...keys };
  const proxy = { localAddress: "127.0.0.2", port: new URL(s3.endpoint).port };
  await expect.poll(() => get(`http://photos.${NAME}/a`, proxy)).toBe("200 hello");
  const login = http.get({
    ...proxy,
    host: "127.0.0.1",
    path: "/auth/v1.0",
    headers,
    agent: false,
  });
  const [response] = await once(login, "response");
  expect(response.resume().headers["x-storage-url"]).toContain(`https://${NAME}/`);
  const toDashboard = { ...proxy, port: new URL(dashboard).port };
  await expect.poll(() => get("http://kelp.test/v1/session", toDashboard)).toMatch(/^200/);
});

test("the mount command uses the name only if it points at a floating address", async () => {
  await json("fs create shared");
  expect((await json("fs mount-command shared")).host).toBe("127.0.0.1");
  // `kelp up` has no hosts that could hold an address, so write the record directly.
  const change = (fields: object) =>
    withCluster({ dir: cluster.directory }, ({ client }) =>
      updateEndpoint(client, (old) => old && { ...old, ...fields }),
    );
  await change({ address: "127.0.0.9/8", proxies: [] });
  expect((await json("fs mount-command shared")).host).toBe(NAME);
  expect((await json("fs info shared")).floatingAddress).toMatch(/^127\.0\.0\.9:\d+$/);
  await change({ proxies: ["10.0.0.50"] });
  expect((await json("fs mount-command shared")).host).toBe("127.0.0.9");
  await change({ extraAddresses: ["127.0.0.10/8"], proxies: [] });
  expect((await json("fs mount-command shared")).host).toBe("127.0.0.9");
});

test("refuses an empty address, as from an unset variable, instead of removing all", async () => {
  const before = await json("endpoint info");
  const args = ["endpoint", "set", "--address", "", "--dir", cluster.directory];
  expect((await runInProcess(args)).exitCode).toBe(2);
  expect((await json("endpoint info")).endpoint).toEqual(before.endpoint);
});
