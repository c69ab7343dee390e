/** Editing and showing the quota of a user, a pool or a file system. */
import { formatBytes, formatCount, formatPercent } from "../../cluster/base/format.ts";
import { parseSize } from "../../cluster/base/units.ts";
import { Field, useInput } from "./controls.tsx";
import { Meter, type Tone } from "./layout.tsx";

/** An undefined limit means unlimited. */
export interface Quota {
  readonly bytesMax?: number | undefined;
  readonly objectsMax?: number | undefined;
}

const WARNING_RATIO = 0.85;

export function toneOfUsage(ratio: number): Tone {
  if (ratio >= 1) return "bad";
  return ratio >= WARNING_RATIO ? "warning" : "good";
}

function parseCount(text: string): number {
  return /^\d[\d,]*$/.test(text) ? Number(text.replaceAll(",", "")) : Number.NaN;
}

/** An empty field and 0 both mean unlimited, as 0 does on the command line. */
function useLimit(initial: string, parse: (text: string) => number) {
  const input = useInput(initial);
  const limit = parse(input.value.trim() || "0");
  const isValid = Number.isSafeInteger(limit);
  const props = { placeholder: "Unlimited", "aria-invalid": !isValid, ...input };
  return { props, isValid, limit: limit || undefined };
}

/** `quota` is undefined while a field is invalid. */
export function useQuotaFields(
  { bytesMax, objectsMax }: Quota,
  countLabel = "Object limit",
  sizeLabel = "Size limit",
) {
  const size = useLimit(
    bytesMax ? formatExactSize(bytesMax) : "",
    (text) => parseSize(text) ?? Number.NaN,
  );
  const count = useLimit(objectsMax ? formatCount(objectsMax) : "", parseCount);
  const problem = (text: string) => <strong class="bad">{text}</strong>;
  const sizeHint = size.limit
    ? `${formatCount(size.limit)} bytes`
    : "For example, 500 MiB or 2 GB.";
  const fields = (
    <div class="fields">
      <Field
        label={sizeLabel}
        hint={size.isValid ? sizeHint : problem("Enter a size such as 10 GiB.")}
      >
        <input {...size.props} />
      </Field>
      <Field label={countLabel} hint={!count.isValid && problem("Enter a whole number.")}>
        <input inputMode="numeric" {...count.props} />
      </Field>
    </div>
  );
  const isValid = size.isValid && count.isValid;
  return { fields, quota: isValid ? { bytesMax: size.limit, objectsMax: count.limit } : undefined };
}

export function describeQuota({ bytesMax, objectsMax }: Quota): string {
  const limits = [
    bytesMax !== undefined && formatBytes(bytesMax),
    objectsMax !== undefined && `${formatCount(objectsMax)} objects`,
  ];
  return limits.filter(Boolean).join(", ") || "Unlimited";
}

export function UsageMeter(props: {
  label: string;
  used: number;
  limit: number | undefined;
  format: (amount: number) => string;
}) {
  const { label, used, limit, format } = props;
  const ratio = limit === undefined ? 0 : used / Math.max(limit, 1);
  return (
    <div class="field">
      <div class="section-header">
        <span>
          {label}: <strong>{format(used)}</strong>
        </span>
        <span class="muted">
          {limit === undefined ? "No limit" : `${formatPercent(ratio)} of ${format(limit)}`}
        </span>
      </div>
      <Meter label={label} fraction={ratio} tone={toneOfUsage(ratio)} />
    </div>
  );
}

/** Does not round, so that saving a form leaves an untouched size unchanged. */
export function formatExactSize(bytes: number): string {
  const text = formatBytes(bytes);
  return parseSize(text) === bytes ? text : String(bytes);
}
