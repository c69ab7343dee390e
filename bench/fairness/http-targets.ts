/** The tenants and attacks of the S3, Swift and dashboard ports. */
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { writeFile } from "node:fs/promises";
import { Agent, createServer, request as sendRequest } from "node:http";
import { join } from "node:path";
import { assert } from "../../cluster/base/assert.ts";
import { listenOn, parseAddress } from "../../cluster/net/tcp.ts";
import type { HttpRequest } from "../../gateway/s3/protocol/request.ts";
import { httpRequest, signV4 } from "../../test/gateway/s3/auth/signer.ts";
import { tokenBody } from "../../test/gateway/swift/fake-keystone.ts";
import type { LocalKelp } from "../load/local-kelp.ts";
import { findDaemon } from "./daemons.ts";
import { mix, NONCE, type Prepare, type Script } from "./target.ts";

const MIB = 1 << 20;
const MAX_GATEWAY_MIB = 512;
/** Too large to be stored inline. */
const BLOCK = randomBytes(68 << 10);
const PROJECT = "a".repeat(32);
const KEYSTONE_REJECTION_MS = 500;
const PARTIAL_HEADERS = { first: `GET / HTTP/1.1\r\nx: ${"x".repeat(15_000)}` };

type Headers = Readonly<Record<string, string>>;

/** Signs its requests if it has a user. */
class HttpClient {
  readonly address: string;
  readonly #user: string | undefined;
  readonly #headers: Headers;
  readonly #agent = new Agent({ keepAlive: true });

  constructor(url: string, user?: string, headers: Headers = {}) {
    this.address = new URL(url).host;
    this.#user = user;
    this.#headers = headers;
  }

  /** Returns the head of a request, for a script. */
  format(method: string, path: string, length = 0): string {
    const { headers } = this.#build(method, path, length);
    const lines = Object.entries(headers).map(([name, value]) => `${name}: ${value}\r\n`);
    return `${method} ${path} HTTP/1.1\r\n${lines.join("")}\r\n`;
  }

