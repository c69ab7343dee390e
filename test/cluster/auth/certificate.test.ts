import { hash, X509Certificate } from "node:crypto";
import { expect, onTestFinished, test, vi } from "vitest";
import { generateKeyPair, openAuthority } from "../../../cluster/auth/authority.ts";
import { coversHost, expiryOf, readPrincipal } from "../../../cluster/auth/certificate.ts";
import { childrenOf, splitElements } from "../../../cluster/base/der.ts";
import { createThirdPartyCa } from "../../harness/third-party-ca.ts";
import { credentialText, newClusterKeyring } from "./credential-fixture.ts";

test.each(["osd.9?self-issued", "osd.9?pool=1", "osd.1/x", "osd.9, CN=a", ""])(
  "the CA refuses the name %j",
  async (name) => {
    await expect(credentialText(newClusterKeyring(), "osd", name)).rejects.toMatchObject({
      code: "INVALID",
    });
  },
);

test("a holder of the cluster key has a valid certificate after the clock is set back", async () => {
  const keyring = newClusterKeyring();
  await keyring.certificate();
  const nowMs = Date.now() - 86_400_000;
  const clock = vi.spyOn(Date, "now").mockReturnValue(nowMs);
  onTestFinished(() => clock.mockRestore());
  const { certificate } = await keyring.certificate();
  expect(Date.parse(certificate.validFrom)).toBeLessThan(nowMs);
});

test("the CA's certificate is that of release 0.3, apart from its serial number", async () => {
  const { certificate } = await openAuthority(new Uint8Array(32).fill(1));
  const [version, _serial, ...rest] = childrenOf(childrenOf(splitElements(certificate.raw)[0])[0]);
  const fields = [version, ...rest].map((field) => field?.encoded.toString("hex")).join(" ");
  expect(hash("sha256", fields)).toBe(
    "b88177cc1a4bffe9caa82afa2a5866a925f152ad79c4ff0d43a81c9beae190f8",
  );
  expect(certificate.verify(certificate.publicKey)).toBe(true);
});

test.each([2049, 2050])("a certificate has its hosts, and expires in %i", async (year) => {
  const addresses = ["10.0.0.255", "::", "::1", "2001:db8::", "1:2:3:4:5:6:7:8", "::ffff:1.2.3.4"];
  const hosts = [...addresses, ...Array.from({ length: 40 }, (_, id) => `host${id}.example.com`)];
  const [issuedAtMs, expiresAtMs] = [Date.UTC(2026, 0), Date.UTC(year, 5, 4, 3, 2, 1)];
  const { publicKey } = generateKeyPair();
  const authority = await newClusterKeyring().authority();
  const request = { publicKey, hosts, issuedAtMs, lifetimeMs: expiresAtMs - issuedAtMs };
  const certificate = await authority.issueForEndpoint(request);
  expect(hosts.filter((host) => !coversHost(certificate, host))).toEqual([]);
  expect([expiryOf(certificate), certificate.ca]).toEqual([expiresAtMs, false]);
  expect(certificate.checkIssued(authority.certificate)).toBe(true);
});

test("only a certificate with the monitor role can be self-issued", async () => {
  const ca = await createThirdPartyCa("test");
  const read = async (uri: string) =>
    readPrincipal(new X509Certificate(await ca.issue("CN=a", { names: [uri] })));
  expect(await read("kelp://monitor/a?self-issued")).toMatchObject({ isSelfIssued: true });
  expect(await read("kelp://osd/osd.9?self-issued")).toBeUndefined();
});
