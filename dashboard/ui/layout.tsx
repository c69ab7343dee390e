/** The building blocks of a page. */
import { CircleCheck, CircleX, type IconNode, Info, TriangleAlert } from "lucide";
import type { ComponentChildren } from "preact";
import { useEffect } from "preact/hooks";
import { describeError } from "../client/api.ts";
import type { Query } from "../client/use-query.ts";
import { Button, Icon, Spinner } from "./controls.tsx";

/** Each tone is also a CSS class, which sets --tone and --tone-surface. */
export type Tone = "good" | "warning" | "bad" | "moving" | "neutral";

interface SectionProps {
  readonly title: string;
  readonly description?: ComponentChildren;
  readonly actions?: ComponentChildren;
  readonly children?: ComponentChildren;
}

export function Page(props: SectionProps & { tabs?: ComponentChildren }) {
  const { title, description, tabs, actions, children } = props;
  useEffect(() => {
    document.title = `${title} · Kelp`;
  }, [title]);
  return (
    <div class="page">
      <header class="section-header">
        <div>
          <h1>{title}</h1>
          {description && <div class="muted">{description}</div>}
        </div>
        {tabs}
        {actions && <div class="row">{actions}</div>}
      </header>
      {children}
    </div>
  );
}

/** A table that is a direct child extends to the card's edges. */
export function Card({ title, description, actions, children }: Partial<SectionProps>) {
  return (
    <section class="card">
      {(title || actions) && (
        <header class="section-header">
          <div>
            {title && <h2>{title}</h2>}
            {description && <div class="muted">{description}</div>}
          </div>
          {actions && <div class="row">{actions}</div>}
        </header>
      )}
      {children}
    </section>
  );
}

export function Stat(props: {
  label: string;
  value: ComponentChildren;
  children?: ComponentChildren;
}) {
  return (
    <div class="card stat">
      <span class="muted">{props.label}</span>
      <strong>{props.value}</strong>
      {props.children && <div class="muted">{props.children}</div>}
    </div>
  );
}

export function Badge({
  tone = "neutral",
  children,
}: {
  tone?: Tone;
  children: ComponentChildren;
}) {
  return <span class={`badge ${tone}`}>{children}</span>;
}

export const TONE_ICONS: Readonly<Record<Tone, IconNode>> = {
  good: CircleCheck,
  warning: TriangleAlert,
  bad: CircleX,
  moving: Info,
  neutral: Info,
};

export function Notice(props: {
  tone?: Tone;
  action?: ComponentChildren;
  children: ComponentChildren;
}) {
  const { tone = "neutral", action, children } = props;
  return (
    <div class={`notice ${tone}`} role={tone === "bad" ? "alert" : "status"}>
      <Icon of={TONE_ICONS[tone]} />
      <div>{children}</div>
      {action}
    </div>
  );
}

/** A bar that is filled to `fraction`, from 0 to 1. */
export function Meter(props: { label: string; fraction: number; tone?: Tone }) {
  const { label, fraction, tone = "good" } = props;
  const value = Number.isFinite(fraction) ? fraction : 0;
  return <progress class={`meter ${tone}`} aria-label={label} value={value} />;
}

export function Facts({ rows }: { rows: readonly (readonly [string, ComponentChildren])[] }) {
  return (
    <dl class="facts">
      {rows.map(([name, value]) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

export function Empty({ icon, title, description, actions }: SectionProps & { icon: IconNode }) {
  return (
    <div class="empty">
      <Icon of={icon} />
      <strong>{title}</strong>
      {description && <p class="muted">{description}</p>}
      {actions && <div class="row">{actions}</div>}
    </div>
  );
}

export function Loading() {
  return (
    <div class="empty muted" role="status">
      <Spinner /> Loading…
    </div>
  );
}

/** Shows a query's progress or error, and its result once there is one. */
export function Loaded<T>(props: { query: Query<T>; children: (data: T) => ComponentChildren }) {
  const { data, error, reload } = props.query;
  return (
    <>
      {error !== undefined && (
        <Notice tone="bad" action={<Button onClick={reload}>Retry</Button>}>
          {describeError(error)}
        </Notice>
      )}
      {data === undefined ? error === undefined && <Loading /> : props.children(data)}
    </>
  );
}

/** Links to the views of one page. */
export function Tabs(props: {
  label: string;
  tabs: readonly { label: string; href: string; isCurrent: boolean }[];
}) {
  return (
    <nav class="tabs" aria-label={props.label}>
      {props.tabs.map(({ label, href, isCurrent }) => (
        <a key={href} href={href} aria-current={isCurrent ? "page" : undefined}>
          {label}
        </a>
      ))}
    </nav>
  );
}

export interface Column<Row> {
  readonly title: string;
  /** Replaces the title in the header row. */
  readonly header?: ComponentChildren;
  readonly cell: (row: Row) => ComponentChildren;
  /** `secondary` columns are hidden on narrow screens. An `actions` column has no visible title. */
  readonly kind?: "number" | "secondary" | "number secondary" | "actions";
}

export function Table<Row>(props: {
  label: string;
  columns: readonly Column<Row>[];
  rows: readonly Row[];
  keyOf: (row: Row) => string | number;
}) {
  const { label, columns, rows, keyOf } = props;
  return (
    // biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to scroll it.
    <section class="table" aria-label={label} tabIndex={0}>
      <table>
        <thead>
          <tr>
            {columns.map(({ title, kind, header }) => (
              <th key={title} scope="col" class={kind}>
                {header ?? (
                  <span class={kind === "actions" ? "visually-hidden" : undefined}>{title}</span>
                )}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <tr key={keyOf(row)}>
              {columns.map(({ title, kind, cell }) => (
                <td key={title} class={kind}>
                  {cell(row)}
                </td>
              ))}
            </tr>
          ))}
        </tbody>
      </table>
    </section>
  );
}

const DATE_TIME = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });
const TIME = new Intl.DateTimeFormat(undefined, { timeStyle: "medium" });

/** Shows a time in the browser's time zone, without the date if that is today. */
export function Time({ ms }: { ms: number }) {
  const date = new Date(ms);
  const isToday = date.toDateString() === new Date().toDateString();
  return (
    <time dateTime={date.toJSON()} title={date.toJSON()}>
      {Number.isNaN(date.getTime()) ? "?" : (isToday ? TIME : DATE_TIME).format(date)}
    </time>
  );
}
