/** Says that the data is stale, and moves to another monitor if this one stays unreachable. */
import { useEffect, useState } from "preact/hooks";
import { readSessionSecret, session } from "../client/api.ts";
import { staleness } from "../client/live.ts";
import { linkTo } from "../client/route.ts";
import { useStore } from "../client/store.ts";
import { Notice, Time } from "../ui/layout.tsx";
import { dialogs } from "../ui/overlays.tsx";

/** Long enough for a supervisor to restart the monitor. */
const FAILOVER_DELAY_MS = 10_000;
const PROBE_TIMEOUT_MS = 3_000;

/** The form that the user typed in last. It may hold unsaved input for as long as it is shown. */
let editedForm: Element | null = null;
addEventListener("input", ({ target }) => {
  editedForm = (target as Element).closest("form") ?? editedForm;
});

export function StaleBanner() {
  const stale = useStore(staleness);
  const [other, setOther] = useState<{ name: string; url: string }>();
  const isStale = stale !== undefined;
  useEffect(() => {
    setOther(undefined);
    if (!isStale) return;
    const timer = setInterval(() => {
      void findOtherDashboard().then((found) => {
        setOther(found);
        if (found && sharesSession(found.url) && canLeave())
          location.assign(linkToDashboard(found.url));
      });
    }, FAILOVER_DELAY_MS);
    return () => clearInterval(timer);
  }, [isStale]);
  if (stale === undefined) return null;
  return (
    <div class="stale-banner">
      <Notice
        tone="warning"
        action={other && <a href={linkToDashboard(other.url)}>Switch to {other.name}</a>}
      >
        <strong>
          This data is stale since <Time ms={stale.sinceMs} />.
        </strong>{" "}
        {stale.reason} Reconnecting…
      </Notice>
    </div>
  );
}

/** Under another host name, the user would have to sign in again. */
function sharesSession(url: string): boolean {
  return new URL(url).hostname === location.hostname;
}

/** Another port of this host gets the same cookie, but has its own local storage. */
function linkToDashboard(url: string): string {
  const { hash } = location;
  return `${url}/${sharesSession(url) ? linkTo("resume", readSessionSecret(), { hash }) : hash}`;
}

/** Returns another dashboard that responds, unless this one does. */
async function findOtherDashboard() {
  const probe = async (url: string): Promise<boolean> => {
    const options = { mode: "no-cors", signal: AbortSignal.timeout(PROBE_TIMEOUT_MS) } as const;
    return (await fetch(`${url}/healthz`, options).catch(() => undefined)) !== undefined;
  };
  if (await probe(location.origin)) return undefined;
  for (const dashboard of session.value?.dashboards ?? []) {
    if (!(await probe(dashboard.url))) continue;
    // Cookies are per host name, so keep "localhost" if that is what the user typed.
    const isLocalhost = location.hostname === "localhost";
    const url = isLocalhost ? dashboard.url.replace("//127.0.0.1:", "//localhost:") : dashboard.url;
    return { ...dashboard, url };
  }
  return undefined;
}

/** Leaving would lose an open form, or work that a page protects with a beforeunload listener. */
function canLeave(): boolean {
  const isStillStale = staleness.value !== undefined;
  const event = new Event("beforeunload", { cancelable: true });
  return (
    isStillStale && dialogs.value.length === 0 && !editedForm?.isConnected && dispatchEvent(event)
  );
}
