/** A peer's certificates are read before it is trusted, so they may contain anything. */
import { execFile } from "node:child_process";
import { type KeyObject, X509Certificate } from "node:crypto";
import { pathToFileURL } from "node:url";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { formatPrivateKey } from "../../../cluster/auth/credential.ts";
import { compiledPath } from "../../harness/kelp-script.ts";
import { createThirdPartyCa } from "../../harness/third-party-ca.ts";
import { newClusterKeyring } from "../auth/credential-fixture.ts";
import { forgeCertificate } from "../auth/forged-certificate.ts";

const SEQUENCE_TAG = 0x30;
const { certificate: genuine } = await newClusterKeyring().certificate();

/** Connects `count` times in a new process. Both sides present `cert`, and read their peer's. */
async function shakeHands(key: KeyObject, cert: string, count = 1) {
  const script = `
    import { once } from "node:events";
    import { connect, createSecureContext, createServer } from "node:tls";
    import { describePeer } from "${pathToFileURL(compiledPath("cluster/net/tls.js"))}";
    const options = ${JSON.stringify({ key: formatPrivateKey(key), cert, rejectUnauthorized: false })};
    const server = createServer({ ...options, requestCert: true });
    await once(server.listen(0, "127.0.0.1"), "listening");
    const dial = { ...options, secureContext: createSecureContext(options) };
    const [seen, sizes] = [new Set(), []];
    for (let index = 0; index < ${count}; index++) {
      const client = connect(server.address().port, "127.0.0.1", dial);
      const [accepted] = await once(server, "secureConnection");
      for (const socket of [client, accepted]) {
        seen.add(describePeer(socket).certificate?.fingerprint256);
        socket.destroy();
      }
      if (index % 10 === 0) gc(), sizes.push(process.memoryUsage.rss());
    }
    console.log(JSON.stringify({ seen: [...seen], sizes }));
    server.close();`;
  return await runScript(script);
}

async function runScript(script: string) {
  const flags = ["--expose-gc", "--max-semi-space-size=1", "--input-type=module"];
  const { stdout } = await promisify(execFile)(process.execPath, [...flags, "--eval", script]);
  return JSON.parse(stdout);
}

test("a peer's chain is not leaked", { timeout: 60_000 }, async () => {
  const { privateKey, certificate } = await forgeCertificate(genuine, "");
  const large = await forgeCertificate(genuine, "x".repeat(80_000));
  const { sizes } = await shakeHands(privateKey, `${certificate}${large.certificate}`, 250);
  // OpenSSL holds two copies on each side, so a leak would amount to 60 MB.
  expect(sizes.at(-1) - sizes[5]).toBeLessThan(20_000_000);
});

test("an embedded certificate is not taken for the peer's", async () => {
  const { privateKey, certificate } = await forgeCertificate(genuine, `${genuine}`);
  const { seen } = await shakeHands(privateKey, `${certificate}`);
  expect(seen).toEqual([certificate.fingerprint256]);
});

test("a name that is not a string does not end the process", async () => {
  const { privateKey, certificate } = await forgeCertificate(genuine, "");
  const der = Buffer.from(certificate.raw);
  der[der.indexOf("forged") - 2] = SEQUENCE_TAG;
  const malformed = new X509Certificate(der);
  expect((await shakeHands(privateKey, `${malformed}`)).seen).toEqual([malformed.fingerprint256]);
});

test("a daemon's HTTPS client survives such a name in the chain, and checks host names", async () => {
  const ca = await createThirdPartyCa("authority");
  const der = Buffer.from(new X509Certificate(ca.pem).raw);
  der[der.indexOf("authority") - 2] = SEQUENCE_TAG;
  const stores = await Promise.all([
    ca.issue("CN=other", { names: ["wanted.test"] }),
    ca.issue("CN=wanted.test", { names: ["127.0.0.1"] }),
    ca.issue("CN=wanted.test", { names: ["other.test"] }),
    ca.issue([{ O: ["a\nCN=wanted.test", "b\u2028CN=wanted.test"] }], { names: ["127.0.0.1"] }),
  ]);
  const outcomes = await runScript(`
    import { once } from "node:events";
    import { createServer, get } from "node:https";
    import { runInForeground } from "${pathToFileURL(compiledPath("cli/connect/foreground.js"))}";
    await runInForeground({ name: "a", label: "a", level: "error" }, async () => {
      const outcomes = [];
      for (const key of ${JSON.stringify(stores)}) {
        const cert = key + ${JSON.stringify(`${new X509Certificate(der)}`)};
        const server = createServer({ key, cert }, (_, response) => response.end());
        await once(server.listen(0, "127.0.0.1"), "listening");
        const options = { ca: ${JSON.stringify(ca.pem)}, servername: "wanted.test" };
        const request = get("https://127.0.0.1:" + server.address().port, options);
        outcomes.push(await once(request, "response").then(() => "ok", ({ code }) => code));
      }
      process.stdout.write(JSON.stringify(outcomes), () => process.exit());
    });`);
  const mismatch = "ERR_TLS_CERT_ALTNAME_INVALID";
  expect(outcomes).toEqual(["ok", "ok", mismatch, mismatch]);
});
