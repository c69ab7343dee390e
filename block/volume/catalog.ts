/** The catalog of volumes. One transaction can cover several, such as a clone and its parent. */
import {
  type CatalogAccess,
  type CatalogTransaction,
  RecordCatalog,
} from "../../client/record-catalog.ts";
import { BLOCK_SERVICE } from "./environment.ts";
import { type VolumeRecord, volumeRecord } from "./record.ts";

/** Provisioners stop here, so that the catalog stays within the size of its backup. */
const MAX_PROVISIONED_VOLUMES = 16_384;

export type VolumeTransaction = CatalogTransaction<VolumeRecord>;

export class Catalog extends RecordCatalog<VolumeRecord> {
  constructor(access: CatalogAccess, owner?: string) {
    super(BLOCK_SERVICE, volumeRecord, access, {
      owner,
      field: "owner",
      maxRecords: MAX_PROVISIONED_VOLUMES,
    });
  }
}
