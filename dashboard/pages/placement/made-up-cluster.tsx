/** Simulates a generated cluster, with the options of `kelp bench placement`. */
import { useState } from "preact/hooks";
import { createCluster } from "../../../bench/placement/cluster.ts";
import { catchCrushError } from "../../../bench/placement/scheme.ts";
import { buildMap, DOMAINS, RULE_ID, type Topology } from "../../../bench/placement/topology.ts";
import { MAX_OSDS, requireOsdCount } from "../../../bench/placement/what-if.ts";
import { formatCount, formatQuantity } from "../../../cluster/base/format.ts";
import { CrushError } from "../../../crush/map/error.ts";
import { describeError } from "../../client/api.ts";
import { Button, Field } from "../../ui/controls.tsx";
import { Card, Notice } from "../../ui/layout.tsx";
import { Simulation } from "./simulation.tsx";

/** The CLI's default seed, which is also the pool ID, so that both give the same results. */
const SEED = 1;

const NUMBERS = [
  { name: "racks", label: "Racks", max: MAX_OSDS },
  { name: "hosts", label: "Hosts per rack", max: MAX_OSDS },
  { name: "osds", label: "OSDs per host", max: MAX_OSDS },
  { name: "replicas", label: "Replicas", max: 10 },
  { name: "pgs", label: "PGs", max: 65_536 },
] as const;

/** The text of each input. */
type Form = Readonly<Record<(typeof NUMBERS)[number]["name"] | "weights" | "domain", string>>;

const DEFAULTS = { replicas: "3", weights: "equal", domain: "host" };
const SMALL: Form = { ...DEFAULTS, racks: "1", hosts: "6", osds: "4", pgs: "1024" };
const PRESETS: readonly Form[] = [
  SMALL,
  {
    ...DEFAULTS,
    racks: "4",
    hosts: "5",
    osds: "8",
    pgs: "8192",
    weights: "uneven",
    domain: "rack",
  },
  { ...DEFAULTS, racks: "10", hosts: "10", osds: "10", pgs: "32768" },
];

function countOsds({ racks, hosts, osds }: Form): number {
  return Number(racks) * Number(hosts) * Number(osds);
}

/** Throws CrushError if the form is invalid. */
function buildCluster(form: Form) {
  for (const { name, label, max } of NUMBERS) {
    const value = Number(form[name]);
    if (Number.isInteger(value) && value >= 1 && value <= max) continue;
    throw new CrushError("LIMIT", `${label} must be a whole number from 1 to ${formatCount(max)}`);
  }
  requireOsdCount(countOsds(form));
  const map = buildMap({
    racks: Number(form.racks),
    hosts: Number(form.hosts),
    osds: Number(form.osds),
    weights: form.weights as Topology["weights"],
    domain: form.domain as Topology["domain"],
    seed: SEED,
  });
  const cluster = createCluster(map, { ruleId: RULE_ID, replicas: Number(form.replicas) });
  return { cluster, pgCount: Number(form.pgs) };
}

export function MadeUpCluster() {
  const [form, setForm] = useState(SMALL);
  const [built, setBuilt] = useState(() => buildCluster(SMALL));
  const [error, setError] = useState<CrushError>();
  const update = (next: Form): void => {
    const result = catchCrushError(() => buildCluster(next));
    setForm(next);
    setError(result instanceof CrushError ? result : undefined);
    if (!(result instanceof CrushError)) setBuilt(result);
  };
  const bind = (name: keyof Form) => ({
    value: form[name],
    onInput: ({ currentTarget }: { currentTarget: { value: string } }) =>
      update({ ...form, [name]: currentTarget.value }),
  });
  return (
    <>
      <Card>
        <div class="placement-form">
          {NUMBERS.map(({ name, label, max }) => (
            <Field key={name} label={label}>
              <input type="number" min={1} max={max} {...bind(name)} />
            </Field>
          ))}
          <Field label="OSD sizes">
            <select {...bind("weights")}>
              <option value="equal">Equal</option>
              <option value="uneven">4 to 16 TB</option>
            </select>
          </Field>
          <Field label="Failure domain">
            <select {...bind("domain")}>
              {DOMAINS.map((domain) => (
                <option key={domain}>{domain}</option>
              ))}
            </select>
          </Field>
        </div>
        <div class="row placement-presets">
          <span class="muted">Presets</span>
          {PRESETS.map((preset) => (
            <Button key={preset.pgs} aria-pressed={preset === form} onClick={() => update(preset)}>
              {formatQuantity(countOsds(preset), preset.weights === "equal" ? "OSD" : "mixed OSD")}
            </Button>
          ))}
        </div>
        {error && (
          <Notice tone="bad">
            {describeError(error)} The results are for the last valid input.
          </Notice>
        )}
      </Card>
      <Simulation {...built} poolId={SEED} />
    </>
  );
}
