/** The catalog of volumes. One transaction can cover several, such as a clone and its parent. */
import {
  type CatalogAccess,
  type CatalogTransaction,
  RecordCatalog,
} from "../../client/record-catalog.ts";
import { BLOCK_SERVICE } from "./environment.ts";
import { type VolumeRecord, volumeRecord } from "./record.ts";

export type VolumeTransaction = CatalogTransaction<VolumeRecord>;

export class Catalog extends RecordCatalog<VolumeRecord> {
  constructor(access: CatalogAccess) {
    super(BLOCK_SERVICE, volumeRecord, access);
  }
}
