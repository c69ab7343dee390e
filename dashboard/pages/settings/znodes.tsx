/** A read-only browser for the coordinator's znode tree. */

import { RefreshCw } from "lucide";
import { useState } from "preact/hooks";
import type { ZnodeView } from "../../../admin/view/schemas.ts";
import { formatBytes, formatCount } from "../../../cluster/base/format.ts";
import { linkTo, route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useApi } from "../../client/use-query.ts";
import { Button, Checkbox } from "../../ui/controls.tsx";
import { Card, Facts, Loaded, Time } from "../../ui/layout.tsx";
import { useSearch } from "../../ui/search.tsx";
import "./znodes.css";

const BYTES_PER_LINE = 16;
const HIDDEN_BY_ACL = "The ACL does not let Kelp read this.";
const PERMISSIONS: Readonly<Record<string, string>> = {
  c: "create",
  d: "delete",
  r: "read",
  w: "write",
  a: "admin",
};

const splitPath = (path: string) => path.split("/").filter((name) => name !== "");
const znodeLink = (names: string[]) =>
  linkTo("settings", "znodes", { path: `/${names.join("/")}` });

export function ZnodeBrowser() {
  const path = useStore(route).query.get("path") || "/";
  const query = useApi("GET /znodes", { path });
  const names = splitPath(path);
  return (
    <>
      <div class="section-header">
        <nav class="znodes-path" aria-label="Znode path">
          {["Root", ...names].map((name, depth) => (
            <span key={names.slice(0, depth).join("/")}>
              <a
                href={znodeLink(names.slice(0, depth))}
                aria-current={depth === names.length ? "page" : undefined}
              >
                {name}
              </a>
            </span>
          ))}
        </nav>
        <Button icon={RefreshCw} onClick={query.reload}>
          Refresh
        </Button>
      </div>
      <Loaded query={query}>
        {(znode) => (
          <div key={path} class="znodes-layout">
            <ChildrenCard znode={znode} />
            <div class="stack">
              <DataCard {...znode} />
              <div class="columns">
                <StatCard {...znode} />
                <AclCard {...znode} />
              </div>
            </div>
          </div>
        )}
      </Loaded>
    </>
  );
}

function ChildrenCard({ znode: { path, children, numChildren } }: { znode: ZnodeView }) {
  const { input, matches, footer } = useSearch({
    label: "Filter children",
    items: children ?? [],
    textOf: (name) => name,
  });
  const missing =
    numChildren === 0
      ? "This znode has no children."
      : "They are too many to list, or the ACL hides them.";
  return (
    <Card title={`Children (${formatCount(numChildren)})`}>
      {children?.length ? input : <p class="muted">{missing}</p>}
      {matches.length > 0 && (
        <ul class="znodes-children">
          {matches.map((name) => (
            <li key={name}>
              <a href={znodeLink([...splitPath(path), name])}>{name}</a>
            </li>
          ))}
        </ul>
      )}
      {footer}
    </Card>
  );
}

function DataCard({ data, dataLength }: ZnodeView) {
  const [isHex, setHex] = useState(false);
  if (data === undefined || dataLength === 0) {
    return (
      <Card
        title="Data"
        description={dataLength === 0 ? "This znode has no data." : HIDDEN_BY_ACL}
      />
    );
  }
  const isText = data.encoding === "utf8";
  const bytes = isText
    ? [...new TextEncoder().encode(data.text)]
    : (data.text.match(/../g) ?? []).map((pair) => Number.parseInt(pair, 16));
  const part = bytes.length < dataLength ? `The first ${formatBytes(bytes.length)} of ` : "";
  return (
    <Card
      title="Data"
      description={`${part}${formatBytes(dataLength)}, ${isText ? "text" : "binary"}`}
      actions={isText && <Checkbox label="Hex dump" checked={isHex} onChange={setHex} />}
    >
      {/* biome-ignore lint/a11y/noNoninteractiveTabindex: keyboard users must be able to scroll it. */}
      <pre class={`znodes-data ${isText && !isHex ? "" : "znodes-hex"}`} tabIndex={0}>
        {isText && !isHex ? data.text : formatHexDump(bytes)}
      </pre>
    </Card>
  );
}

function formatHexDump(bytes: readonly number[]): string {
  const toHex = (value: number, width: number) => value.toString(16).padStart(width, "0");
  const lines: string[] = [];
  for (let offset = 0; offset < bytes.length; offset += BYTES_PER_LINE) {
    const line = bytes.slice(offset, offset + BYTES_PER_LINE);
    const hex = line.map((byte) => toHex(byte, 2)).join(" ");
    const text = String.fromCharCode(...line).replaceAll(/[^ -~]/g, ".");
    lines.push(`${toHex(offset, 4)}  ${hex.padEnd(3 * BYTES_PER_LINE)} ${text}`);
  }
  return lines.join("\n");
}

function StatCard({ version, createdMs, modifiedMs, ephemeralOwner }: ZnodeView) {
  // The znodes that exist from the start, such as the root, have no times.
  const time = (ms: number) => (ms === 0 ? "Not recorded" : <Time ms={ms} />);
  return (
    <Card title="Stat">
      <Facts
        rows={[
          ["Type", ephemeralOwner ? `Ephemeral, session ${ephemeralOwner}` : "Persistent"],
          ["Version", version],
          ["Created", time(createdMs)],
          ["Modified", time(modifiedMs)],
        ]}
      />
    </Card>
  );
}

function AclCard({ acl }: ZnodeView) {
  return (
    <Card title="ACL" description={acl === undefined && HIDDEN_BY_ACL}>
      {acl?.map(({ scheme, id, permissions }) => (
        <div key={`${scheme}:${id}:${permissions}`} class="znodes-acl">
          <code>{`${scheme}:${id}`}</code>
          <span class="muted">
            {[...permissions].map((letter) => PERMISSIONS[letter]).join(", ")}
          </span>
        </div>
      ))}
    </Card>
  );
}
