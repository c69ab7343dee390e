/** Dialogs that show the predicted effect of a map change before they ask for confirmation. */
import { Undo2 } from "lucide";
import { useState } from "preact/hooks";
import type { Input, RouteName } from "../../admin/api/requests.ts";
import { describeImpact } from "../../admin/view/impact.ts";
import type { Epoch } from "../../cluster/base/ids.ts";
import type { Command, CommandName, Impact } from "../../cluster/message/command.ts";
import { describeError, RequestError, request } from "../client/api.ts";
import { type Query, useQuery } from "../client/use-query.ts";
import { ChangeButton, Spinner } from "./controls.tsx";
import { Facts, Notice } from "./layout.tsx";
import { FormDialog, type FormDialogProps, openDialog, showToast } from "./overlays.tsx";

/** The preview is requested when the input has not changed for this long. */
const PREVIEW_DELAY_MS = 250;
const UNDOABLE_COMMANDS: readonly CommandName[] = ["osdIn", "osdOut", "osdReweight"];

type PreviewRoute = Extract<RouteName, `POST /previews/${string}`>;

/** Requests a preview whenever `input` changes, unless it is undefined. */
export function usePreview<R extends PreviewRoute, const I>(
  route: R,
  input: Input<R, I> | undefined,
) {
  const [pending] = useState<{ timer?: number }>({});
  return useQuery(JSON.stringify([route, input]), async () => {
    const delayMs = pending.timer === undefined ? 0 : PREVIEW_DELAY_MS;
    clearTimeout(pending.timer);
    await new Promise((resolve) => (pending.timer = window.setTimeout(resolve, delayMs)));
    return input === undefined ? undefined : await request(route, input);
  });
}

export function ImpactPreview({
  preview: { data, error },
}: {
  preview: Query<Impact | undefined>;
}) {
  if (error !== undefined) return <Notice tone="bad">{describeError(error)}</Notice>;
  const rows = (data === undefined ? [] : describeImpact(data)).map(
    ({ label, text, isWarning }) =>
      [label, isWarning ? <strong class="bad">{text}</strong> : text] as const,
  );
  return (
    <section class="preview" aria-label="Preview" aria-live="polite">
      <h3>Preview</h3>
      {data === undefined ? (
        <span class="row muted">
          <Spinner /> Calculating…
        </span>
      ) : (
        <Facts rows={rows} />
      )}
    </section>
  );
}

interface CommandDialogProps extends Omit<FormDialogProps, "onSubmit"> {
  /** Undefined while the form is incomplete. */
  readonly command: Command | undefined;
}

/** A form for one controller command. It can be submitted once its preview is shown. */
export function CommandDialog({
  command,
  canSubmit = true,
  children,
  ...props
}: CommandDialogProps) {
  const input = command && { body: command };
  const preview = usePreview("POST /previews/command", input);
  const isUnsafe = preview.error instanceof RequestError && preview.error.code === "UNSAFE";
  const submit = async (): Promise<void> => {
    if (input === undefined) return;
    const { epoch, text, isChanged } = await request("POST /commands", input);
    const isFinal = !isChanged || !UNDOABLE_COMMANDS.includes(input.body.type);
    showToast(text, "good", isFinal ? undefined : <UndoButton epoch={epoch} />);
  };
  return (
    <FormDialog {...props} canSubmit={canSubmit && preview.data !== undefined} onSubmit={submit}>
      {children}
      {command !== undefined && <ImpactPreview preview={preview} />}
      {isUnsafe && (
        <p>
          To force this, use the <code>kelp</code> command.
        </p>
      )}
    </FormDialog>
  );
}

export function UndoButton({ epoch }: { epoch: number }) {
  const open = () =>
    openDialog((close) => (
      <CommandDialog
        title={`Undo epoch ${epoch}`}
        submitLabel="Undo"
        command={{ type: "undo", epoch: epoch as Epoch }}
        onClose={close}
      >
        <p>This restores the settings that epoch {epoch} changed. Later changes are kept.</p>
      </CommandDialog>
    ));
  return (
    <ChangeButton icon={Undo2} label={`Undo epoch ${epoch}`} onClick={open}>
      Undo
    </ChangeButton>
  );
}
