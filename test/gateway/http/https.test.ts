import { randomBytes, X509Certificate } from "node:crypto";
import { once } from "node:events";
import { renameSync, symlinkSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect, type TLSSocket } from "node:tls";
import { afterAll, beforeAll, describe, expect, onTestFinished, test, vi } from "vitest";
import { chooseCertificate } from "../../../admin/daemon/admin-port.ts";
import { CertificateFiles } from "../../../cluster/auth/certificate-files.ts";
import {
  type CertificateSource,
  openCertificate,
} from "../../../cluster/auth/https-certificate.ts";
import { Keyring } from "../../../cluster/auth/keyring.ts";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import { parseAddress } from "../../../cluster/net/address.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { httpRequest, signV4 } from "../s3/auth/signer.ts";
import { HttpFixture, headerText, RawConnection } from "./http-fixture.ts";

const CLUSTER_KEY = randomBytes(32);
const issue = () => openCertificate("cluster", new Keyring(CLUSTER_KEY), SILENT_LOG);

let ca: string;
let certificate: CertificateSource;
let fixture: HttpFixture;
beforeAll(async () => {
  ca = (await new Keyring(CLUSTER_KEY).authority()).certificate.toString();
  certificate = await issue();
  fixture = await HttpFixture.start({}, certificate);
});
afterAll(() => fixture.close());

async function connectTls({ host } = fixture): Promise<RawConnection> {
  const connection = new RawConnection(connect({ ...parseAddress(host), ca }));
  onTestFinished(() => void connection.socket.destroy());
  await once(connection.socket, "secureConnect");
  return connection;
}

function signedGet(path: string): string {
  const request = httpRequest("GET", `https://${fixture.host}${path}`);
  return headerText(signV4(request, { accessKey: "alice", secretKey: "alice", nowMs: Date.now() }));
}

describe("an HTTPS port", () => {
  test("satisfies aws:SecureTransport and s3:TlsVersion", async () => {
    const Condition = {
      Bool: { "aws:SecureTransport": "true" },
      NumericEquals: { "s3:TlsVersion": 1.3 },
    };
    const grant = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Condition };
    const Statement = [{ ...grant, Resource: "arn:aws:s3:::bucket/secure" }];
    await fixture.caller().put("/bucket?policy", JSON.stringify({ Statement }));
    await fixture.caller().put("/bucket/secure", "text");
    expect((await fixture.caller("").get("/bucket/secure")).status).toBe(403);
    const connection = (await connectTls()).write("GET /bucket/secure HTTP/1.1\r\nhost: x\r\n\r\n");
    expect(await connection.statuses(1)).toEqual([200]);
  });

  test("tells a plain HTTP client to use HTTPS", async () => {
    const connection = (await fixture.connect()).write(signedGet("/bucket"));
    expect(await connection.closed()).toMatch(/^HTTP\/1.1 400 .*HTTPS/);
  });

  test("disconnects a client that pipelines too many requests", async () => {
    const connection = (await connectTls()).write(
      "GET / HTTP/1.1\r\nhost: x\r\n\r\n".repeat(1_000),
    );
    await connection.closed();
    expect((await connection.statuses(1_000)).length).toBeLessThan(1_000);
  });

  test("aborts a download when the client sends malformed HTTP", async () => {
    const size = 20 << 20;
    await fixture.caller().put("/bucket/streamed", Buffer.alloc(size, "x"));
    const connection = (await connectTls()).write(signedGet("/bucket/streamed"));
    connection.socket.once("data", () => connection.write("junk\r\n\r\n"));
    expect((await connection.closed()).length).toBeLessThan(size);
    expect(await connection.statuses(2)).toEqual([200]);
  });

  test("closes connections that are silent, or slow during or after the handshake", async () => {
    // The deadline also applies to the handshake of `established`, which a busy machine delays.
    const impatient = await HttpFixture.start({ headersMs: 2_000, lingerMs: 10 }, certificate);
    onTestFinished(() => impatient.close());
    const silent = await impatient.connect();
    const slow = (await impatient.connect()).write(Uint8Array.of(0x16, 3, 1, 0x3f, 0));
    const timer = setInterval(() => slow.write(Uint8Array.of(1)), 20);
    onTestFinished(() => clearInterval(timer));
    const established = (await connectTls(impatient)).write("GET / HTTP/1.1\r\n");
    expect([await silent.closed(), await slow.closed()]).toEqual(["", ""]);
    expect(await established.closed()).toContain("RequestTimeout");
  });

  test("closes a connection that the client abandons during the handshake", async () => {
    const patient = await HttpFixture.start({ headersMs: 250_000 }, certificate);
    onTestFinished(() => patient.close());
    const connection = (await patient.connect()).write(Uint8Array.of(0x16));
    connection.socket.end();
    expect(await connection.closed()).toBe("");
  });

  test("does not wait for a handshake at shutdown", async () => {
    const stopping = await HttpFixture.start({ headersMs: 250_000 }, certificate);
    const stalled = (await stopping.connect()).write(Uint8Array.of(0x16));
    await connectTls(stopping).then(({ socket }) => socket.destroy());
    await stopping.close();
    expect(await stalled.closed()).toBe("");
  });
});

