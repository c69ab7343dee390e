/** Applies a layout, and shows the progress of the conversion. */
import type { ClusterSurvey } from "../../../admin/space/survey.ts";
import { describePlanProgress } from "../../../admin/view/plan-progress.ts";
import { formatBytes } from "../../../cluster/base/format.ts";
import { formatCoding, formatLayout } from "../../../cluster/plan/layout.ts";
import type { Option, Plan } from "../../../cluster/plan/plan.ts";
import { describeMovement, formatTolerance } from "../../../cluster/plan/plan-text.ts";
import { live } from "../../client/live.ts";
import { useStore } from "../../client/store.ts";
import { ChangeButton } from "../../ui/controls.tsx";
import { change } from "../../ui/forms.tsx";
import { Card, Meter } from "../../ui/layout.tsx";
import { FormDialog, openDialog, showError } from "../../ui/overlays.tsx";

export function ConversionCard() {
  const conversion = useStore(live.plan)?.conversion;
  if (conversion === undefined) return null;
  const { layout, isPaused, fraction } = conversion;
  const toggle = () =>
    isPaused
      ? change("Resumed the conversion.", "POST /plan", { layout })
      : change("Paused the conversion.", "POST /plan/pause", {});
  const button = (
    <ChangeButton onClick={() => toggle().catch(showError)}>
      {isPaused ? "Resume" : "Pause"}
    </ChangeButton>
  );
  return (
    <Card title="Conversion" actions={button}>
      <p>{describePlanProgress(conversion)}.</p>
      <Meter label="Converted data" fraction={fraction} tone={isPaused ? "warning" : "good"} />
    </Card>
  );
}

interface ApplyProps {
  readonly option: Option;
  readonly plan: Plan;
  readonly survey: ClusterSurvey;
  /** The hosts and OSDs that the plan assumes to be gone. */
  readonly remove: readonly string[];
}

export function ApplyButton(props: ApplyProps) {
  const onClick = () => openDialog((close) => <ApplyDialog {...props} onClose={close} />);
  return <ChangeButton onClick={onClick}>Apply {formatLayout(props.option.layout)}</ChangeButton>;
}

function ApplyDialog(props: ApplyProps & { readonly onClose: () => void }) {
  const { option, plan, survey, remove, onClose } = props;
  const name = formatLayout(option.layout);
  const input = { layout: formatCoding(option.layout), remove };
  return (
    <FormDialog
      title={`Convert objects and files to ${name}`}
      submitLabel="Convert"
      onSubmit={() => change(`Converting to ${name}.`, "POST /plan", input)}
      onClose={onClose}
    >
      <p>
        Afterwards, the data survives the loss of {formatTolerance(option.survival.data)}, and{" "}
        {formatBytes(option.usableBytes)} are usable.
      </p>
      <p>Clients keep working, and you can pause the conversion at any time.</p>
      <p>{[...describeMovement(option, plan), ...survey.exceptions].join(" ")}</p>
    </FormDialog>
  );
}
