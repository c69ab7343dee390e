/** First steps on an empty cluster. They stay visible after data has arrived, until dismissed. */
import { FolderOpen, Server, Shuffle, X, Zap } from "lucide";
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { session } from "../../client/api.ts";
import { live } from "../../client/live.ts";
import { linkTo } from "../../client/route.ts";
import { Store, useStore } from "../../client/store.ts";
import { Button, Icon } from "../../ui/controls.tsx";
import { Card } from "../../ui/layout.tsx";
import { openStopDialog } from "../cluster/osd-actions.tsx";
import { SampleDataButton } from "../cluster/sample-data-button.tsx";

/** A cluster without buckets still stores some metadata, and snapshots of the znode tree. */
const MAX_EMPTY_BYTES = 1 << 20;

/** Undefined until the first status arrives. */
const isShown = new Store<boolean | undefined>(undefined);

export function GettingStarted() {
  const storedBytes = useStore(live.status)?.storedBytes;
  const canManage = useStore(session)?.canManageOsds;
  useEffect(() => {
    if (storedBytes !== undefined) isShown.set(isShown.value ?? storedBytes <= MAX_EMPTY_BYTES);
  }, [storedBytes]);
  if (!useStore(isShown)) return null;
  const dismiss = (
    <Button kind="quiet" icon={X} label="Hide these steps" onClick={() => isShown.set(false)} />
  );
  return (
    <Card title="Get started" actions={dismiss}>
      <ol class="overview-steps">
        <Step title="Store some objects" text="They are replicated across the OSDs.">
          {canManage ? (
            <SampleDataButton />
          ) : (
            <a class="button" href={linkTo("buckets")}>
              <Icon of={FolderOpen} /> Create a bucket
            </a>
          )}
        </Step>
        <Step title="Lose an OSD" text="Watch the cluster restore the missing replicas.">
          <a class="button" href={linkTo("cluster")} onClick={canManage ? offerKill : undefined}>
            <Icon of={canManage ? Zap : Server} /> {canManage ? "Kill an OSD" : "Mark an OSD out"}
          </a>
        </Step>
        <Step title="Explore placement" text="See how CRUSH differs from other schemes.">
          <a class="button" href={linkTo("placement")}>
            <Icon of={Shuffle} /> Compare placements
          </a>
        </Step>
      </ol>
    </Card>
  );
}

function offerKill(): void {
  const row = live.osds.value?.rows.findLast(({ isUp }) => isUp);
  if (row !== undefined) openStopDialog(row.osd, "kill");
}

function Step(props: { title: string; text: string; children: ComponentChildren }) {
  return (
    <li>
      <div>
        <h3>{props.title}</h3>
        <p class="muted">{props.text}</p>
        {props.children}
      </div>
    </li>
  );
}
