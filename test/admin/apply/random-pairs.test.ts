/** Applies random pairs of files to a cluster with data: 10 pairs, or 200 with KELP_LONG=1. */
import { expect, onTestFinished, test } from "vitest";
import { openVolumes } from "../../../admin/volumes/volumes.ts";
import { isOperationError } from "../../../cluster/base/operation-error.ts";
import { createPrng, type Prng, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { signingClient } from "../api/api-client.ts";
import { type MemoryCluster, startMemoryCluster } from "./memory-cluster.ts";

const { KELP_LONG } = process.env;
const PAIRS_PER_CLUSTER = 10;
const CLUSTERS = Array.from({ length: KELP_LONG ? 20 : 1 }, (_, index) => index);
const SECTOR = 512;
const MIB = 1 << 20;

/** Both files of a pair use the same names. Only the second may omit things, or change an owner. */
function generateFile(prng: Prng, name: string, isSecond: boolean) {
  const pick = <T>(...values: T[]) => randomPick(prng, values);
  const maybe = <T>(...values: T[]) => (randomChance(prng, 0.5) ? pick(...values) : undefined);
  const some = <T>(...values: T[]) => values.filter(() => randomChance(prng, 0.5));
  const entries = <T>(generate: () => T): Record<string, T> =>
    Object.fromEntries(
      [name, `${name}-b`].flatMap((each) =>
        isSecond && randomChance(prng, 0.3) ? [] : [[each, generate()]],
      ),
    );
  const history = () => maybe("off", "1h", "2d");
  const key = { accessKey: name, secretKey: { env: "the-secret" } };
  return {
    users: {
      ...entries(() => ({ groups: maybe(some("a", "b")), role: maybe("user", "read-only") })),
      [name]: { quota: maybe("0", "1G"), keys: isSecond ? some(key) : [key] },
    },
    buckets: entries(() => ({
      owner: isSecond && randomChance(prng, 0.05) ? `${name}-b` : name,
      versioning: maybe(true, false),
      history: history(),
      quota: maybe("0", "1M", isSecond ? "1" : "1G"),
      grants: maybe(
        some<object>(
          { user: `${name}-b`, access: pick("read", "write") },
          { group: "a", access: "read", prefix: pick("", "a/") },
        ),
      ),
      lifecycle: maybe(
        some<object>({ days: pick(1, 9) }, { prefix: "a/", versionDays: pick(1, 9) }),
      ),
    })),
    volumes: entries(() => ({
      size: (isSecond && randomChance(prng, 0.8) ? pick(2, 3) : pick(1, 2)) * MIB,
      history: history(),
      clients: maybe(Object.fromEntries(some(["a", "read"], ["b", pick("read", "write")]))),
    })),
    fileSystems: entries(() => ({
      clients: maybe(some("10.0.0.0/24", "::1")),
      history: history(),
      readOnly: maybe(true, false),
    })),
  };
}

type File = ReturnType<typeof generateFile>;

function mustRefuse(first: File, { volumes, buckets }: File): boolean {
  return (
    Object.entries(volumes).some(([name, { size }]) => size < (first.volumes[name]?.size ?? 0)) ||
    Object.entries(buckets).some(([name, { owner }]) => owner !== first.buckets[name]?.owner)
  );
}

/** Writes objects and the last sector of each volume, and returns a function that checks them. */
async function writeData({ endpoint, context }: MemoryCluster, name: string) {
  const s3 = signingClient(endpoint, name, { accessKey: name, secretKey: "the-secret" });
  const { volumes } = await openVolumes(context);
  const sector = Buffer.alloc(SECTOR, name);
  const checks: (() => Promise<void>)[] = [];
  await expect.poll(async () => (await s3.get("/")).status).toBe(200);
  for (const each of [name, `${name}-b`]) {
    for (const body of ["old", name]) expect((await s3.put(`/${each}/a/1`, body)).status).toBe(200);
    const versions = (await s3.get(`/${each}?versions`)).text;
    const offset = (await volumes.catalog.require({ name: each })).size - SECTOR;
    const writer = await volumes.attach({ name: each });
    await writer.write(offset, sector).finally(() => writer.close());
    checks.push(async () => {
      expect((await s3.get(`/${each}/a/1`)).text).toBe(name);
      expect((await s3.get(`/${each}?versions`)).text).toBe(versions);
      const reader = await volumes.attach({ name: each });
      const parts = await reader.read({ offset, length: SECTOR }).finally(() => reader.close());
      expect(Buffer.concat(parts.filter((part) => typeof part !== "number"))).toEqual(sector);
    });
  }
  return () => Promise.all(checks.map((check) => check()));
}

test.each(CLUSTERS)(
  "A23: a second file loses no data, and a repeat changes nothing (%i)",
  async (seed) => {
    const cluster = await startMemoryCluster((error) => expect.unreachable(`${error}`));
    onTestFinished(() => cluster.stop());
    const prng = createPrng(seed);
    for (let pair = 0; pair < PAIRS_PER_CLUSTER; pair++) {
      const name = `pair${pair}`;
      const [first, second] = [generateFile(prng, name, false), generateFile(prng, name, true)];
      await cluster.apply(first);
      expect(await cluster.apply(first)).toMatchObject({ changed: false });
      const checkData = await writeData(cluster, name);
      const before = await cluster.print();
      let isApplied = false;
      for (const allowsLessProtection of [false, true]) {
        const result = await cluster.apply(second, { allowsLessProtection }).catch((error) => {
          if (!isOperationError(error, "REJECTED")) throw error;
        });
        if (result === undefined) {
          expect(await cluster.print()).toEqual(before);
          continue;
        }
        expect(await cluster.apply(second)).toMatchObject({ changed: false });
        isApplied = true;
        break;
      }
      expect(isApplied).toBe(!mustRefuse(first, second));
      await checkData();
      const after = await cluster.print();
      expect(Object.keys(after.fileSystems ?? {})).toEqual(Object.keys(before.fileSystems ?? {}));
      expect(await cluster.apply(after)).toMatchObject({ changed: false, undeclared: [] });
    }
  },
);