describe("certificate files", () => {
  function writeFiles(pem: { cert: string; key: string }, directory = temporaryDirectory()) {
    const paths = { certFile: join(directory, "cert.pem"), keyFile: join(directory, "key.pem") };
    writeFileSync(paths.certFile, pem.cert);
    writeFileSync(paths.keyFile, pem.key);
    return paths;
  }

  test("are reloaded, and a half-written replacement is logged once and ignored", async () => {
    let skippedMs = 0;
    const now = performance.now.bind(performance);
    const clock = vi.spyOn(performance, "now").mockImplementation(() => now() + skippedMs);
    onTestFinished(() => clock.mockRestore());
    const [first, second] = [await certificate.current(), await (await issue()).current()];
    const directory = join(temporaryDirectory(), "..data");
    symlinkSync(temporaryDirectory(), directory);
    const warn = vi.fn();
    const paths = writeFiles({ ...first, cert: first.cert + ca }, directory);
    const files = await CertificateFiles.open(paths, { ...SILENT_LOG, warn });
    const server = await HttpFixture.start({}, files);
    onTestFinished(() => server.close());
    const expectServed = async ({ cert }: { cert: string }) => {
      skippedMs += 1_000;
      const { socket } = await connectTls(server);
      const served = (socket as TLSSocket).getPeerX509Certificate()?.fingerprint;
      expect(served).toBe(new X509Certificate(cert).fingerprint);
      socket.destroy();
    };
    await expectServed(first);
    writeFiles({ ...first, cert: second.cert }, directory);
    await expectServed(first);
    await expectServed(first);
    expect(warn.mock.calls).toEqual([[expect.stringContaining("is not the key of")]]);
    writeFiles(second, directory);
    await expectServed(second);
    // Kubernetes updates a mounted Secret by replacing the link to its directory.
    symlinkSync(temporaryDirectory(), `${directory}_tmp`);
    writeFiles(first, `${directory}_tmp`);
    renameSync(`${directory}_tmp`, directory);
    await expectServed(first);
  });

  test("take precedence over a fallback, unless they are unusable", async () => {
    const [fallback, next] = [await certificate.current(), await (await issue()).current()];
    const open = async (pem: typeof next) =>
      (await CertificateFiles.open({ ...writeFiles(pem), fallback })).current();
    expect(await open({ ...next, key: fallback.key })).toEqual(fallback);
    expect(await open(next)).toEqual(next);
  });

  test("are checked when they are opened", async () => {
    const { cert, key } = await certificate.current();
    for (const [pem, message] of [
      [{ cert: "", key }, "is not a PEM certificate"],
      [{ cert, key: cert }, "is not an unencrypted PEM private key"],
      [{ cert: ca + cert, key }, "is not the key of the first certificate"],
      [{ cert: cert + ca.slice(0, 200), key }, "cannot use the certificates"],
    ] as const) {
      await expect(CertificateFiles.open(writeFiles(pem))).rejects.toThrow(message);
    }
    const missing = { certFile: "/nowhere/cert.pem", keyFile: "/nowhere/key.pem" };
    await expect(CertificateFiles.open(missing)).rejects.toThrow("/nowhere/cert.pem: ENOENT");
  });
});

test.each([
  ["auto", "127.0.0.1:1", undefined, undefined],
  ["auto", "0.0.0.0:1", undefined, "cluster"],
  ["auto", "10.0.0.1:1", "https://kelp.example.com", undefined],
  ["always", "127.0.0.1:1", "https://kelp.example.com", "cluster"],
  ["off", "10.0.0.1:1", undefined, undefined],
] as const)("admin API in mode %s on %s behind %s: %s", (mode, listen, publicUrl, expected) => {
  const keyring = new Keyring(CLUSTER_KEY, { mode });
  expect(chooseCertificate({ keyring, listen, publicUrl })).toBe(expected);
});
