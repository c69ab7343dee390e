/** The restores that are running for a user, whichever key or monitor has started them. */
import type { RunningRestoreView } from "../../../admin/view/history.ts";
import type { UserView } from "../../../admin/view/schemas.ts";
import { request } from "../../client/api.ts";
import { useApi, usePolling } from "../../client/use-query.ts";
import { ChangeButton } from "../../ui/controls.tsx";
import { Badge, Card, type Column, Loaded, Table, Time } from "../../ui/layout.tsx";
import { showError } from "../../ui/overlays.tsx";

const POLL_MS = 5_000;

export function RestoresCard({ user }: { user: UserView }) {
  const query = useApi("GET /restores", {}, usePolling(POLL_MS));
  const restores = query.data?.filter(({ userId }) => userId === user.id) ?? [];
  if (restores.length === 0 && query.error === undefined) return null;
  const stop = (id: string) =>
    void request("DELETE /restores/:id", { id }).catch(showError).finally(query.reload);
  const columns: Column<RunningRestoreView>[] = [
    { title: "Restore", cell: (restore) => <Description {...restore} /> },
    {
      title: "Key",
      kind: "secondary",
      cell: ({ accessKey }) => (accessKey ? <code>{accessKey}</code> : "None (dashboard)"),
    },
    { title: "Started", kind: "secondary", cell: ({ startedMs }) => <Time ms={startedMs} /> },
    {
      title: "Actions",
      kind: "actions",
      cell: ({ id }) => <ChangeButton onClick={() => stop(id)}>Stop</ChangeButton>,
    },
  ];
  return (
    <Card title="Running restores" description="Stopping a restore does not undo its changes.">
      <Loaded query={query}>
        {() => (
          <Table
            label="Running restores"
            columns={columns}
            rows={restores}
            keyOf={({ id }) => id}
          />
        )}
      </Loaded>
    </Card>
  );
}

function Description({ target, destination, deletesNewer, isDryRun }: RunningRestoreView) {
  return (
    <div class="row">
      {destination === target ? target : `${target} to ${destination}`}
      {isDryRun && <Badge>Preview</Badge>}
      {deletesNewer && !isDryRun && <Badge tone="warning">Deletes newer items</Badge>}
    </div>
  );
}
