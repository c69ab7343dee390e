/** The checks of `kelp doctor`. They probe every host's disks and ports, so they run only on request. */

import { Stethoscope } from "lucide";
import { useState } from "preact/hooks";
import type { Diagnosis } from "../../../admin/view/diagnosis.ts";
import { capitalize, request } from "../../client/api.ts";
import { Button, Copyable } from "../../ui/controls.tsx";
import { Badge, Card, Notice } from "../../ui/layout.tsx";
import { useSubmit } from "../../ui/overlays.tsx";

const TONES = {
  ok: "good",
  problem: "bad",
  incomplete: "warning",
  unchecked: "warning",
  note: "neutral",
} as const;
const LABELS = { ok: "OK", problem: "Problem", incomplete: "Incomplete" } as const;

export function DoctorCard() {
  const [diagnosis, setDiagnosis] = useState<Diagnosis>();
  const { onSubmit, isBusy, errorNotice } = useSubmit(async () => {
    setDiagnosis(undefined);
    setDiagnosis(await request("GET /diagnosis", {}));
  });
  const checks = diagnosis?.checks.toSorted(
    (left, right) => Number(left.status === "ok") - Number(right.status === "ok"),
  );
  const run = (
    <Button icon={Stethoscope} isBusy={isBusy} onClick={onSubmit}>
      Run checks
    </Button>
  );
  return (
    <Card title="Doctor" description="Checks the hosts and the network." actions={run}>
      {errorNotice}
      {checks?.map((check) => (
        <Check key={check.name} {...check} />
      ))}
      <p class="muted">
        To collect all hosts' logs for a bug report, run this on a monitor's host:
      </p>
      <Copyable text="kelp doctor --bundle report.tar.gz" />
    </Card>
  );
}

function Check({ name, status, summary, findings }: Diagnosis["checks"][number]) {
  return (
    <article class="field" aria-label={name}>
      <header class="section-header">
        <h3>{name.charAt(0).toUpperCase() + name.slice(1)}</h3>
        <Badge tone={TONES[status]}>{LABELS[status]}</Badge>
      </header>
      <p class="muted">{capitalize(summary)}</p>
      {findings.map(({ level, subject, text, fix }) => (
        <Notice key={subject + text} tone={TONES[level]}>
          <strong>{subject === "cluster" ? capitalize(text) : `${subject}: ${text}`}</strong>
          <div>{fix}</div>
        </Notice>
      ))}
    </article>
  );
}
