/** The catalog of volumes. One transaction can cover several, such as a clone and its parent. */
import {
  type CatalogAccess,
  type CatalogTransaction,
  RecordCatalog,
  type Target,
} from "../../client/record-catalog.ts";
import { OperationError } from "../../cluster/base/operation-error.ts";
import { BLOCK_SERVICE } from "./environment.ts";
import { hiddenNameOf, isHidden, MAX_LINEAGE, type VolumeRecord, volumeRecord } from "./record.ts";

/** Provisioners stop here, so that the catalog stays within the size of its backup. */
const MAX_PROVISIONED_VOLUMES = 32_768;

export type VolumeTransaction = CatalogTransaction<VolumeRecord>;

export class Catalog extends RecordCatalog<VolumeRecord> {
  constructor(access: CatalogAccess, owner?: string) {
    super(BLOCK_SERVICE, volumeRecord, access, {
      owner,
      field: "owner",
      maxRecords: MAX_PROVISIONED_VOLUMES,
    });
  }

  /** A target with an ID follows the volume to its hidden name. A name alone never finds that. */
  override async find(target: Target, read?: Catalog["read"]): Promise<VolumeRecord | undefined> {
    const { name, id } = target;
    if (id === undefined) return isHidden(target) ? undefined : await super.find(target, read);
    // A volume is renamed at most once, so this order cannot miss it.
    return (
      (await super.find(target, read)) ??
      (await super.find({ name: hiddenNameOf({ name, id }), id }, read))
    );
  }

  /** Like `list`, without hidden volumes. */
  listVisible(after = ""): AsyncGenerator<VolumeRecord> {
    return this.list(skipHidden(after));
  }

  override listPage(prefix: string, after: string, limit: number) {
    return super.listPage(prefix, skipHidden(after), limit);
  }

  /** Returns the volume followed by its ancestors, up to the first that is missing. */
  async readChain(volume: VolumeRecord): Promise<VolumeRecord[]> {
    const chain: VolumeRecord[] = [];
    for (let next: VolumeRecord | undefined = volume; next && chain.length < MAX_LINEAGE;) {
      chain.push(next);
      next = next.parent && (await this.find(next.parent));
    }
    return chain;
  }
}

/** Throws unless the name is free. A volume that is being removed moves to its hidden name. */
export async function claimName(transaction: VolumeTransaction, name: string): Promise<void> {
  const existing = await transaction.read(name);
  if (existing === undefined) return;
  if (!existing.isRemoving) throw new OperationError("EXISTS", `volume ${name} already exists`);
  transaction.delete(name);
  transaction.put({ ...existing, name: hiddenNameOf(existing) });
}

/** A slash sorts after every hidden name, and before every valid one. */
function skipHidden(after: string): string {
  return after < "/" ? "/" : after;
}
