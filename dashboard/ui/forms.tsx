/** The parts that the dialogs of several pages share. */
import { request } from "../client/api.ts";
import { refreshListings } from "../client/use-listing.ts";
import { Field, useInput } from "./controls.tsx";
import { showToast } from "./overlays.tsx";

/** Sends a request, and then shows `message` and reloads the page's data. */
export async function change(message: string, ...args: Parameters<typeof request>): Promise<void> {
  await request(...args);
  showToast(message);
  refreshListings();
}

export function useNameField() {
  const input = useInput();
  const field = (
    <Field label="Name" hint="Up to 128 letters, digits, dots, hyphens and underscores.">
      <input required autocapitalize="none" spellcheck={false} {...input} />
    </Field>
  );
  return { field, name: input.value.trim() };
}

export function useConfirmation(name: string) {
  const typed = useInput();
  const field = (
    <Field label={`Type ${name} to confirm`}>
      <input autocapitalize="off" spellcheck={false} {...typed} />
    </Field>
  );
  return { field, isConfirmed: typed.value === name };
}

export const ACCESS_LABELS = { read: "Read", write: "Read and write" } as const;

/** The access level and prefix of a grant or a scoped key. */
export function useAccessFields() {
  const access = useInput("read");
  const prefix = useInput();
  const fields = (
    <>
      <Field label="Permission" hint="Reading includes old versions. Writing includes deleting.">
        <select {...access}>
          {Object.entries(ACCESS_LABELS).map(([value, label]) => (
            <option key={value} value={value}>
              {label}
            </option>
          ))}
        </select>
      </Field>
      <Field label="Prefix" hint="Optional. For one folder, end it with a slash, as in reports/.">
        <input autocapitalize="none" spellcheck={false} {...prefix} />
      </Field>
    </>
  );
  return { fields, access: access.value, prefix: prefix.value };
}
