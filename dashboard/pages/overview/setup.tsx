/** The setup steps that remain: those of the cluster, and a lasting sign-in for this admin. */
import type { ComponentChildren } from "preact";
import { request, session } from "../../client/api.ts";
import { linkTo } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useApi, usePolling, useQuery } from "../../client/use-query.ts";
import { Copyable } from "../../ui/controls.tsx";
import { Card, Facts } from "../../ui/layout.tsx";
import { AddApiKeyButton } from "../users/api-keys.tsx";

const POLL_INTERVAL_MS = 30_000;

/** The pages on which a step can be done without its command. */
const STEP_PAGES: Readonly<Record<string, readonly [label: string, href: string]>> = {
  NO_ALERTS: ["Open Alerts", linkTo("settings", "alerts")],
  NO_BACKUPS: ["Open Backup", linkTo("backup")],
  BETTER_LAYOUT: ["Compare layouts", linkTo("placement", "space")],
};

export function SetupCard() {
  const tick = usePolling(POLL_INTERVAL_MS);
  const { data: reminders = [] } = useApi("GET /reminders", {}, tick);
  const { data: admin, reload } = useOwnAdmin(tick);
  const steps = reminders.map(({ code, text, command }): [string, ComponentChildren] => {
    const [label, href] = STEP_PAGES[code] ?? [];
    return [
      text,
      <div key={code} class="row">
        {href && (
          <a class="button" href={href}>
            {label}
          </a>
        )}
        <Copyable text={command} />
      </div>,
    ];
  });
  if (admin && admin.apiKeys.length === 0 && admin.oidc === undefined) {
    steps.unshift([
      "Set up a lasting sign-in",
      <div key="sign-in" class="row">
        <AddApiKeyButton user={admin} onChange={reload} />
        <span class="muted">Without one, you need a shell when this session ends.</span>
      </div>,
    ]);
  }
  return steps.length === 0 ? null : (
    <Card title="Finish the setup">
      <Facts rows={steps} />
    </Card>
  );
}

/** Loads the signed-in user if it is an admin, except under `kelp up`, which always prints a link. */
function useOwnAdmin(version: number) {
  const { user, isLocal } = useStore(session) ?? {};
  const id = user?.role === "admin" && !isLocal ? user.id : undefined;
  const load = async () => (id ? await request("GET /users/:user", { user: id }) : undefined);
  return useQuery(id ?? "", load, version);
}
