import { BUCKET_INDEX_MUTANTS } from "./catalog/bucket-index.ts";
import { COLLECTOR_MUTANTS } from "./catalog/collector.ts";
import { JOURNAL_MUTANTS } from "./catalog/journal.ts";
import { PEERING_MUTANTS } from "./catalog/peering.ts";
import { REPLICATION_MUTANTS } from "./catalog/replication.ts";
import type { Mutant } from "./mutant.ts";

export const MUTANTS: readonly Mutant[] = [
  ...COLLECTOR_MUTANTS,
  ...BUCKET_INDEX_MUTANTS,
  ...JOURNAL_MUTANTS,
  ...PEERING_MUTANTS,
  ...REPLICATION_MUTANTS,
];
