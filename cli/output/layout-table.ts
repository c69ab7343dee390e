/** The table of layouts that `kelp plan` and `kelp bootstrap` show. */
import { formatBytes } from "../../cluster/base/format.ts";
import { formatLayout } from "../../cluster/plan/layout.ts";
import type { Plan } from "../../cluster/plan/plan.ts";
import { formatRebuildable, formatTolerance } from "../../cluster/plan/plan-text.ts";
import { numberColumn, type TableOptions, tabulate, textColumn } from "./table.ts";

export function formatLayoutTable(plan: Plan, options: TableOptions): string[] {
  return tabulate(plan.options, options, [
    textColumn(
      "LAYOUT",
      ({ layout, isRecommended }) => `${formatLayout(layout)}${isRecommended ? " *" : ""}`,
    ),
    numberColumn("USABLE", ({ usableBytes }) => formatBytes(usableBytes)),
    numberColumn("REBUILD", formatRebuildable),
    textColumn("WRITES SURVIVE", ({ survival }) => formatTolerance(survival.writes)),
    textColumn("DATA SURVIVES", ({ survival }) => formatTolerance(survival.data)),
  ]);
}
