/** How the Cinder driver's client treats servers that fail, or that are not Kelp. */
import { execFile } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { promisify } from "node:util";
import { expect, onTestFinished, test } from "vitest";
import { interopTool } from "../../harness/interop.ts";
import { temporaryDirectory } from "../../harness/temporary-directory.ts";
import { pythonCommand } from "./cinder.ts";
import { releasePackage } from "./release.ts";

const run = promisify(execFile);
const error = (code: string, message = "") => JSON.stringify({ code, message });

/** The responses below each path. Any other path resets the connection. */
const RESPONSES: Record<string, [status: number, body: string]> = {
  ok: [202, '{"name": "a"}'],
  gone: [404, error("NOT_FOUND", "volume a does not exist")],
  denied: [403, error("AccessDenied")],
  busyOnce: [409, error("BUSY")],
  overloaded: [429, error("SlowDown")],
  noQuorum: [503, error("NoQuorum")],
  proxy: [404, "<html>Not found</html>"],
  otherApi: [404, error("NOT_FOUND", "no route for /v1/volumes/a")],
  signInPage: [200, "<html>Sign in</html>"],
  redirect: [307, ""],
};

const CASES: [servers: string, outcome: string, options?: object][] = [
  ["gone ok", "NotFound"],
  ["denied ok", "KelpError"],
  ["reset noQuorum proxy ok", "done"],
  ["busyOnce", "done", { retry_seconds: 60 }],
  ["overloaded", "Unavailable", { retry_seconds: 0.5 }],
  ["proxy", "Unavailable"],
  ["otherApi", "KelpError"],
  ["signInPage", "Unavailable"],
  ["redirect", "Unavailable"],
  ["ok", "Unavailable", { ca_file: "" }],
];

interopTool(releasePackage("cinder"))("Cinder driver", () => {
  test("fails over, retries, verifies TLS, and trusts only Kelp's 404", {
    timeout: 120_000,
  }, async () => {
    const ca_file = join(temporaryDirectory(), "server.pem");
    const request =
      "req -x509 -newkey ed25519 -nodes -subj /CN=a -addext subjectAltName=IP:127.0.0.1";
    await run("openssl", [...request.split(" "), "-keyout", ca_file, "-out", ca_file]);
    const pem = readFileSync(ca_file);
    const visits: string[] = [];
    const server = createServer({ cert: pem, key: pem }, ({ url = "" }, response) => {
      const [, name = ""] = url.split("/");
      const [status, body] =
        RESPONSES[name === "busyOnce" && visits.includes(name) ? "ok" : name] ?? [];
      visits.push(name);
      if (status === undefined) response.destroy();
      else response.writeHead(status, { location: "/ok" }).end(body);
    });
    onTestFinished(() => void server.close());
    await once(server.listen(0, "127.0.0.1"), "listening");
    const origin = `https://127.0.0.1:${(server.address() as AddressInfo).port}`;

    const clients = CASES.map(([servers, , options]) => {
      const urls = servers.split(" ").map((name) => `${origin}/${name}`);
      return { urls, ca_file, retry_seconds: 0, ...options };
    });
    const [command = "", ...args] = pythonCommand("cinder-client.py");
    const { stdout } = await run(command, [...args, JSON.stringify(clients)]);
    expect(JSON.parse(stdout)).toEqual(CASES.map(([, outcome]) => [outcome, outcome]));
    // The second request goes straight to the server that responded.
    expect(visits.filter((name) => name === "noQuorum")).toHaveLength(1);
  });
});
