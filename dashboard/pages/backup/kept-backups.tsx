/** The dialog that lists a subject's backups. Only the CLI restores them: they hold purged data. */
import { useState } from "preact/hooks";
import type { KeptBackupView } from "../../../admin/view/backup-schemas.ts";
import { formatBytes } from "../../../cluster/base/format.ts";
import { capitalize } from "../../client/api.ts";
import { useApi } from "../../client/use-query.ts";
import { Copyable } from "../../ui/controls.tsx";
import { printable } from "../../ui/key-name.tsx";
import { Badge, type Column, Loaded, Notice, Table, Time } from "../../ui/layout.tsx";
import { Dialog, openDialog } from "../../ui/overlays.tsx";

const COMMAND_HELP = "Run this on a server. It restores a copy, and changes no existing data.";
const NO_COMMAND_HELP = "The remote has lost this backup or its date. See kelp backup ls.";

export function showBackups(target: string): void {
  openDialog((close) => <BackupsDialog target={target} onClose={close} />);
}

function BackupsDialog({ target, onClose }: { target: string; onClose: () => void }) {
  const query = useApi("GET /backups/kept", { target });
  const { backups = [], problems = [] } = query.data ?? {};
  const [chosenId, choose] = useState<number>();
  const chosen = backups.find(({ id }) => id === chosenId) ?? backups[0];
  const renderChoice = ({ id, createdMs, isPinned, followsLoss, doubt }: KeptBackupView) => (
    <label class="checkbox">
      <input type="radio" name="backup" checked={id === chosen?.id} onChange={() => choose(id)} />
      <span class="row">
        <Time ms={createdMs} />
        {isPinned && <Badge tone="good">pinned</Badge>}
        {followsLoss && <Badge tone="warning">after a loss</Badge>}
        {doubt && <Badge tone="warning">{doubt}</Badge>}
      </span>
    </label>
  );
  const columns: Column<KeptBackupView>[] = [
    { title: "Taken", cell: renderChoice },
    { title: "ID", kind: "number secondary", cell: ({ id }) => id },
    { title: "Size", kind: "number", cell: ({ size }) => formatBytes(size) },
  ];
  const table = (
    <div class="history-folder">
      <Table label="Backups" columns={columns} rows={backups} keyOf={({ id }) => id} />
    </div>
  );
  return (
    <Dialog title={`Backups of ${printable(target)}`} isWide onClose={onClose}>
      {problems.length > 0 && <Notice tone="bad">{capitalize(problems.join("; "))}.</Notice>}
      <Loaded query={query}>{() => (chosen ? table : <p>No backup was found.</p>)}</Loaded>
      {chosen && <p>{chosen.command ? COMMAND_HELP : NO_COMMAND_HELP}</p>}
      {chosen?.command && <Copyable text={chosen.command} label="Copy the command" />}
    </Dialog>
  );
}
