/** A minimal S3 client for tests. It signs requests and extracts values from responses. */
import type { HttpRequest } from "../../../../gateway/s3/protocol/request.ts";
import { type Credentials, httpRequest, signV4 } from "../auth/signer.ts";

export interface RawResponse {
  readonly status: number;
  readonly headers: Readonly<Record<string, string | undefined>>;
  readonly bytes: Uint8Array;
}

export type Send = (request: HttpRequest, body: Uint8Array) => Promise<RawResponse>;

type Headers = Readonly<Record<string, string>>;
type Body = string | Uint8Array;

export class ClientResponse {
  readonly status: number;
  readonly headers: RawResponse["headers"];
  readonly bytes: Uint8Array;

  constructor({ status, headers, bytes }: RawResponse) {
    this.status = status;
    this.headers = headers;
    this.bytes = bytes;
  }

  get text(): string {
    return Buffer.from(this.bytes).toString();
  }

  get etag(): string {
    const { etag = "" } = this.headers;
    return etag;
  }

  get versionId(): string {
    return this.headers["x-amz-version-id"] ?? "";
  }

  /** Returns the text of all elements with this name. */
  all(element: string): readonly string[] {
    const found = this.text.matchAll(new RegExp(`<${element}>([^<]*)</${element}>`, "g"));
    return [...found].map(([, text = ""]) => text.replaceAll("&quot;", '"'));
  }

  one(element: string): string {
    return this.all(element)[0] ?? "";
  }

  /** The status and any error code, such as "200" or "404 NoSuchKey". */
  get outcome(): string {
    const code = this.status < 300 ? "" : this.one("Code");
    return code === "" ? String(this.status) : `${this.status} ${code}`;
  }
}

export class S3Caller {
  readonly #send: Send;
  readonly #host: string;
  /** If undefined, requests are unsigned. */
  readonly #credentials: Credentials | undefined;
  readonly #wallMs: () => number;

  constructor(options: {
    readonly send: Send;
    readonly host: string;
    readonly credentials: Credentials | undefined;
    readonly wallMs: () => number;
  }) {
    this.#send = options.send;
    this.#host = options.host;
    this.#credentials = options.credentials;
    this.#wallMs = options.wallMs;
  }

  async send(
    method: string,
    path: string,
    body: Body = "",
    headers: Headers = {},
  ): Promise<ClientResponse> {
    const bytes = Buffer.from(body as string);
    const length = String(bytes.byteLength);
    const isEmpty = bytes.byteLength === 0 && method !== "PUT" && method !== "POST";
    const request = httpRequest(method, `http://${this.#host}${path}`, {
      ...(isEmpty ? {} : { "content-length": length }),
      ...headers,
    });
    const nowMs = this.#wallMs();
    const credentials = this.#credentials;
    const signed =
      credentials === undefined ? request : signV4(request, { ...credentials, nowMs }, bytes);
    return new ClientResponse(await this.#send(signed, bytes));
  }

  get(path: string, headers?: Headers): Promise<ClientResponse> {
    return this.send("GET", path, "", headers);
  }

  head(path: string, headers?: Headers): Promise<ClientResponse> {
    return this.send("HEAD", path, "", headers);
  }

  put(path: string, body?: Body, headers?: Headers): Promise<ClientResponse> {
    return this.send("PUT", path, body, headers);
  }

  post(path: string, body?: Body, headers?: Headers): Promise<ClientResponse> {
    return this.send("POST", path, body, headers);
  }

  delete(path: string, headers?: Headers): Promise<ClientResponse> {
    return this.send("DELETE", path, "", headers);
  }
}

export interface Part {
  readonly number: number;
  readonly etag: string;
}

/** The request body of CompleteMultipartUpload. */
export function completionXml(parts: readonly Part[]): string {
  const elements = parts.map(
    ({ number, etag }) => `<Part><PartNumber>${number}</PartNumber><ETag>${etag}</ETag></Part>`,
  );
  return `<CompleteMultipartUpload>${elements.join("")}</CompleteMultipartUpload>`;
}

/** Uploads a single part. To complete the upload, POST `completion` to `path`. */
export async function startOnePartUpload(
  caller: S3Caller,
  objectPath: string,
  { body = "part", headers = {} } = {},
) {
  const id = (await caller.post(`${objectPath}?uploads`, "", headers)).one("UploadId");
  const path = `${objectPath}?uploadId=${id}`;
  const { etag } = await caller.put(`${path}&partNumber=1`, body, headers);
  return { path, completion: completionXml([{ number: 1, etag }]) };
}
