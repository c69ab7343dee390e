/** Small backups to an S3 server, and an in-process Kelp gateway to serve as one. */
import { LockingStore, removeSuperseded } from "../../../admin/repository/locks.ts";
import {
  backupInventory,
  type ObjectStore,
  Repository,
} from "../../../admin/repository/repository.ts";
import type { S3Store } from "../../../admin/repository/s3-store.ts";
import { CHUNK_SIZE, listKept, Series } from "../../../admin/repository/series.ts";
import { BackupWriter } from "../../../admin/repository/writer.ts";
import type { HttpResponse, S3Transport } from "../../../client/s3/transport.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { decodeUtf8, utf8 } from "../../../cluster/base/bytes.ts";
import { DAY_MS } from "../../../cluster/base/units.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { transportTo } from "../../gateway/replication/transport.ts";
import { GatewayFixture } from "../../gateway/s3/handlers/gateway-fixture.ts";
import { FakeClock } from "../../gateway/store/fake-cluster.ts";
import { attackRepository, openStore } from "./attack.ts";
import { REAL_IO } from "./real-io.ts";

export const KEY = new Uint8Array(32);
export const TARGET = "far/bucket/home";
const ACCESS = { url: "http://s3.test", accessKey: "alice", secretKey: "alice" };

export const seriesIn = (store: ObjectStore) =>
  Series.named(new Repository(store, KEY, REAL_IO), "disk");

/** Backup `id` is of day `id`. Its first chunk is the same in all backups. */
export async function backUp(
  store: S3Store,
  id: number,
  {
    keepDays = 2,
    isLocked = true,
    isAbsent = false,
    causes = [] as string[],
    shared = [] as string[],
  } = {},
) {
  const [keepMs, createdMs] = [keepDays * DAY_MS, id * DAY_MS];
  const locks = isLocked ? new LockingStore(store, keepMs) : undefined;
  const series = seriesIn(locks ?? store);
  const { repository } = series;
  const writer = new BackupWriter(series, {
    id,
    base: (await series.readNewest()).newest,
    retention: { intervalMs: DAY_MS, keepMs },
    checkLock: async () => {},
    listPinCauses: async () => causes,
  });
  const manifest = await writer.write({
    name: "disk",
    createdMs,
    kind: isAbsent ? "absent" : "complete",
    size: isAbsent ? 0 : 2 * CHUNK_SIZE,
    shared,
    listChunks: async () =>
      ["day ", `${id}`].map((origin, position) => ({
        position,
        origin,
        shared: shared[position],
        read: async () => utf8(origin),
      })),
  });
  await locks?.lockBackup(series, manifest);
  await writer.prune(manifest);
  await repository.write(`${repository.directory}timeline`, utf8(`${id}`));
  await repository.write(
    repository.inventoryPath,
    encode(backupInventory, new Map([["disk", createdMs]])),
  );
  await removeSuperseded(store, repository, keepMs);
  return manifest;
}

/** Returns the contents of the newest `count` backups, oldest first. */
export async function restore(store: ObjectStore, count = 1): Promise<string[]> {
  const series = seriesIn(store);
  const read = async ({ id }: { id: number }) => {
    let text = "";
    const manifest = assertDefined(await series.readManifest(id), `manifest ${id}`);
    for await (const { data } of series.readChunks(manifest)) text += decodeUtf8(data);
    return text;
  };
  return await Promise.all(
    listKept((await series.readNewest()).newest)
      .slice(-count)
      .map(read),
  );
}

export class LockedRemote extends GatewayFixture {
  readonly requests: string[] = [];
  intercept = (_line: string, send: () => Promise<HttpResponse>) => send();
  readonly transport: S3Transport = {
    close() {},
    send: (request) => {
      const line = `${request.method} ${request.path}`;
      this.requests.push(line);
      return this.intercept(line, async () => {
        const response = await transportTo(this.gateway).send(request);
        response.headers = {
          ...response.headers,
          date: new Date(this.clock.wallMs()).toUTCString(),
        };
        return response;
      });
    },
  };

  constructor() {
    super(new FakeClock());
  }

  open(transport = this.transport): S3Store {
    return openStore(ACCESS, TARGET, { transport, clock: this.clock, maxAttempts: 1 });
  }

  /** Returns a time just after the backup, and skips to the next day. */
  async runDay(id: number, options?: Parameters<typeof backUp>[2]): Promise<number> {
    await backUp(this.open(), id, options);
    const timeMs = this.clock.wallMs() + 1_000;
    this.clock.advance(DAY_MS);
    return timeMs;
  }

  attack(): Promise<void> {
    return attackRepository(ACCESS, TARGET, KEY, { transport: this.transport, clock: this.clock });
  }
}
