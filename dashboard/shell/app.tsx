/** The frame around the pages: signing in, navigation and the theme. */

import { LogOut, Menu as MenuIcon, SunMoon } from "lucide";
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";
import type { SessionView } from "../../admin/view/schemas.ts";
import {
  describeError,
  finishOidcSignIn,
  ROLE_LABELS,
  refreshSession,
  resumeSession,
  session,
  signIn,
  signOut,
  startOidcSignIn,
} from "../client/api.ts";
import { followCluster, live, staleness } from "../client/live.ts";
import { linkTo, type Route, route } from "../client/route.ts";
import { useStore } from "../client/store.ts";
import { Button, Field, Icon, useInput } from "../ui/controls.tsx";
import { HEALTH } from "../ui/health.ts";
import { Badge, Loading, Notice } from "../ui/layout.tsx";
import { Dialog, OverlayHost, showError, useSubmit } from "../ui/overlays.tsx";
import { LazyView, NotFound } from "../ui/views.tsx";
import { PAGES, type PageEntry } from "./pages.ts";
import { StaleBanner } from "./stale-banner.tsx";
import "./shell.css";

const RETRY_DELAY_MS = 2_000;
const THEME_KEY = "theme";

type User = NonNullable<SessionView["user"]>;

/** The routes that carry credentials instead of naming a page. */
const SIGN_IN_ROUTES = new Map<string, (route: Route) => Promise<void>>([
  ["sign-in", ({ item }) => signIn({ token: item })],
  ["oidc", ({ item, query }) => finishOidcSignIn(item, query)],
  ["resume", ({ item }) => resumeSession(item)],
]);

export function App() {
  const current = useStore(session);
  const { page, item } = useStore(route);
  const token = SIGN_IN_ROUTES.has(page) ? item : undefined;
  const [error, setError] = useState<unknown>();
  useEffect(() => {
    if (token === undefined && session.value !== undefined) return;
    let timer: number | undefined;
    const start = () =>
      startSession(route.value).then(setError, (failure: unknown) => {
        setError(failure);
        timer = window.setTimeout(() => void start(), RETRY_DELAY_MS);
      });
    void start();
    return () => clearTimeout(timer);
  }, [token]);
  // If the session ends, the pages stay mounted, so that an open form keeps its input.
  const lastUser = useRef<User | undefined>(undefined);
  lastUser.current = current?.user ?? lastUser.current;
  const notice = error !== undefined && <Notice tone="bad">{describeError(error)}</Notice>;
  if (current === undefined || token !== undefined) {
    return <Splash title="Kelp">{notice || <Loading />}</Splash>;
  }
  if (lastUser.current === undefined) {
    return (
      <Splash title="Sign in to Kelp">
        <SignInForm notice={notice} />
      </Splash>
    );
  }
  return <Frame user={lastUser.current} isSignedIn={current.user !== undefined} />;
}

/** Resolves with the reason that the route's credentials were rejected, if they were. */
async function startSession(current: Route): Promise<unknown> {
  await refreshSession();
  const start = SIGN_IN_ROUTES.get(current.page);
  if (start === undefined) return undefined;
  const error = await start(current).catch((failure: unknown) => failure);
  const hash = current.query.get("hash");
  location.replace(hash?.startsWith("#/") ? hash : linkTo(""));
  return error;
}

function Frame({ user, isSignedIn }: { user: User; isSignedIn: boolean }) {
  const { page } = useStore(route);
  const pages = PAGES.filter(({ userLabel }) => user.role !== "user" || userLabel);
  const entry = page === "" ? pages[0] : pages.find(({ id }) => id === page);
  const main = useRef<HTMLElement>(null);
  useEffect(() => (isSignedIn ? followCluster() : undefined), [isSignedIn]);
  return (
    <div class="frame">
      <button type="button" class="button skip-link" onClick={() => main.current?.focus()}>
        Skip to content
      </button>
      <Sidebar user={user} pages={pages} current={entry} />
      <main ref={main} tabIndex={-1}>
        <StaleBanner />
        {entry === undefined ? (
          <NotFound />
        ) : (
          <LazyView key={`${user.id} ${user.role}`} view={entry} />
        )}
      </main>
      <OverlayHost />
      {!isSignedIn && (
        <Dialog
          title="Your session has ended"
          onClose={() => session.value?.user ?? location.reload()}
        >
          <SignInForm />
        </Dialog>
      )}
    </div>
  );
}

