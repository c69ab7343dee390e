/** The objects of a backup repository, under a prefix of a bucket on a remote. */
import { hash } from "node:crypto";
import { ignoreStatus } from "../../client/s3/client-error.ts";
import { createBucket } from "../../client/s3/create-bucket.ts";
import { deleteObjects } from "../../client/s3/deletion.ts";
import { listEntries } from "../../client/s3/listing.ts";
import type { S3Client } from "../../client/s3/s3-client.ts";
import { isOperationError, OperationError } from "../../cluster/base/operation-error.ts";
import { connectRemote, parseRemotePath, type Remote } from "../../gateway/remotes/remote.ts";
import type { ObjectStore, StoredObject } from "./repository.ts";

/** About twice the objects of a page that each of MAX_BACKUPS backups has rewritten. */
const MAX_LISTED_OBJECTS = 1 << 20;
/** Also bounds a listing whose pages are empty. */
const MAX_LISTING_PAGES = 1 << 14;
const MAX_NAME_LENGTH = 64;

export class S3Store implements ObjectStore {
  readonly client: S3Client;
  readonly #bucket: string;
  readonly #prefix: string;

  /** `target` is REMOTE/BUCKET[/PREFIX]. The caller must close `client`. */
  constructor(remote: Remote, target: string) {
    const { bucket, prefix } = parseRemotePath(target);
    this.client = connectRemote(remote);
    this.#bucket = bucket;
    this.#prefix = prefix && `${prefix}/`;
  }

  async ensureBucket(): Promise<void> {
    const bucket = this.#bucket;
    const probe = {
      method: "GET",
      bucket,
      query: { prefix: this.#prefix, "max-keys": "1" },
    } as const;
    if (await ignoreStatus(this.client.send(probe), 404)) return;
    await createBucket(this.client, bucket, { declinesHistory: true });
  }

  async put(name: string, data: Uint8Array): Promise<string> {
    // Buckets with object lock require a checksum.
    const headers = { "content-md5": hash("md5", data, "base64") };
    const request = { method: "PUT", ...this.#locate(name), headers, body: [data] } as const;
    return shortenEtag((await this.client.send(request)).headers.etag ?? "");
  }

  async get(name: string): Promise<Uint8Array | undefined> {
    try {
      const response = this.client.send({ method: "GET", ...this.#locate(name) });
      return (await ignoreStatus(response, 404))?.body;
    } catch (error) {
      if (isOperationError(error) && error.reason === "ResponseTooLarge") return undefined;
      throw error;
    }
  }

  async list(directory: string): Promise<StoredObject[]> {
    const location = this.#locate(directory);
    const objects: StoredObject[] = [];
    let pageCount = 0;
    for await (const page of listEntries(this.client, location, "/")) {
      for (const entry of page) {
        // A substring would keep the whole response in memory.
        const name = Buffer.from(entry.key.slice(location.key.length)).toString();
        const etag = entry.type === "object" ? shortenEtag(entry.etag) : "";
        if (name.length <= MAX_NAME_LENGTH) objects.push({ name, etag });
      }
      if (objects.length > MAX_LISTED_OBJECTS || ++pageCount > MAX_LISTING_PAGES)
        throw new OperationError("FAILED", `the remote lists too many objects in ${location.key}`);
    }
    return objects;
  }

  async remove(names: readonly string[]): Promise<void> {
    const pages = [names.map((name) => this.#locate(name))];
    await deleteObjects(this.client, this.#bucket, pages, { headers: {}, onDeleted: () => {} });
  }

  #locate(name: string) {
    return { bucket: this.#bucket, key: this.#prefix + name };
  }
}

/** ETags are only compared, and the server chooses their length. */
function shortenEtag(etag: string): string {
  return hash("sha256", etag.replaceAll('"', ""), "base64").slice(0, 12);
}
