/** The central configuration: every setting, its effective value, and the scopes that set it. */
import { Pencil, RotateCcw } from "lucide";
import type { ConfigView } from "../../../admin/view/schemas.ts";
import {
  API_SETTINGS,
  type CentralEntry,
  daemonTypeOf,
  findOverrides,
  GLOBAL,
  resolveSetting,
} from "../../../cluster/coordination/config-scopes.ts";
import { capitalize, isReadOnly, RequestError, request } from "../../client/api.ts";
import { live } from "../../client/live.ts";
import { linkTo, route } from "../../client/route.ts";
import { useStore } from "../../client/store.ts";
import { useApi } from "../../client/use-query.ts";
import { ChangeButton, Field, useInput } from "../../ui/controls.tsx";
import { Badge, Card, Loaded, Notice } from "../../ui/layout.tsx";
import { FormDialog, openDialog, showError, showToast } from "../../ui/overlays.tsx";
import { useSearch } from "../../ui/search.tsx";
import "./configuration.css";

/** The settings that an owner is most likely to change. They are listed first. */
const COMMON_SETTINGS = [
  "down-out-interval",
  "background-share",
  "deep-scrub-interval",
  "access-log",
  "storage-classes",
  "website-domain",
];

export function Configuration() {
  const initial = useStore(route).query.get("search") ?? "";
  const query = useApi("GET /config", {});
  return (
    <Loaded query={query}>
      {(view) => <Settings key={initial} {...view} initial={initial} onChange={query.reload} />}
    </Loaded>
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
  const groupOf = ({ name, kind }: SettingProps["setting"]) =>
    COMMON_SETTINGS.includes(name) ? "common" : nounOf(kind);
  const common = matches.filter(({ name }) => COMMON_SETTINGS.includes(name));
  const groups = [...new Set([...common, ...matches].map(groupOf))];
  return (
    <>
      <div class="section-header">
        <div>{input}</div>
        <p class="muted">A daemon's own flags and environment take precedence.</p>
        {!isReadOnly() && <a href={linkTo("settings", "znodes")}>Browse znodes</a>}
      </div>
      {groups.map((group) => (
        <Card key={group} title={capitalize(`${group} settings`)}>
          <ul class="configuration-list">
            {matches
              .filter((setting) => groupOf(setting) === group)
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
          {!API_SETTINGS.includes(name) && <Badge>Only with kelp config</Badge>}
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
      <ChangeButton
        kind="quiet"
        icon={Pencil}
        label={`Edit ${name} for ${describeScope(kind)}`}
        disabled={!API_SETTINGS.includes(name)}
        onClick={edit}
      />
    </li>
  );
}

function StoredValue({ entry, onChange }: { entry: CentralEntry; onChange: () => void }) {
  const subject = `${entry.name} for ${describeScope(entry.who)}`;
  const reset = () =>
    void request("DELETE /config/:who/:name", { who: entry.who, name: entry.name }).then(() => {
      showToast(`Reset ${subject}. It was ${entry.text}.`);
      onChange();
    }, showError);
  return (
    <span class="configuration-entry moving">
      <span>
        <strong>{entry.text}</strong> for {describeScope(entry.who)}
      </span>
      <ChangeButton
        kind="quiet"
        icon={RotateCcw}
        label={`Reset ${subject}`}
        disabled={!API_SETTINGS.includes(entry.name)}
        onClick={reset}
      />
    </span>
  );
}

interface SettingProps {
  readonly setting: ConfigView["settings"][number];
  readonly entries: readonly CentralEntry[];
  readonly onChange: () => void;
}

const ONE_DAEMON = "one";

const NOUNS: Readonly<Record<string, string>> = { osd: "OSD", nfs: "NFS server" };
const nounOf = (kind: string) => NOUNS[kind] ?? kind;

function describeScope(who: string): string {
  if (who === GLOBAL) return "all daemons";
  return who.includes(".") ? who : `all ${nounOf(who)}s`;
}

function SettingDialog(props: SettingProps & { onClose: () => void }) {
  const { setting, entries, onChange, onClose } = props;
  const { kind, name, about, expects, isRuntime } = setting;
  const text = useInput(resolveSetting(setting, entries, kind).value);
  const scope = useInput(kind);
  const daemon = useInput();
  // Both "3" and "osd.3" name an OSD.
  const id = daemon.value.trim();
  const daemonName = id.startsWith(`${kind}.`) ? id : `${kind}.${id}`;
  const who = scope.value === ONE_DAEMON ? daemonName : scope.value;
  const entry = { who, name, text: text.value.trim() };
  const overrides = findOverrides(entries, entry).map((each) => describeScope(each.who));
  const submit = async (): Promise<void> => {
    await request("PUT /config/:who/:name", entry).catch((cause: unknown) => {
      if (!(cause instanceof RequestError) || !cause.message.includes(`${name} is "`)) throw cause;
      throw new Error(`"${entry.text}" is not valid. Enter ${expects}`, { cause });
    });
    showToast(`Set ${name} to ${entry.text} for ${describeScope(who)}.`);
    onChange();
  };
  const example = kind === "controller" ? live.status.value?.controller.name : `${kind}.1`;
  return (
    <FormDialog title={`Edit ${name}`} submitLabel="Save" onSubmit={submit} onClose={onClose}>
      <p>{about}</p>
      <Field
        label="Value"
        hint={`${capitalize(expects)}. Default: ${setting.default || "not set"}.`}
      >
        <input required autocapitalize="off" spellcheck={false} {...text} />
      </Field>
      <div class="fields">
        <Field label="Applies to">
          <select {...scope}>
            <option value={GLOBAL}>All daemons (global)</option>
            <option value={kind}>{capitalize(describeScope(kind))}</option>
            <option value={ONE_DAEMON}>One {nounOf(kind)}</option>
          </select>
        </Field>
        {scope.value === ONE_DAEMON && (
          <Field label="Daemon name">
            <input required autocapitalize="off" placeholder={example} {...daemon} />
          </Field>
        )}
      </div>
      {overrides.length > 0 && (
        <Notice>A more specific value remains in effect for {overrides.join(", ")}.</Notice>
      )}
      {!isRuntime && <Notice tone="warning">A daemon uses the new value after it restarts.</Notice>}
    </FormDialog>
  );
}