function Sidebar(props: {
  user: User;
  pages: readonly PageEntry[];
  current: PageEntry | undefined;
}) {
  const { user, pages, current } = props;
  const [isOpen, setOpen] = useState(false);
  return (
    <header class={`sidebar ${isOpen ? "open" : ""}`}>
      <div class="brand">
        <img src="/logo.svg" alt="" width={28} height={28} />
        <strong>Kelp</strong>
        <HealthBadge />
        <Button
          kind="quiet"
          icon={MenuIcon}
          label="Menu"
          aria-expanded={isOpen}
          onClick={() => setOpen(!isOpen)}
        />
      </div>
      <nav aria-label="Pages">
        {pages.map((entry) => (
          <a
            key={entry.id}
            href={linkTo(entry.id)}
            aria-current={entry === current ? "page" : undefined}
            onClick={() => setOpen(false)}
          >
            <Icon of={entry.icon} />
            {user.role === "user" ? entry.userLabel : entry.label}
          </a>
        ))}
      </nav>
      <div class="account">
        <span>
          <strong>{user.displayName}</strong>
          <small>{ROLE_LABELS[user.role]}</small>
        </span>
        <Button kind="quiet" icon={SunMoon} label="Switch theme" onClick={switchTheme} />
        <Button
          kind="quiet"
          icon={LogOut}
          label="Sign out"
          onClick={() => void signOut().catch(showError)}
        />
      </div>
    </header>
  );
}

function HealthBadge() {
  const status = useStore(live.status)?.health.status;
  if (useStore(staleness) !== undefined) return <Badge>Stale</Badge>;
  return status === undefined ? null : (
    <Badge tone={HEALTH[status].tone}>{HEALTH[status].label}</Badge>
  );
}

function switchTheme(): void {
  const { style } = document.documentElement;
  const system = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  const next = (style.colorScheme || system) === "dark" ? "light" : "dark";
  style.colorScheme = next === system ? "" : next;
  localStorage.setItem(THEME_KEY, style.colorScheme);
}

document.documentElement.style.colorScheme = localStorage.getItem(THEME_KEY) ?? "";

function Splash({ title, children }: { title: string; children: ComponentChildren }) {
  return (
    <main class="splash">
      <div class="card">
        <img src="/logo.svg" alt="" width={44} height={44} />
        <h1>{title}</h1>
        {children}
      </div>
    </main>
  );
}

function ProviderButton({ name }: { name: string }) {
  const { onSubmit, isBusy, errorNotice } = useSubmit(() => startOidcSignIn(name));
  return (
    <>
      <Button kind="primary" isBusy={isBusy} onClick={onSubmit}>
        Sign in with {name}
      </Button>
      {errorNotice}
    </>
  );
}

/** `notice` says why the user has to sign in. */
function SignInForm({ notice }: { notice?: ComponentChildren }) {
  const providers = useStore(session)?.providers ?? [];
  const accessKey = useInput();
  const secretKey = useInput();
  const { onSubmit, isBusy, errorNotice } = useSubmit(() =>
    signIn({ accessKey: accessKey.value.trim(), secretKey: secretKey.value.trim() }),
  );
  return (
    <form class="stack" onSubmit={onSubmit}>
      {providers.map((name) => (
        <ProviderButton key={name} name={name} />
      ))}
      <Field label="Access key">
        <input required autocomplete="username" spellcheck={false} {...accessKey} />
      </Field>
      <Field label="Secret key">
        <input required type="password" autocomplete="current-password" {...secretKey} />
      </Field>
      {errorNotice || notice}
      <Button type="submit" kind={providers.length === 0 ? "primary" : "default"} isBusy={isBusy}>
        Sign in
      </Button>
      <p class="muted">
        An S3 key opens its buckets. To manage the cluster, use an API key, or run{" "}
        <code>kelp dashboard</code> for a sign-in link.
      </p>
    </form>
  );
}
