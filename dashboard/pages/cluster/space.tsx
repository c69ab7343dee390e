/** The account of space. With `?scan=all` or `?scan=TARGET`, the result of that scan. */
import {
  describeSilentOsds,
  formatSize,
  needsScan,
  SPACE_PARTS,
  type SpacePart,
} from "../../../admin/view/space.ts";
import { isReadOnly } from "../../client/api.ts";
import { linkTo, route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useApi } from "../../client/use-query.ts";
import { printable } from "../../ui/key-name.tsx";
import { Card, type Column, Loaded, Notice, Table } from "../../ui/layout.tsx";
import { BreakdownTable, SpaceScan } from "../../ui/space-scan.tsx";

const SUBJECTS_TITLE = "Buckets, volumes and file systems";
const SIZES_NOTE = "Without redundancy. Shared data counts once, and ~ marks an estimate.";

const linkToScan = (scan: string) => linkTo("cluster", "space", { scan });

export function Space() {
  const scan = useStore(route).query.get("scan");
  if (scan === null) return <Account />;
  const target = scan === "all" ? undefined : scan;
  const description = target?.startsWith("fs:") ? "Live data, without redundancy." : SIZES_NOTE;
  const back = (
    <a class="button" href={linkTo("cluster", "space")}>
      All space
    </a>
  );
  return (
    <Card title={printable(target ?? SUBJECTS_TITLE)} description={description} actions={back}>
      <SpaceScan key={scan} target={target} linkTo={linkToScan} />
    </Card>
  );
}

const PART_COLUMNS: readonly Column<SpacePart>[] = [
  { title: "Part", cell: ({ name }) => SPACE_PARTS[name][0] },
  { title: "Contents", kind: "secondary", cell: ({ name }) => SPACE_PARTS[name][1] },
  { title: "Size", kind: "number", cell: ({ bytes, isEstimate }) => formatSize(bytes, isEstimate) },
];

function Account() {
  const query = useApi("GET /space", {});
  const scanAll = !isReadOnly() && (
    <a class="button" href={linkToScan("all")}>
      Scan
    </a>
  );
  return (
    <Loaded query={query}>
      {({ subjects, parts, diskBytes, silentOsds }) => (
        <>
          <Card title={SUBJECTS_TITLE} description={SIZES_NOTE}>
            {needsScan(subjects) && <Notice action={scanAll}>Not everything was measured.</Notice>}
            {(subjects.isComplete || subjects.entries.length > 0) && (
              <BreakdownTable breakdown={subjects} linkTo={linkToScan} />
            )}
          </Card>
          <Card
            title={`Disk usage: ${formatSize(diskBytes, true)}`}
            description={describeSilentOsds(silentOsds)}
          >
            <Table
              label="Parts of the disk usage"
              columns={PART_COLUMNS}
              rows={parts.filter(({ bytes }) => bytes !== 0)}
              keyOf={({ name }) => name}
            />
          </Card>
        </>
      )}
    </Loaded>
  );
}
