/** The cluster log and the security log, newest event first. */
import { useState } from "preact/hooks";
import type { NumberedEvent } from "../../../cluster/coordination/cluster-log.ts";
import { capitalize } from "../../client/api.ts";
import { live } from "../../client/live.ts";
import { useStore } from "../../client/store.ts";
import { useApi } from "../../client/use-query.ts";
import { Button, Checkbox, Icon, useInput } from "../../ui/controls.tsx";
import { Card, Loaded, Loading, Time, TONE_ICONS } from "../../ui/layout.tsx";
import { Dialog, openDialog } from "../../ui/overlays.tsx";
import "./activity.css";

const RECENT_EVENTS = 5;
const MAX_SHOWN = 1_000;
const LEVEL_TONES = { info: "neutral", warn: "warning", error: "bad" } as const;

/** One failure raises and clears several health checks, which would push its cause out of view. */
function isNotable({ level, text }: NumberedEvent): boolean {
  return level === "error" || !text.startsWith("health check ");
}

export function EventsCard() {
  const events = useStore(live.log)?.filter(isNotable);
  const showAll = (
    <Button kind="quiet" onClick={() => openDialog((close) => <LogDialog onClose={close} />)}>
      Show all
    </Button>
  );
  return (
    <Card title="Events" actions={showAll}>
      {events === undefined ? <Loading /> : <EventList events={events.slice(-RECENT_EVENTS)} />}
    </Card>
  );
}

function EventList({ events }: { events: readonly NumberedEvent[] }) {
  if (events.length === 0) return <p class="muted">No events.</p>;
  return (
    <ol class="events" aria-label="Events">
      {events.toReversed().map(({ number, wallMs, level, text }) => (
        <li key={number} class={LEVEL_TONES[level]}>
          <Icon of={TONE_ICONS[LEVEL_TONES[level]]} />
          <span>
            {level !== "info" && <span class="visually-hidden">{level}: </span>}
            {capitalize(text)}
          </span>
          <Time ms={wallMs} />
        </li>
      ))}
    </ol>
  );
}

function LogDialog({ onClose }: { onClose: () => void }) {
  const [isSecurity, setSecurity] = useState(false);
  const query = useApi(isSecurity ? "GET /log/security" : "GET /log", {});
  const filter = useInput();
  const isMatch = ({ text }: NumberedEvent) =>
    text.toLowerCase().includes(filter.value.toLowerCase());
  return (
    <Dialog title="Cluster log" isWide onClose={onClose}>
      <input type="search" aria-label="Filter events" placeholder="Filter events" {...filter} />
      <Checkbox label="Security log" checked={isSecurity} onChange={setSecurity} />
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to scroll it. */}
      <section class="events-log" aria-label="All events" tabIndex={0}>
        <Loaded query={query}>
          {(events) => <EventList events={events.filter(isMatch).slice(-MAX_SHOWN)} />}
        </Loaded>
      </section>
    </Dialog>
  );
}
