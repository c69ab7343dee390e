/** The parts that the dialogs of several pages share. */
import type { ComponentChildren } from "preact";
import type { Input, RouteName } from "../../admin/api/requests.ts";
import { request } from "../client/api.ts";
import { refreshListings, useApiListing } from "../client/use-listing.ts";
import { ChangeButton, Field, useInput } from "./controls.tsx";
import { FormDialog, openDialog, showToast } from "./overlays.tsx";

/** Sends a request, and then shows `message` and reloads the page's data. */
export async function change<R extends RouteName, const I>(
  message: string,
  route: R,
  input: Input<R, I>,
): Promise<void> {
  await request(route, input);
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
  return { fields, access: access.value as keyof typeof ACCESS_LABELS, prefix: prefix.value };
}

/** A button that shows its consequence and asks before it acts. */
export function ConfirmButton(props: {
  label: string;
  onConfirm: () => Promise<void>;
  children: ComponentChildren;
}) {
  const { label, onConfirm, children } = props;
  const confirm = () =>
    openDialog((close) => (
      <FormDialog
        title={`${label}?`}
        submitLabel={label}
        isDangerous
        onSubmit={onConfirm}
        onClose={close}
      >
        <p>{children}</p>
      </FormDialog>
    ));
  return <ChangeButton onClick={confirm}>{label}</ChangeButton>;
}

export function useRemotes() {
  return useApiListing("GET /remotes", {});
}

/** The parts of REMOTE/BUCKET. If `initial` starts with the slash, the first remote is selected. */
export function useTargetFields(initial: string) {
  const remotes = useRemotes();
  const selected = useInput(initial.slice(0, initial.indexOf("/")));
  const bucket = useInput(initial.slice(initial.indexOf("/") + 1));
  const remote = selected.value || remotes.data?.[0]?.name;
  const fields = (
    <>
      <Field label="Remote" hint="Add remotes on the Backup page.">
        <select required {...selected} value={remote}>
          {remotes.data?.map(({ name }) => (
            <option key={name}>{name}</option>
          ))}
        </select>
      </Field>
      <Field label="Target bucket">
        <input required autocapitalize="none" spellcheck={false} {...bucket} />
      </Field>
    </>
  );
  return { fields, target: `${remote}/${bucket.value.trim()}` };
}
