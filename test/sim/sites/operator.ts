/**
 * The operator's commands, in a random but sensible order. After an error or a crash, the operator
 * repeats the interrupted command, as the CLI tells users to.
 */
import { S3ClientError } from "../../../client/s3/client-error.ts";
import { EMPTY_BYTES } from "../../../cluster/base/bytes.ts";
import { randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { sendHandshake } from "../../../gateway/service/replica-protocol.ts";
import {
  configureReplication,
  ensureSource,
  handOver,
  removeReplication,
  roleOf,
  startTerm,
} from "../../../gateway/service/sites.ts";
import { ServiceError } from "../../../gateway/service-error.ts";
import { storedGrants, userGranteeId } from "../../../gateway/store/bucket-grants.ts";
import { readReplication } from "../../../gateway/store/bucket-replication.ts";
import { readBacklog } from "../../../gateway/store/pending-versions.ts";
import { ReplicationBoard } from "../../../gateway/store/replication-status.ts";
import { callerTo } from "../../gateway/http/assembled-gateway.ts";
import { ENABLE_VERSIONING } from "../../gateway/s3/handlers/gateway-fixture.ts";
import { INDEX_POOL } from "../../gateway/store/fake-cluster.ts";
import { sleep, sleepRandom } from "../engine/process.ts";
import { createBucket, retryUntil } from "../gateway/gateway-node.ts";
import { otherThan, type SiteName } from "./history.ts";
import { BUCKET, type Env, type Gateway, OWNER, REMOTE, type World } from "./world.ts";

/** Longer than a gateway caches a bucket. */
export const POLL_MS = 1_100;
const WAIT_MS_MEAN = 8_000;
const LOCK =
  "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
const LIFECYCLE = `<LifecycleConfiguration>
  <Rule><Status>Enabled</Status><Filter><Prefix>a</Prefix></Filter>
    <NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>
  </Rule>
  <Rule><Status>Enabled</Status><Filter><Prefix>b</Prefix></Filter>
    <Expiration><Days>1</Days></Expiration>
  </Rule>
</LifecycleConfiguration>`;
const WHOLE = { prefix: "", tags: [], copiesDeleteMarkers: true };
const BY_TAG = {
  prefix: "",
  tags: [{ key: "tag", value: "selected" }],
  copiesDeleteMarkers: false,
};
const FILTERS = [
  [WHOLE],
  [{ ...WHOLE, copiesDeleteMarkers: false }],
  [{ ...WHOLE, prefix: "a" }, BY_TAG],
];

interface Context {
  readonly env: Env;
  readonly world: World;
  readonly site: SiteName;
  readonly gateway: Gateway;
}

const COMMANDS = {
  async wait({ env, world }: Context) {
    if (!world.simulation.isHealed()) await sleepRandom(env, WAIT_MS_MEAN);
  },

  create: ({ env, gateway }: Context) => createBucket(env, callerTo(gateway, OWNER), BUCKET.name),

  async writeNullVersions({ world, gateway }: Context) {
    for (const key of world.keys.slice(0, 3))
      await callerTo(gateway, OWNER).put(`/bucket/${key}`, key);
  },

  async prepare({ env, gateway }: Context) {
    const settings = { versioning: ENABLE_VERSIONING, "object-lock": LOCK, lifecycle: LIFECYCLE };
    for (const [name, xml] of Object.entries(settings))
      await retryUntil(env, () => callerTo(gateway, OWNER).put(`/bucket?${name}`, xml), "200");
    const name = REMOTE.accessKey;
    const grant = {
      type: "user",
      name,
      granteeId: userGranteeId({ id: name }),
      access: "replicate",
      prefix: "",
    } as const;
    await gateway.buckets.set(
      await gateway.buckets.get(BUCKET),
      "grants",
      encode(storedGrants, [grant]),
    );
  },

  async allowHandover({ env, gateway }: Context) {
    const Principal = { AWS: `arn:aws:iam:::user/${REMOTE.accessKey}` };
    const Action = "s3:PutReplicationConfiguration";
    const policy = JSON.stringify({
      Statement: { Effect: "Allow", Principal, Action, Resource: "*" },
    });
    await retryUntil(env, () => callerTo(gateway, OWNER).put("/bucket?policy", policy), "204");
  },

  async admitClients({ world, site }: Context) {
    world.sites[site].hasClients = true;
  },

  async replicate({ env, world, site, gateway }: Context) {
    const bucket = await gateway.buckets.get(BUCKET);
    const handshake = { senderId: bucket.id, site: await ensureSource(gateway, bucket) };
    world.history.fenced = undefined;
    await configureReplication(gateway, bucket, {
      remote: REMOTE,
      bucket: BUCKET.name,
      targetId: (await sendHandshake(world.connect(env, site), BUCKET.name, handshake)).targetId,
      isByOperator: true,
      rules: [WHOLE],
      document: EMPTY_BYTES,
    });
    await new ReplicationBoard({ ...gateway, pool: INDEX_POOL }).wake(bucket);
  },

  async keepHistory({ env, gateway }: Context) {
    await retryUntil(env, () => callerTo(gateway, OWNER).delete("/bucket?lifecycle"), "204");
  },

  async setFilter({ env, gateway }: Context) {
    const bucket = await gateway.buckets.get(BUCKET);
    const target = { remote: REMOTE, bucket: BUCKET.name, isByOperator: true };
    const rules = randomPick(env.prng, FILTERS);
    await configureReplication(gateway, bucket, { ...target, rules, document: EMPTY_BYTES });
    await new ReplicationBoard({ ...gateway, pool: INDEX_POOL }).wake(bucket);
  },

  stop: async ({ gateway }: Context) =>
    removeReplication(gateway, await gateway.buckets.get(BUCKET)),

  async loseVersions({ env, gateway }: Context) {
    const caller = callerTo(gateway, OWNER);
    const listing = await caller.get("/bucket?versions");
    const keys = listing.all("Key");
    for (const [index, id] of listing.all("VersionId").entries())
      if (randomChance(env.prng, 0.3))
        await caller.delete(`/bucket/${keys[index]}?versionId=${id}`);
  },

  async awaitClaim({ env, gateway }: Context) {
    while (roleOf(await gateway.buckets.get(BUCKET)) !== "replica") await sleep(env, POLL_MS);
  },

  async destroy({ world, site }: Context) {
    world.replaceCluster(site);
  },

  /** Restores the replica from an image that predates a checkpoint which the source has stored. */
  async restoreImage({ env, world, site, gateway }: Context) {
    const restore = world.saveImage(site);
    const saved = await gateway.buckets.advanceCheckpoint(BUCKET, Infinity);
    await sleepRandom(env, WAIT_MS_MEAN);
    const source = { ...world.openGateway(env, otherThan(site)), pool: INDEX_POOL };
    const [report] = (await new ReplicationBoard(source).readAll()).values();
    const replication = readReplication(await source.buckets.get(BUCKET));
    // A checkpoint of an earlier epoch may be that of a destroyed cluster.
    const checkpoint = report?.checkpoint;
    if (checkpoint?.epoch !== replication?.epoch || (checkpoint?.count ?? 0) <= saved) return;
    restore();
    world.history.count("restored images");
  },

  async failOver({ world, site, gateway }: Context) {
    const bucket = await gateway.buckets.get(BUCKET);
    await startTerm(gateway, bucket, "source");
    world.history.fenced = site;
  },

  async failBack({ env, world, site, gateway }: Context) {
    const bucket = await gateway.buckets.get(BUCKET);
    if (roleOf(bucket) === "replica") return;
    await startTerm(gateway, bucket, "retiring");
    await handOver(
      gateway,
      await gateway.buckets.get(BUCKET),
      world.connect(env, site),
      async () => {
        while (!(await isDrained(gateway))) await sleep(env, POLL_MS);
      },
    );
  },
};

type Command = keyof typeof COMMANDS;

export async function isDrained({ buckets }: Gateway): Promise<boolean> {
  const { versions, isBackfilling } = await readBacklog(await buckets.get(BUCKET));
  return versions === 0 && !isBackfilling;
}

export class Operator {
  /** The site that accepts writes after the last command. */
  readonly finalSource: SiteName = "a";
  readonly #world: World;
  readonly #script: (readonly [SiteName, Command])[] = [];

  constructor(world: World) {
    this.#world = world;
    const { simulation } = world;
    const add = (site: SiteName, ...commands: Command[]) =>
      this.#script.push(...commands.map((command) => [site, command] as const));
    const sometimes = (chance: number) => randomChance(simulation.prng, chance);
    add("b", "create", "prepare");
    add("a", "create", "writeNullVersions", "prepare", "admitClients", "wait");
    if (world.isPlain) {
      add("b", "keepHistory");
      for (let remaining = simulation.choose("filters", 1, 3); remaining > 0; remaining--) {
        if (sometimes(0.3)) add("a", "stop", "wait");
        add("a", "setFilter", "wait", "wait");
        if (world.isLossy) add("b", "loseVersions");
      }
      return;
    }
    add("a", "replicate");
    add("b", "admitClients", "wait");
    let source: SiteName = "a";
    for (let remaining = simulation.choose("failovers", 0, 3); ; remaining--) {
      const replica = otherThan(source);
      if (sometimes(0.15))
        add(replica, "wait", "destroy", "create", "prepare", "awaitClaim", "admitClients");
      if (remaining === 0) break;
      add(replica, "wait", "failOver", "wait");
      if (sometimes(0.2)) add(source, "destroy", "create", "prepare", "allowHandover");
      add(replica, "replicate");
      add(source, "admitClients", "wait");
      if (sometimes(0.7)) {
        add(replica, "failBack");
        add(source, "replicate");
      } else source = replica;
    }
    if (!this.#script.some(([, command]) => command === "failOver"))
      add("b", "restoreImage", "restoreImage");
    this.finalSource = source;
  }

  async run(env: Env): Promise<void> {
    const world = this.#world;
    for (let [next] = this.#script; next !== undefined; [next] = this.#script) {
      const [site, command] = next;
      env.log.info(`${command} at ${site}`);
      try {
        await COMMANDS[command]({ env, world, site, gateway: world.openGateway(env, site) });
        world.history.count(command);
        this.#script.shift();
      } catch (error) {
        if (!(error instanceof ServiceError || error instanceof S3ClientError)) throw error;
        env.log.info(`${command} failed: ${error.message}`);
        await sleep(env, POLL_MS);
      }
    }
  }
}
