/** The dialog that sets a setting for one scope. */
import type { ConfigView } from "../../../admin/view/schemas.ts";
import {
  type CentralEntry,
  findOverrides,
  GLOBAL,
  resolveSetting,
} from "../../../cluster/coordination/config-scopes.ts";
import { capitalize, path, RequestError, request } from "../../client/api.ts";
import { live } from "../../client/live.ts";
import { Field, useInput } from "../../ui/controls.tsx";
import { Notice } from "../../ui/layout.tsx";
import { FormDialog, showToast } from "../../ui/overlays.tsx";

export interface SettingProps {
  readonly setting: ConfigView["settings"][number];
  readonly entries: readonly CentralEntry[];
  readonly onChange: () => void;
}

const ONE_DAEMON = "one";

export const nounOf = (kind: string) => (kind === "osd" ? "OSD" : kind);
export const entryPath = ({ who, name }: CentralEntry) => path`/config/${who}/${name}`;

export function describeScope(who: string): string {
  if (who === GLOBAL) return "all daemons";
  return who.includes(".") ? who : `all ${nounOf(who)}s`;
}

export function SettingDialog(props: SettingProps & { onClose: () => void }) {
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
    await request("PUT", entryPath(entry), { text: entry.text }).catch((cause: unknown) => {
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
