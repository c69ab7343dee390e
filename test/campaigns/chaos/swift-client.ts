/** Reads and writes the objects of the S3 clients through the Swift API. */
import type { ConnectionInfo } from "../../../agent/local/local-cluster.ts";
import type { Prng } from "../../../cluster/base/prng.ts";
import { AUTH_PATH } from "../../../gateway/swift/route.ts";
import { NotSentError } from "./history.ts";
import type { RegisterClient } from "./register-worker.ts";
import { BUCKET, createObject, type GatewayClient, isConnectError } from "./s3-worker.ts";

interface SwiftClientOptions {
  /** Must not sign its requests. */
  readonly gateway: GatewayClient;
  readonly credentials: ConnectionInfo["swift"];
  readonly writeIdsByEtag: Map<string, string>;
}

export class SwiftClient implements RegisterClient {
  readonly protocol = "Swift";
  readonly keyPrefix = "";
  readonly #options: SwiftClientOptions;
  #session: { readonly accountPath: string; readonly token: string } | undefined;

  constructor(options: SwiftClientOptions) {
    this.#options = options;
  }

  async read(key: string): Promise<Uint8Array | undefined> {
    const { status, bytes } = await this.#send("GET", key, [200, 404]);
    return status === 200 ? bytes : undefined;
  }

  async write(key: string, writeId: string, prng: Prng): Promise<void> {
    const { body, etag } = createObject(writeId, prng);
    this.#options.writeIdsByEtag.set(etag, writeId);
    await this.#send("PUT", key, [201], body);
  }

  async delete(key: string): Promise<void> {
    await this.#send("DELETE", key, [204, 404]);
  }

  close(): void {
    this.#options.gateway.close();
  }

  async #send(method: string, key: string, expected: readonly number[], body?: Uint8Array) {
    try {
      this.#session ??= await this.#signIn();
      const path = `${this.#session.accountPath}/${BUCKET}/${key}`;
      const headers = { "x-auth-token": this.#session.token };
      const response = await this.#options.gateway.send(method, path, body, headers);
      if (expected.includes(response.status)) return response;
      if (response.status === 401) this.#session = undefined;
      throw new Error(`${method}: ${response.status}`);
    } catch (error) {
      throw this.#session === undefined || isConnectError(error) ? new NotSentError(error) : error;
    }
  }

  async #signIn() {
    const { gateway, credentials } = this.#options;
    const request = { "x-auth-user": credentials.user, "x-auth-key": credentials.key };
    const { status, headers } = await gateway.send("GET", AUTH_PATH, undefined, request);
    const { "x-storage-url": url, "x-auth-token": token } = headers;
    if (url === undefined || token === undefined) throw new Error(`sign-in: ${status}`);
    return { accountPath: new URL(url).pathname, token };
  }
}
