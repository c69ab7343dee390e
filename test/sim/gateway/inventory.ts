/**
 * After the faults: an owner's buckets are listed; what is listed in them can be read, in every version, and is what the counters say; the
 * collector leaves as many stripes as that has, and none when all is deleted.
 */
import type { PoolId } from "../../../cluster/base/ids.ts";
import { indexClass } from "../../../cluster/client/class/bucket-index/index-class.ts";
import { whichVersion } from "../../../gateway/s3/handlers/version-id.ts";
import type { S3Answer } from "../../gateway/s3/handlers/s3-caller.ts";
import { pause, retried } from "../controller/daemon.ts";
import type { SimEnv } from "../process.ts";
import {
  collectOnce,
  type GatewayOptions,
  insisted,
  makeBucket,
  type RunningGateway,
  startGateway,
  tried,
  VERSIONED_BUCKET,
} from "./gateway-seat.ts";
import type { ObjectPools } from "./ground.ts";
import { type Shared, User } from "./user.ts";

const AGAIN_MS = 250;
const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
const GONE = "404 NoSuchBucket";
/** What was given up is deleted twice, and shards go one after the other. */
const ROUNDS = 4;
const PAGE = 1_000;

export interface InventoryOptions extends Shared, Pick<GatewayOptions, "ground"> {
  /** Undefined when nobody changes anything any more. */
  readonly whyNotYet: () => string | undefined;
  /** For all clocks on walls. */
  readonly leap: (durationMs: number) => void;
  readonly done: () => void;
}

interface Found {
  readonly key: string;
  readonly versionId: string;
  readonly etag: string;
  readonly size: number;
}

export async function takeInventory(env: SimEnv<never>, options: InventoryOptions): Promise<void> {
  let said: string | undefined;
  for (let why = options.whyNotYet(); why !== undefined; why = options.whyNotYet()) {
    if (why !== said) env.log.info(`waits: ${why}`);
    said = why;
    await pause(env, AGAIN_MS);
  }
  const running = await startGateway(env, options);
  await new Inventory(env, options, running).run();
  options.done();
}

class Inventory {
  readonly #env: SimEnv<never>;
  readonly #options: InventoryOptions;
  readonly #running: RunningGateway;

  constructor(env: SimEnv<never>, options: InventoryOptions, running: RunningGateway) {
    this.#env = env;
    this.#options = options;
    this.#running = running;
  }