  /** Rejects unless the request succeeds. Resolves with the response's headers. */
  async send(method: string, path: string, body: string | Buffer = "", extra?: Headers) {
    const { headers } = this.#build(method, path, body.length, extra);
    const options = { ...parseAddress(this.address), method, path, headers, agent: this.#agent };
    const [response] = await once(
      sendRequest(options)
        .on("error", () => {})
        .end(body),
      "response",
    );
    await once(response.resume(), "end");
    assert(response.statusCode < 300, `${method} ${path} returned ${response.statusCode}`);
    return response.headers as Headers;
  }

  readonly close = (): void => this.#agent.destroy();

  #build(method: string, path: string, length: number, extra?: Headers): HttpRequest {
    const headers = { "content-length": String(length), ...this.#headers, ...extra };
    const request = httpRequest(method, `http://${this.address}${path}`, headers);
    if (this.#user === undefined) return request;
    const signing = { accessKey: this.#user, secretKey: secretOf(this.#user), nowMs: Date.now() };
    return signV4(request, signing, length === 0 ? undefined : "UNSIGNED-PAYLOAD");
  }
}

const secretOf = (user: string): string => user.repeat(4);
const flood = (request: string): Script[] => [{ first: request, repeat: request }];

export async function createUsers(kelp: LocalKelp): Promise<void> {
  for (const name of ["tenant", "attacker"])
    await kelp.run(
      "user",
      "create",
      name,
      `--access-key=${name}`,
      `--secret-key=${secretOf(name)}`,
    );
}

/** Starts a Keystone that accepts the tokens that begin with "valid", and configures the gateway. */
export async function startKeystone({ directory }: LocalKelp): Promise<() => void> {
  const server = createServer(({ method, headers }, response) => {
    if (method === "POST") response.writeHead(201, { "x-subject-token": "service" }).end();
    else if (String(headers["x-subject-token"]).startsWith("valid"))
      response.end(tokenBody(PROJECT, "user", ["member"]));
    else setTimeout(() => response.writeHead(404).end(), KEYSTONE_REJECTION_MS);
  });
  const { address } = await listenOn(server, "127.0.0.1:0");
  const config = { url: `http://${address}/v3`, user: "kelp", passwordFile: "keystone.password" };
  await writeFile(join(directory, config.passwordFile), "password");
  await writeFile(join(directory, "keystone.json"), JSON.stringify(config));
  return () => server.close().closeAllConnections();
}

export const prepareS3: Prepare = async (kelp, { s3: { endpoint } }) => {
  const attacker = new HttpClient(endpoint, "attacker");
  await new HttpClient(endpoint, "tenant").send("PUT", "/tenant");
  await attacker.send("PUT", "/abuse");
  await attacker.send("PUT", "/abuse/large", randomBytes(24 * MIB), { "x-amz-acl": "public-read" });
  for (let key = 0; key < 100; key++) await attacker.send("PUT", `/abuse/${key}`, "small");
  const documents = ["/nosuch/k?uploadId=x", "/abuse?delete"].flatMap((path) => {
    const head = attacker.format("POST", path, 4 * MIB);
    return mix(head.padEnd(2 * MIB), head.padEnd(40_000));
  });
  const upload = attacker.format("PUT", "/abuse/upload", 64 * MIB);
  const deletion = `<Delete><Object><Key>missing</Key></Object></Delete>`.padEnd(50_000);
  return {
    address: attacker.address,
    pid: findDaemon(kelp, "gateway\0run"),
    maxResidentMiB: MAX_GATEWAY_MIB,
    attacks: {
      "idle downloads": [{ first: new HttpClient(endpoint).format("GET", "/abuse/large") }],
      "stalled uploads": mix(upload.padEnd(4 * MIB), upload.padEnd(200_000)),
      "stalled XML and headers": [...documents, ...Array(10).fill(PARTIAL_HEADERS)],
      "flood of reads": flood(attacker.format("GET", "/abuse/0")),
      "flood of listings": flood(attacker.format("GET", "/abuse")),
    },
    async connect() {
      const tenant = new HttpClient(endpoint, "tenant");
      const probe = async () => {
        await tenant.send("PUT", "/tenant/probe", BLOCK);
        await tenant.send("GET", "/tenant/probe");
        await tenant.send("POST", "/tenant?delete", deletion);
      };
      return { probe, close: tenant.close };
    },
  };
};

export const prepareSwift: Prepare = async (kelp, { s3: { endpoint } }) => {
  const withToken = (token = "") => new HttpClient(endpoint, undefined, { "x-auth-token": token });
  const login = { "x-auth-user": "attacker", "x-auth-key": secretOf("attacker") };
  const attacker = withToken(
    (await withToken().send("GET", "/auth/v1.0", "", login))["x-auth-token"],
  );
  const [own, abused] = [`/v1/AUTH_${PROJECT}/box`, "/v1/AUTH_attacker/nested"];
  await withToken("valid").send("PUT", own);
  await attacker.send("PUT", abused, "", { "x-container-read": ".r:*" });
  await attacker.send("PUT", `${abused}/0`, randomBytes(24 * MIB));
  for (let depth = 1; depth <= 10; depth++) {
    const manifest = [{ path: `/nested/${depth - 1}` }, { data: "A".repeat(2_000_000) }];
    await attacker.send(
      "PUT",
      `${abused}/${depth}?multipart-manifest=put`,
      JSON.stringify(manifest),
    );
  }
  return {
    address: attacker.address,
    pid: findDaemon(kelp, "gateway\0run"),
    maxResidentMiB: MAX_GATEWAY_MIB,
    attacks: {
      "nested manifests": [{ first: withToken().format("GET", `${abused}/10`) }],
      "guessed tokens": flood(withToken(NONCE).format("HEAD", own)),
    },
    async connect() {
      // Each connection has a token that the gateway has not cached.
      const tenant = withToken(`valid${randomBytes(8).toString("hex")}`);
      const probe = async () => {
        await tenant.send("PUT", `${own}/probe`, BLOCK);
        await tenant.send("GET", `${own}/probe`);
      };
      return { probe, close: tenant.close };
    },
  };
};

export const prepareDashboard: Prepare = async (kelp, { dashboard }) => {
  const anonymous = new HttpClient(dashboard);
  await anonymous.send("GET", "/healthz");
  const signedIn = new HttpClient(dashboard, "attacker").format("GET", "/v1/buckets");
  return {
    address: anonymous.address,
    pid: findDaemon(kelp, "\0monitor\0", { child: true }),
    attacks: {
      "stalled and idle": [PARTIAL_HEADERS, PARTIAL_HEADERS, { first: "" }, { first: signedIn }],
      "flood of requests": flood(anonymous.format("GET", "/healthz")),
    },
    async connect() {
      const tenant = new HttpClient(dashboard, "tenant");
      return { probe: () => tenant.send("GET", "/v1/buckets"), close: tenant.close };
    },
  };
};
