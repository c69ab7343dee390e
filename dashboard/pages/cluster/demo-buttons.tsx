/** Buttons for experiments on a cluster that `kelp up` runs. */
import { Activity, Play, Square, Zap } from "lucide";
import type { ComponentProps } from "preact";
import { useState } from "preact/hooks";
import type { DemoAction } from "../../../admin/view/recovery.ts";
import type { OsdDfRow } from "../../../cluster/message/query.ts";
import { request } from "../../client/api.ts";
import { live } from "../../client/live.ts";
import { useStore } from "../../client/store.ts";
import { ChangeButton } from "../../ui/controls.tsx";
import { showError } from "../../ui/overlays.tsx";

function DemoButton({
  action,
  osd,
  ...button
}: { action: DemoAction; osd?: number } & ComponentProps<typeof ChangeButton>) {
  const [isBusy, setBusy] = useState(false);
  if (!useStore(live.activity)?.isLocal) return null;
  const run = async () => {
    if (isBusy) return;
    setBusy(true);
    await request("POST /demo", { action, osd }).catch(showError);
    setBusy(false);
  };
  return <ChangeButton {...button} isBusy={isBusy} onClick={run} />;
}

export function DemoLoadButton() {
  const state = useStore(live.activity)?.load?.state;
  return state === "running" ? (
    <DemoButton action="stop-load" icon={Square}>
      Stop demo load
    </DemoButton>
  ) : (
    <DemoButton action="start-load" icon={Activity} disabled={state === "cleaning up"}>
      Start demo load
    </DemoButton>
  );
}

export function KillButton({ row: { osd, isUp } }: { row: OsdDfRow }) {
  return isUp ? (
    <DemoButton action="kill" osd={osd} icon={Zap} label={`Kill osd.${osd}`}>
      Kill
    </DemoButton>
  ) : (
    <DemoButton action="start" osd={osd} icon={Play} label={`Restart osd.${osd}`}>
      Restart
    </DemoButton>
  );
}