  async run(): Promise<void> {
    const { buckets } = this.#options;
    // Whoever asks for a bucket now opens it again if a gateway died that was deleting it.
    this.#options.leap(MINUTE_MS);
    const there: string[] = [];
    for (const bucket of buckets) {
      const ask = () => this.#running.caller.get(`/${bucket}`);
      if ((await insisted(this.#env, ask, "200", GONE)).status === 200) there.push(bucket);
    }
    const owned = (await this.#ask("GET", "/")).all("Name");
    if (owned.join() !== there.sort().join()) {
      this.#options.violated(`there are the buckets ${there}, and their owner hears of ${owned}`);
    }
    for (const bucket of buckets) await makeBucket(this.#env, this.#running.caller, bucket);
    await this.#readAll();
    await this.#collectAll();
    await this.#readAll();
    const stripes: string[] = [];
    for (const bucket of buckets) stripes.push(...(await this.#check(bucket)));
    await this.#expectStripes(stripes);
    const ids = await Promise.all(buckets.map((bucket) => this.#remove(bucket)));
    const left = async (): Promise<readonly string[]> => {
      const names = await this.#namesIn("index");
      // A gateway that died while it made a bucket leaves one shard, which never had anything.
      return names.filter((name) => ids.some((id) => name.includes(id)));
    };
    // The last shard of a bucket goes first, and maybe no other one in the same round.
    for (let count = (await left()).length; count > 0; count--) await this.#collectAll();
    await this.#expectStripes([]);
    const names = await left();
    if (names.length > 0) this.#options.violated(`of deleted buckets there are still ${names}`);
  }

  /** The histories have it, and the listing says the same. */
  async #readAll(): Promise<void> {
    const { buckets, keys, violated } = this.#options;
    const { caller, name } = this.#running;
    const user = new User(this.#env, {
      ...this.#options,
      caller,
      name,
      thinkMsMean: 0,
      isOver: () => true,
    });
    for (const bucket of buckets) {
      const found: string[] = [];
      for (const key of keys) {
        const outcome = await user.read(`/${bucket}/${key}`);
        if (outcome === undefined) violated(`/${bucket}/${key} cannot be read`);
        if (outcome?.type === "found") found.push(`${key} ${outcome.etag}`);
      }
      const listed = Array.from((await user.list(bucket)) ?? [], (entry) => entry.join(" "));
      if (found.join() !== listed.join()) {
        violated(`in ${bucket} there are ${found}, and the listing says ${listed}`);
      }
    }
  }

  /** Which stripes its versions and uploads have. */
  async #check(bucket: string): Promise<readonly string[]> {
    const { violated, history } = this.#options;
    const versions = await this.#versionsOf(bucket);
    const names = versions.map(({ key, versionId }) => `${key} ${versionId}`);
    const lost = history.lostVersions(bucket, names);
    if (bucket === VERSIONED_BUCKET && lost.length > 0) violated(`${bucket} has lost ${lost}`);
    // Delete markers have no etag.
    const objects = versions.filter(({ etag }) => etag !== "");
    const { index } = await this.#running.gateway.buckets.get({ tenant: "", name: bucket });
    for await (const _ of index.shards()) history.count("shards");
    const stripes: string[] = [];
    let bytes = 0;
    for (const { key, versionId, etag, size } of objects) {
      bytes += size;
      const answer = await this.#ask("GET", `/${bucket}/${key}?versionId=${versionId}`);
      if (answer.etag !== etag) violated(`${versionId} of ${bucket}/${key} is not its ${etag}`);
      const which = whichVersion(versionId);
      const { stored } = await retried(this.#env, () =>
        index.atKey(indexClass.get, key, { which }),
      );
      if (stored?.data.type === "striped") {
        stripes.push(...stored.data.segments.map((segment) => segment.stripes));
      }
    }
    for (const [key, upload] of await this.#uploadsOf(bucket)) {
      const { parts } = await retried(this.#env, () =>
        index.atKey(indexClass.listParts, key, { upload, after: 0, limit: PAGE }),
      );
      for (const { uploaded } of parts) {
        stripes.push(uploaded.part.stripes);
        bytes += uploaded.part.size;
        history.count("parts of unfinished uploads");
      }
    }
    const { headers } = await this.#ask("HEAD", `/${bucket}?read-stats=true`);
    const counted = `${headers["x-rgw-object-count"]} objects, ${headers["x-rgw-bytes-used"]} bytes`;
    const expected = `${objects.length} objects, ${bytes} bytes`;
    if (counted !== expected) violated(`${bucket} has ${expected}, and counts ${counted}`);
    return stripes;
  }

  /** With all that it has; returns its id. */
  async #remove(bucket: string): Promise<string> {
    const { id } = await this.#running.gateway.buckets.get({ tenant: "", name: bucket });
    for (const { key, versionId } of await this.#versionsOf(bucket)) {
      await this.#ask("DELETE", `/${bucket}/${key}?versionId=${versionId}`);
    }
    for (const [key, id] of await this.#uploadsOf(bucket)) {
      await this.#ask("DELETE", `/${bucket}/${key}?uploadId=${id}`);
    }
    await this.#ask("DELETE", `/${bucket}`);
    return id;
  }

  async #versionsOf(bucket: string): Promise<readonly Found[]> {
    const { text } = await this.#ask("GET", `/${bucket}?versions`);
    const found = text.matchAll(/<(?:Version|DeleteMarker)>(.*?)<\/(?:Version|DeleteMarker)>/gs);
    return Array.from(found, ([, entry = ""]) => {
      const one = (name: string) => new RegExp(`<${name}>(.*?)</${name}>`).exec(entry)?.[1] ?? "";
      const etag = one("ETag").replaceAll("&quot;", '"');
      return { key: one("Key"), versionId: one("VersionId"), etag, size: Number(one("Size")) };
    });
  }

  async #uploadsOf(bucket: string): Promise<readonly (readonly [key: string, id: string])[]> {
    const uploads = await this.#ask("GET", `/${bucket}?uploads`);
    const keys = uploads.all("Key");
    return uploads.all("UploadId").map((id, index) => [keys[index] ?? "", id]);
  }

  async #collectAll(): Promise<void> {
    for (let round = 0; round < ROUNDS; round++) {
      this.#options.leap(DAY_MS);
      while (!(await tried(this.#env, () => collectOnce(this.#running)))) {
        await pause(this.#env, AGAIN_MS);
      }
    }
  }

  /** All are so small that there is one of each. */
  async #expectStripes(ids: readonly string[]): Promise<void> {
    const expected = ids.map((id) => `${id}.0`);
    const names = await this.#namesIn("data");
    const extra = names.filter((name) => !expected.includes(name));
    const missing = expected.filter((name) => !names.includes(name));
    if (extra.length > 0) this.#options.violated(`nobody has the stripes ${extra}`);
    if (missing.length > 0) this.#options.violated(`there are no stripes ${missing}`);
  }

  #ask(method: string, path: string): Promise<S3Answer> {
    const { caller } = this.#running;
    return insisted(this.#env, () => caller.send(method, path), "200", "204");
  }

  #namesIn(pool: "index" | "data"): Promise<readonly string[]> {
    const { gateway, pools } = this.#running;
    return retried(this.#env, () => namesIn(gateway.client, pools[pool]));
  }
}

async function namesIn(client: ObjectPools["client"], pool: PoolId): Promise<readonly string[]> {
  let page = await client.list(pool, { limit: PAGE });
  const names = page.objects.map(({ name }) => name);
  while (page.cursor !== undefined) {
    page = await client.list(pool, { limit: PAGE, cursor: page.cursor });
    names.push(...page.objects.map(({ name }) => name));
  }
  return names;
}
