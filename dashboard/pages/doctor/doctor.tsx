/** The checks of `kelp doctor`. They run when the page is opened. */
import { RefreshCw } from "lucide";
import { useState } from "preact/hooks";
import type { Diagnosis } from "../../../admin/view/diagnosis.ts";
import { capitalize, request } from "../../client/api.ts";
import { useQuery } from "../../client/use-query.ts";
import { Button, Copyable } from "../../ui/controls.tsx";
import { Badge, Card, Loaded, Notice, Page } from "../../ui/layout.tsx";

const TONES = {
  ok: "good",
  problem: "bad",
  incomplete: "warning",
  unchecked: "warning",
  note: "neutral",
} as const;
const LABELS = { ok: "OK", problem: "Problem", incomplete: "Incomplete" } as const;

export function DoctorPage() {
  const [run, setRun] = useState(0);
  const query = useQuery(`diagnosis ${run}`, () => request("GET /diagnosis", {}));
  return (
    <Page
      title="Doctor"
      description="Checks the hosts and the network that the cluster runs on."
      actions={
        <Button icon={RefreshCw} onClick={() => setRun(run + 1)}>
          Check again
        </Button>
      }
    >
      <Loaded query={query}>
        {({ checks }) => checks.map((check) => <Check key={check.name} {...check} />)}
      </Loaded>
      <Card
        title="Report a bug"
        description="Run this on a monitor's host to collect all hosts' logs."
      >
        <Copyable text="kelp doctor --bundle report.tar.gz" />
      </Card>
    </Page>
  );
}

function Check({ name, status, summary, findings }: Diagnosis["checks"][number]) {
  return (
    <Card
      title={name.charAt(0).toUpperCase() + name.slice(1)}
      description={capitalize(summary)}
      actions={<Badge tone={TONES[status]}>{LABELS[status]}</Badge>}
    >
      {findings.map(({ level, subject, text, fix }) => (
        <Notice key={subject + text} tone={TONES[level]}>
          <strong>{subject === "cluster" ? capitalize(text) : `${subject}: ${text}`}</strong>
          <div>{fix}</div>
        </Notice>
      ))}
    </Card>
  );
}
