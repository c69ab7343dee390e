import { osdId } from "../../../../cluster/base/ids.ts";
import type { OsdDfRow } from "../../../../cluster/message/query.ts";
import { noRates } from "../../../../monitor/controller/stats/osd-stats.ts";

const GIB = 2 ** 30;

/** Of an OSD that is well, on a host of its own. */
export function osdDfRow(osd: number, given: Partial<OsdDfRow> = {}): OsdDfRow {
  return {
    osd: osdId(osd),
    host: `h${osd}`,
    deviceClass: "",
    crushWeight: 0.1,
    reweight: 1,
    isUp: true,
    totalBytes: 100 * GIB,
    usedBytes: 34 * GIB,
    utilization: 0.34,
    variance: 1,
    pgCount: 48,
    dataBytes: 1.2 * GIB,
    rates: noRates(),
    isHeard: true,
    ...given,
  };
}
