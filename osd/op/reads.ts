/** Steps that read what is no data: they see what the steps before them did. */
import { OMAP_ROWS_MAX, type OmapRow, type StepResult } from "../../cluster/message/osd-op.ts";
import { needObject } from "./conditions.ts";
import { limit } from "./step-failure.ts";
import type { StepHandlers } from "./step-handlers.ts";

export const READS: StepHandlers<
  "stat" | "getAttributes" | "getRows" | "getRange",
  StepResult | Promise<StepResult>
> = {
  stat(draft) {
    needObject(draft);
    return { type: "stat", size: draft.data.size, version: draft.version };
  },
  getAttributes(draft) {
    needObject(draft);
    return { type: "attributes", attributes: draft.attributes };
  },
  async getRows(draft, { keys }) {
    needObject(draft);
    limit("the step names", keys.length, OMAP_ROWS_MAX, "rows");
    const values = await draft.rows.getRows(keys);
    const rows: OmapRow[] = [];
    for (const [index, value] of values.entries()) {
      if (value !== undefined) rows.push({ key: keys[index] as Uint8Array, value });
    }
    return { type: "rows", rows, isComplete: true };
  },
  async getRange(draft, { from, until, limit: rowsMax }) {
    needObject(draft);
    const range = { from, until, limit: Math.min(rowsMax, OMAP_ROWS_MAX) };
    return { type: "rows", ...(await draft.rows.getRange(range)) };
  },
};
