/** Swift clients that call a gateway without a socket. */
import { createHash, createHmac } from "node:crypto";
import { Readable } from "node:stream";
import { respond } from "../../../gateway/http/respond.ts";
import type { SwiftGateway } from "../../../gateway/swift/gateway.ts";
import { bufferResponse, REQUEST_IDS } from "../http/assembled-gateway.ts";
import { type GatewayFixture, startFixture } from "../s3/handlers/gateway-fixture.ts";
import { type ClientResponse, S3Caller } from "../s3/handlers/s3-caller.ts";

interface SwiftCallerOptions {
  /** Paths are relative to this account. If it is undefined, they are absolute. */
  readonly account?: string;
  readonly token?: string | undefined;
  /** Runs when the gateway first reads a request body. */
  readonly beforeBody?: () => unknown;
}

export function swiftCaller(gateway: SwiftGateway, options: SwiftCallerOptions = {}): S3Caller {
  const { account, token, beforeBody } = options;
  return new S3Caller({
    host: "s3.test",
    credentials: undefined,
    wallMs: () => gateway.clock.wallMs(),
    async send(sent, bytes) {
      async function* chunks(): AsyncGenerator<Uint8Array> {
        await beforeBody?.();
        yield bytes;
      }
      const request = {
        ...sent,
        rawPath: account === undefined ? sent.rawPath : `/v1/${account}${sent.rawPath}`,
        headers: { ...(token !== undefined && { "x-auth-token": token }), ...sent.headers },
      };
      const body = Readable.from(chunks(), { objectMode: false });
      return await bufferResponse(await respond(gateway, { ...REQUEST_IDS, request, body }));
    },
  });
}

export function requestToken(gateway: SwiftGateway, user: string, key = user) {
  return swiftCaller(gateway).get("/auth/v1.0", { "x-auth-user": user, "x-auth-key": key });
}

/** Returns a client of alice's account with the TempAuth token of `user`. */
export async function logIn(gateway: SwiftGateway, user: string, options: SwiftCallerOptions = {}) {
  const { headers } = await requestToken(gateway, user);
  return swiftCaller(gateway, {
    account: "AUTH_alice",
    token: headers["x-auth-token"],
    ...options,
  });
}

export interface SwiftFixture {
  readonly fixture: GatewayFixture;
  /** All three address alice's account. */
  readonly alice: S3Caller;
  readonly bob: S3Caller;
  readonly anonymous: S3Caller;
  /** Alice's S3 client. */
  readonly s3: S3Caller;
}

/** Starts a gateway on which alice has the container "box", with each key as its own content. */
export async function startContainer(...keys: readonly string[]): Promise<SwiftFixture> {
  const fixture = startFixture();
  const { gateway } = fixture;
  const [alice, bob] = [await logIn(gateway, "alice"), await logIn(gateway, "bob")];
  await alice.put("/box");
  for (const key of keys) await alice.put(`/box/${key}`, key);
  const anonymous = swiftCaller(gateway, { account: "AUTH_alice" });
  return { fixture, alice, bob, anonymous, s3: fixture.caller() };
}

export function md5(text: string | Uint8Array): string {
  return createHash("md5").update(text).digest("hex");
}

export async function statusOf(response: Promise<ClientResponse>): Promise<number> {
  return (await response).status;
}

export async function linesOf(response: Promise<ClientResponse>): Promise<string[]> {
  return (await response).text.split("\n").slice(0, -1);
}

export const EXPIRES = 4_000_000_000;

export function sign(text: string, key: string, digest = "sha256"): string {
  return createHmac(digest, key).update(text).digest("hex");
}

/** Returns a temporary URL for a path in alice's account. */
export function tempUrl(method: string, path: string, key = "secret"): string {
  const signature = sign(`${method}\n${EXPIRES}\n/v1/AUTH_alice${path}`, key);
  return `${path}?temp_url_sig=${signature}&temp_url_expires=${EXPIRES}`;
}

export const FORM_TYPE = { "content-type": "multipart/form-data; boundary=boundary" };

export function formBody(fields: Record<string, string>, files: Record<string, string>): string {
  const part = (disposition: string, value: string) =>
    `--boundary\r\nContent-Disposition: form-data; ${disposition}\r\n\r\n${value}\r\n`;
  return [
    ...Object.entries(fields).map(([name, value]) => part(`name="${name}"`, value)),
    ...Object.entries(files).map(([name, data]) => part(`name="f"; filename="${name}"`, data)),
    "--boundary--\r\n",
  ].join("");
}

/** Builds one entry of a tar archive. An archive ends with TAR_END. */
export function tarEntry(name: string, data: string, type = "0"): Buffer {
  const header = Buffer.alloc(512);
  const size = Buffer.byteLength(data);
  header.write(name, 0, 100);
  header.write(size.toString(8).padStart(11, "0"), 124);
  header.write(`        ${type}`, 148);
  header.write(`${header.reduce((sum, byte) => sum + byte, 0).toString(8)}\0`, 148);
  return Buffer.concat([header, Buffer.from(data), Buffer.alloc((512 - (size % 512)) % 512)]);
}

export const TAR_END = Buffer.alloc(1_024);
