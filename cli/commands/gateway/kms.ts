/** `kelp kms`: manages the master keys of server-side encryption. */
import { randomBytes } from "node:crypto";
import type { Command } from "@commander-js/extra-typings";
import { formatTime } from "../../../cluster/base/format.ts";
import { OperationError } from "../../../cluster/base/operation-error.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { ServiceError } from "../../../gateway/service-error.ts";
import { KeyStore, type KeySummary } from "../../../gateway/store/key-store.ts";
import type { OsdClient } from "../../../gateway/store/operation.ts";
import { createRootMarker, readRecordedPools } from "../../../gateway/store/pools.ts";
import { formatUnknownName } from "../../args/did-you-mean.ts";
import { subcommand } from "../../args/subcommand.ts";
import { addOsdOptions, type OsdFlags, withOsds } from "../../connect/osd-access.ts";
import { print } from "../../output/output.ts";
import { type Cell, formatTable, RIGHT, type TableOptions } from "../../output/table.ts";

const COLUMNS = [
  { title: "NAME" },
  { title: "STATE" },
  { title: "VERSIONS", ...RIGHT },
  { title: "NEWEST VERSION" },
];

export function registerKms(program: Command): void {
  const kms = subcommand(program, "kms", "manage the keys that encrypt S3 objects");
  addOsdOptions(subcommand(kms, "ls", "list the master keys")).action((flags) =>
    withKeyStore(flags, async (store) => print(flags, await store.list(), formatKeys)),
  );
  const addChange = (name: string, summary: string, change: Change, done: string) =>
    addOsdOptions(subcommand(kms, name, summary))
      .argument("<key>", "key name, or TENANT:NAME for the buckets of a tenant")
      .action((key, flags) =>
        withKeyStore(flags, async (store) => {
          const changed = await change(store, key).catch((error) => explain(error, store, key));
          await print(flags, changed, () => [`${done} key ${key}\n`]);
        }),
      );
  addChange("create", "create a key for SSE-KMS", (store, key) => store.create(key), "created");
  addChange(
    "rotate",
    "add a key version for new objects; old ones stay readable",
    (store, key) => store.rotate(key),
    "rotated",
  );
  addChange(
    "disable",
    "block reads and writes of the objects that use a key",
    (store, key) => store.setEnabled(key, false),
    "disabled",
  );
  addChange("enable", "enable a key again", (store, key) => store.setEnabled(key, true), "enabled");
}

type Change = (store: KeyStore, key: string) => Promise<KeySummary>;

function withKeyStore(flags: OsdFlags, body: (store: KeyStore) => Promise<void>): Promise<void> {
  return withOsds(flags, async ({ zookeeper, keyring, client, map, timeoutMs }) => {
    const pools = await readRecordedPools(zookeeper);
    if (pools === undefined || !map.pools.has(pools.index)) {
      const message = "this cluster has no gateway pools; start a gateway with kelp gateway run";
      throw new OperationError("REJECTED", message);
    }
    const timed: OsdClient = { operate: (at, steps) => client.operate(at, steps, { timeoutMs }) };
    const options = { client: timed, pool: pools.index, clock: realClock, keyring, randomBytes };
    await body(new KeyStore({ ...options, marker: createRootMarker(zookeeper, pools.index) }));
  });
}

async function explain(cause: unknown, store: KeyStore, key: string): Promise<never> {
  if (!(cause instanceof OperationError || cause instanceof ServiceError)) throw cause;
  let { message } = cause;
  if (cause.code === "NOT_FOUND") {
    const names = (await store.list()).map(({ name }) => name);
    message = formatUnknownName({ kind: "key" }, key, names);
  }
  const code = cause.code === "INVALID" ? "INVALID" : "REJECTED";
  throw new OperationError(code, message, { cause });
}

function formatKeys(keys: readonly KeySummary[], options: TableOptions): string[] {
  if (keys.length === 0) return ["no keys; create one with kelp kms create\n"];
  const rows = keys.map(({ name, isEnabled, versionCount, rotatedMs }): Cell[] => [
    name,
    isEnabled ? "enabled" : { text: "disabled", style: "warning" },
    String(versionCount),
    formatTime(rotatedMs),
  ]);
  return formatTable(COLUMNS, rows, options);
}
