/** The dialog for `kelp disk replace`. */
import { useState } from "preact/hooks";
import { type RequestError, request, session } from "../../client/api.ts";
import { live } from "../../client/live.ts";
import { useStore } from "../../client/store.ts";
import { Checkbox, Field, useInput } from "../../ui/controls.tsx";
import { Dialog, FormDialog, openDialog, showToast } from "../../ui/overlays.tsx";

export function ReplaceDialog(props: { osd: number; name: string; onClose: () => void }) {
  const { osd, name, onClose } = props;
  const row = useStore(live.osds)?.rows.find((each) => each.osd === osd);
  const disk = useInput();
  const [isWarned, setWarned] = useState(false);
  const [confirm, setConfirm] = useState(false);
  const title = `Replace ${name}`;
  const submit = async () => {
    const input = { osd: `${osd}`, disk: disk.value.trim() || undefined, confirm };
    const replacing = request("POST /osds/:osd/replace", input);
    const { step, text } = await replacing.catch((error: RequestError) => {
      if (error.code === "UNCONFIRMED") setWarned(true);
      throw error;
    });
    const [outcome = ""] = text.split("\n");
    if (step === "done" || step === "copying") return showToast(outcome);
    openDialog((close) => (
      <Dialog title={title} onClose={close}>
        <p>{outcome}</p>
        <p>When that is done, choose Replace disk again.</p>
      </Dialog>
    ));
  };
  return (
    <FormDialog title={title} submitLabel="Replace" onSubmit={submit} onClose={onClose}>
      <p>
        A working disk is copied first. A failed one is rebuilt from the other OSDs. Nothing changes
        if the disk may hold the last copy of any data.
      </p>
      {session.value?.needsDisk && (
        <Field
          label="New disk"
          hint={`Its mount point on ${row?.host}. Leave this empty to use that of the old disk.`}
        >
          <input spellcheck={false} {...disk} />
        </Field>
      )}
      {isWarned && <Checkbox label="Continue anyway" checked={confirm} onChange={setConfirm} />}
    </FormDialog>
  );
}
