/** The central configuration: every setting, its effective value, and the scopes that set it. */
import { Pencil, RotateCcw } from "lucide";
import type { ConfigView } from "../../../admin/view/schemas.ts";
import {
  type CentralEntry,
  daemonTypeOf,
  GLOBAL,
  resolveSetting,
} from "../../../cluster/coordination/config-scopes.ts";
import { capitalize, request } from "../../client/api.ts";
import { route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useQuery } from "../../client/use-query.ts";
import { Button } from "../../ui/controls.tsx";
import { Badge, Card, Loaded, Page } from "../../ui/layout.tsx";
import { openDialog, showError, showToast } from "../../ui/overlays.tsx";
import { useSearch } from "../../ui/search.tsx";
import {
  describeScope,
  entryPath,
  nounOf,
  SettingDialog,
  type SettingProps,
} from "./setting-dialog.tsx";
import "./configuration.css";

export function ConfigurationPage() {
  const initial = useStore(route).query.get("search") ?? "";
  const query = useQuery("config", () => request<ConfigView>("GET", "/config"));
  return (
    <Page
      title="Configuration"
      description="Settings stored in the cluster. A daemon's own flags and environment take precedence."
    >
      <Loaded query={query}>
        {(view) => <Settings key={initial} {...view} initial={initial} onChange={query.reload} />}
      </Loaded>
    </Page>
  );
}

function Settings(props: ConfigView & { initial: string; onChange: () => void }) {
  const { settings, entries, initial, onChange } = props;
  const { input, matches, footer } = useSearch({
    label: "Search settings",
    items: settings,
    textOf: ({ kind, name, about }) => `${kind} ${name} ${about}`,
    initial,
  });
  const kinds = [...new Set(matches.map(({ kind }) => kind))];
  return (
    <>
      <div class="field configuration-search">{input}</div>
      {kinds.map((kind) => (
        <Card key={kind} title={capitalize(`${nounOf(kind)} settings`)}>
          <ul class="configuration-list">
            {matches
              .filter((setting) => setting.kind === kind)
              .map((setting) => (
                <SettingRow key={setting.name} {...{ setting, entries, onChange }} />
              ))}
          </ul>
        </Card>
      ))}
      {footer}
    </>
  );
}

function SettingRow(props: SettingProps) {
  const { setting, entries, onChange } = props;
  const { kind, name, about, isRuntime } = setting;
  const { value, source } = resolveSetting(setting, entries, kind);
  const stored = entries.filter(
    (entry) => entry.name === name && [GLOBAL, kind].includes(daemonTypeOf(entry.who)),
  );
  const edit = () => openDialog((close) => <SettingDialog {...props} onClose={close} />);
  return (
    <li>
      <div class="configuration-about">
        <div class="row">
          <strong>{name}</strong>
          {!isRuntime && <Badge tone="warning">Needs a restart</Badge>}
        </div>
        <p class="muted">{about}</p>
        <div class="row">
          {stored.map((entry) => (
            <StoredValue key={entry.who} entry={entry} onChange={onChange} />
          ))}
        </div>
      </div>
      <div class="configuration-value">
        <code>{value || "Not set"}</code>
        <small>
          {source === "default" ? "Default" : `Default: ${setting.default || "not set"}`}
        </small>
      </div>
      <Button
        kind="quiet"
        icon={Pencil}
        label={`Edit ${name} for ${describeScope(kind)}`}
        onClick={edit}
      />
    </li>
  );
}

function StoredValue({ entry, onChange }: { entry: CentralEntry; onChange: () => void }) {
  const subject = `${entry.name} for ${describeScope(entry.who)}`;
  const reset = () =>
    void request("DELETE", entryPath(entry)).then(() => {
      showToast(`Reset ${subject}. It was ${entry.text}.`);
      onChange();
    }, showError);
  return (
    <span class="configuration-entry moving">
      <span>
        <strong>{entry.text}</strong> for {describeScope(entry.who)}
      </span>
      <Button kind="quiet" icon={RotateCcw} label={`Reset ${subject}`} onClick={reset} />
    </span>
  );
}
