/** Finds the master keys of SSE-S3 and SSE-KMS objects in the backups of the cluster state. */
import { decode } from "../../../cluster/wire/codec.ts";
import type { Envelope } from "../../../gateway/service/object-metadata.ts";
import type { Repository } from "../../repository/repository.ts";
import { listKept, Series, STATE } from "../../repository/series.ts";
import { damagedBackup } from "../../repository/tree.ts";
import { readArchive } from "../restore.ts";
import { clusterState } from "../state/archive.ts";
import { describeDamage } from "./entry.ts";

/** Reads the states newest first, and only as far as needed: an older one may have a removed key. */
export class MasterKeys {
  readonly #materials = new Map<string, Uint8Array>();
  readonly #states: AsyncGenerator<void>;

  constructor(repository: Repository) {
    this.#states = this.#loadStates(Series.named(repository, STATE));
  }

  readonly find = async ({ keyName, keyVersion }: Envelope): Promise<Uint8Array> => {
    const id = `${keyName} ${keyVersion}`;
    while (!this.#materials.has(id)) if ((await this.#states.next()).done) break;
    const material = this.#materials.get(id);
    if (material === undefined) throw damagedBackup(`its master key ${keyName}`);
    return material;
  };

  async *#loadStates(series: Series): AsyncGenerator<void> {
    for (const { id } of listKept((await series.readNewest()).newest).reverse()) {
      await this.#loadState(series, id).catch(describeDamage);
      yield;
    }
  }

  async #loadState(series: Series, backupId: number): Promise<void> {
    const manifest = await series.readManifest(backupId);
    if (manifest === undefined) return;
    for (const { name, versions } of decode(clusterState, await readArchive(series, manifest))
      .masterKeys)
      for (const { id, material } of versions) this.#materials.set(`${name} ${id}`, material);
  }
}
