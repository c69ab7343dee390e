/** Real SMTP and HTTP servers, which stop when the test ends. */
import { once } from "node:events";
import http from "node:http";
import https from "node:https";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { SMTPServer } from "smtp-server";
import { onTestFinished } from "vitest";
import { createThirdPartyCa } from "../../harness/third-party-ca.ts";

export const PASSWORD = "p@ss/w%rd";

/** Where a server listens, and the names in its certificate. */
const LOOPBACK = { address: "127.0.0.1", port: 0, names: ["localhost", "127.0.0.1"] };

async function createIdentity(names: readonly string[]) {
  const { pem: ca, issue } = await createThirdPartyCa("private");
  const key = await issue("CN=receiver", { names });
  return { ca, tls: { key, cert: key } };
}

/** Accepts logins without TLS too, so that a leaked password shows in `logins`. */
export async function startSmtp({ hasTls = true, secure = false, at = LOOPBACK } = {}) {
  const { ca, tls } = await createIdentity(at.names);
  const logins: { isSecure: boolean }[] = [];
  const mails: string[] = [];
  const smtp = new SMTPServer({
    ...tls,
    secure,
    authOptional: true,
    allowInsecureAuth: true,
    disableReverseLookup: true,
    closeTimeout: 1,
    disabledCommands: hasTls ? [] : ["STARTTLS"],
    onAuth({ username, password }, session, done) {
      logins.push({ isSecure: session.secure });
      if (username === "ann@example.com" && password === PASSWORD) done(null, { user: username });
      else done(new Error(`${password} is wrong`));
    },
    async onData(stream, _, done) {
      mails.push(await text(stream));
      done();
    },
  });
  smtp.on("error", () => {}).listen(at.port, at.address);
  await once(smtp.server, "listening");
  onTestFinished(() => void smtp.close(() => {}));
  const host = `${at.address}:${(smtp.server.address() as AddressInfo).port}`;
  const url = `smtp${secure ? "s" : ""}://ann@example.com@${host}?to=bob+kelp@example.com`;
  return { host, url, ca, logins, mails };
}

/** With status 0, requests get no response. */
export async function startHttp({ hasTls = false, at = LOOPBACK } = {}) {
  const { ca, tls } = await createIdentity(at.names);
  const requests: { path: string; headers: http.IncomingHttpHeaders; body: string }[] = [];
  const handle: http.RequestListener = async (request, response) => {
    const body = await text(request).catch(() => "");
    requests.push({ path: `${request.url}`, headers: request.headers, body });
    if (receiver.status > 0) response.writeHead(receiver.status).end(request.url);
  };
  const server = hasTls ? https.createServer(tls, handle) : http.createServer(handle);
  await once(server.listen(at.port, at.address), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const url = `http${hasTls ? "s" : ""}://${at.address}:${(server.address() as AddressInfo).port}`;
  const receiver = { url, ca, requests, status: 200 };
  return receiver;
}
