/** Clients of the admin API: with an API key, with an S3 key, and like a browser. */

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { request as httpRequest, type IncomingMessage } from "node:http";
import { text } from "node:stream/consumers";
import { withCluster } from "../../../cli/connect/coordinator.ts";
import { fetchBounded } from "../../../cluster/net/bounded-fetch.ts";
import { hashSecretKey } from "../../../gateway/users/user.ts";
import { UserSeal } from "../../../gateway/users/user-seal.ts";
import { UserStore } from "../../../gateway/users/user-store.ts";
import { sendHttp } from "../../gateway/http/http-fixture.ts";
import { S3Caller, type Send } from "../../gateway/s3/handlers/s3-caller.ts";
import type { LocalCluster } from "../../harness/cluster/local-cluster.ts";
import { waitFor } from "../../harness/cluster/wait.ts";

/** The access key of a test user is its name. */
export function keyPairOf(name: string) {
  return { accessKey: name, secretKey: `${name}-secret-key` };
}

export function apiKeyOf(name: string) {
  return keyPairOf(`${name}-api`);
}

export function basicHeader({ accessKey, secretKey }: ReturnType<typeof keyPairOf>) {
  return { authorization: `Basic ${btoa(`${accessKey}:${secretKey}`)}` };
}

/** Creates a user with both kinds of key. Commands choose an API key's secret only for provisioners. */
export async function createUser(cluster: LocalCluster, name: string, ...options: string[]) {
  const keys = ["--access-key", name, "--secret-key", keyPairOf(name).secretKey];
  await cluster.kelp("user", "create", name, ...keys, ...options);
  const { accessKey, secretKey } = apiKeyOf(name);
  const apiKeys = [{ accessKey, secretHash: hashSecretKey(secretKey), createdMs: 0 }];
  await withCluster({ dir: cluster.directory }, ({ client, keyring }) => {
    const users = new UserStore({ client, seal: new UserSeal(keyring), randomBytes });
    return users.update(name, (user) => ({ ...user, apiKeys }));
  });
  // The server's user cache follows the monitors asynchronously.
  const { admin, caFile } = cluster.info;
  const request = {
    headers: basicHeader(apiKeyOf(name)),
    ca: caFile && readFileSync(caFile, "utf8"),
  };
  const url = new URL("/v1/session", admin);
  await waitFor("the API key works", async () => (await fetchBounded(url, request, 30_000)).ok);
}

export function apiClient(url: string, name: string, key = apiKeyOf(name)): S3Caller {
  const { host } = new URL(url);
  const send: Send = (request, body) =>
    sendHttp(host, { ...request, headers: { ...request.headers, ...basicHeader(key) } }, body);
  return new S3Caller({ host, credentials: undefined, wallMs: Date.now, send });
}

/** With an empty name, requests are unsigned. */
export function signingClient(url: string, name: string, keys = keyPairOf(name)): S3Caller {
  const { host } = new URL(url);
  const send: Send = (request, body) => sendHttp(host, request, body);
  const credentials = name === "" ? undefined : keys;
  return new S3Caller({ host, credentials, wallMs: Date.now, send });
}

/** Undefined removes a header that a browser would send. */
type Headers = Readonly<Record<string, string | undefined>>;

export class CookieClient {
  origin: string;
  secret: string | undefined;
  localAddress: string | undefined;
  readonly cookies = new Map<string, string>();

  constructor(url: string) {
    this.origin = new URL(url).origin;
  }

  get cookieHeader(): string {
    return [...this.cookies].map((pair) => pair.join("=")).join("; ");
  }

  async signIn(credentials: object) {
    const response = await this.send("POST", "/v1/session", credentials);
    this.secret = response.json.secret;
    return response;
  }

  /** Starts a request. The caller sends its body. */
  open(method: string, path: string, headers: Headers = {}) {
    const all = {
      cookie: this.cookieHeader,
      origin: method === "GET" ? undefined : this.origin,
      "sec-fetch-site": "same-origin",
      "x-session-secret": this.secret,
      ...headers,
    };
    const present = Object.entries(all).filter(([, value]) => value !== undefined);
    const { localAddress } = this;
    const options = { localAddress, method, headers: Object.fromEntries(present), agent: false };
    const request = httpRequest(`${this.origin}${path}`, options);
    const response = once(request, "response").then(([first]) => first as IncomingMessage);
    return { request, response };
  }

  async send(method: string, path: string, body?: object, headers: Headers = {}) {
    const type = body && "application/json";
    const started = this.open(method, path, { "content-type": type, ...headers });
    started.request.end(JSON.stringify(body));
    const response = await started.response;
    for (const line of response.headers["set-cookie"] ?? []) {
      const [name = "", value = ""] = line.split(/[=;]/);
      this.cookies.set(name, value);
    }
    const isJson = response.headers["content-type"]?.startsWith("application/json");
    const content = await text(response);
    const json = isJson ? JSON.parse(content) : undefined;
    return { status: response.statusCode, headers: response.headers, json, content };
  }
}
