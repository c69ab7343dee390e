/** The cluster's health: what is wrong, what that means and what to do next. */
import { Bell, BellOff } from "lucide";
import { formatQuantity } from "../../../cluster/base/format.ts";
import type { HealthCheck, HealthReport } from "../../../cluster/message/query.ts";
import { capitalize, path, request } from "../../client/api.ts";
import { live, staleness } from "../../client/live.ts";
import { linkTo } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { Button, Copyable, Icon } from "../../ui/controls.tsx";
import { HEALTH } from "../../ui/health.ts";
import { Badge, Loading, TONE_ICONS } from "../../ui/layout.tsx";
import { showError } from "../../ui/overlays.tsx";

export function HealthCard() {
  const health = useStore(live.status)?.health;
  const isStale = useStore(staleness) !== undefined;
  if (health === undefined) return <Loading />;
  const { label, tone: currentTone } = HEALTH[health.status];
  const tone = isStale ? "neutral" : currentTone;
  return (
    <section class="card overview-health" aria-label="Health">
      <header class={tone}>
        <Icon of={TONE_ICONS[tone]} />
        <div>
          <h2>{isStale ? `Last known health: ${label}` : label}</h2>
          <p class="muted">{summarize(health)}</p>
        </div>
        <a class="button" href={linkTo("cluster")}>
          View cluster
        </a>
      </header>
      {health.checks.map((check) => (
        <Check key={check.code} check={check} />
      ))}
    </section>
  );
}

function summarize({ checks }: HealthReport): string {
  const mutedCount = checks.filter(({ isMuted }) => isMuted).length;
  const failingCount = checks.length - mutedCount;
  if (checks.length === 0) return "All health checks pass.";
  return `${formatQuantity(failingCount, "failing check")}${mutedCount > 0 ? `, ${mutedCount} muted` : ""}.`;
}

function Check({ check }: { check: HealthCheck }) {
  const { code, severity, summary, explanation, details, command, isMuted } = check;
  const toggleMute = (): void => {
    const url = path`/health/mutes/${code}`;
    (isMuted ? request("DELETE", url) : request("PUT", url, {})).catch(showError);
  };
  return (
    <article class="overview-check" aria-label={code}>
      <div>
        <div class="row">
          <h3>{capitalize(summary)}</h3>
          <Badge tone={isMuted ? "neutral" : HEALTH[severity].tone}>{code}</Badge>
        </div>
        <p class="muted">{isMuted ? "Muted until the check clears or gets worse." : explanation}</p>
        {details.length > 0 && (
          <details>
            <summary>Details</summary>
            <pre>{details.join("\n")}</pre>
          </details>
        )}
      </div>
      <div class="row">
        <Copyable text={command} label="Copy the command" />
        <Button kind="quiet" icon={isMuted ? Bell : BellOff} onClick={toggleMute}>
          {isMuted ? "Unmute" : "Mute"}
        </Button>
      </div>
    </article>
  );
}
