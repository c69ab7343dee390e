/** The endpoint's record, its certificates, and the ports that serve them (invariant S12). */
import { execFileSync } from "node:child_process";
import { X509Certificate } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { type AddressInfo, connect as connectTcp } from "node:net";
import { join } from "node:path";
import { Duplex } from "node:stream";
import { text } from "node:stream/consumers";
import { setImmediate as nextTurn } from "node:timers/promises";
import { connect } from "node:tls";
import { beforeAll, beforeEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { setEndpoint } from "../../../admin/cluster/endpoint.ts";
import { OperationContext, type Session } from "../../../admin/core/context.ts";
import { SECRET_REGISTRY } from "../../../admin/security/secret-registry.ts";
import { canRedirect } from "../../../agent/host/certificate-reader.ts";
import { createCertificateJob, publishRenewal } from "../../../agent/host/certificate-renewal.ts";
import { openCertificate } from "../../../cluster/auth/https-certificate.ts";
import { ClusterTlsPolicy } from "../../../cluster/auth/tls-policy.ts";
import { assert, assertDefined } from "../../../cluster/base/assert.ts";
import { SILENT_LOG as log } from "../../../cluster/base/log.ts";
import { readEndpoint, updateEndpoint } from "../../../cluster/coordination/endpoint.ts";
import {
  findCertificateProblem,
  issueClusterCertificate,
  renewClusterCertificate,
  unsealCertificate,
} from "../../../cluster/coordination/endpoint-certificates.ts";
import { digestOf } from "../../../cluster/coordination/identity.ts";
import { ENDPOINT_PATH } from "../../../cluster/coordination/paths.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { PERMS } from "../../../cluster/zookeeper/protocol/acl.ts";
import { acceptHttps } from "../../../gateway/http/https.ts";
import { ServedEndpoint } from "../../../gateway/http/served-endpoint.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";
import { issueKeyring, rotationStages } from "../../cluster/auth/credential-fixture.ts";
import { createJobRunner } from "../../cluster/jobs/job-fixture.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { createThirdPartyCa, type LeafOptions } from "../../harness/third-party-ca.ts";

const NAME = "s3.kelp.test";
const DAY_MS = 86_400_000;
const POLL = { interval: 5 };
const directory = useTemporaryDirectory(beforeAll);
const cluster = KelpCluster.use(beforeAll, { withController: false });
const file = join(directory, "both.pem");
const ca = await createThirdPartyCa("Operator CA");
const issue = (options?: LeafOptions) =>
  ca.issue("CN=operator", { names: [NAME, `*.${NAME}`], ...options });
const pem = await issue();
const both = (text: string) => ({ cert: text, key: text });
const serialOf = (text = "") => new X509Certificate(text).serialNumber;
const read = async () => assertDefined(await readEndpoint(cluster.client), "the endpoint");
const sessionOf = (keyring = cluster.keyring) =>
  ({ client: cluster.client, keyring, machine: REAL_MACHINE }) as Session;

function set(input: object, host?: string) {
  const context = new OperationContext(sessionOf(), { role: "admin", author: "ann" });
  return setEndpoint.run(
    context,
    input,
    host ? { host, certFile: file, keyFile: file } : undefined,
  );
}

beforeEach(async () => {
  if (await cluster.client.exists(ENDPOINT_PATH)) await cluster.client.delete(ENDPOINT_PATH);
  writeFileSync(file, pem);
  await set({ name: NAME, port: 9000, ...both(pem) }, "h1");
});

const BAD_CERTIFICATES = {
  "another name": await issue({ names: ["other.test", `*.${NAME}`] }),
  expired: await issue({ notAfter: new Date(Date.now() - 1_000) }),
  "not yet valid": await issue({ notBefore: new Date(Date.now() + DAY_MS / 2) }),
  "another key": `${new X509Certificate(pem)}${await issue()}`,
  truncated: pem.slice(0, -100),
  "damaged chain": pem + ca.pem.slice(0, 200),
};

test("bad input changes nothing", async () => {
  const before = await read();
  const names = ["", "s3", "10.0.0.1", "https://a.test", "a.test:1", "*.a.test", "a-.test"];
  for (const input of [
    ...Object.values(BAD_CERTIFICATES).map(both),
    ...names.map((name) => ({ name, cert: "" })),
    ...["10.0.0.1", "10.0.0.1/33", "10.0.0/24", "::1/0"].map((address) => ({ address })),
    ...[`https://${NAME}:9000`, `https://a.${NAME}:9000`, "http://a.test", "https://a.test/b"].map(
      (dashboardUrl) => ({ dashboardUrl }),
    ),
    ...["", "10.0.0.1/24", "10.0.0.1/25", "10.0.1.2/24", "fd00::2/120"].map((second) => ({
      addresses: ["10.0.0.1/24", second],
    })),
    { address: "", addresses: [] },
    { name: "other.test" },
    { cert: pem },
    { proxies: ["proxy.test"] },
  ]) {
    await expect(set(input), JSON.stringify(input)).rejects.toMatchObject({ code: "INVALID" });
  }
  expect(await read()).toEqual(before);
});

describe("several addresses", () => {
  const [first, second, third] = ["10.0.0.100/24", "10.0.0.101/24", "10.0.0.102/24"];

  async function setAddresses(input: object) {
    const context = new OperationContext(sessionOf(), { role: "admin", author: "ann" });
    return (await setEndpoint.run(context, input)).endpoint.addresses;
  }

  // This cluster has no agents that could check a new address.
  beforeEach(async () => {
    const addresses = { address: first, extraAddresses: [second, third] };
    await updateEndpoint(cluster.client, (old) => old && { ...old, ...addresses });
  });

  test("keep their first, and are all in the certificate", async () => {
    expect(await setAddresses({ port: 443 })).toEqual([first, second, third]);
    expect(await setAddresses({ addresses: [third, first] })).toEqual([first, third]);
    const { subjectAltName } = new X509Certificate((await read()).clusterCertificate.chain);
    expect(subjectAltName?.match(/10\.0\.0\.\d+/g)).toEqual(["10.0.0.100", "10.0.0.102"]);
  });

  test("must have the same prefix length", async () => {
    const setting = setAddresses({ addresses: [first, "10.0.0.101/32"] });
    await expect(setting).rejects.toThrow(`must have the same prefix length as ${first}`);
  });

  test("can be reduced to one, or to none", async () => {
    expect(await setAddresses({ addresses: [first] })).toEqual([first]);
    expect((await cluster.client.getData(ENDPOINT_PATH)).data[0]).toBe(1);
    expect(await setAddresses({ address: "" })).toEqual([]);
  });
});

test("concurrent changes keep each other's settings", async () => {
  await Promise.all([set({ port: 8443 }), set({ dashboardUrl: "https://a.test" })]);
  expect(await read()).toMatchObject({
    port: 8443,
    dashboardUrl: "https://a.test",
    certificateFiles: { host: "h1" },
  });
  expect((await set({ proxies: ["10.0.0.0/8"] })).endpoint.s3Url).toBe(`https://${NAME}`);
});

test("only gateways can decrypt the key, and no credential can change the record", async () => {
  const { data } = await cluster.client.getData(ENDPOINT_PATH);
  expect(Buffer.from(data).toString()).not.toContain("PRIVATE KEY");
  const { operatorCertificate } = await read();
  const openAs = async (role: "gateway" | "nfs") =>
    unsealCertificate(await issueKeyring(cluster.keyring, role, "a"), operatorCertificate);
  expect(pem).toContain((await openAs("gateway"))?.key);
  await expect(openAs("nfs")).rejects.toMatchObject({ code: "FORBIDDEN" });
  const writers = cluster.client.aclFor(ENDPOINT_PATH).filter(({ perms }) => perms !== PERMS.READ);
  expect(writers.map(({ id }) => id.id)).toEqual([digestOf(cluster.keyring, "owner")]);
});

test("no daemon accepts the endpoint's certificate", async () => {
  const policy = new ClusterTlsPolicy(await issueKeyring(cluster.keyring, "osd", "osd.0"));
  await policy.identity();
  const certificate = new X509Certificate((await read()).clusterCertificate.chain);
  expect(policy.isFromCluster(certificate)).toBe(true);
  expect(policy.admit({ certificate, error: undefined })).toBeTypeOf("string");
});

test("both certificates survive a rotation of the cluster key", async () => {
  const { switched, retire } = rotationStages(cluster.keyring);
  const old = (await read()).clusterCertificate.chain;
  expect(findCertificateProblem(retire, await read())).toBeDefined();
  assert(typeof SECRET_REGISTRY.endpointKeys === "function", "the keys must be resealed");
  await SECRET_REGISTRY.endpointKeys(sessionOf(switched));
  await renewClusterCertificate(sessionOf(switched));
  expect(findCertificateProblem(retire, await read())).toBeUndefined();
  expect(unsealCertificate(retire, (await read()).clusterCertificate)?.cert).toBe(old);
  await renewClusterCertificate(sessionOf(retire));
  const { publicKey } = (await retire.authority()).certificate;
  expect(new X509Certificate((await read()).clusterCertificate.chain).verify(publicKey)).toBe(true);
});

test("the cluster's certificate is renewed at half its lifetime, or after a wrong clock", async () => {
  const nowMs = Date.now();
  const now = vi.spyOn(Date, "now");
  onTestFinished(() => now.mockRestore());
  const versions = [];
  for (const days of [44, 46, 47, 0]) {
    now.mockReturnValue(nowMs + days * DAY_MS);
    await renewClusterCertificate(sessionOf());
    versions.push((await cluster.client.exists(ENDPOINT_PATH))?.version);
  }
  expect(versions).toEqual([0, 1, 1, 2]);
});

describe("the agent", () => {
  const contextOf = (host: string) => ({ ...sessionOf(), host, log });

  test("keeps the old certificate after a bad renewal", async () => {
    const before = await read();
    await publishRenewal(contextOf("h1"));
    for (const bad of [...Object.values(BAD_CERTIFICATES), await issue({ names: [NAME] })]) {
      writeFileSync(file, bad);
      await expect(publishRenewal(contextOf("h1"))).rejects.toMatchObject({
        code: "CONFIG_INVALID",
      });
    }
    writeFileSync(file, await issue());
    await publishRenewal(contextOf("h2"));
    expect(await read()).toEqual(before);
  });

  test("reports missing files until a renewal replaces them", async () => {
    rmSync(file);
    const jobs = createJobRunner(cluster.client.clock);
    jobs.start({ ...createCertificateJob(contextOf("h1")), intervalMs: 5 });
    onTestFinished(() => jobs.stop());
    const findAlert = () => jobs.alerts.find(({ code }) => code === "ENDPOINT_CERTIFICATE");
    await expect.poll(findAlert, POLL).toBeDefined();
    const renewed = await issue();
    writeFileSync(file, renewed);
    await expect.poll(findAlert, POLL).toBeUndefined();
    expect(serialOf((await read()).operatorCertificate?.chain)).toBe(serialOf(renewed));
  });

  test("gets no root reader for a path that it could redirect", () => {
    expect(canRedirect(12_345, "/etc/passwd")).toBe(false);
    expect(canRedirect(0, "/etc/passwd")).toBe(true);
    expect(canRedirect(12_345, file)).toBe(true);
  });

  test.runIf(process.getuid?.() === 0)("gets none for a link through a group's directory", () => {
    // Every path below /tmp counts as redirectable.
    const cwd = mkdtempSync("/run/kelp-test-");
    onTestFinished(() => rmSync(cwd, { recursive: true }));
    const script = `mkdir -m 755 archive live; mkdir -m 770 group; touch archive/key group/key
      ln -s ../archive group/link; ln -s group/link hop; cd live
      ln -s ../archive/key safe; ln -s ../hop/key chain; ln -s ../hop//key slashes
      ln -s ../hop/../archive/key parent`;
    execFileSync("sh", ["-ec", script], { cwd });
    const paths = ["group/key", "live/safe", "live/chain", "live/slashes", "live/parent"];
    expect(paths.filter((path) => !canRedirect(12_345, join(cwd, path)))).toEqual(["live/safe"]);
  });
});

describe("a port", () => {
  /** The port's own certificate does not cover this address. */
  const host = "127.0.0.9";

  async function listen(hasCertificate = true) {
    const { client, keyring } = cluster;
    const endpoint = new ServedEndpoint(keyring, { client, log, onFailure: () => expect.fail() });
    const certificate = hasCertificate ? await openCertificate("cluster", keyring, log) : undefined;
    const server = createServer((request, response) => request.pipe(response));
    acceptHttps(server, { certificate, endpoint, handshakeMs: 60_000, log });
    await Promise.all([once(server.listen(0, host), "listening"), endpoint.loaded]);
    onTestFinished(() => {
      endpoint.stop();
      server.close();
    });
    const { port } = server.address() as AddressInfo;
    /** Returns the first word of the certificate's common name. The hello arrives in pieces. */
    const holderOf = async (servername = "") => {
      const tcp = connectTcp({ host, port, noDelay: true }).on("error", () => {});
      const socket = new Duplex({
        read() {},
        async write(chunk: Buffer, _, done) {
          for (const piece of [chunk.subarray(0, 3), chunk.subarray(3, 60), chunk.subarray(60)])
            await nextTurn(tcp.write(piece));
          done();
        },
      });
      tcp.on("data", (chunk) => socket.push(chunk));
      const secure = connect({ socket, servername, rejectUnauthorized: false });
      await once(secure, "secureConnect");
      tcp.destroy();
      return `${secure.getPeerX509Certificate()?.toLegacyObject().subject.CN}`.split(" ")[0];
    };
    const echoesPlain = async (localAddress: string) => {
      const body = "x".repeat(200_000);
      const socket = connectTcp({ host, port, localAddress });
      socket.write(`PUT / HTTP/1.0\r\ncontent-length: ${body.length}\r\n\r\n${body}`);
      return (await text(socket)).endsWith(body);
    };
    return { holderOf, echoesPlain };
  }

  test("chooses its certificate by name and address, also among key types", async () => {
    const { holderOf } = await listen();
    const names = [NAME.toUpperCase(), `a.${NAME}`, "localhost", ""];
    const holders = async () => (await Promise.all(names.map(holderOf))).join(" ");
    expect(await holders()).toBe("operator operator monitor monitor");
    await set(both(await issue({ names: [NAME, "localhost"], isRsa: true })));
    const clusterCertificate = await issueClusterCertificate(cluster.keyring, {
      name: NAME,
      address: `${host}/8`,
    });
    await updateEndpoint(cluster.client, (old) => old && { ...old, clusterCertificate });
    await expect.poll(holders, POLL).toBe("operator endpoint monitor endpoint");
  });

  test("accepts plain HTTP only from the endpoint's proxies", async () => {
    await set({ proxies: ["127.0.0.2"] });
    const { echoesPlain } = await listen();
    expect([await echoesPlain("127.0.0.2"), await echoesPlain("127.0.0.3")]).toEqual([true, false]);
  });

  test("without a certificate of its own serves both protocols", async () => {
    const { echoesPlain, holderOf } = await listen(false);
    expect([await echoesPlain("127.0.0.3"), await holderOf(NAME)]).toEqual([true, "operator"]);
  });

  test("keeps serving a damaged record's last value until it is removed", async () => {
    const { holderOf } = await listen();
    await cluster.client.setData(ENDPOINT_PATH, Uint8Array.of(1, 2));
    await expect(set({ name: NAME, port: 1 })).rejects.toMatchObject({ code: "CONFIG_INVALID" });
    expect(await (await listen()).holderOf(NAME)).toBe("monitor");
    expect(await holderOf(NAME)).toBe("operator");
    await cluster.out("endpoint", "rm", "--yes");
    await expect.poll(() => holderOf(NAME), POLL).toBe("monitor");
  });
});
